/** Several hosts of an application on one machine: what each gets, and that a crash ends only one. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { hostOptionsForInstance } from "./instance.js";
import { startInstances } from "./start-instances.js";

interface Row {
  readonly number: number;
  readonly count: number;
  readonly pid: number;
  readonly hostId: string;
}

test("each instance runs a host of its own, and a killed one comes back with its data", async (t) => {
  const directory = await tempDir();
  const module = new URL("../../test/kit/instances-app.js", import.meta.url);
  module.searchParams.set("directory", directory);
  const instances = startInstances({ module, count: 2 });
  t.after(() => instances.close());
  await instances.ready;
  const rowOf = (number: number): Row => JSON.parse(readFileSync(join(directory, `instance-${number}.json`), "utf8"));
  const [first, second] = [rowOf(1), rowOf(2)];
  assert.deepEqual([first.count, second.count], [2, 2]);
  assert.notEqual(first.hostId, second.hostId);
  const hostIn = (...path: string[]) => JSON.parse(readFileSync(join(directory, "data", ...path, "host.json"), "utf8"));
  assert.equal(hostIn().hostId, first.hostId, "the first one keeps the directory");
  assert.equal(hostIn("instances", "2").hostId, second.hostId);

  process.kill(second.pid, "SIGKILL");
  const again = await eventually("it is started again", () => {
    const row = rowOf(2);
    return row.pid === second.pid ? undefined : row;
  });
  assert.equal(again.hostId, second.hostId);
  assert.equal(rowOf(1).pid, first.pid, "the other one continues");
  await instances.close();
  for (const { pid } of [first, again]) assert.throws(() => process.kill(pid, 0), /ESRCH/);
});

test("a module that no instance can use fails with the reason", async () => {
  const empty = pathToFileURL(join(await tempDir(), "nowhere.js"));
  const instances = startInstances({ module: empty, count: 2 });
  await assert.rejects(instances.ready, /nowhere\.js/);
  await instances.close();
  const own = startInstances({ module: new URL("./index.js", import.meta.url), count: 1 });
  await assert.rejects(own.ready, /DL_ERR_INVALID_CONFIG|exports no function start/);
  await own.close();
});

test("options: ports and directories follow the instance, the machine is the host name, an id is refused", () => {
  const base = { raftAddress: "db1:7500", apiAddress: "db1:7501", dataDir: "data", walDir: "wal" };
  assert.deepEqual(hostOptionsForInstance({ ...base, labels: { zone: "a", name: "db" } }, 3), {
    raftAddress: "db1:7520",
    apiAddress: "db1:7521",
    dataDir: join("data", "instances", "3"),
    walDir: join("wal", "instances", "3"),
    labels: { machine: "db1", zone: "a", name: "db-3" },
  });
  assert.deepEqual(hostOptionsForInstance({ ...base, labels: { machine: "rack1" } }, 1), {
    ...base,
    labels: { machine: "rack1" },
  });
  assert.throws(
    () => hostOptionsForInstance({ ...base, hostId: "1b9d6bcd-bbfd-4b2d-9b5d-ab8dfbbd4bed" }, 1),
    /hostId .* leave it out/,
  );
});
