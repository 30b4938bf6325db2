/**
 * Plays a drawn workload (load-workloads.ts) and checks the outcomes that the manual promises, whatever the bottleneck.
 * C1 and C2 (load-run.ts) and the invariants of the masters hold as well.
 *
 * - O1: no call fails that the model queues answer within 80 % of its timeout (60 % with an asynchronous `update`), unless
 *   a leader changes.
 * - O2: beyond the capacity, goodput stays near the capacity, and few applied commands are reported as failed.
 * - O3: overload crashes no host and replaces no replica, and the masters can name it.
 * - O4: in a lasting overload of at least three times the capacity, rejections come early.
 */
import assert from "node:assert/strict";
import { describeOverloadedHosts } from "../../../master/views/overload-notes.js";
import { defined } from "../../../shared/assert.js";
import { limitResources, type Resources } from "./load-resources.js";
import { type CallSpec, type LoadCall, LoadRun } from "./load-run.js";
import { assertAnswered, latencyOf } from "./load-scenarios.js";
import { type Overload, onsetOf, PHASES, type Stream, type Workload } from "./load-workloads.js";

/** The election timeout is then 1.2 s, close to the default. */
const RTT_MS = 200;
/** The longest that any drawn workload may take. */
const RUN_MS_MAX = 600_000;

/** The masters have evened out the leaders of new shards after this time. */
const LEADERS_EVEN_MS = 6_000;

/** Starts a system with the shards and the storage of the workload. Its resources are not limited yet. */
export function openFor(seed: number, { shards, resources, streams }: Workload): Promise<LoadRun> {
  const storage = Number.isFinite(resources.lmdbBytesPerSecond) ? "disk" : "memory";
  // A burst reaches `update` as one batch, and so does the log that a new replica replays. If that blocks a host for longer
  // than `downAfter`, the host is rightly down.
  const overrides = streams.some(blocksForSeconds) ? { downAfterMs: 30_000 } : {};
  // The capacity is known only if all shards share the same hosts. A fourth host lets the masters replace a replica.
  return LoadRun.open(seed, { hosts: shards === 1 ? 4 : 3, shards, rttMs: RTT_MS, ...overrides }, { shards, storage });
}

function blocksForSeconds({ kind, isAsync, costMs, startsMs }: Stream): boolean {
  return kind === "propose" && !isAsync && startsMs.length * costMs > 4_000;
}

function specOf({ kind, costMs, isAsync, bytes, timeoutMs, keys, clients }: Stream, number: number): CallSpec {
  const caller = clients === 0 ? "embedded" : number % clients;
  return { kind, costMs, isAsync, bytes, timeoutMs, key: `${number % keys}`, caller };
}

async function primeLogs(run: LoadRun, resources: Resources): Promise<void> {
  limitResources(run.system, run.lmdbs.values(), resources);
  // A start makes at least two writes: a vote, and the first entry of the term.
  for (let writes = 0; writes < 2; writes++) {
    for (const kind of ["command", "propose"] as const) run.call({ kind, costMs: 0.01, timeoutMs: 10_000 });
    await run.settle();
  }
}

/** Starts the calls of all streams at their times. The list grows until all of them have begun. */
async function begin(run: LoadRun, { streams, resources, isWarm }: Workload): Promise<LoadCall[]> {
  const { system } = run;
  // The disks of a cold host were already this slow when it made its first writes.
  if (!isWarm) await primeLogs(run, resources);
  await run.connect(Math.max(...streams.map(({ clients }) => clients)));
  if (isWarm) limitResources(system, run.lmdbs.values(), { ...resources, flushMs: 0 });
  // Light traffic on a disk that is still fast gives the hosts measurements that the workload will contradict.
  for (const stream of isWarm ? streams : []) {
    const light = { ...stream, costMs: 0.01, bytes: 0, timeoutMs: 10_000 };
    await run.offer(40, 1_200, () => specOf(light, run.calls.size));
    await run.settle();
  }
  limitResources(system, run.lmdbs.values(), resources);
  const calls: LoadCall[] = [];
  for (const [position, stream] of streams.entries()) {
    let started = 0;
    const next = (): void => {
      if (started === stream.count) return;
      const spec = specOf(stream, started++);
      calls.push(run.call({ ...spec, key: `${position}.${spec.key}` }, stream.shape === "pool" ? next : undefined));
    };
    for (const startMs of new Set(stream.startsMs)) {
      system.cluster.env.timers.after(startMs, () => {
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

export async function playOrdinary(run: LoadRun, workload: Workload): Promise<string> {
  const terms = sumOfTerms(run);
  const calls = await begin(run, workload);
  await finish(run, workload, calls);
  const hasLeaderChanged = sumOfTerms(run) !== terms;
  await run.verify();
  if (hasLeaderChanged && calls.some(({ error }) => error !== undefined)) return "not judged, because a leader changed";
  // Clients cannot tell a host that is blocked for seconds from a host that has failed.
  const isBlocked = workload.streams.some(blocksForSeconds);
  assertAnswered(
    "O1",
    calls.filter(({ error }) => !isBlocked || error?.code !== "DL_ERR_UNREACHABLE"),
  );
  const share = Math.max(...calls.map(({ latencyMs, timeoutMs }) => latencyMs / timeoutMs));
  return `the slowest call took ${Math.round(100 * share)} % of its timeout`;
}

export async function playOverload(run: LoadRun, overload: Overload): Promise<string> {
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
  // can take its whole timeout.
  const remoteReadShareMax = costMs > 0.04 * timeoutMs ? 1.1 : 0.5;
  const rejectionShareMax = (kind === "read" || kind === "query") && clients > 0 ? remoteReadShareMax : 0.15;
  const rejectionMs = latencyOf(
    failed.filter(({ startedMs }) => startedMs > fromMs),
    0.5,
  );
  const figures = `goodput ${goodput.toFixed(2)}, ${(100 * wastedShare).toFixed(1)} % applied but failed, median rejection ${rejectionMs} ms`;
  assert.ok(goodput >= goodputMin, `O2: goodput is low: ${figures}`);
  assert.ok(wastedShare < wastedShareMax, `O2: work is wasted: ${figures}`);
  const lasting = calls.filter(({ startedMs }) => startedMs > fromMs);
  const lastingShareMax = overload.bottleneck === "lmdb" ? 0.03 : 0.01;
  assert.ok(wastedShareOf(lasting) < lastingShareMax, `O2: work is wasted after the onset: ${figures}`);
  assert.ok(run.result().changes === changes, `O3: a replica was replaced: ${figures}`);
  assert.ok(notes.length > 0, `O3: the masters do not see the overload: ${figures}`);
  // Under a mild overload, the retries of a client often succeed, so it keeps retrying.
  // Queries that spread over the replicas raise the capacity, so the goodput decides how steep the overload is.
  const isMild = overload.factor < 3 || overload.factor < 2.5 * goodput;
  assert.ok(isMild || rejectionMs <= rejectionShareMax * timeoutMs, `O4: rejections come late: ${figures}`);
  return figures;
}
