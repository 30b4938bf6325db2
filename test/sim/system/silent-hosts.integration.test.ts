/** Hosts that run while the masters do not hear them on the bus: what the status says, and what may be given up (M11). */
import assert from "node:assert/strict";
import { test } from "node:test";
import { recoverShards } from "../../../master/api/recover-shards.js";
import { restoreShards } from "../../../master/api/restore-shards.js";
import { describeWaitReasons } from "../../../master/plan/index.js";
import type { HostId } from "../../../shared/types/ids.js";
import { messages } from "../../../shared/wire/index.js";
import { drawOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const WHO = { reason: "", by: "" };
const CALM = { hosts: 3, zones: 0, shards: 3, faults: [], goneForever: false, balance: false };

class World {
  readonly run = new SystemRun(drawOptions(1, CALM));
  readonly system = this.run.system;

  /** These hosts have been silent on the bus for long, and the masters cannot reach those of `apart` either. */
  static async withSilent(hosts: readonly number[], apart: readonly number[] = []): Promise<World> {
    const world = new World();
    const { system } = world;
    await world.run.begin();
    world.run.clients.stop();
    world.silence(hosts);
    const masters = system.masterMachines.map(({ address }) => address);
    system.cluster.network.partition(masters, world.addressesOf(apart));
    await system.world.run(4 * system.timing.downMs);
    return world;
  }

  silence(hosts: readonly number[]): void {
    const { system } = this;
    for (const number of hosts) {
      system.broker.cut(system.busNameOf(number) ?? "");
      system.unlinkedSince.set(number, system.world.nowMs);
    }
  }

  addressesOf(numbers: readonly number[]): string[] {
    return numbers.map((number) => this.system.cluster.machine(number).address);
  }

  get leading() {
    const master = this.system.leader()?.master ?? assert.fail("no master leads");
    const [view, plan] = [master.loop.view() ?? assert.fail(), master.loop.lastPlan ?? assert.fail()];
    return { env: master.options.env, master, view, plan };
  }

  /** A shard with a voter on each host. */
  get shardId(): number {
    const { ledger } = this.run;
    return [...ledger.shards].find((id) => ledger.newest(id)?.voters.size === 3) ?? assert.fail();
  }

  get health(): string | undefined {
    return this.leading.plan.shards.find(({ shardId }) => shardId === this.shardId)?.health;
  }

  /** The values of `health` in the plans of this time, in the order in which they first appear. */
  async healthDuring(totalMs: number): Promise<(string | undefined)[]> {
    const seen = new Set<string | undefined>();
    for (let ms = 0; ms < totalMs; ms += 5) {
      await this.system.world.run(5);
      seen.add(this.system.leader()?.master.loop.lastPlan === undefined ? "no plan" : this.health);
    }
    return [...seen];
  }

  recover(more: { shards?: { shardId: number }[]; giveUp?: HostId[]; planHash?: string } = {}) {
    const request = messages.RecoverShardsRequest.fromObject({ ...WHO, dryRun: more.planHash === undefined, ...more });
    return this.system.world.until(recoverShards(this.leading, this.leading.plan, request));
  }

  /** The operation that recovers the shard, once it has ended. */
  async ended(): Promise<string | undefined> {
    await this.system.world.run(4 * this.system.timing.downMs);
    return this.leading.view.db.history.findLast(({ kind }) => kind === "recover")?.state;
  }

  assertSafe(): void {
    const { problem, log } = this.run.result();
    assert.equal(problem, "", log.slice(-40).join("\n"));
  }
}

test("hosts that answer only through another one keep their shards available, and recover offers nothing", async () => {
  const world = await World.withSilent([1, 2], [1, 2]);
  const { system, shardId } = world;
  const { plan, view } = world.leading;
  assert.equal(plan.unavailableShards, 0);
  assert.doesNotMatch(plan.shards.map(({ waits }) => describeWaitReasons(waits)).join(), /no leader can reach it/);
  assert.match(describeWaitReasons(view.detector.reasons), /^large outage[^;]*; check NATS, because these answer/);
  assert.match(view.detector.hosts.get(system.hostIdOf(1))?.reason ?? "", /answers on its API port/);
  assert.deepEqual((await world.recover()).shards, []);
  await assert.rejects(world.recover({ shards: [{ shardId }] }), /is not lost|has a leader/);

  world.run.kill(1);
  world.run.kill(2);
  await system.world.run(3 * system.timing.downMs);
  assert.equal(world.health, "quorumLost");
  assert.ok((await world.recover()).shards.some((shard) => shard.shardId === shardId));
  world.assertSafe();
});

test("recover says how long to wait for hosts that may come back, and has a plan after that time", async (t) => {
  const world = await World.withSilent([]);
  const { system, shardId } = world;
  world.run.kill(1);
  world.run.kill(2);
  await system.world.run((system.timing.suspectMs + system.timing.disconnectedMs) / 2);
  // With the simulator's short timing, the hosts would count as lost before their probes time out.
  t.mock.method(world.leading.master.silentHosts, "askNow", async () => {}, { times: 1 });
  const { text = "" } = (await world.recover()).notNow.find((shard) => shard.shardId === shardId) ?? {};
  const [, seconds] = /may come back.*plan again in (\d+) s$/.exec(text) ?? assert.fail(text);
  await system.world.run(Number(seconds) * 1_000);
  assert.ok((await world.recover()).shards.some((shard) => shard.shardId === shardId));
});

test("no host is heard, and all answer: restore does not treat their shards as lost", async () => {
  const world = await World.withSilent([0, 1, 2]);
  const { leading, shardId } = world;
  assert.equal(leading.plan.unavailableShards, 0);
  const request = { ...WHO, directory: "/backup", shardIds: [shardId], dryRun: true, uploads: [], consistent: [] };
  await assert.rejects(world.system.world.until(restoreShards(leading, leading.plan, request)), {
    code: "DL_ERR_UNSAFE",
  });
  world.assertSafe();
});

/** Host 0 is cut off from the two others, which the masters can still ask. */
async function split(): Promise<World> {
  const world = await World.withSilent([1, 2]);
  world.system.cluster.network.partition(world.addressesOf([0]), world.addressesOf([1, 2]));
  await world.system.world.run(2 * world.system.timing.downMs);
  return world;
}

test("members that run are given up only if each of their hosts is named", async () => {
  const world = await split();
  const shards = [{ shardId: world.shardId }];
  const giveUp = [1, 2].map((number) => world.system.hostIdOf(number));
  assert.match((await world.recover()).notNow[0]?.text ?? "", /is not lost: .* it answers, and runs .* --give-up/);
  await assert.rejects(world.recover({ shards }), { code: "DL_ERR_UNSAFE" });
  await assert.rejects(world.recover({ shards, giveUp: giveUp.slice(1) }), { code: "DL_ERR_UNSAFE" });
  await assert.rejects(world.recover({ shards, giveUp: ["nobody"] }), { code: "DL_ERR_HOST_NOT_FOUND" });
  const { plan, planHash } = await world.recover({ shards, giveUp });
  assert.equal(plan.filter((line) => line.includes("GIVEN UP, THOUGH IT RUNS")).length, 2);
  world.assertSafe();
  assert.equal((await world.recover({ shards, giveUp, planHash })).begun, true);
  assert.equal(await world.ended(), "done");
});

test("a member that answers again stops a plan that was read, and a recovery that was confirmed", async () => {
  const world = await split();
  const { system } = world;
  const shards = [{ shardId: world.shardId }];
  const masters = system.masterMachines.map(({ address }) => address);
  const hide = (): void => system.cluster.network.partition(masters, world.addressesOf([1, 2]));
  const show = (): void => {
    system.cluster.network.heal();
    system.cluster.network.partition(world.addressesOf([0]), world.addressesOf([1, 2]));
  };
  hide();
  const { planHash } = await world.recover({ shards });
  show();
  await assert.rejects(world.recover({ shards, planHash }), { code: "DL_ERR_UNSAFE" });

  hide();
  // The survivor gets no request while the others come back.
  const confirming = world.recover({ shards, planHash });
  const { master } = world.leading;
  assert.equal((await confirming).begun, true);
  world.run.kill(system.leader()?.number ?? assert.fail());
  show();
  assert.equal(await world.ended(), "canceled");
  assert.notEqual(world.leading.master, master);
  assert.equal(world.run.ledger.newest(world.shardId)?.lineage, 0);
  world.assertSafe();
});

test("a shard stays available between the reports of its old and its new leader", async () => {
  const world = await World.withSilent([]);
  const { system, shardId } = world;
  const voters = [...(world.run.ledger.newest(shardId)?.voters ?? [])];
  const hostOf = (hostId: HostId) => system.cluster.host(system.numberOf(hostId));
  const seen = new Set<string | undefined>();
  for (const [replicaId, hostId] of [...voters, ...voters]) {
    const leader = voters.map(([, id]) => hostOf(id)).find((host) => host.getShardInfo(shardId).isLeader);
    await system.world.until((leader ?? assert.fail()).syncRequestLeaderTransfer(shardId, replicaId));
    assert.equal(hostOf(hostId).getShardInfo(shardId).isLeader, true);
    for (const health of await world.healthDuring(3 * system.timing.reportIntervalMs)) seen.add(health);
  }
  assert.deepEqual(seen, new Set([undefined, "degraded"]));
  world.assertSafe();
});

/** The only host that still reports loses the shard's leader. Returns the two others. */
function cutOffFollower(world: World): number[] {
  const { system, shardId } = world;
  const follower = [0, 1, 2].find((number) => !system.cluster.host(number).getShardInfo(shardId).isLeader);
  const others = [0, 1, 2].filter((number) => number !== follower);
  system.cluster.network.partition(world.addressesOf([follower ?? assert.fail()]), world.addressesOf(others));
  world.silence(others);
  return others;
}

test("a follower that is cut off does not make its shard unavailable while the leader's host is asked", async () => {
  const world = await World.withSilent([]);
  cutOffFollower(world);
  assert.deepEqual(await world.healthDuring(2 * world.system.timing.downMs), [undefined, "degraded"]);
  world.assertSafe();
});

test("a leader that does not answer is given up, and the next leading master does not count on it again", async () => {
  const world = await World.withSilent([]);
  const { system, run } = world;
  for (const number of cutOffFollower(world)) run.kill(number);
  assert.equal((await world.healthDuring(2 * system.timing.downMs)).at(-1), "quorumLost");
  run.kill(system.leader()?.number ?? assert.fail());
  const seen = await world.healthDuring(2 * system.timing.downMs);
  assert.deepEqual([seen.includes("degraded"), seen.at(-1)], [false, "quorumLost"]);
  world.assertSafe();
});
