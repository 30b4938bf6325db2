/** Tests that the masters adopt a shard that was started manually, and then manage it like any other. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { kvApp } from "../../nodehost/apps/index.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";

const WHO = { by: "ann@ops", reason: "test" };
const SHARD = 50;

test("adopts a shard with its members, refuses outdated changes, and moves it off a drained host", async (t) => {
  const d = await Deployment.open(t, 4);
  const hosts = [0, 1, 2].map((i) => d.hosts.get(i) ?? assert.fail());
  const members = new Map(hosts.map((host, i) => [i + 1, host.hostId]));
  const adopt = (more: object = {}) => d.call(MASTER_SERVICE.adoptShard, { shardId: SHARD, ...WHO, ...more });
  await assert.rejects(adopt(), codeIs("DL_ERR_SHARD_NOT_FOUND"));
  await Promise.all(
    hosts.map((host, i) => host.startApp(members, false, kvApp(), { shardId: SHARD, replicaId: i + 1 })),
  );
  const planned = await eventually("it is reported, with a leader", () => adopt({ dryRun: true }));
  assert.deepEqual([planned.adopted, planned.plan.length], [false, 1]);
  assert.equal((await eventually("it is taken over", () => adopt({ name: "byhand" }))).adopted, true);
  assert.equal((await adopt()).adopted, false);
  await assert.rejects(adopt({ name: "other" }), codeIs("DL_ERR_SHARD_EXISTS", /rename it/));
  await d.allHealthy();
  await d.put(SHARD, "key", "value");

  const { revision } = await d.call(MASTER_SERVICE.getShard, { shardId: SHARD });
  const rename = (name: string, dryRun = false) =>
    d.call(MASTER_SERVICE.updateShard, { shardId: SHARD, fields: ["name"], name, revision, dryRun, ...WHO });
  await rename("first");
  for (const dryRun of [true, false])
    await assert.rejects(rename("second", dryRun), codeIs("DL_ERR_CHANGED_MEANWHILE"));

  const hostIds = [hosts[0]?.hostId ?? ""];
  await d.call(MASTER_SERVICE.setHostState, { hostIds, wanted: "draining", force: true, ...WHO });
  const left = async (): Promise<boolean> => {
    if ((await d.membersOn(hostIds)) === 0) return true;
    throw new Error((await d.call(MASTER_SERVICE.getShard, { shardId: SHARD })).reason);
  };
  // After a delay on a busy machine the masters avoid the host for a while.
  await eventually("it has left", left, 60_000);
  assert.equal(await d.get(SHARD, "key"), "value");
  const { shardIds } = await d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, key: "next" });
  assert.deepEqual([...shardIds], [SHARD + 1], "ids continue above it");
});
