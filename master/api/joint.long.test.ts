/** Tests the operator's commands on a shard that stays in a joint configuration, on real hosts. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { kvApp } from "../../nodehost/apps/index.js";
import { describeSurvivor, inspectData } from "../../nodehost/index.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { BackedUp } from "../../test/kit/backups.js";
import { codeIs, type Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";
import { buildShardToAdopt } from "./adopt-shard.js";

const NOTE = /joint consensus: replica \d+ replaces replica \d+/;
/** The hosts of the pair, and of the other two voters. */
const [OUTGOING, SECOND, THIRD, INCOMING] = [0, 1, 2, 3];

/** Moves a voter of shard 1, and pauses the scheduler between the promotion and the removal. */
async function openWithPair(t: TestContext): Promise<BackedUp> {
  const deployment = await BackedUp.open(t, { hosts: 3, app: kvApp() });
  const { d } = deployment;
  await eventually("a shard", () => d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, key: "k" }));
  await d.allHealthy();
  await deployment.openHost(INCOMING);
  for (const host of deployment.hosts) {
    const begin = host.beginJointConsensus.bind(host);
    host.beginJointConsensus = async (...step) => {
      await d.call(MASTER_SERVICE.setScheduler, { paused: true });
      await begin(...step);
    };
  }
  const move = ["shard", "move", "1", "--from", `host-${OUTGOING}`, "--to", `host-${INCOMING}`];
  await eventually("the move begins", () => deployment.ok(...move));
  await eventually("the pair", () => deployment.hosts.every((host) => host.getShardInfo(1).membership?.joint));
  await d.put(1, "key", "value");
  await eventually("all have all", () => new Set(deployment.hosts.map((h) => h.getShardInfo(1).applied)).size === 1);
  return deployment;
}

/** Waits until the shard has three plain voters in a new lineage, and its data. */
async function awaitRecovered(d: Deployment): Promise<void> {
  const isRecovered = async (): Promise<boolean> => {
    const { state, reason, lineage, replicas } = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
    assert.deepEqual([state, lineage, replicas.length], ["healthy", 1, 3], reason);
    return true;
  };
  await eventually("the shard is repaired", isRecovered, 60_000);
  assert.equal(await d.get(1, "key"), "value");
  await d.put(1, "after", "1");
}

test("the commands show a joint configuration, and a backup of it is restored", async (t) => {
  const deployment = await openWithPair(t);
  const { d, hosts } = deployment;
  await eventually("the masters know the pair", async () => NOTE.test(await deployment.ok("shard", "show", "1")));
  assert.match(await deployment.ok("op", "list"), NOTE);
  for (const question of ["shard/1", "operations"])
    assert.match((await d.call(MASTER_SERVICE.look, { question })).json, NOTE);
  const { directory } = await d.call(MASTER_SERVICE.runBackup, { directory: d.pathOf("backups") });
  assert.ok(hosts.every((host) => host.getShardInfo(1).membership?.joint));

  for (const i of [...d.hosts.keys()]) await d.closeHost(i);
  await Promise.all([4, 5, 6].map((i) => d.openHost(i)));
  await d.call(MASTER_SERVICE.setScheduler, { paused: false });
  const restore = async () => (await d.call(MASTER_SERVICE.restoreShards, { directory })).shards.length > 0;
  await eventually("the restore begins", restore, 60_000);
  await awaitRecovered(d);
});

test("a pair counts as one voter in the spec of an adopted shard", async (t) => {
  const { d } = await openWithPair(t);
  const { master } = d.masters.get(await d.leaderId()) ?? assert.fail();
  const { spec } = await eventually("the masters know the pair", () => {
    const view = master.loop.view() ?? assert.fail();
    const shard = buildShardToAdopt(view, 1, view.db.shards.get(1)?.spec.settings ?? assert.fail());
    return shard?.membership.joint && shard;
  });
  assert.equal(spec.voters, 3);
});

for (const lost of [
  [INCOMING, THIRD],
  [OUTGOING, THIRD],
  [SECOND, THIRD],
  [OUTGOING, SECOND, THIRD],
]) {
  test(`recover ends a joint configuration that has lost the hosts ${lost.join(", ")}`, async (t) => {
    const { d } = await openWithPair(t);
    for (const i of lost) await d.closeHost(i);
    await d.call(MASTER_SERVICE.setScheduler, { paused: false });
    const recover = async (): Promise<boolean | undefined> => {
      const { planHash, shards } = await d.call(MASTER_SERVICE.recoverShards, { dryRun: true });
      if (shards.length === 0) return undefined;
      await d.call(MASTER_SERVICE.recoverShards, { planHash });
      mayLose = shards[0]?.mayLose ?? false;
      return true;
    };
    let mayLose = false;
    await eventually("the recovery begins", recover, 60_000);
    assert.equal(mayLose, lost.includes(SECOND), "only the two other voters were a quorum without a survivor");
    await Promise.all([4, 5].map((i) => d.openHost(i)));
    await awaitRecovered(d);
  });
}

test("the offline tools show a joint configuration, and a shrink ends it", async (t) => {
  const deployment = await openWithPair(t);
  const { d } = deployment;
  const { joint } = d.hosts.get(INCOMING)?.getShardInfo(1).membership ?? assert.fail();
  await d.hosts.get(INCOMING)?.requestSnapshot(1);
  for (const i of [...d.hosts.keys()]) await d.closeHost(i);
  const dataDir = d.pathOf(`h${INCOMING}`);
  assert.deepEqual((await inspectData({ dataDir })).replicas[0]?.membership.joint, joint);
  await assert.rejects(
    describeSurvivor({ dataDir, shardId: 1 }),
    codeIs("DL_ERR_INVALID_OPERATION", /drumline recover/),
  );
  const printed = await deployment.ok("data", "shrink", "--data", dataDir, "--shard", "1", "--yes");
  assert.match(printed, new RegExp(`members before: .* \\(${joint?.incoming} replaces ${joint?.outgoing}\\)`));
  await Promise.all([INCOMING, 4, 5].map((i) => d.openHost(i)));
  await d.call(MASTER_SERVICE.setScheduler, { paused: false });
  await awaitRecovered(d);
});
