/** Tests the first start of a deployment of which one master is missing. */
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { test } from "node:test";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";

test("two of three masters say what they wait for, and bootstrap when told that the third never ran", async (t) => {
  const d = await Deployment.make(t);
  const [first] = await Promise.all([d.openMaster(1), d.openMaster(2)]);
  const third = d.members[2]?.raftAddress ?? "";
  const reason = await eventually("the reason is in the status", async () => {
    const status = await d.callAt(1, MASTER_SERVICE.status, {});
    return status.reason.includes(third) && !status.reason.includes(d.members[1]?.raftAddress ?? "")
      ? status.reason
      : undefined;
  });
  assert.doesNotMatch(reason, /assume-new/, "the third may still be starting");
  t.mock.method(first, "uptimeMs", () => 30_000);
  const later = await d.callAt(1, MASTER_SERVICE.status, {});
  assert.match(later.reason, /waits for answers of replica 3 at .*; if those have never run, .* --assume-new/);

  for (const id of [1, 2]) await d.closeMaster(id);
  await Promise.all([d.openMaster(1, true), d.openMaster(2, true)]);
  for (const i of [0, 1, 2]) await d.openHost(i);
  await eventually("the deployment is initialised", async () => {
    const { mode, hosts } = await d.call(MASTER_SERVICE.status, {});
    return mode === "running" && hosts["up"] === 3;
  });
  await d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, key: "k" });
  await d.allHealthy();

  await d.openMaster(3);
  await eventually("the third master follows", async () => {
    const { masters } = await d.call(MASTER_SERVICE.status, {});
    return masters.length === 3 && masters.every((m) => m.reachable && m.lagEntries === 0);
  });
});

test("masters that lost their disks cannot bootstrap again: hosts and the third master remember the deployment", async (t) => {
  const d = await Deployment.open(t, 1);
  await d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 1, key: "k" });
  await d.allHealthy();
  for (const id of [1, 2, 3]) await d.closeMaster(id);
  for (const id of [1, 2]) await rm(d.pathOf(`m${id}`), { recursive: true });
  await Promise.all([d.openMaster(1, true), d.openMaster(2, true)]);
  await eventually("they do not initialise the deployment", async () => {
    const { reason } = await d.call(MASTER_SERVICE.status, {});
    return /refused: host \S+ has obeyed masters of deployment/.test(reason);
  });
  await d.openMaster(3);
  await eventually("the third master stops them", () => {
    const faults = [1, 2].map((id) => d.masters.get(id)?.master.store.fault()?.code);
    return faults.every((code) => code === "DL_ERR_DATA_LOST");
  });
});
