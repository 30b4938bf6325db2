/**
 * What callers can expect under load and faults. Each scenario checks C1 and C2 (load-run.ts) and one rule of its own,
 * and returns its figures.
 *
 * - C3: a burst that the hosts can serve within its timeout succeeds.
 * - C4: a lasting overload is rejected early, wastes no work, and ends when the load drops.
 * - C5: quick calls leave a frozen host within about three seconds.
 * - C6: a slow call is answered and blocks one host, or two if its method is usually quick and its timeout the default.
 * - C7: a backlog of a third of the timeout, as a restart leaves it, fails no call, even if it drains slowly.
 * - C8: a hot object costs the other objects of its shard no call, even if one client calls them all.
 */
import assert from "node:assert/strict";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { defined } from "../../../shared/assert.js";
import { DEFAULT_TIMEOUT_MS } from "../../../shared/client/port.js";
import type { Random } from "../../../shared/env/env.js";
import type { CallKind, CallSpec, LoadCall, LoadRun } from "./load-run.js";
import type { Fault } from "./options.js";
import { CLIENT_MACHINE } from "./system.js";

export const LOAD_FAULTS: readonly Fault[] = [
  "crash",
  "longCrash",
  "stall",
  "isolate",
  "split",
  "badLinks",
  "slowDisk",
];
const KINDS: readonly CallKind[] = ["command", "query", "propose", "session", "read"];
/** The client needs two seconds to notice the silence. The rest is for an election and for finding the new leader. */
const FAILOVER_MS = 3_500;
/** Split votes can prolong an election beyond that. The client then gets one retry pause and a few round trips more. */
const AFTER_ELECTION_MS = 800;

function pick<T>(random: Random, items: readonly T[]): T {
  return defined(items[random.int(items.length)], "an item");
}

function quickCall(kind: CallKind): CallSpec {
  return { kind, costMs: 0.1, timeoutMs: DEFAULT_TIMEOUT_MS };
}

export function latencyOf(calls: readonly LoadCall[], quantile: number): number {
  const sorted = calls.map(({ latencyMs }) => latencyMs).sort((a, b) => a - b);
  return Math.round(sorted[Math.floor(quantile * (sorted.length - 1))] ?? 0);
}

export function assertAnswered(rule: string, calls: readonly LoadCall[]): void {
  const failed = calls.filter(({ error }) => error !== undefined);
  const first = `${failed[0]?.kind} after ${failed[0]?.latencyMs} ms: ${failed[0]?.error?.message}`;
  assert.ok(failed.length === 0, `${rule}: ${failed.length} of ${calls.length} calls failed, first a ${first}`);
}

/** All kinds of calls meet the faults of the run, and the clients also lose connections. */
export async function underFaults(run: LoadRun, seconds: number): Promise<string> {
  const { world, api, cluster, hostMachines } = run.system;
  const { random } = world;
  const specOf = (): CallSpec => ({
    kind: pick(random, KINDS),
    costMs: pick(random, [0.1, 5, 20]),
    timeoutMs: pick(random, [300, 1_000, 3_000, DEFAULT_TIMEOUT_MS]),
  });
  run.nemesis.start();
  for (let round = 0; round < seconds; round++) {
    await run.offer(20, 1_000, specOf);
    // The fault must meet calls in flight.
    for (let count = 0; count < 20; count++) run.call(specOf());
    await world.run(run.options.rttMs * random.next());
    const { address } = pick(random, hostMachines);
    if (random.int(3) > 0) api.resetConnections(CLIENT_MACHINE);
    else {
      cluster.network.block(address, CLIENT_MACHINE);
      cluster.env.timers.after(5_000 * random.next(), () => cluster.network.unblock(address, CLIENT_MACHINE));
    }
  }
  await run.nemesis.stop();
  await run.verify();
  const count = (outcome?: string) => [...run.calls.values()].filter(({ error }) => error?.outcome === outcome).length;
  return `${count()} answered, ${count("rejected")} rejected, ${count("unknown")} unknown`;
}

/** A cold client starts calls that take 70 % of their timeout in all, immediately or within `withinMs`. */
export async function burst(run: LoadRun, kind: CallKind, withinMs: number): Promise<string> {
  const spec = { kind, costMs: 3.5, timeoutMs: DEFAULT_TIMEOUT_MS };
  const count = 2_000;
  const calls =
    withinMs === 0
      ? Array.from({ length: count }, () => run.call(spec))
      : await run.offer((1_000 * count) / withinMs, withinMs, () => spec);
  await run.verify();
  assertAnswered("C3", calls);
  return `the slowest call took ${latencyOf(calls, 1)} ms`;
}

/** One shard gets half of its capacity, then three times its capacity for three timeouts, then half again. */
export async function overload(run: LoadRun, kind: CallKind, timeoutMs: number): Promise<string> {
  const { world } = run.system;
  const spec = { kind, costMs: 5, timeoutMs };
  const members = defined(run.ledger.newest(run.shardOf(kind)), "a membership");
  const capacity = ((kind === "read" ? members.voters.size + members.nonVotings.size : 1) * 1_000) / spec.costMs;
  const offer = (factor: number, forMs: number) => run.offer(factor * capacity, forMs, () => spec);
  const { changes } = run.result();
  const before = await offer(0.5, 1_000);
  const onset = await offer(3, timeoutMs);
  const fromMs = world.nowMs;
  const lasting = await offer(3, 2 * timeoutMs);
  const [toMs, { openCalls }] = [world.nowMs, run];
  await offer(0.5, 2_000);
  const after = await offer(0.5, 500);
  await run.verify();

  const calls = [...onset, ...lasting];
  const answeredMs = calls.flatMap(({ error, startedMs, latencyMs }) => (error ? [] : startedMs + latencyMs));
  const goodput = (1_000 * answeredMs.filter((ms) => ms > fromMs && ms <= toMs).length) / (toMs - fromMs) / capacity;
  const failed = lasting.filter(({ error }) => error !== undefined);
  const wasted = failed.filter((call) => run.wasApplied(call)).length;
  const figures = `goodput ${goodput.toFixed(2)}, median rejection ${latencyOf(failed, 0.5)} ms, ${wasted} applied but failed, ${openCalls} open, median latency ${latencyOf(before, 0.5)} ms before and ${latencyOf(after, 0.5)} ms after`;
  assert.ok(latencyOf(failed, 0.5) <= 0.15 * timeoutMs, `C4: rejections come late: ${figures}`);
  assert.ok(goodput >= 0.9, `C4: goodput is low: ${figures}`);
  assert.ok(wasted <= 0.005 * (lasting.length - failed.length), `C4: work is wasted: ${figures}`);
  assert.ok(openCalls <= capacity * (0.5 + timeoutMs / 4_000), `C4: calls pile up in the client: ${figures}`);
  assert.ok(latencyOf(after, 0.5) <= 2 * latencyOf(before, 0.99), `C4: latency stays high: ${figures}`);
  assert.ok(run.result().changes === changes, "C4: a replica was replaced");
  assertAnswered("C4", after);
  return figures;
}

/** The commands are so expensive that the host's share of the backlog alone outlasts one attempt. */
export async function surge(run: LoadRun, kind: CallKind): Promise<string> {
  const spec = { kind, costMs: 60, timeoutMs: DEFAULT_TIMEOUT_MS };
  // Objects take turns, so an object that random keys made hot would wait for several rounds.
  const next = (): CallSpec => ({ ...spec, key: `${run.calls.size % 64}` });
  const offer = (factor: number, forMs: number) => run.offer((factor * 1_000) / spec.costMs, forMs, next);
  const calls = [...(await offer(1.5, 7_000)), ...(await offer(0.9, 20_000))];
  await run.verify();
  assertAnswered("C7", calls);
  return `the slowest call took ${latencyOf(calls, 1)} ms`;
}

/** One object gets three times the capacity of its shard, and the other objects together a tenth of that capacity. */
export async function hotObject(run: LoadRun, kind: CallKind): Promise<string> {
  const spec = { kind, costMs: 5, timeoutMs: 2_000 };
  const offer = (forMs: number) =>
    run.offer(620, forMs, () => (run.calls.size % 31 === 0 ? spec : { ...spec, key: "hot" }));
  const isQuiet = ({ key }: LoadCall): boolean => key === undefined;
  const onset = (await offer(spec.timeoutMs)).filter(isQuiet);
  const lasting = (await offer(2 * spec.timeoutMs)).filter(isQuiet);
  await run.verify();
  assertAnswered("C8", [...onset, ...lasting]);
  const figures = `the other objects have a median latency of ${latencyOf(lasting, 0.5)} ms`;
  assert.ok(latencyOf(lasting, 0.5) <= 0.1 * spec.timeoutMs, `C8: ${figures}`);
  return figures;
}

/** The leader freezes under light load, or after the client has been idle for `idleMs`. */
export async function frozenHost(run: LoadRun, kind: CallKind, idleMs: number): Promise<string> {
  const { system } = run;
  await run.offer(30, 1_000, () => quickCall(kind));
  await system.world.run(idleMs);
  const shardId = run.shardOf(kind);
  const frozen = defined(run.ledger.leaderOf(shardId), "a leader");
  system.freeze(frozen, 11_000);
  let electionMs = 0;
  const poll = system.cluster.env.timers.every(50, () => {
    if (run.ledger.leaderOf(shardId) === frozen) electionMs += 50;
    else poll.cancel();
  });
  const calls = await run.offer(30, 4_000, () => quickCall(kind));
  await run.settle();
  // The frozen host still has the abandoned attempts, and must not apply them again.
  await system.world.when("the host continues", () => system.deadSince.size === 0);
  await system.world.run(1_000);
  await run.verify();
  const figures = `the election took ${electionMs} ms, and the slowest call ${latencyOf(calls, 1)} ms`;
  assert.ok(latencyOf(calls, 1) <= Math.max(FAILOVER_MS, electionMs + AFTER_ELECTION_MS), `C5: ${figures}`);
  assertAnswered("C5", calls);
  return figures;
}

/** One call blocks its host for seconds. With `isUsuallyQuick`, quick calls of the same method precede it. */
export async function slowCall(run: LoadRun, spec: CallSpec, isUsuallyQuick: boolean): Promise<string> {
  if (isUsuallyQuick) await run.offer(20, 500, () => quickCall(spec.kind));
  await run.settle();
  const call = run.call(spec);
  await run.settle();
  await run.system.world.when("no host is blocked", () => run.system.deadSince.size === 0);
  await run.verify();
  const figures = `it ran on ${call.hosts.size} hosts, and ended after ${latencyOf([call], 1)} ms`;
  const isInTime = spec.costMs < spec.timeoutMs;
  const mayMove = !isInTime || (isUsuallyQuick && spec.timeoutMs <= DEFAULT_TIMEOUT_MS);
  assert.ok(call.hosts.size <= (mayMove ? 2 : 1), `C6: ${figures}`);
  if (isInTime) assertAnswered("C6", [call]);
  return figures;
}

export interface Scenario {
  readonly name: string;
  readonly hosts: number;
  play(run: LoadRun): Promise<string>;
}

/** Consecutive seeds take the scenarios in turn, and draw their parameters. */
export function drawScenario(seed: number, faultSeconds: number): Scenario {
  const random = seededRandom(seed);
  const any = <T>(...items: T[]): T => pick(random, items);
  const clientRttMs = any(0, 60);
  const scenario = <Args extends unknown[]>(play: (run: LoadRun, ...args: Args) => Promise<string>, ...args: Args) => ({
    name: `${play.name} ${JSON.stringify(args)} at ${clientRttMs} ms`,
    // With a spare host, the short `downAfter` of the simulator would replace the replica that runs a slow call.
    hosts: Object.is(play, slowCall) ? 3 : 4,
    play(run: LoadRun): Promise<string> {
      run.system.clientRttMs = clientRttMs;
      return play(run, ...args);
    },
  });
  const kind = any<CallKind>("command", "query", "read");
  switch (seed % 7) {
    case 2:
      return scenario(burst, any<CallKind>(kind, kind, "propose"), any(0, 2_500));
    case 3:
      return scenario(overload, any<CallKind>(kind, kind, "propose"), any(1_000, 2_000, 4_000));
    case 4:
      // A proposal that the frozen host already has cannot be repeated, so proposals start from an idle client.
      return random.int(5) === 0
        ? scenario(frozenHost, "propose", 2_000)
        : scenario(frozenHost, any<CallKind>(kind, kind, "session"), any(0, 2_000));
    case 5:
      return scenario(
        slowCall,
        { kind, costMs: any(3_000, 5_000, 7_500), timeoutMs: any(DEFAULT_TIMEOUT_MS, 30_000) },
        any(true, false),
      );
    case 6:
      return scenario(any(surge, hotObject), any<CallKind>("command", "query"));
    default:
      return scenario(underFaults, faultSeconds);
  }
}
