/** New memberships after a disaster, with whole hosts on virtual time. Every host comes back at a new address. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { LIMITS } from "../../shared/limits.js";
import { longTest } from "../../test/kit/volume.js";
import { diskKvApp } from "../../test/sim/hosts/disk-kv.js";
import { KV, kvPut, SHARD, SimCluster } from "../../test/sim/hosts/sim-cluster.js";
import { noOpSession, type ReplicaConfig } from "../index.js";
import {
  describeSurvivor,
  inspectData,
  type ReconfigureOptions,
  reconfigureShard,
  type SurvivorOptions,
  shrinkToSurvivors,
} from "./index.js";
import { encodeSurvivorToken, parseSurvivorToken } from "./survivors.js";

type Plan = Omit<ReconfigureOptions, "dataDir" | "shardId">;

const ALL = [0, 1, 2];
const moved = (i: number): string => `moved-${i}.sim:7500`;

async function opened(t: TestContext, config: Partial<ReplicaConfig> = {}, onDisk = false): Promise<SimCluster> {
  const cluster = await SimCluster.open({ hosts: 4 });
  t.after(() => cluster.close());
  if (onDisk) for (const machine of cluster.machines) machine.app = diskKvApp(machine.disk);
  await cluster.startKv(3, config);
  await cluster.put(0, "first", "1");
  for (const i of ALL) await cluster.get(i, "first");
  return cluster;
}

function placeOf(cluster: SimCluster, i: number): SurvivorOptions {
  const machine = cluster.machine(i);
  const { env, files, dataDir, factories } = cluster.newProcess(machine);
  const { lock } = factories;
  assert.ok(lock !== undefined);
  return { env, files, lock, dataDir, walDir: "/wal", checkpointStore: machine.checkpoints.factory, shardId: SHARD };
}

/** Cuts the power of all hosts, and plans to continue with the given ones. */
async function disaster(cluster: SimCluster, left = ALL): Promise<Plan> {
  for (const { number } of cluster.machines) cluster.crash(number);
  const survivors: string[] = [];
  for (const i of left) survivors.push(await cluster.world.until(describeSurvivor(placeOf(cluster, i))));
  return { survivors, members: new Map(left.map((i) => [i + 1, moved(i)])) };
}

function install(cluster: SimCluster, i: number, plan: Plan) {
  return cluster.world.until(reconfigureShard({ ...placeOf(cluster, i), ...plan }));
}

function start(cluster: SimCluster, i: number) {
  return cluster.world.until(cluster.openHost(i, { raftAddress: moved(i), apps: [cluster.appOf(i)] }));
}

async function recover(cluster: SimCluster, plan: Plan, left = ALL): Promise<void> {
  for (const i of left) {
    await install(cluster, i, plan);
    await start(cluster, i);
  }
  const isWhole = (i: number): boolean => {
    const { voters, lineage } = cluster.host(i).stats(SHARD);
    return lineage === 1 && voters === plan.members.size;
  };
  await cluster.world.when("all members vote", () => left.every(isWhole));
  for (const i of left) assert.ok(cluster.host(i).stats(SHARD).term > 2 ** 21, "above every term of lineage 0");
}

for (const from of ["the log", "a snapshot", "a machine on disk"]) {
  test(`all hosts move, and the members get every acknowledged write from ${from}`, async (t) => {
    const config = { snapshotEntries: from === "the log" ? 0 : 20, compactionOverhead: 0 };
    const cluster = await opened(t, config, from === "a machine on disk");
    const at = await cluster.leader();
    cluster.crash(at === 0 ? 1 : 0);
    for (let i = 0; i < 20; i++) await cluster.put(at, `key-${i}`, `${i}`);
    const plan = await disaster(cluster);
    await recover(cluster, plan);
    const source = await cluster.leader();
    cluster.crash(source);
    for (let i = 0; i < 20; i++) assert.equal(await cluster.get((source + 1) % 3, `key-${i}`), `${i}`);
  });
}

test("a member that replays a long log answers the source at its new address", async (t) => {
  // Large segments and these settings keep the log. Otherwise the member would get a snapshot instead of replaying it.
  const cluster = await SimCluster.open({ segmentSizes: { firstBytes: 2 ** 20, maxBytes: 2 ** 22 } });
  t.after(() => cluster.close());
  await cluster.startKv(3, { snapshotEntries: 0 });
  // 96 of these values exceed the source's window of unacknowledged bytes.
  const value = "x".repeat(LIMITS.inflightBytesMax / 64);
  for (let i = 0; i < 96; i++) await cluster.put(0, "large", value);
  const plan = await disaster(cluster);
  let joiner = 0;
  for (const i of ALL) {
    const { replicaId, sourceReplicaId } = await install(cluster, i, plan);
    if (replicaId !== sourceReplicaId) joiner = i;
    await start(cluster, i);
  }
  // After a restart, this member knows the old address before the first message of the source arrives.
  await cluster.world.when("it has the old members", () => cluster.host(joiner).stats(SHARD).voters === 3);
  cluster.network.block(moved(cluster.leaderNow()), moved(joiner));
  await cluster.world.until(cluster.host(joiner).syncRequestSnapshot(SHARD));
  assert.equal(cluster.host(joiner).stats(SHARD).lineage, 0);
  cluster.crash(joiner);
  cluster.network.unblock(moved(cluster.leaderNow()), moved(joiner));
  await recover(cluster, plan, [joiner]);
});

test("a shorter log of a later term wins over the unacknowledged entries of an old leader", async (t) => {
  const cluster = await opened(t);
  const old = await cluster.leader();
  for (const { address } of cluster.machines) cluster.network.block(cluster.machine(old).address, address);
  for (let i = 0; i < 10; i++) cluster.host(old).propose(noOpSession(SHARD), kvPut("k", "never committed"));
  await cluster.world.run(20);
  cluster.crash(old);
  await cluster.put(await cluster.leader(), "k", "acknowledged");
  await recover(cluster, await disaster(cluster));
  assert.equal(await cluster.get(old, "k"), "acknowledged");
});

test("one survivor of three needs force, and a new host joins it", async (t) => {
  const cluster = await opened(t);
  const { survivors, members } = await disaster(cluster, [1]);
  const plan = { survivors, members: new Map(members).set(7, moved(3)) };
  await assert.rejects(install(cluster, 1, plan), { code: "DL_ERR_UNSAFE", message: /replica 1, 3 may have newer/ });
  const newcomer = await start(cluster, 3);
  await cluster.world.until(newcomer.startApp(new Map(), true, KV, { shardId: SHARD, replicaId: 7 }));
  await recover(cluster, { ...plan, force: true }, [1]);
  assert.equal(await cluster.get(3, "first"), "1");
});

test("it can be repeated after a power loss at any moment, and after the shard has run", async (t) => {
  const cluster = await opened(t);
  const { world } = cluster;
  const plan = await disaster(cluster);
  const contents = async (i: number) => {
    const { shardId: _, ...place } = placeOf(cluster, i);
    return (await world.until(inspectData(place))).replicas;
  };
  for (const i of [0, 1]) {
    const [image, before] = [cluster.machine(i).image(), await contents(i)];
    const planned = await install(cluster, i, { ...plan, dryRun: true });
    assert.deepEqual([planned.done, await contents(i)], [false, before]);
    await install(cluster, i, plan);
    const after = await contents(i);
    for (let delayMs = 0, isDone = false; !isDone; delayMs += 0.25) {
      cluster.machine(i).restore(image);
      const ended = (): void => {
        isDone = true;
      };
      reconfigureShard({ ...placeOf(cluster, i), ...plan }).then(ended, () => {});
      await world.run(delayMs);
      cluster.crash(i);
      assert.deepEqual(await install(cluster, i, plan), { ...planned, done: true });
      assert.deepEqual(await contents(i), after);
    }
  }
  await recover(cluster, plan);
  await cluster.put(0, "later", "2");
  await disaster(cluster);
  await recover(cluster, { survivors: [...plan.survivors].reverse(), members: new Map([...plan.members].reverse()) });
  assert.deepEqual([await cluster.get(1, "first"), await cluster.get(2, "later")], ["1", "2"]);
});

test("plans that could lose writes or create two shards are refused", async (t) => {
  const cluster = await opened(t);
  const outdated = await disaster(cluster);
  for (const i of ALL) await cluster.world.until(cluster.openHost(i, { apps: [KV] }));
  await cluster.put(0, "later", "2");
  for (const i of ALL) await cluster.get(i, "later");
  const [plan, others] = [await disaster(cluster), await disaster(cluster, [1, 2])];
  const withMember = (id: number, target: string) => ({ members: new Map(plan.members).set(id, target) });
  const refused = (change: Partial<Plan>, message: RegExp, i = 0): Promise<void> =>
    assert.rejects(install(cluster, i, { ...plan, ...change, force: true }), { message });
  for (const i of ALL) await refused(outdated, /has changed since its token/, i);
  await refused(others, /not among the survivors/);
  await refused({ survivors: others.survivors }, /survivors lacks replica 1/);
  await refused({ members: others.members }, /members lacks the survivor 1/);
  await refused({ survivors: [] }, /survivors is empty/);
  await refused({ survivors: [...plan.survivors, ...outdated.survivors] }, /replica 1 twice/);
  await refused(withMember(9, moved(0)), /twice/);
  await refused(withMember(9, "nowhere"), /expected a host id or host:port/);
  await refused(withMember(1, cluster.env.random.uuid()), /is to be on host/);
  await install(cluster, 0, plan);
  await refused(withMember(9, moved(3)), /has changed since its token/);
  await refused(await disaster(cluster), /missed a recovery/, 1);
});

test("a managed replica and a witness give no token", async (t) => {
  await assert.rejects(disaster(await opened(t, { managed: true })), { message: /use drumline recover/ });
  const cluster = await opened(t);
  const witness = { shardId: SHARD, replicaId: 4, isWitness: true };
  await cluster.world.until(cluster.host(3).startReplica(new Map(), true, undefined, witness));
  await assert.rejects(disaster(cluster, [3]), { message: /is a witness/ });
});

test("a token is refused after any typing error, and for another shard or deployment", () => {
  const { crc32, random } = new SimCluster({ seed: 7 }).env;
  const draw = (bound = 1_000): number => Math.floor(random.next() * bound);
  const scope = { deploymentId: 1, shardId: 2, crc32 };
  const refusal = { code: "DL_ERR_INVALID_ARGUMENT" };
  for (let i = 0; i < 500; i++) {
    const end = { lineage: draw(), lastTerm: draw(), lastIndex: draw(2 ** 50) };
    const survivor = { ...end, replicaId: draw(), highestId: draw(), votingIds: [draw(), draw()] };
    const token = encodeSurvivorToken(survivor, scope);
    assert.deepEqual(parseSurvivorToken(token, scope), survivor);
    const at = draw(token.length);
    const typed = token.slice(0, at) + "0123456789.-e ".charAt(draw(16)) + token.slice(at + draw(3));
    if (typed !== token) assert.throws(() => parseSurvivorToken(typed, scope), refusal);
    assert.throws(() => parseSurvivorToken(token, { ...scope, [i % 2 ? "shardId" : "deploymentId"]: 3 }), refusal);
  }
});

async function makeLeader(cluster: SimCluster, i: number): Promise<void> {
  const leader = await cluster.leader();
  if (leader !== i) await cluster.world.until(cluster.host(leader).syncRequestLeaderTransfer(SHARD, i + 1));
}

/**
 * Cuts the power while the first replica's log ends with an uncommitted removal of itself, and then a write. Host 1 leads, and
 * hears no acknowledgement.
 */
async function crashDuringRemoval(cluster: SimCluster): Promise<void> {
  const { world, network } = cluster;
  await makeLeader(cluster, 1);
  await cluster.put(1, "second", "2");
  await cluster.get(0, "second");
  const { lastIndex } = cluster.host(1).stats(SHARD);
  for (const i of [0, 2]) network.block(cluster.machine(i).address, cluster.machine(1).address);
  cluster.host(1).requestDeleteReplica(SHARD, 1, 0);
  await world.when("the removal is stored", () => cluster.host(0).stats(SHARD).durableIndex === lastIndex + 1);
  cluster.host(1).propose(noOpSession(SHARD), kvPut("third", "3"));
  await world.when("the write is stored", () => cluster.host(0).stats(SHARD).durableIndex === lastIndex + 2);
  for (const { number } of cluster.machines) cluster.crash(number);
  network.heal();
}

async function shrinkAndStart(cluster: SimCluster): Promise<void> {
  await cluster.world.until(shrinkToSurvivors(placeOf(cluster, 0)));
  await cluster.world.until(cluster.openHost(0, { apps: [cluster.appOf(0)] }));
}

for (const tool of ["reconfigure", "shrink"]) {
  test(`${tool} continues from a replica with an uncommitted removal of itself, and keeps the later entries`, async (t) => {
    const cluster = await opened(t);
    await crashDuringRemoval(cluster);
    if (tool === "shrink") await shrinkAndStart(cluster);
    else {
      await install(cluster, 0, { ...(await disaster(cluster, [0])), force: true });
      await start(cluster, 0);
    }
    assert.deepEqual([await cluster.get(0, "second"), await cluster.get(0, "third")], ["2", "3"]);
  });
}

test("shrink continues from a replica whose log has an uncommitted removal of the only other member", async (t) => {
  const cluster = await opened(t);
  await makeLeader(cluster, 0);
  await cluster.put(0, "second", "2");
  await cluster.world.until(cluster.host(0).syncRequestDeleteReplica(SHARD, 3, 0));
  cluster.crash(1);
  const { lastIndex } = cluster.host(0).stats(SHARD);
  cluster.host(0).requestDeleteReplica(SHARD, 2, 0);
  await cluster.world.when("the removal is stored", () => cluster.host(0).stats(SHARD).durableIndex > lastIndex);
  cluster.crash(0);
  await shrinkAndStart(cluster);
  assert.equal(await cluster.get(0, "second"), "2");
});

longTest("a new member whose log ends before the entry that adds it continues alone, given its address", async (t) => {
  const cluster = await opened(t, { snapshotEntries: 0 });
  const { world } = cluster;
  const leader = await cluster.leader();
  // The log is longer than one message, so the new member gets it in parts.
  for (let i = 0; i < 96; i++) await cluster.put(leader, "large", "x".repeat(LIMITS.inflightBytesMax / 64));
  const target = cluster.machine(3).address;
  await world.until(cluster.host(leader).syncRequestAddNonVoting(SHARD, 4, target, 0));
  const { lastIndex } = cluster.host(leader).stats(SHARD);
  const joiner = cluster.host(3);
  await world.until(joiner.startApp(new Map(), true, KV, { shardId: SHARD, replicaId: 4 }));
  await world.when("it has the first write", () => joiner.stats(SHARD).durableIndex > 10);
  for (const i of ALL) cluster.crash(i);
  await world.run(1_000);
  const { logEnd = assert.fail() } = joiner.getShardInfo(SHARD);
  assert.ok(logEnd.index < lastIndex);
  await world.until(joiner.stopReplica(SHARD, 4));
  await world.until(joiner.makeSoleMember(SHARD, 4, { lineage: 0, logEnd, target }));
  await world.until(joiner.restartReplica(SHARD, 4, new Map([[KV.name, KV]])));
  assert.equal(await cluster.get(3, "first"), "1");
});
