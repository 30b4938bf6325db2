/** Tests the commands for masters as real commands, with masters in this process. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { Deployment } from "../../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { freePortTriples } from "../local/ports.js";

const MAIN = fileURLToPath(new URL("../main.js", import.meta.url));

test("a dead master is removed before its successor can vote, and the status lists spares", async (t) => {
  const d = await Deployment.make(t);
  const [next = "", spare = ""] = (await freePortTriples(2)).map((port) => `127.0.0.1:${port}`);
  d.spares = [spare];
  await Promise.all([1, 2, 3].map((id) => d.openMaster(id)));
  await eventually("the masters run", async () => (await d.status()).mode === "running");
  // Pause the scheduler, so that the spare does not replace the dead master automatically.
  await d.call(MASTER_SERVICE.setScheduler, { paused: true, reason: "test", by: "test" });
  const drumline = (line: string) => {
    const args = [MAIN, "--master", d.members.map((m) => m.apiAddress).join(), "--timeout", "2m", ...line.split(" ")];
    return promisify(execFile)(process.execPath, args, { env: {}, timeout: HANG_MS, signal: t.signal });
  };
  assert.match((await drumline("master status")).stdout, new RegExp(`^spare ${spare}: silent$`, "m"));
  const leaderId = await d.leaderId();
  const dead = d.members.find(({ replicaId }) => replicaId !== leaderId) ?? assert.fail();
  await d.closeMaster(dead.replicaId);
  await eventually("it is missed", async () => (await d.status()).masters.some((m) => m.reachable !== true));
  const replacing = drumline(`master replace ${dead.raftAddress} ${next} --yes`);
  await eventually("it is removed", async () => {
    const addresses = (await d.status()).masters.map((m) => m.raftAddress);
    return addresses.includes(next) && !addresses.includes(dead.raftAddress);
  });
  await d.openMasterAt("next", next);
  await replacing;
  assert.deepEqual(
    (await d.status()).masters.map((m) => m.role),
    ["voter", "voter", "voter"],
  );
});
