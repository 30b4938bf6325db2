/**
 * Plays a drawn workload (load-workloads.ts) and judges the outcomes that the manual describes, whatever the bottleneck.
 * O3, C1 and C2 (load-run.ts) and the invariants of the masters must hold for every seed. O1, O2 and O4 are measured,
 * because a known share of workloads misses them. load-oracle.integration.test.ts limits that share.
 *
 * - O1: if every call is answered within 80 % of its timeout while admission control is off, no call fails while it is
 *   on, unless a leader changes. After a call that is late without admission control, this holds again two of that
 *   call's timeouts later.
 * - O2: beyond the capacity, goodput stays near the capacity, and few applied commands are reported as failed.
 * - O3: overload crashes no host and replaces no replica, and the masters can name it.
 * - O4: in a lasting overload of at least three times the capacity, rejections come early.
 *
 * O1 compares two runs of the same calls, and knows nothing about how admission control works. Never add an allowance
 * to it.
 */
import assert from "node:assert/strict";
import { describeOverloadedHosts } from "../../../master/views/overload-notes.js";
import { defined } from "../../../shared/assert.js";
import { errorText } from "../../../shared/errors.js";
import { limitResources, type Resources } from "./load-resources.js";
import { type CallSpec, type LoadCall, LoadRun } from "./load-run.js";
import { latencyOf } from "./load-scenarios.js";
import {
  describeWorkload,
  type Overload,
  onsetOf,
  PHASES,
  type Stall,
  type Stream,
  type Workload,
  withLongTimeouts,
} from "./load-workloads.js";

/** The election timeout is then 1.2 s, close to the default. */
const RTT_MS = 200;
/** The longest that any drawn workload may take. */
const RUN_MS_MAX = 600_000;

/** A call is ordinary if it is answered within this share of its timeout while admission control is off. */
const ORDINARY_SHARE = 0.8;
const TIMEOUT_MS_MIN = 100;
/** After a late call, O1 judges no call for this multiple of the late call's timeout. */
const RECOVERY_TIMEOUTS = 2;
/** With shorter timeouts, O2 and O4 promise nothing. */
const OVERLOAD_TIMEOUT_MS_MIN = 2_000;
/** Ordinary work has collapsed if this share of its calls fails. */
const COLLAPSE_SHARE = 0.1;
/** The masters have evened out the leaders of new shards after this time. */
const LEADERS_EVEN_MS = 6_000;

/** Starts a system with the shards and the storage of the workload. Its resources are not limited yet. */
function openFor(seed: number, { shards, resources, streams }: Workload, admitsAll = false): Promise<LoadRun> {
  const storage = Number.isFinite(resources.lmdbBytesPerSecond) ? "disk" : "memory";
  // A burst reaches `update` as one batch, and so does the log that a new replica replays. If that blocks a host for longer
  // than `downAfter`, the host is rightly down.
  const overrides = streams.some(blocksForSeconds) ? { downAfterMs: 30_000 } : {};
  // The capacity is known only if all shards share the same hosts. A fourth host lets the masters replace a replica.
  return LoadRun.open(
    seed,
    { hosts: shards === 1 ? 4 : 3, shards, rttMs: RTT_MS, ...overrides },
    { shards, storage, admitsAll },
  );
}

function blocksForSeconds({ kind, isAsync, costMs, startsMs }: Stream): boolean {
  return kind === "propose" && !isAsync && startsMs.length * costMs > 4_000;
}

function specOf(
  { kind, costMs, isAsync, bytes, timeoutMs, keys, clients, patienceMs }: Stream,
  number: number,
): CallSpec {
  const caller = clients === 0 ? "embedded" : number % clients;
  const isPatient = patienceMs !== undefined && number % 5 === 4;
  const limit = { timeoutMs, patienceMs: isPatient ? Number.POSITIVE_INFINITY : patienceMs };
  return { kind, costMs, isAsync, bytes, ...limit, key: `${number % keys}`, caller };
}

async function primeLogs(run: LoadRun, resources: Resources): Promise<void> {
  limitResources(run, resources);
  // A start makes at least two writes: a vote, and the first entry of the term.
  for (let writes = 0; writes < 2; writes++) {
    for (const kind of ["command", "propose"] as const) run.call({ kind, costMs: 0.01, timeoutMs: 10_000 });
    await run.settle();
  }
}

function beginStall(run: LoadRun, { forMs, of }: Stall, { kind }: Stream): void {
  const { system } = run;
  const endMs = system.world.nowMs + forMs;
  if (of === "leader") return void run.freezeLeader(kind, forMs);
  for (const { disk } of system.hostMachines) {
    const { durableWriteMs } = disk;
    disk.durableWriteMs = (bytes) => Math.max(0, endMs - system.world.nowMs) + (durableWriteMs?.(bytes) ?? 0);
  }
}

/** Starts the calls of all streams at their times. The list grows until all of them have begun. */
async function begin(run: LoadRun, { streams, resources, isWarm, change, stall }: Workload): Promise<LoadCall[]> {
  const { system } = run;
  // The disks of a cold host were already this slow when it made its first writes.
  if (!isWarm) await primeLogs(run, resources);
  await run.connect(Math.max(...streams.map(({ clients }) => clients)));
  if (isWarm) limitResources(run, { ...resources, flushMs: 0 });
  // Light traffic on a disk that is still fast gives the hosts measurements that the workload will contradict.
  for (const stream of isWarm ? streams : []) {
    const light = { ...stream, costMs: 0.01, bytes: 0, timeoutMs: 10_000 };
    await run.offer(40, 1_200, () => specOf(light, run.calls.size));
    await run.settle();
  }
  limitResources(run, resources);
  const { timers } = system.cluster.env;
  if (change) timers.after(change.atMs, () => limitResources(run, { ...resources, ...change.resources }));
  if (stall) timers.after(stall.atMs, () => beginStall(run, stall, defined(streams[0], "a stream")));
  const calls: LoadCall[] = [];
  for (const [position, stream] of streams.entries()) {
    let started = 0;
    const next = (): void => {
      if (started === stream.count) return;
      const spec = specOf(stream, started++);
      calls.push(run.call({ ...spec, key: `${position}.${spec.key}` }, stream.shape === "pool" ? next : undefined));
    };
    for (const startMs of new Set(stream.startsMs)) {
      timers.after(startMs, () => {
        for (const each of stream.startsMs) if (each === startMs) next();
      });
    }
  }
  return calls;
}

async function finish(run: LoadRun, { streams }: Workload, calls: readonly LoadCall[]): Promise<void> {
  const count = streams.reduce((sum, stream) => sum + stream.count, 0);
  await run.system.world.when("C2: all calls end", () => calls.length === count && run.openCalls === 0, RUN_MS_MAX);
}

function sumOfTerms({ system }: LoadRun): number {
  const replicas = system.hostMachines.flatMap(({ host }) => host?.getNodeHostInfo({ skipLogInfo: true }).clusterInfo);
  return replicas.reduce((sum, replica) => sum + (replica?.term ?? 0), 0);
}

/** A call that has ended. Its times count from the beginning of the workload. */
export interface PlayedCall {
  readonly stream: number;
  readonly startMs: number;
  readonly endMs: number;
  readonly error: Error | undefined;
}

async function play(run: LoadRun, workload: Workload): Promise<{ calls: PlayedCall[]; hasLeaderChanged: boolean }> {
  const { world } = run.system;
  if (workload.shards > 1) await world.run(LEADERS_EVEN_MS);
  const started = await begin(run, workload);
  const [beganMs, terms] = [world.nowMs, sumOfTerms(run)];
  await finish(run, workload, started);
  const calls = started.map(({ key = "", startedMs, latencyMs, error }) => {
    const startMs = startedMs - beganMs;
    return { stream: Number.parseInt(key, 10), startMs, endMs: startMs + latencyMs, error };
  });
  return { calls, hasLeaderChanged: sumOfTerms(run) !== terms };
}

async function playWithoutAdmission(seed: number, workload: Workload): Promise<PlayedCall[]> {
  return (await play(await openFor(seed, workload, true), workload)).calls;
}

/** Gives each stream with a `slack` its timeout. The calls that meet a stall do not count, so they may be late. */
function withTimeouts(workload: Workload, reference: readonly PlayedCall[]): Workload {
  const { atMs = Number.POSITIVE_INFINITY, forMs = 0 } = workload.stall ?? {};
  const streams = workload.streams.map((stream, position) => {
    if (stream.slack === undefined) return stream;
    const own = reference.filter((call) => call.stream === position);
    const calm = own.filter(({ startMs, endMs }) => endMs < atMs || startMs > atMs + forMs);
    const longestMs = Math.max(...(calm.length > 0 ? calm : own).map(({ startMs, endMs }) => endMs - startMs));
    return { ...stream, timeoutMs: Math.ceil(Math.max(TIMEOUT_MS_MIN, (stream.slack * longestMs) / ORDINARY_SHARE)) };
  });
  return { ...workload, streams };
}

/** Returns the calls that neither overlap a late call of the reference run, nor the recovery after that call. */
function judgedOf(calls: readonly PlayedCall[], reference: readonly PlayedCall[], { streams }: Workload): PlayedCall[] {
  const periods = reference.flatMap(({ stream, startMs, endMs, error }) => {
    const { timeoutMs } = defined(streams[stream], "a stream");
    const isLate = error !== undefined || endMs - startMs > ORDINARY_SHARE * timeoutMs;
    return isLate ? { fromMs: startMs, toMs: endMs + RECOVERY_TIMEOUTS * timeoutMs } : [];
  });
  return calls.filter(({ startMs, endMs }) => periods.every(({ fromMs, toMs }) => endMs < fromMs || startMs > toMs));
}

export type Miss = "O1" | "collapse" | "O2 goodput" | "O2 waste" | "O4";

export interface Measurement {
  /** The description of the workload, with its timeouts. */
  readonly name: string;
  /** The run with admission control. It has failed if an invariant is broken. */
  readonly run: LoadRun;
  /** False if the workload does not meet the premises of its outcomes. */
  readonly isJudged: boolean;
  readonly misses: readonly Miss[];
  readonly figures: string;
}

/** Measures O1. The reference run has timeouts that no call reaches, and the real timeouts follow from its latencies. */
export async function measureOrdinary(seed: number, drawn: Workload): Promise<Measurement> {
  const reference = await playWithoutAdmission(seed, withLongTimeouts(drawn));
  const workload = withTimeouts(drawn, reference);
  const name = describeWorkload(workload);
  const run = await openFor(seed, workload);
  const { calls, hasLeaderChanged } = await play(run, workload);
  await run.verify().catch((error: unknown) => run.fail(errorText(error)));
  const failedOf = (some: readonly PlayedCall[]): PlayedCall[] => some.filter(({ error }) => error !== undefined);
  const judged = judgedOf(calls, reference, workload);
  const failed = failedOf(judged);
  const [first] = failed;
  const met = { name, run, isJudged: judged.length > 0, misses: [] };
  if (first === undefined) return { ...met, figures: `${judged.length} of ${calls.length} calls judged` };
  const notJudged = (why: string): Measurement => ({ ...met, isJudged: false, figures: `not judged: ${why}` });
  if (hasLeaderChanged) return notJudged("a leader changed");
  // A timeout also decides when a client gives up on a host, so the real timeouts can fail calls by themselves. Then
  // the premise of O1 does not hold.
  if (failedOf(judgedOf(await playWithoutAdmission(seed, workload), reference, workload)).length > 0)
    return notJudged("calls also fail without admission control");
  const when = `${Math.round(first.startMs)} to ${Math.round(first.endMs)} ms`;
  const figures = `${failed.length} of ${judged.length} calls failed, first one of stream ${first.stream} from ${when}`;
  return { ...met, figures, misses: failed.length < COLLAPSE_SHARE * judged.length ? ["O1"] : ["O1", "collapse"] };
}

/** Measures O2 and O4, and checks O3. */
export async function measureOverload(seed: number, overload: Overload): Promise<Measurement> {
  const name = `${overload.factor} times the capacity of ${describeWorkload(overload)}`;
  const run = await openFor(seed, overload);
  const result = await playOverload(run, overload).catch((error: unknown) => {
    run.fail(errorText(error));
    return { misses: [], figures: "failed" };
  });
  return { name, run, isJudged: overload.streams[0].timeoutMs >= OVERLOAD_TIMEOUT_MS_MIN, ...result };
}

async function playOverload(run: LoadRun, overload: Overload): Promise<Pick<Measurement, "misses" | "figures">> {
  const { system } = run;
  const { world } = system;
  const [{ timeoutMs, kind, clients, costMs }] = overload.streams;
  await world.run(LEADERS_EVEN_MS);
  const { changes } = run.result();
  const calls = await begin(run, overload);
  await world.run(PHASES.calmMs + onsetOf(overload.factor) * timeoutMs);
  const fromMs = world.nowMs;
  // Under a mild overload, periods of rejections alternate with periods in which the backlog grows again.
  const notes: string[] = [];
  for (let half = 0; half < 2; half++) {
    await world.run((PHASES.lasting * timeoutMs) / 2);
    notes.push(...describeOverloadedHosts(defined(system.leader()?.master.loop.view(), "the view of a master")));
  }
  const toMs = world.nowMs;
  await finish(run, overload, calls);
  await run.verify();

  const answered = calls.filter(({ error }) => error === undefined);
  const answersMs = answered.map(({ startedMs, latencyMs }) => startedMs + latencyMs);
  const goodput =
    (1_000 * answersMs.filter((ms) => ms > fromMs && ms <= toMs).length) / (toMs - fromMs) / overload.capacity;
  const failed = calls.filter(({ error }) => error !== undefined);
  const wastedShareOf = (some: readonly LoadCall[]): number => {
    const wasted = some.filter((call) => call.error !== undefined && run.wasApplied(call)).length;
    return wasted / (wasted + some.filter(({ error }) => error === undefined).length);
  };
  const wastedShare = wastedShareOf(calls);
  // Storage can stall without warning. At the onset that hits calls near their deadline, because no margin is kept yet.
  const wastedShareMax = overload.bottleneck === "lmdb" || overload.shards > 1 ? 0.1 : 0.01;
  // The capacity ignores flushes and padding. They count most on a very slow disk, and when shards share a disk.
  // The goal of 0.9 is set for three times the capacity.
  const hasGoal = overload.factor === 3 && overload.shards === 1;
  // With an expensive synchronous `update`, the log holds few commands, and each round of them waits for one more update.
  const hasFewCommands = kind === "propose" && overload.bottleneck === "application" && costMs >= 100 && !hasGoal;
  const goodputMin = overload.resources.logBytesPerSecond < 400_000 || hasFewCommands ? 0.8 : hasGoal ? 0.9 : 0.85;
  // A remote read is rejected only after it has waited for the busy event loop of each replica. With expensive reads, that
  // can take its whole timeout, so the figure has no limit.
  const remoteReadShareMax = costMs > 0.04 * timeoutMs ? Number.POSITIVE_INFINITY : 0.5;
  const rejectionShareMax = (kind === "read" || kind === "query") && clients > 0 ? remoteReadShareMax : 0.15;
  const rejectionMs = latencyOf(
    failed.filter(({ startedMs }) => startedMs > fromMs),
    0.5,
  );
  const figures = `goodput ${goodput.toFixed(2)}, ${(100 * wastedShare).toFixed(1)} % applied but failed, median rejection ${rejectionMs} ms`;
  assert.ok(run.result().changes === changes, `O3: a replica was replaced: ${figures}`);
  const misses: Miss[] = [];
  if (timeoutMs < OVERLOAD_TIMEOUT_MS_MIN) return { misses, figures };
  if (!(goodput >= goodputMin)) misses.push("O2 goodput");
  const lastingShare = wastedShareOf(calls.filter(({ startedMs }) => startedMs > fromMs));
  const lastingShareMax = overload.bottleneck === "lmdb" ? 0.03 : 0.01;
  if (!(wastedShare < wastedShareMax && lastingShare < lastingShareMax)) misses.push("O2 waste");
  // The masters learn of an overload from rejections, which a host that misses O2 may not have made yet.
  assert.ok(notes.length > 0 || misses.length > 0, `O3: the masters do not see the overload: ${figures}`);
  // Under a mild overload, the retries of a client often succeed, so it keeps retrying.
  // Queries that spread over the replicas raise the capacity, so the goodput decides how steep the overload is.
  const isMild = overload.factor < 3 || overload.factor < 2.5 * goodput;
  if (!(isMild || rejectionMs <= rejectionShareMax * timeoutMs)) misses.push("O4");
  return { misses, figures };
}
