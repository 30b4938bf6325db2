/**
 * Operator controls in the whole system, in most scenarios with a crash of the leading master. Each scenario checks the
 * effect, M1–M9 at every moment, and V1–V7 at the end.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { describeWaitReasons, planRestore } from "../../../master/plan/index.js";
import { encodeKvCommand, encodeKvText } from "../../../nodehost/apps/index.js";
import { noOpSession } from "../../../nodehost/index.js";
import { membersAndPlacementToWire, updateSelectedShards } from "../../../shared/client/masters/index.js";
import { readWholeFile } from "../../../shared/files/port.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { adminOf } from "./admin.js";
import { whyNotWhole } from "./calm.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { BROKEN } from "./planners.js";
import { SystemRun } from "./seeded-run.js";

type Members = Parameters<typeof membersAndPlacementToWire>[0];
const CHOSEN = { place: ["balance=planner"] };
const CALM = { hosts: 5, zones: 0, shards: 1, faults: [], goneForever: false, balance: false };

class Scenario extends SystemRun {
  static async begun(given: Partial<SystemOptions>, members: Members = {}): Promise<Scenario> {
    const run = new Scenario(
      drawOptions(1, { ...CALM, rttMs: 200, downAfterMs: 5_000, snapshotEntries: 20, ...given }),
    );
    await run.begin();
    await run.changeAll({ voters: 3, ...members });
    await run.whole();
    return run;
  }

  get master() {
    return this.system.leader()?.master ?? assert.fail("no master leads");
  }

  async changeAll(members: Members): Promise<void> {
    await this.system.world.until(
      updateSelectedShards(adminOf(this.system), { app: "kv" }, membersAndPlacementToWire(members)),
    );
  }

  async until(what: string, holds: () => boolean): Promise<void> {
    for (let i = 0; i < 1_500; i++) {
      if (this.system.leader() !== undefined && holds()) return;
      await this.system.world.run(100);
    }
    assert.fail(`never: ${what}\n${this.result().log.slice(-20).join("\n")}`);
  }

  whole(): Promise<void> {
    return this.until("all shards are whole", () => whyNotWhole(this) === "");
  }

  /** Crashes and restarts the leading master. */
  async failOver(): Promise<void> {
    const { number } = this.system.leader() ?? assert.fail();
    this.kill(number);
    await this.until("another master plans", () => this.master.loop.lastPlan !== undefined);
    this.system.start(number);
    await this.until("the former leader runs", () => this.system.masters.has(number));
  }

  voters(shardId = 1): string[] {
    return [...(this.ledger.newest(shardId)?.voters.values() ?? [])].sort();
  }

  leaderOf(shardId = 1): string {
    const voters = [...(this.ledger.newest(shardId)?.voters ?? [])];
    return voters.find(([id, hostId]) => this.ledger.stats(hostId, shardId, id)?.state === "leader")?.[1] ?? "";
  }

  /** Hosts without a voter of shard 1. */
  others(): string[] {
    return [...this.master.store.view().hosts.values()]
      .map((h) => h.hostId)
      .filter((id) => !this.voters().includes(id));
  }

  put(shardId: number, key: string, bytes: number) {
    const command = encodeKvCommand({ op: "put", key: encodeKvText(key), value: new Uint8Array(bytes) });
    return this.system.host(this.leaderOf(shardId))?.propose(noOpSession(shardId), command).completed;
  }

  planSays(text: RegExp): boolean {
    return this.master.loop.lastPlan?.notDone.some((reason) => text.test(describeWaitReasons(reason.waits))) === true;
  }

  plannerEvents(): string[] {
    return this.master.store.view().events.flatMap(({ kind }) => (kind.startsWith("planner.") ? [kind] : []));
  }
}

test("the next leading master continues the moves of a planner module", async () => {
  const run = await Scenario.begun({}, CHOSEN);
  const voters = [...run.others(), ...run.voters()].slice(0, 3);
  run.system.planner = async () => [{ shardId: 1, voters, leader: voters[1] }];
  await run.until("a move begins", () => run.master.store.view().operations.size > 0);
  await run.failOver();
  await run.until("it is placed", () => `${run.voters()}` === `${voters.toSorted()}` && run.leaderOf() === voters[1]);
  assert.deepEqual(run.plannerEvents(), []);
  await run.calm();
});

test("a module that throws, answers nonsense or hangs is one event, plan says why, and repairs continue", async () => {
  const run = await Scenario.begun({}, CHOSEN);
  const { system } = run;
  system.planner = async () => [{ shardId: 1, voters: [] }];
  await run.until("plan shows the refusal", () => run.planSays(/wants 0 voters/));
  for (const [module, text] of [
    [BROKEN.throws, /the planner of master \d failed: no idea/],
    [BROKEN.nonsense, /a host of shard 1 is "nowhere"/],
    [BROKEN.hangs, /no answer within 10s/],
  ] as const) {
    system.planner = module;
    await run.until(`plan says ${text}`, () => run.planSays(text));
    assert.ok(!run.planSays(/wants 0 voters/), "the answer before the failure is void");
  }
  const lost = run.leaderOf();
  run.kill(system.numberOf(lost));
  await run.until("the voter is replaced", () => !run.voters().includes(lost));
  system.planner = async () => [];
  await run.until("it answers", () => !run.planSays(/planner/));
  await run.calm();
  assert.deepEqual(run.plannerEvents(), ["planner.failed", "planner.recovered"]);
});

test("a master without the module says so while it leads", async () => {
  const run = await Scenario.begun({}, CHOSEN);
  const { system } = run;
  const { number } = system.leader() ?? assert.fail();
  system.withoutPlanner.add(number);
  await run.failOver();
  await system.world.run(system.timing.downMs);
  assert.deepEqual(run.plannerEvents(), []);
  run.master.store.host.requestLeaderTransfer(0, system.masters.get(number)?.replicaId ?? 0);
  await run.until("it is reported", () => run.planSays(/is missing: .* --planner/) && run.plannerEvents().length === 1);
  await run.failOver();
  await run.until("its successor has one", () => run.plannerEvents().includes("planner.recovered"));
  await run.calm();
});

test("a non-voting member replaces a lost voter", async () => {
  const run = await Scenario.begun({}, { nonVoters: 1 });
  const [standIn = 0] = run.ledger.newest(1)?.nonVotings.keys() ?? [];
  run.kill(run.system.numberOf(run.leaderOf()));
  await run.until("the repair begins", () => run.master.store.view().operations.size > 0);
  await run.failOver();
  await run.whole();
  assert.ok(run.ledger.newest(1)?.voters.has(standIn));
  await run.calm();
});

test("a change of many shards keeps the limit on concurrent replica additions that an earlier master has set", async () => {
  const run = await Scenario.begun({ shards: 3 });
  await run.system.world.until(adminOf(run.system)(MASTER_SERVICE.setLimits, { limits: { copies: 1 } }));
  await run.changeAll({ voters: 5 });
  await run.failOver();
  await run.until("all have five voters", () => {
    assert.ok(run.master.store.view().operations.size <= 1);
    return [1, 2, 3].every((shardId) => run.voters(shardId).length === 5);
  });
  await run.calm();
});

test("a change of many shards changes none if one of them has no capacity for it", async () => {
  const run = await Scenario.begun({ hosts: 4, shards: 2 });
  const { system } = run;
  await system.world.until(adminOf(system)(MASTER_SERVICE.updateShard, { shardId: 2, fields: ["voters"], voters: 4 }));
  await run.whole();
  await assert.rejects(run.changeAll({ nonVoters: 1 }), { code: "DL_ERR_UNSAFE" });
  await run.calm();
  assert.equal(run.ledger.newest(1)?.nonVotings.size, 0);
});

test("the snapshot bandwidth of running hosts follows the masters' limit, and returns after a reset", async () => {
  // Hosts do not report a lag of a few entries immediately. With the simulator's small limit the masters would wait
  // for that.
  const run = await Scenario.begun({ catchUpEntries: 1_000 }, { voters: 1 });
  const { world } = run.system;
  const leader = run.system.numberOf(run.leaderOf());
  for (let i = 0; i < 60; i++) await run.system.cluster.put(leader, `k${i}`, "x".repeat(i < 16 ? 500_000 : 1));
  const copyMs = async (request: object, voters: number): Promise<number> => {
    await world.until(adminOf(run.system)(MASTER_SERVICE.setLimits, request));
    const startMs = world.nowMs;
    await run.changeAll({ voters });
    await run.whole();
    return world.nowMs - startMs;
  };
  const slowMs = await copyMs({ limits: { snapshotBytesPerSecond: 1e6 } }, 2);
  const fastMs = await copyMs({ reset: true }, 3);
  assert.ok(slowMs > 7_500 && fastMs < slowMs - 4_000, `8 MB in ${slowMs} and ${fastMs} virtual milliseconds`);
  await run.calm();
});

test("two hot shards that one host leads get different hosts", async () => {
  const run = await Scenario.begun({ hosts: 3, shards: 4, balance: true });
  const { system } = run;
  await system.world.run(3 * system.timing.downMs);
  const ledWith = (one: number) => [1, 2, 3, 4].filter((other) => run.leaderOf(other) === run.leaderOf(one));
  const [a = 0, b = 0] = [1, 2, 3].map(ledWith).find((shardIds) => shardIds.length > 1) ?? assert.fail();
  const work = (number: number, ms: number) => system.cpuMs.set(number, (system.cpuMs.get(number) ?? 0) + ms);
  const load = system.cluster.env.timers.every(200, () => {
    for (const { number } of system.hostMachines) work(number, 10);
    for (const shardId of [a, a, b, b]) {
      void run.put(shardId, "hot", 1);
      work(system.numberOf(run.leaderOf(shardId)), 40);
    }
  });
  const isSeen = (): boolean => run.master.loop.lastPlan?.actions.some((x) => /is hot/.test(x.reason)) === true;
  await system.world.when("one is seen", isSeen, 150_000);
  await system.world.run(3 * system.timing.downMs);
  assert.notEqual(run.leaderOf(a), run.leaderOf(b));
  load.cancel();
  await run.calm();
});

test("a shard whose disks are all lost is restored with every write of its backup", async () => {
  const run = await Scenario.begun({});
  const { system } = run;
  const { world } = system;
  await run.until("clients have written", () => run.result().acknowledged > 3);
  run.clients.stop();
  await run.until("they have their answers", () => run.clients.openCount === 0);
  const from = "/backup";
  const { host, disk: source } = system.cluster.machine(system.numberOf(run.leaderOf()));
  await world.until(host?.syncRequestSnapshot(1, { exportPath: from }) ?? assert.fail());
  const files = new Map<string, Uint8Array>();
  for (const name of await world.until(source.list(from))) {
    files.set(`${from}/${name}`, await world.until(readWholeFile(source, `${from}/${name}`)));
  }
  for (const number of run.voters().map((hostId) => system.numberOf(hostId))) {
    run.kill(number);
    system.wipe(number);
    system.start(number);
  }
  await world.run(3 * system.timing.downMs);
  const restorePlan = planRestore(run.master.loop.view() ?? assert.fail(), { shardId: 1, from, why: "fire" });
  const { disk } = system.cluster.machine(system.numberOf(restorePlan.hostId));
  await world.until(disk.makeDirectory(from));
  for (const [path, bytes] of files) {
    const file = await world.until(disk.open(path, { create: true }));
    await world.until(file.write(bytes, 0).then(() => file.close()));
  }
  for (const command of restorePlan.commands) await world.until(run.master.store.commit(command));
  await run.failOver();
  await run.whole();
  assert.equal(run.ledger.newest(1)?.lineage, 1);
  await run.calm();
});

test("the second spare replaces a dead master during a repair, and the masters then survive another loss", async () => {
  const run = await Scenario.begun({ spareMaster: true });
  const { system } = run;
  const { spare } = system.cluster;
  const dead = system.cluster.machine(system.leader()?.number ?? -1);
  const roleOf = (address: string) => run.master.members().find(({ raftAddress }) => raftAddress === address)?.role;
  run.nemesis.gone = dead.number;
  run.kill(dead.number);
  run.kill(system.numberOf(run.leaderOf()));
  await run.until("the spare is added", () => roleOf(spare.address) === "nonVoting");
  assert.equal(roleOf(dead.address), "voter");
  system.start(spare.number);
  await run.until("it has the place", () => roleOf(spare.address) === "voter");
  assert.deepEqual([roleOf(dead.address), run.master.members().length], [undefined, 3]);
  // A master that has not applied the promotion counts two voters, and needs both.
  await run.until("all masters know it", () =>
    [...system.masters.values()].every(({ store }) => store.host.getShardInfo(0).membership?.voters.size === 3),
  );
  await run.failOver();
  await run.whole();
  await run.calm();
});
