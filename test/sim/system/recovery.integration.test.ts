/**
 * Recoveries and interrupted moves in the whole system: old lineages are stopped and stay usable (M23), a pair ends when
 * its new member dies (M25), a recovery continues from the longest log (M26), and the old member of a pair runs for as
 * long as an election can need it (M27).
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { recoverShards } from "../../../master/api/recover-shards.js";
import { encodeKvCommand, encodeKvText } from "../../../nodehost/apps/index.js";
import { isOpError, noOpSession } from "../../../nodehost/index.js";
import { type Membership, memberAddressOf } from "../../../shared/types/membership.js";
import { OLD_LINEAGE_FAULT } from "../../../shared/types/report-rows.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { adminOf } from "./admin.js";
import { whyNotWhole } from "./calm.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const SHARD = 1;
const CALM = { hosts: 4, zones: 0, shards: 1, voters: 3, faults: [], goneForever: false, balance: false };
const TIMES = { rttMs: 200, downAfterMs: 10_000, snapshotEntries: 0 };

class Scenario extends SystemRun {
  static async begun(given: Partial<SystemOptions> = {}): Promise<Scenario> {
    const run = new Scenario(drawOptions(1, { ...CALM, ...TIMES, ...given }));
    await run.begin();
    run.clients.stop();
    await run.system.cluster.put(run.leader, "first", "1", SHARD);
    await run.system.world.run(2_000);
    return run;
  }

  get members(): Membership {
    return this.ledger.newest(SHARD) ?? assert.fail();
  }

  get voters(): number[] {
    return [...this.members.voters.values()].map((hostId) => this.system.numberOf(hostId));
  }

  get leader(): number {
    return this.ledger.leaderOf(SHARD) ?? assert.fail("the shard has no leader");
  }

  get master() {
    return this.system.leader()?.master ?? assert.fail("no master leads");
  }

  hostOf(replicaId: number): number {
    return this.system.numberOf(memberAddressOf(this.members, replicaId) ?? "");
  }

  rowOn(number: number) {
    return this.system.cluster.machine(number).host?.getNodeHostInfo({ skipStateHash: true }).clusterInfo[0];
  }

  /** Waits like `world.when`, and fails with the first violated invariant. */
  async when(what: string, isDone: () => boolean, limitMs = 100_000): Promise<void> {
    const { world } = this.system;
    for (const endMs = world.nowMs + limitMs; !isDone() && world.nowMs < endMs;) await world.run(50);
    const { problem, log } = this.result();
    assert.equal(problem, "", log.slice(-40).join("\n"));
    assert.ok(isDone(), `${what}\n${log.slice(-40).join("\n")}`);
  }

  async pass(ms: number): Promise<void> {
    await this.system.world.run(ms);
    await this.when("", () => true);
  }

  async setPaused(paused: boolean): Promise<void> {
    await this.system.world.until(this.master.store.commit({ kind: "setScheduler", paused, reason: "", atMs: 0 }));
  }

  /** Confirms the plan as soon as the masters have one, and returns its text. */
  async beginRecovery(): Promise<string> {
    const { world } = this.system;
    const ask = (planHash: string) => {
      const { master } = this;
      const context = { env: master.options.env, master, view: master.loop.view() ?? assert.fail() };
      const request = {
        shards: [{ shardId: SHARD, replicaId: 0 }],
        giveUp: [],
        reason: "",
        by: "",
        planHash,
        dryRun: !planHash,
      };
      return world.until(recoverShards(context, master.loop.lastPlan ?? assert.fail(), request));
    };
    await world.run(this.system.timing.downMs);
    try {
      return (await ask((await ask("")).planHash)).plan.join("\n");
    } catch (error) {
      return assert.fail(isOpError(error) ? error.message : String(error));
    }
  }

  async recover(): Promise<string> {
    const lineageOf = (): number => this.master.store.shard(SHARD)?.confirmed?.lineage ?? 0;
    const before = lineageOf();
    const plan = await this.beginRecovery();
    await this.when("the recovery ends", () => lineageOf() > before && !this.master.store.shard(SHARD)?.operationId);
    return plan;
  }

  /** Proposes a write, and does not wait for it. */
  propose(number: number, key: string) {
    const command = encodeKvCommand({ op: "put", key: encodeKvText(key), value: encodeKvText("1") });
    return this.system.cluster.host(number).propose(noOpSession(SHARD), command).completed;
  }

  /** Drains the host of a member that does not lead, and pauses the scheduler as soon as the pair exists. */
  async beginPair(group: "voters" | "witnesses") {
    const { system } = this;
    const hostId = [...this.members[group].values()].find((id) => system.numberOf(id) !== this.leader) ?? "";
    await system.world.until(this.master.store.commit({ kind: "setDraining", hostId, draining: true, atMs: 0 }));
    await system.world.when("the pair exists", () => this.members.joint !== undefined, 100_000);
    await this.setPaused(true);
    await this.pass(2 * system.timing.reportIntervalMs);
    return this.members.joint ?? assert.fail("the pair has ended before the pause");
  }
}

test("superseded members that return without the survivor are stopped, and replace it if it is lost", async () => {
  const run = await Scenario.begun();
  const { system } = run;
  const [a = 0, b = 0, c = 0] = [run.leader, ...run.voters.filter((number) => number !== run.leader)];
  run.kill(b);
  await system.cluster.put(a, "second", "2", SHARD);
  run.kill(c);
  await run.setPaused(true);
  await run.recover();
  run.kill(a);
  for (const number of [b, c]) system.start(number);
  await system.world.run(3_000);
  const faults = [b, c].map((number) => run.rowOn(number)?.fault);
  await run.pass(system.timing.downMs);
  assert.deepEqual(faults, [OLD_LINEAGE_FAULT, OLD_LINEAGE_FAULT]);
  await run.setPaused(false);
  // A new leading master must learn everything from the reports.
  const { number: first } = system.leader() ?? assert.fail();
  run.kill(first);
  await run.pass(system.timing.zombieHoldMs + 2 * system.timing.downMs);

  assert.match(await run.recover(), /LOST: all writes since the last recovery/);
  assert.deepEqual([run.members.lineage, run.leader], [2, c]);
  assert.equal(await system.cluster.get(c, "second", SHARD), "2");
  system.start(a);
  await run.when("the shard is repaired", () => whyNotWhole(run) === "");
  assert.equal(run.members.lineage, 2);
});

test("a recovery does not reuse the lineage of an earlier one whose survivor vanished before it reported", async () => {
  const run = await Scenario.begun({ hosts: 6, voters: 5 });
  const { system } = run;
  const left = run.voters.slice(0, 2);
  for (const number of run.voters.slice(2)) run.kill(number);
  await run.beginRecovery();
  const forced = () => left.find((number) => run.rowOn(number)?.lineage === 1);
  await system.world.when("the first survivor continues", () => forced() !== undefined);
  const first = forced() ?? assert.fail();
  run.kill(first);
  await run.when("the recovery fails", () => run.master.store.shard(SHARD)?.operationId === 0);
  await run.recover();
  assert.equal(run.members.lineage, 2);
  system.start(first);
  await run.when("the first survivor is stopped", () => Boolean(run.rowOn(first)?.fault), 3_000);
});

test("a recovery continues from a replica whose log has its own removal, with the writes around it", async () => {
  const run = await Scenario.begun();
  const { system } = run;
  const { outgoing, incoming } = await run.beginPair("voters");
  const [a, x, y] = [run.leader, run.hostOf(outgoing), run.hostOf(incoming)];
  const b = run.voters.find((number) => ![a, x, y].includes(number)) ?? assert.fail();
  run.kill(y);
  await system.cluster.put(a, "second", "2", SHARD);
  await run.pass(1_000);
  run.kill(b);
  const last = run.rowOn(x)?.logEnd?.index ?? 0;
  system.cluster.host(a).requestDeleteReplica(SHARD, outgoing, 0);
  await system.world.when("x has its removal", () => run.rowOn(x)?.logEnd?.index === last + 1);
  void run.propose(a, "third");
  await system.world.when("x has the next write", () => run.rowOn(x)?.logEnd?.index === last + 2);
  await run.pass(200);
  run.kill(a);
  system.start(y);
  await run.recover();
  assert.deepEqual([...run.members.voters.keys()], [outgoing]);
  run.kill(x);
  system.start(x);
  await run.when("x leads after a restart", () => run.rowOn(x)?.isLeader === true);
  assert.equal(await system.cluster.get(x, "second", SHARD), "2");
  assert.equal(await system.cluster.get(x, "third", SHARD), "1");
});

test("a new member that has no data yet does not keep a recovery waiting", async () => {
  const run = await Scenario.begun();
  const { system } = run;
  const { network, machines } = system.cluster;
  const spare = [0, 1, 2, 3].find((number) => !run.voters.includes(number)) ?? assert.fail();
  const [a = 0, b = 0, c = 0] = run.voters;
  const command = { kind: "setDraining", hostId: system.hostIdOf(c), draining: true, atMs: 0 } as const;
  await system.world.until(run.master.store.commit(command));
  await system.world.when("the new member is added", () => run.members.nonVotings.size === 1);
  for (const { address } of machines) network.block(address, system.cluster.machine(spare).address);
  await run.when("it runs", () => run.rowOn(spare) !== undefined);
  for (const number of [b, c]) run.kill(number);
  await run.recover();
  assert.equal(await system.cluster.get(a, "first", SHARD), "1");
});

for (const [group, size] of [
  ["voters", { voters: 3 }],
  ["witnesses", { voters: 2, witnesses: 1 }],
] as const) {
  test(`a pair of ${group} whose new member dies ends after about 20 s, with the default downAfter`, async () => {
    const run = await Scenario.begun({ ...size, downAfterMs: 300_000 });
    const { world } = run.system;
    const { outgoing, incoming } = await run.beginPair(group);
    const diedMs = world.nowMs;
    run.kill(run.hostOf(incoming));
    await run.pass(14_000);
    await run.setPaused(false);
    await run.when("the pair ends", () => run.members.joint === undefined, 60_000);
    assert.ok(run.members.removed.has(incoming) && run.members[group].has(outgoing));
    assert.ok(world.nowMs - diedMs >= 19_000 && world.nowMs - diedMs < 30_000, `${world.nowMs - diedMs} ms`);
  });
}

test("a shard elects a leader if the old one fails when only it and the masters know that a pair has ended", async () => {
  const run = await Scenario.begun();
  const { world, cluster } = run.system;
  const { outgoing } = await run.beginPair("voters");
  const { leader } = run;
  await run.setPaused(false);
  await world.when("the leader applies the removal", () => run.members.removed.has(outgoing), 100_000);
  for (const { address } of cluster.machines) cluster.network.block(cluster.machine(leader).address, address);
  await run.when("the masters know", () => run.master.store.shard(SHARD)?.confirmed?.removed.has(outgoing) === true);
  await world.run(500);
  run.kill(leader);
  await run.when("another member leads", () => (run.ledger.leaderOf(SHARD) ?? leader) !== leader);
});

test("op cancel works in a pair, which then ends without its dead new member", async () => {
  const run = await Scenario.begun({ downAfterMs: 300_000 });
  const { incoming } = await run.beginPair("voters");
  run.kill(run.hostOf(incoming));
  await run.pass(14_000);
  const request = { operationId: run.master.store.shard(SHARD)?.operationId ?? 0, holdMs: 600_000 };
  const { canceled } = await run.system.world.until(adminOf(run.system)(MASTER_SERVICE.cancelOperation, request));
  assert.ok(canceled);
  await run.setPaused(false);
  await run.when("the new member is removed", () => run.members.removed.has(incoming), 4_000);
});
