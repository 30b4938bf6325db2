/** A shard that lost its quorum continues from one survivor, and returning members learn that they are superseded. */
import assert from "node:assert/strict";
import { cpSync, renameSync, rmSync } from "node:fs";
import { test } from "node:test";
import { APPS, Hosts, KV, SHARD } from "../../test/kit/hosts.js";
import { eventually, insist } from "../../test/kit/wait.js";
import { KvMachine } from "../apps/kv/kv-machine.js";
import type { App, ConcurrentStateMachine, SmEntry } from "../index.js";
import { shrinkToSurvivors } from "./index.js";

/** Automatic snapshots are off, because a host refuses a request for a snapshot while it saves another. */
async function lossOfQuorum(cluster: Hosts, { survivor = 1, hasSnapshot = false } = {}): Promise<void> {
  await cluster.startKv(3, { snapshotEntries: 0, compactionOverhead: 0 });
  for (let i = 0; i < 10; i++) {
    await cluster.put(0, `key-${i}`, `value-${i}`);
    // Wait until the survivor has everything that was acknowledged.
    await cluster.get(survivor, `key-${i}`);
    if (hasSnapshot && i === 7) await cluster.host(survivor).syncRequestSnapshot(SHARD);
  }
  await cluster.close();
}

test("two of three permanently lost: the survivor continues with all its data, and accepts new members", async (t) => {
  const cluster = await Hosts.open(t, 3);
  await lossOfQuorum(cluster);
  const place = { dataDir: cluster.dataDir(1), shardId: SHARD };
  const planned = await shrinkToSurvivors({ ...place, dryRun: true });
  assert.equal(planned.done, false);
  assert.deepEqual([...planned.before.voters.keys()], [1, 2, 3]);
  const report = await shrinkToSurvivors(place);
  assert.deepEqual({ ...report, done: false }, planned);
  assert.deepEqual([...report.after.voters], [[2, cluster.addresses[1]]]);
  assert.deepEqual([...report.after.removed].sort(), [1, 3]);
  assert.equal(report.after.lineage, 1);
  assert.equal(report.after.configChangeIndex, report.before.configChangeIndex);
  await assert.rejects(shrinkToSurvivors(place), { code: "DL_ERR_REJECTED" });

  const survivor = await cluster.openHost(1);
  await survivor.restartReplica(SHARD, 2, APPS);
  for (let i = 0; i < 10; i++) assert.equal(await cluster.get(1, `key-${i}`), `value-${i}`);
  await cluster.put(1, "after", "1");
  assert.equal((await survivor.syncGetShardMembership(SHARD)).lineage, 1);

  await cluster.openHost(3);
  const joiner = cluster.addresses[3] ?? "";
  await insist(() => survivor.syncRequestAddNonVoting(SHARD, 4, joiner, 0));
  await cluster.host(3).startApp(new Map(), true, KV, { shardId: SHARD, replicaId: 4 });
  await eventually("the new member has all", () => cluster.staleGet(3, "after"));
  await insist(() => survivor.syncRequestAddReplica(SHARD, 4, joiner, 0));
  await cluster.put(3, "both", "2");
  assert.equal((await survivor.syncGetShardMembership(SHARD)).voters.size, 2);
});

test("the only member moves to another address, once, and a new member that replays the log finds it", async (t) => {
  const cluster = await Hosts.open(t, 2);
  const [target = "", joiner = ""] = cluster.addresses;
  await cluster.host(0).startApp(new Map([[1, "127.0.0.1:1"]]), false, KV, { shardId: SHARD, replicaId: 1 });
  await cluster.put(0, "before", "1");
  await cluster.close();
  const place = { dataDir: cluster.dataDir(0), shardId: SHARD, target };
  assert.deepEqual([...(await shrinkToSurvivors(place)).after.voters], [[1, target]]);
  await assert.rejects(shrinkToSurvivors(place), { code: "DL_ERR_REJECTED" });

  const moved = await cluster.openHost(0);
  await moved.restartReplica(SHARD, 1, APPS);
  await insist(() => moved.syncRequestAddNonVoting(SHARD, 2, joiner, 0));
  await (await cluster.openHost(1)).startApp(new Map(), true, KV, { shardId: SHARD, replicaId: 2 });
  await insist(() => moved.syncRequestAddReplica(SHARD, 2, joiner, 0));
  assert.equal(await cluster.get(1, "before"), "1");
});

test("an outdated copy that peers refused cannot be the survivor, because no replica would start in it", async (t) => {
  const cluster = await Hosts.open(t, 3);
  await cluster.startKv(3);
  await cluster.put(0, "before", "1");
  await cluster.close();
  const [dataDir, copy] = [cluster.dataDir(1), `${cluster.dataDir(1)}-copy`];
  cpSync(dataDir, copy, { recursive: true });
  const restart = async (): Promise<void> => {
    // Host 1 comes first: a running peer could refuse the copy before its replica has started.
    for (const i of [1, 0, 2]) await (await cluster.openHost(i)).restartReplica(SHARD, i + 1, APPS);
  };
  await restart();
  await cluster.put(1, "after", "2");
  await cluster.close();
  rmSync(dataDir, { recursive: true });
  renameSync(copy, dataDir);
  await restart();
  await eventually("it is refused", () => cluster.host(1).getShardInfo(SHARD).fault !== "");
  await cluster.close();
  for (const dryRun of [true, false]) {
    const refusal = { code: /^DL_ERR_(DATA_STALE|HOST_CLONED)$/, message: /refuses this directory/ };
    await assert.rejects(shrinkToSurvivors({ dataDir, shardId: SHARD, dryRun }), refusal);
  }
});

/** A kv machine that applies nothing until it is released. */
function heldKv(): { readonly apps: ReadonlyMap<string, App>; readonly app: App; release(): void } {
  let release = (): void => {};
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  const create = (): ConcurrentStateMachine => {
    const machine: ConcurrentStateMachine = new KvMachine();
    const update = machine.update.bind(machine);
    return Object.assign(machine, { update: (entries: readonly SmEntry[]) => released.then(() => update(entries)) });
  };
  const app: App = { name: KV.name, kind: "concurrent", create };
  return { app, apps: new Map([[app.name, app]]), release };
}

test("a new member that is slow to apply earlier entries is not treated as an old one", async (t) => {
  const cluster = await Hosts.open(t, 3);
  await lossOfQuorum(cluster);
  await shrinkToSurvivors({ dataDir: cluster.dataDir(1), shardId: SHARD });
  const survivor = await cluster.openHost(1);
  await survivor.restartReplica(SHARD, 2, APPS);
  await cluster.put(1, "after", "1");
  await cluster.openHost(3);
  await insist(() => survivor.syncRequestAddNonVoting(SHARD, 4, cluster.addresses[3] ?? "", 0));
  for (const round of [1, 2]) {
    const held = heldKv();
    t.after(held.release);
    const host = round === 1 ? cluster.host(3) : await cluster.openHost(3);
    if (round === 1) await host.startApp(new Map(), true, held.app, { shardId: SHARD, replicaId: 4 });
    else await host.restartReplica(SHARD, 4, held.apps);
    await eventually("it knows the members of before", () => {
      return host.getShardInfo(SHARD).membership?.voters.size === 3;
    });
    for (let i = 0; i < 20; i++) await cluster.put(1, `round-${round}`, String(i));
    await eventually("it follows the leader", () => {
      return host.getShardInfo(SHARD).commit >= survivor.getShardInfo(SHARD).commit;
    });
    const { fault, lineage } = host.getShardInfo(SHARD);
    assert.deepEqual([fault, lineage], ["", 0]);
    held.release();
    if (round === 1) await host.close();
  }
  await eventually("the new member has all", async () => (await cluster.staleGet(3, "round-2")) === "19");
});

test("a survivor with a snapshot: the forced membership persists across restarts and snapshots", async (t) => {
  const cluster = await Hosts.open(t, 3);
  await lossOfQuorum(cluster, { survivor: 2, hasSnapshot: true });
  await shrinkToSurvivors({ dataDir: cluster.dataDir(2), shardId: SHARD, target: "127.0.0.1:1" });
  for (let round = 0; round < 3; round++) {
    const host = await cluster.openHost(2);
    await host.restartReplica(SHARD, 3, APPS);
    await cluster.put(2, `round-${round}`, "x");
    await host.syncRequestSnapshot(SHARD);
    const { lineage, voters } = await host.syncGetShardMembership(SHARD);
    assert.deepEqual([lineage, [...voters]], [1, [[3, "127.0.0.1:1"]]]);
    await cluster.close();
  }
});

test("returning former members fence themselves and do not take part", async (t) => {
  const cluster = await Hosts.open(t, 3);
  await lossOfQuorum(cluster);
  await shrinkToSurvivors({ dataDir: cluster.dataDir(1), shardId: SHARD });
  const survivor = await cluster.openHost(1);
  await survivor.restartReplica(SHARD, 2, APPS);
  await cluster.put(1, "after", "1");
  const old = await cluster.openHost(0);
  await old.restartReplica(SHARD, 1, APPS);
  // The old member cannot win an election alone, and the survivor answers that its membership is superseded.
  await eventually("the old member learns its fate", () => {
    const [info] = old.getNodeHostInfo().clusterInfo;
    return info?.fault === "superseded" || info?.fault === "removed";
  });
  await cluster.put(1, "later", "2");
  assert.equal(await cluster.get(1, "later"), "2");
  assert.deepEqual([...(await survivor.syncGetShardMembership(SHARD)).voters.keys()], [2]);
});

test("refusals: a running host, a missing shard, a directory without a host", async (t) => {
  const cluster = await Hosts.open(t, 1);
  await cluster.startKv(1);
  const dataDir = cluster.dataDir(0);
  await assert.rejects(shrinkToSurvivors({ dataDir, shardId: SHARD }), { code: "DL_ERR_DIRECTORY_LOCKED" });
  await cluster.close();
  await assert.rejects(shrinkToSurvivors({ dataDir, shardId: 99 }), { code: "DL_ERR_SHARD_NOT_FOUND" });
  await assert.rejects(shrinkToSurvivors({ dataDir, shardId: SHARD, replicaId: 7 }), {
    code: "DL_ERR_SHARD_NOT_FOUND",
  });
  await assert.rejects(shrinkToSurvivors({ dataDir, shardId: SHARD }), { code: "DL_ERR_REJECTED" });
  await assert.rejects(shrinkToSurvivors({ dataDir: `${dataDir}-none`, shardId: 1 }), {
    code: "DL_ERR_INVALID_ARGUMENT",
  });
});
