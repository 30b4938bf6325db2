/** Tests the commands for masters as real commands, with masters in this process. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { Deployment } from "../../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { freePortTriples } from "../local/ports.js";

const MAIN = fileURLToPath(new URL("../main.js", import.meta.url));

function commandOf(d: Deployment, t: TestContext) {
  return (line: string) => {
    const args = [MAIN, "--master", d.members.map((m) => m.apiAddress).join(), ...line.split(" ")];
    return promisify(execFile)(process.execPath, args, { env: {}, timeout: HANG_MS, signal: t.signal });
  };
}

test("the masters finish the replacement of their leader after the command has timed out", async (t) => {
  const d = await Deployment.open(t, 1);
  const drumline = commandOf(d, t);
  const [next = "", other = ""] = (await freePortTriples(2)).map((port) => `127.0.0.1:${port}`);
  await eventually("the level allows it", async () => (await d.status()).featureLevel >= 10);
  const oldId = await d.leaderId();
  const old = d.members[oldId - 1]?.raftAddress ?? assert.fail();
  // On a busy machine, the short timeout may already end one of the command's calls.
  await eventually("it is recorded", async () => {
    await assert.rejects(drumline(`master replace ${old} ${next} --yes --timeout 1s`));
    return /replaces master \d when it has started/.test((await d.status()).replacement);
  });
  const change = { action: "replace", raftAddress: other, replaces: old, reason: "", by: "" };
  await assert.rejects(d.call(MASTER_SERVICE.changeMasters, change), { code: "DL_ERR_REJECTED" });
  await d.openMasterAt("next", next);
  await eventually("it has ended", async () => {
    const { masters, replacement } = await d.status();
    return (
      replacement === "" && masters.length === 3 && masters.every((m) => m.raftAddress !== old && m.role === "voter")
    );
  });
  // A real master exits when it is removed. This one would keep answering with its last state.
  await d.closeMaster(oldId);

  const third = d.members[oldId % 3]?.raftAddress;
  await assert.rejects(drumline(`master replace ${next} ${third} --yes`), { stderr: /is already a voting master/ });

  const replacing = drumline(`master replace ${next} ${other} --yes`);
  await eventually("it is added", async () => (await d.status()).masters.some((m) => m.raftAddress === other));
  await d.openMasterAt("other", other);
  assert.match((await replacing).stdout, /master 5 at \S+ votes\n.*master 4 at \S+ is removed permanently/s);
});

test("a dead master is removed before its successor can vote, and the status lists spares", async (t) => {
  const d = await Deployment.make(t);
  const [next = "", spare = ""] = (await freePortTriples(2)).map((port) => `127.0.0.1:${port}`);
  d.spares = [spare];
  await Promise.all([1, 2, 3].map((id) => d.openMaster(id)));
  await eventually("the masters run", async () => (await d.status()).mode === "running");
  // Pause the scheduler, so that the spare does not replace the dead master automatically.
  await d.call(MASTER_SERVICE.setScheduler, { paused: true, reason: "test", by: "test" });
  const drumline = commandOf(d, t);
  assert.match((await drumline("master status --timeout 2m")).stdout, new RegExp(`^spare ${spare}: silent$`, "m"));
  const leaderId = await d.leaderId();
  const dead = d.members.find(({ replicaId }) => replicaId !== leaderId) ?? assert.fail();
  await d.closeMaster(dead.replicaId);
  await eventually("it is missed", async () => (await d.status()).masters.some((m) => m.reachable !== true));
  const replacing = drumline(`master replace ${dead.raftAddress} ${next} --yes --timeout 2m`);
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
