/**
 * Splits in the whole system: a process dies at each step, and seeded faults do the rest. No slot ever has two shards
 * that take commands (M13), each has one again afterwards (V9), and every call and message counts once (V6).
 * For more seeds: npm run sim -- system-splits --seeds 200.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { listOpenSplits, type MasterStateView } from "../../../master/db/index.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { longTest, volume } from "../../kit/volume.js";
import { adminOf } from "./admin.js";
import { drawOptions, keyspaceOptions, type SystemOptions } from "./options.js";
import { SystemRun, systemRun } from "./seeded-run.js";

async function begun(seed: number, given: Partial<SystemOptions> = {}): Promise<SystemRun> {
  const calm = { hosts: 4, zones: 0, faults: [], goneForever: false, balance: false, rttMs: 150, downAfterMs: 10_000 };
  const run = new SystemRun(drawOptions(seed, { ...keyspaceOptions(seed), ...calm, shards: 0, ...given }));
  await run.begin();
  return run;
}

function dbOf({ system }: SystemRun): MasterStateView | undefined {
  return system.leader()?.master.store.view();
}

/** The stage of the open split, and the step of its operation while it is prepared. */
function stepOf(run: SystemRun): string {
  const db = dbOf(run);
  const [split] = db === undefined ? [] : listOpenSplits(db);
  const operation = db?.operations.get(split?.splitId ?? 0);
  return split?.stage === "preparing" ? (operation?.steps[operation.step]?.kind ?? "") : (split?.stage ?? "");
}

/** Resolves to the parent when a new split has reached the step. */
async function splitUntil(run: SystemRun, step: string): Promise<number> {
  const { world, timing } = run.system;
  const keyspace = run.keyspace ?? assert.fail();
  for (let tries = 0; stepOf(run) === ""; tries++) {
    assert.ok(tries < 200, "the masters take no split");
    await world.run(timing.reportIntervalMs);
    await world.until(keyspace.requestSplit(false));
  }
  if (step === "aborted") {
    await world.when("the children exist", () => stepOf(run) === "freeze");
    keyspace.cancelSplit();
  }
  await world.when(`the split is at ${step}`, () => stepOf(run) === step);
  return listOpenSplits(dbOf(run) ?? assert.fail())[0]?.shardId ?? 0;
}

async function untilEnded(run: SystemRun): Promise<void> {
  const { world, timing } = run.system;
  for (let ms = 0; run.keyspace?.whyBusy() !== "" && run.result().problem === ""; ms += timing.reportIntervalMs) {
    assert.ok(ms < 20 * timing.downMs, run.keyspace?.whyBusy());
    await world.run(timing.reportIntervalMs);
  }
}

async function assertCalm(run: SystemRun): Promise<void> {
  await run.calm().catch((error: unknown) => run.fail(String(error)));
  const { problem, log } = run.result();
  assert.equal(problem, "", log.slice(-40).join("\n"));
}

function hostsOf({ system, ledger }: SystemRun, shardId: number, state: string): number[] {
  const voters = [...(ledger.newest(shardId)?.voters ?? [])];
  const chosen = voters.filter(([id, hostId]) => ledger.stats(hostId, shardId, id)?.state === state);
  return chosen.map(([, hostId]) => system.numberOf(hostId));
}

const VICTIMS: Readonly<Record<string, (run: SystemRun, parent: number) => readonly number[]>> = {
  "the leading master": ({ system }) => [system.leader()?.number ?? assert.fail()],
  "the host of the parent's leader": (run, parent) => hostsOf(run, parent, "leader"),
  "every process": ({ system }) => system.cluster.machines.map(({ number }) => number),
};

for (const [at, [who, victims]] of Object.entries(VICTIMS).entries()) {
  test(`${who} dies at each step of a split, and comes back`, async () => {
    const run = await begun([1, 2, 7][at] ?? 1);
    for (const step of ["aborted", "freeze", "createChildren", "published"]) {
      const numbers = victims(run, await splitUntil(run, step));
      assert.ok(numbers.length > 0);
      for (const number of numbers) run.kill(number);
      await run.system.world.run(3_000);
      for (const number of numbers) run.system.start(number);
      await untilEnded(run);
    }
    await assertCalm(run);
    assert.ok(run.result().splits > 0 && run.result().abortedSplits > 0);
  });
}

test("a split does not wait for a voter that has died, and leaves no child without it", async () => {
  const run = await begun(2);
  const [follower = -1] = hostsOf(run, await splitUntil(run, "createChildren"), "follower");
  run.kill(follower);
  await untilEnded(run);
  const { state, note, createdAtMs, updatedAtMs } =
    dbOf(run)?.history.find(({ kind }) => kind === "split") ?? assert.fail();
  assert.deepEqual([state, run.result().splits], ["failed", 0]);
  assert.match(note, /does not answer; shard \d keeps its data/);
  assert.ok(updatedAtMs - createdAtMs < 6_000, `aborted after ${updatedAtMs - createdAtMs} ms`);
  await assertCalm(run);
});

/** The documented time limit of a split of a small shard, and the time for one election among the masters. */
const PAUSE_MAX_MS = 10_000 + 4 * 1_100;
const ELECTION_MS = 2 * 10 * 150;

for (const step of ["freeze", "createChildren", "published"].slice(volume(1, 0), volume(2, 3))) {
  test(`a split at ${step} ends in time if the zone of the parent's leader and the leading master is lost`, async () => {
    for (const seed of volume([2], [1, 2, 3, 4])) {
      // The masters must not need `downAfter`, nor the end of their warm-up.
      const run = await begun(seed, { hosts: 6, zones: 3, downAfterMs: 60_000 });
      const { system } = run;
      const [leader = -1] = hostsOf(run, await splitUntil(run, step), "leader");
      run.kill(system.leader()?.number ?? assert.fail());
      for (const { number } of system.hostMachines) if (number % 3 === leader % 3) run.kill(number);
      const hasEnded = (): boolean => dbOf(run) !== undefined && stepOf(run) === "";
      await system.world.when("the split ends", hasEnded, ELECTION_MS + PAUSE_MAX_MS);
      run.keyspace?.stop();
      await untilEnded(run);
      assert.deepEqual([await run.keyspace?.problems(), run.result().problem], [[], ""]);
    }
  });
}

longTest("a split waits until a joint configuration has ended, also one that no operation owns", async () => {
  const run = await begun(2, { hosts: 6, zones: 3 });
  const { system, ledger } = run;
  const ask = adminOf(system);
  const [hostId = ""] = ledger.newest(1)?.voters.values() ?? [];
  void system.leader()?.master.store.commit({ kind: "setDraining", hostId, draining: true, atMs: 0 });
  const record = () => dbOf(run)?.shards.get(1);
  const isAsked = () => run.result().log.some((line) => / promote 1\//.test(line));
  await system.world.when("the promotion is in flight", isAsked);
  const split = () => system.world.until(ask(MASTER_SERVICE.splitShard, { shardId: 1 }));
  await assert.rejects(split(), { code: "DL_ERR_OPERATION_OPEN" });
  const pause = (paused: boolean) =>
    void system.leader()?.master.store.commit({ kind: "setScheduler", paused, reason: "test", atMs: 0 });
  // Without the pause, the drain could open a new operation before the pair is confirmed.
  pause(true);
  void ask(MASTER_SERVICE.cancelOperation, { operationId: record()?.operationId ?? 0 });
  await system.world.when("the pair is confirmed", () => record()?.confirmed?.joint !== undefined);
  assert.equal(record()?.operationId, 0);
  pause(false);
  await system.world.when("the pause has ended", () => dbOf(run)?.scheduler.paused === false);
  await assert.rejects(split(), { code: "DL_ERR_REJECTED", message: /joint consensus/ });
  await system.world.when("the pair has ended", () => record()?.confirmed?.joint === undefined);
  await splitUntil(run, "published");
  await untilEnded(run);
  await assertCalm(run);
});

test("a retired shard can be deleted once it has lost its quorum, and its children keep working", async () => {
  const run = await begun(2);
  const { system } = run;
  const shardId = await splitUntil(run, "published");
  await untilEnded(run);
  const ask = adminOf(system);
  await assert.rejects(ask(MASTER_SERVICE.deleteShard, { shardId }), /deleted with its keyspace/);
  for (const [replicaId, hostId] of run.ledger.newest(shardId)?.voters ?? []) {
    const host = system.host(hostId) ?? assert.fail();
    await system.world.until(host.stopReplica(shardId, replicaId).then(() => host.removeData(shardId, replicaId)));
  }
  await system.world.run(system.timing.downMs);
  const { shards } = await ask(MASTER_SERVICE.listShards, { unhealthyOnly: true });
  assert.match(shards[0]?.reason ?? "", new RegExp(`^retired: .* run drumline shard delete ${shardId}$`));
  assert.equal((await system.world.until(ask(MASTER_SERVICE.deleteShard, { shardId }))).deleted, true);
  await assertCalm(run);
});

test("M13, V6 and V9 hold in seeded runs of the whole system with splits", async () => {
  const count = volume(2, 4);
  let splits = 0;
  // Faults prevent every split in about half of the seeds.
  for (let seed = 1; seed <= count || (splits < count && seed <= 5 * count); seed++) {
    const { problem, log, ...result } = await systemRun(seed, keyspaceOptions(seed));
    assert.equal(problem, "", `npm run sim -- system-splits --seed ${seed}\n${log.slice(-60).join("\n")}`);
    splits += result.splits;
  }
  assert.ok(splits >= count, `${splits} splits`);
});
