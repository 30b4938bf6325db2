/** Tests backups of keyspaces through the calls of masters and hosts. keyspace-cut.integration.test.ts checks the rule itself. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { readdir, readFile } from "node:fs/promises";
import * as path from "node:path";
import { type TestContext, test } from "node:test";
import { kvApp } from "../../nodehost/apps/index.js";
import { OpError } from "../../nodehost/index.js";
import { defineObject, encodeValue, objectApp, objectCalls } from "../../nodehost/objects.js";
import { HostClient, MasterClient } from "../../shared/client/index.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { BackedUp } from "../../test/kit/backups.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";

const Counter = defineObject("counter", { initial: () => ({ n: 0 }), commands: { add: ({ state }) => ++state.n } });
const COUNTERS = objectApp("counters", [Counter]);

/** One host with a keyspace "main" of two shards. */
async function open(t: TestContext, app = COUNTERS) {
  const d = await Deployment.open(t, 1, () => app);
  const host = d.hosts.get(0) ?? assert.fail();
  if (app === COUNTERS) objectCalls(host, { commandLimitMs: 0 });
  const keyspace = { name: "main", app: app.name, shards: 2, voters: 1 };
  await eventually("a keyspace", () => d.call(MASTER_SERVICE.createKeyspace, keyspace));
  await eventually("its shards", () => [1, 2].every((shardId) => host.getLeaderId(shardId) !== undefined));
  await d.allHealthy();
  await eventually("feature level 3", async () => (await d.call(MASTER_SERVICE.status, {})).featureLevel >= 3);
  const backUp = () => d.call(MASTER_SERVICE.runBackup, { directory: d.pathOf("backups"), keep: 1 });
  return { d, host, backUp };
}

async function consistentIn({ directory }: { readonly directory: string }): Promise<unknown> {
  return JSON.parse(await readFile(path.join(directory, "backup.json"), "utf8")).consistent;
}

test("objects are saved at one moment; a broken hold fails the backup, which removes no complete one", async (t) => {
  const { d, host, backUp } = await open(t);
  const whole = await backUp();
  assert.deepEqual([whole.failed, whole.warnings, await consistentIn(whole)], [0, [], ["main"]]);

  const objects = host.objects ?? assert.fail();
  const call = objects.call.bind(objects);
  t.mock.method(objects, "call", async (...[request, options]: Parameters<typeof call>) => {
    if (request.name === "release" && request.shardId === 2) {
      await call({ ...request, name: "hold", args: encodeValue({ id: "another", forMs: 1 }, "hold") });
    }
    return await call(request, options);
  });
  const broken = await backUp();
  assert.deepEqual([broken.failed, broken.pruned, await consistentIn(broken)], [2, [], []]);
  for (const { checked, error } of broken.entries.slice(1)) {
    assert.equal(checked, true, "the data is exported all the same");
    assert.match(error ?? "", /not at the same time .* shard 2 took messages too early/);
  }
  const { events } = await d.call(MASTER_SERVICE.listEvents, {});
  assert.match(events.find(({ kind }) => kind === "backup.failed")?.text ?? "", /not at the same time/);
});

test("a keyspace that a restore has replaced and sealed is saved like any other", async (t) => {
  const { d, backUp } = await open(t);
  const addresses = d.members.map(({ apiAddress }) => apiAddress);
  const masters = new MasterClient(addresses, undefined, { timeoutMs: HANG_MS });
  t.after(() => masters.close());
  const { oldName } = await masters.backups.restore({
    from: (await backUp()).directory,
    keyspace: "main",
    replace: true,
  });
  const after = await backUp();
  assert.deepEqual([after.failed, new Set(Object(await consistentIn(after)))], [0, new Set(["main", oldName])]);
});

test("hosts need no access to the directory, and failed backups do not pile up", async (t) => {
  const b = await BackedUp.open(t, { hosts: 2, shards: 2 });
  // Both hosts run on one machine, which has a disk of its own.
  const theirDisk = b.d.pathOf("their disk");
  for (const host of b.hosts) {
    const [snapshot, pinState] = [host.syncRequestSnapshot.bind(host), host.pinState.bind(host)];
    t.mock.method(host, "syncRequestSnapshot", (shardId: number, { exportPath = "" }) =>
      snapshot(shardId, { exportPath: path.join(theirDisk, exportPath) }, { timeoutMs: HANG_MS }),
    );
    t.mock.method(host, "pinState", async (...args: Parameters<typeof pinState>) => {
      const pin = await pinState(...args);
      return { ...pin, exportTo: (to: string) => pin.exportTo(path.join(theirDisk, to)) };
    });
  }
  const backUp = () => b.d.call(MASTER_SERVICE.runBackup, { directory: b.d.pathOf("backups"), keep: 1 });
  const whole = await backUp();
  assert.deepEqual([whole.failed, await consistentIn(whole), existsSync(theirDisk)], [0, ["main"], false]);
  assert.deepEqual(await readdir(whole.directory), ["backup.json", "shard-0", "shard-1", "shard-2"]);
  await b.ok("backup", "verify", whole.directory);

  for (const host of b.hosts) {
    const stream = (): never => {
      throw new OpError("DL_ERR_STORAGE_FAILED");
    };
    t.mock.method(host, "pinState", async () => ({ index: 1, stream, close: async () => {} }));
  }
  const first = await backUp();
  assert.equal(first.failed, 2);
  assert.deepEqual((await backUp()).pruned, [first.id], "failed backups do not pile up");
});

test("a keyspace of an app without objects needs no hold, also on a host that serves no objects", async (t) => {
  const { backUp } = await open(t, { ...kvApp(), name: "own" });
  const { failed, warnings, entries } = await backUp();
  assert.deepEqual([failed, warnings, entries.length], [0, [], 3]);
});

test("a backup waits for the only replica of a shard while it saves another snapshot", async (t) => {
  const { host, backUp } = await open(t, { ...kvApp(), name: "own" });
  t.mock.method(host, "streamExport").mock.mockImplementationOnce(() => {
    throw new OpError("DL_ERR_SYSTEM_BUSY", "a snapshot is being saved");
  });
  assert.equal((await backUp()).failed, 0);
});

test("a pin ends with its call, and with the next pin of its shard", async (t) => {
  const { d, host } = await open(t);
  const client = new HostClient(host.apiAddress);
  t.after(() => client.close());
  const limit = { timeoutMs: HANG_MS };
  const first = await client.pinState(1, limit);
  t.after(first.close);
  await host.markState(1);
  const second = await client.pinState(1, limit);
  const exportPath = d.pathOf("export");
  const gone = codeIs("DL_ERR_REJECTED", /another backup has begun/);
  await assert.rejects(client.exportPinned({ shardId: 1, index: first.index, exportPath }, limit), gone);
  await assert.rejects(host.pinState(1), codeIs("DL_ERR_SYSTEM_BUSY"));
  second.close();
  await (await eventually("the replica is free", () => host.pinState(1))).close();
});
