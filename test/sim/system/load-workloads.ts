/**
 * Draws workloads from a seed: the speed of each resource, streams of calls, and what disturbs them. The dice are not
 * those of the simulated world, so every run of a workload gets the same calls. An ordinary workload gets its timeouts
 * from a reference run (load-oracle.ts). An overload offers a multiple of the capacity of one resource.
 */
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { defined } from "../../../shared/assert.js";
import type { Random } from "../../../shared/env/env.js";
import type { Resources } from "./load-resources.js";
import type { CallKind, CallSpec } from "./load-run.js";

export const BOTTLENECKS = ["application", "update", "log", "lmdb", "link"] as const;
export type Bottleneck = (typeof BOTTLENECKS)[number];

/** Calls that are alike. */
export interface Stream extends Work {
  readonly shape: "burst" | "open loop" | "pool";
  /** When each call begins. The later calls of a pool have no time: each begins when an earlier one ends. */
  readonly startsMs: readonly number[];
  readonly count: number;
  /** The calls go to this many objects, in turn. */
  readonly keys: number;
  /** The number of clients that take turns. 0: the calls are made in the process of the leader's host. */
  readonly clients: number;
  /** The timeout, unless it is derived from the reference run. */
  readonly timeoutMs: number;
  /** If set, the timeout is this multiple of the shortest timeout for which the stream is ordinary. */
  readonly slack?: number;
  /** If set, the calls come over HTTP, and four of five callers hang up after this time. */
  readonly patienceMs?: number;
}

/** From `atMs` on, some resources have another speed. */
export interface Change {
  readonly atMs: number;
  readonly resources: Partial<Resources>;
}

/** The logs of all hosts, or the process of one leader, make no progress for a while. */
export interface Stall {
  readonly atMs: number;
  readonly forMs: number;
  readonly of: "logs" | "leader";
}

type Work = Required<Pick<CallSpec, "kind" | "costMs" | "isAsync" | "bytes">>;

export interface Workload {
  readonly bottleneck: Bottleneck;
  readonly resources: Resources;
  /** The number of shards of each app. */
  readonly shards: number;
  /** The hosts have served light traffic just before the workload. */
  readonly isWarm: boolean;
  readonly streams: readonly Stream[];
  readonly change?: Change;
  readonly stall?: Stall;
}

export interface Overload extends Workload {
  readonly streams: readonly [Stream];
  /** Calls per second that the bottleneck can serve. */
  readonly capacity: number;
  readonly factor: number;
}

/** An overload follows half the capacity for `calmMs`. Then it has an onset and a lasting part, both in timeouts. */
export const PHASES = { calmMs: 1_000, lasting: 2.5 } as const;

/** The length of the onset, in timeouts. At 1.5 times the capacity, the backlog needs two timeouts to reach one. */
export function onsetOf(factor: number): number {
  return factor < 3 ? 3.5 : 2;
}

const FAST: Resources = {
  flushMs: 0,
  batchMs: 0,
  logBytesPerSecond: Number.POSITIVE_INFINITY,
  lmdbBytesPerSecond: Number.POSITIVE_INFINITY,
  linkRttMs: 2,
  linkBytesPerSecond: Number.POSITIVE_INFINITY,
  clientRttMs: 0,
};
/** No call of a drawn workload takes this long. */
const LONG_TIMEOUT_MS = 120_000;
const HTTP_TIMEOUT_MS = 10_000;
/** What a command adds to its padding in the log: its key and id, and for an object its state. */
const ENVELOPE_BYTES = 300;
/** These keep a run near one second of CPU time. */
const STREAM_CALLS_MAX = 1_200;
const STREAM_BYTES_MAX = 9_000_000;
/** For each shard. On a slower disk, the padding alone makes appends so long that elections fail, and the capacity is unknown. */
const LOG_BYTES_PER_SECOND_MIN = 200_000;
/** Calls of an open loop arrive in groups, this far apart. */
const ARRIVAL_MS = 20;

class Dice {
  readonly #random: Random;

  constructor(seed: number) {
    this.#random = seededRandom(seed ^ 0x10ad);
  }

  any<const T>(...items: readonly T[]): T {
    return defined(items[this.#random.int(items.length)], "an item");
  }

  between(least: number, most: number): number {
    return least + this.#random.next() * (most - least);
  }
}

function isWrite(kind: CallKind): boolean {
  return kind !== "query" && kind !== "read";
}

function serviceMsOf({ kind, costMs, bytes }: Work, resources: Resources): number {
  if (!isWrite(kind)) return costMs;
  const { logBytesPerSecond, linkBytesPerSecond, lmdbBytesPerSecond } = resources;
  const secondsPerByte = 1 / logBytesPerSecond + 1 / linkBytesPerSecond + 1 / lmdbBytesPerSecond;
  return costMs + 1_000 * (bytes + ENVELOPE_BYTES) * secondsPerByte;
}

function withBandwidth(resources: Resources, bottleneck: Bottleneck, bytesPerSecond: number): Resources {
  if (bottleneck === "application" || bottleneck === "update") return resources;
  return { ...resources, [`${bottleneck}BytesPerSecond`]: bytesPerSecond };
}

function kindFor(dice: Dice, bottleneck: Bottleneck): CallKind {
  if (bottleneck === "application") return dice.any("command", "query", "propose", "read");
  if (bottleneck === "update") return "propose";
  return bottleneck === "lmdb" ? "command" : dice.any("command", "propose");
}

function clientsFor(dice: Dice, kind: CallKind): number {
  return kind === "propose" || kind === "read" ? dice.any(0, 0, 1, 1, 4, 20) : dice.any(1, 1, 4, 20);
}

function evenStarts(count: number, fromMs: number, forMs: number): number[] {
  return Array.from({ length: count }, (_, i) => fromMs + ARRIVAL_MS * Math.floor((i * forMs) / count / ARRIVAL_MS));
}

function drawWork(dice: Dice, bottleneck: Bottleneck): Work {
  const kind = kindFor(dice, dice.any(bottleneck, bottleneck, bottleneck, "application"));
  const isAsync = kind === "propose" && bottleneck === "update";
  const isCostly = isAsync || bottleneck === "application";
  const costMs = isCostly ? dice.any(0.01, 0.5, 5, 20, 60, 250, 1_000) : 0.01;
  // Heartbeats wait behind a large command on a slow link, and the leader would change.
  const largest = bottleneck === "link" ? 100_000 : kind === "command" ? 1_000_000 : 4_000_000;
  const bytes = isCostly ? dice.any(0, 0, 0, 300_000) : dice.any(0, 1_000, 8_000, 8_000, 100_000, largest);
  return { kind, costMs, isAsync, bytes: isWrite(kind) ? bytes : 0 };
}

function drawStream(dice: Dice, bottleneck: Bottleneck, resources: Resources): Stream {
  const work = drawWork(dice, bottleneck);
  const serviceMs = serviceMsOf(work, resources);
  const affordable = Math.min(
    dice.any(0.25, 0.5, 1) * STREAM_CALLS_MAX,
    STREAM_BYTES_MAX / work.bytes,
    dice.between(2_000, 12_000) / serviceMs,
  );
  const count = Math.max(2, Math.floor(affordable));
  const fromMs = dice.any(0, dice.between(0, 4_000));
  const shape = dice.any("burst", "open loop", "pool");
  // From light load to a surge that builds a backlog.
  const forMs = Math.max(2_000, (count * serviceMs) / dice.any(0.3, 0.7, 0.95, 1.5, 3));
  const atOnce = shape === "pool" ? Math.ceil(count / dice.any(2, 3, 8)) : count;
  const startsMs = evenStarts(atOnce, fromMs, shape === "open loop" ? forMs : 0);
  return { ...work, ...drawCallers(dice, work.kind), shape, count, startsMs };
}

function drawCallers(dice: Dice, kind: CallKind): Pick<Stream, "keys" | "clients" | "timeoutMs" | "slack"> {
  // Most timeouts are as short as the promise allows. Beside them, others are much longer.
  return { keys: 256, clients: clientsFor(dice, kind), timeoutMs: LONG_TIMEOUT_MS, slack: dice.any(1, 1, 1, 1, 2, 10) };
}

/** Small, cheap calls that go on for long enough to show whether the hosts recover from a disturbance. */
function drawSteady(dice: Dice, kind: CallKind): Stream {
  const forMs = 6_000;
  const count = (dice.any(20, 60, 150) * forMs) / 1_000;
  const work = { kind, costMs: 0.01, isAsync: false, bytes: 0 };
  return { ...work, ...drawCallers(dice, kind), shape: "open loop", count, startsMs: evenStarts(count, 0, forMs) };
}

function withChange(dice: Dice, workload: Workload): Workload {
  const resources = dice.any<Partial<Resources>>(
    { flushMs: dice.any(0, 100, 350) },
    { linkRttMs: dice.any(2, 150, 300) },
    { batchMs: dice.any(100, 300, 700) },
  );
  const steady = drawSteady(dice, "batchMs" in resources ? "propose" : dice.any("propose", "command"));
  const streams = [steady, ...workload.streams.slice(1)];
  return { ...workload, streams, change: { atMs: dice.between(500, 2_000), resources } };
}

function withStall(dice: Dice, workload: Workload): Workload {
  const steady = drawSteady(dice, dice.any("propose", "command", "read"));
  const of = dice.any("logs", "leader");
  // A longer pause of the leader would cause an election.
  const forMs = dice.any(300, of === "logs" ? 1_000 : 600);
  const streams = [steady, ...workload.streams.slice(1)];
  return { ...workload, streams, stall: { atMs: dice.between(500, 1_500), forMs, of } };
}

/** Slow HTTP calls whose callers mostly hang up, and then a burst of patient callers. */
function withHangUps(dice: Dice, workload: Workload): Workload {
  const http = { isAsync: false, bytes: 0, keys: 256, clients: 1, timeoutMs: HTTP_TIMEOUT_MS };
  const [costMs, count] = dice.any([350, 12], [0.01, 80]);
  const patienceMs = dice.any(300, 500);
  const slow = { kind: dice.any("query", "command"), costMs, count, startsMs: evenStarts(count, 0, 7_000), patienceMs };
  const burst = { kind: "command", costMs: dice.any(1, 10), count: 200, startsMs: evenStarts(200, 7_500, 0) } as const;
  const streams: Stream[] = [
    { ...http, ...slow, shape: "open loop" },
    { ...http, ...burst, shape: "burst", patienceMs: Number.POSITIVE_INFINITY },
    ...workload.streams.slice(2),
  ];
  // Cheap calls are slow only if commits are.
  return { ...workload, streams, resources: { ...workload.resources, ...(costMs < 1 && { flushMs: 350 }) } };
}

/** The streams begin about when the oracle judges again after an overload, and are made by the same kind of caller. */
function afterOverload(dice: Dice, workload: Workload): Workload {
  const { kind, isAsync, clients } = defined(workload.streams[0], "a stream");
  const [timeoutMs, factor, costMs] = [dice.any(300, 1_000, 2_000), dice.any(2, 3), 25];
  const count = Math.ceil((factor * 3 * timeoutMs) / costMs);
  const work = { kind, isAsync, costMs, bytes: 0, clients, keys: 256, timeoutMs };
  const overload: Stream = { ...work, shape: "open loop", count, startsMs: evenStarts(count, 0, 3 * timeoutMs) };
  const fromMs = count * costMs + 2 * timeoutMs + dice.between(0, 1_000);
  const later = workload.streams.map((stream) => ({ ...stream, startsMs: stream.startsMs.map((ms) => fromMs + ms) }));
  return { ...workload, streams: [overload, ...later.slice(0, 2)] };
}

/** A workload whose streams still lack their timeouts, unless those are fixed. */
export function drawOrdinary(seed: number): Workload {
  const dice = new Dice(seed);
  const bottleneck = dice.any(...BOTTLENECKS);
  const delays = {
    flushMs: dice.any(0, 0, 0, 20, 200, 350),
    batchMs: bottleneck === "update" ? dice.any(0, 3, 100, 300) : 0,
    linkRttMs: dice.any(2, 2, 30, 150),
    clientRttMs: dice.any(0, 0, 60),
  };
  const bytesPerSecond = bottleneck === "link" ? 8_000_000 : dice.any(600_000, 2_400_000);
  const resources = withBandwidth({ ...FAST, ...delays }, bottleneck, bytesPerSecond);
  const streams = Array.from({ length: dice.any(1, 2, 2, 3) }, () => drawStream(dice, bottleneck, resources));
  const workload = { bottleneck, resources, shards: dice.any(1, 1, 1, 3), isWarm: dice.any(true, false), streams };
  const calm = (): Workload => workload;
  return dice.any(calm, calm, calm, withChange, withChange, withStall, withHangUps, afterOverload)(dice, workload);
}

/** The same workload with timeouts that no call reaches. */
export function withLongTimeouts(workload: Workload): Workload {
  return { ...workload, streams: workload.streams.map((stream) => ({ ...stream, timeoutMs: LONG_TIMEOUT_MS })) };
}

export interface OverloadShape {
  readonly bottleneck: Bottleneck;
  readonly kind: CallKind;
  readonly clients: number;
  readonly shards: number;
  readonly factor: number;
  readonly timeoutMs: number;
  readonly flushMs: number;
  /** Calls per second. By default it is so low that the run is short. */
  readonly capacity: number;
}

/** An open loop beyond the capacity of one resource. `given` replaces what the seed would draw. */
export function drawOverload(seed: number, given: Partial<OverloadShape> = {}): Overload {
  const dice = new Dice(seed);
  const { bottleneck = dice.any(...BOTTLENECKS) } = given;
  const { kind = kindFor(dice, bottleneck), factor = dice.any(1.5, 3, 3, 3, 6) } = given;
  // Only all shards of a host share its log. Further shards would add to the capacity of the other resources.
  const { clients = clientsFor(dice, kind), shards = bottleneck === "log" ? dice.any(1, 3) : 1 } = given;
  const timeoutsMs = seed % 5 === 0 ? [300, 1_000] : [2_000, 2_000, 4_000, 10_000];
  const { timeoutMs = dice.any(...timeoutsMs), flushMs = dice.any(0, 0, 5) } = given;
  const seconds = ((onsetOf(factor) + PHASES.lasting) * timeoutMs) / 1_000;
  const { capacity = (1.5 * STREAM_CALLS_MAX) / seconds / factor } = given;
  const isCostly = bottleneck === "application" || bottleneck === "update";
  const leastBytesPerSecond = LOG_BYTES_PER_SECOND_MIN * shards;
  const leastBytes = bottleneck === "log" ? Math.ceil(leastBytesPerSecond / capacity) : 0;
  const bytes = isCostly ? 0 : Math.max(leastBytes, dice.any(4_000, 12_000));
  const bytesPerSecond = Math.round(capacity * (bytes + ENVELOPE_BYTES));
  // Remote clients spread their reads over all three replicas.
  const servers = kind === "read" && clients > 0 ? 3 : 1;
  const costMs = isCostly ? Math.round((100_000 * servers) / capacity) / 100 : 0.01;
  const startsMs = [
    ...evenStarts(Math.ceil((capacity * PHASES.calmMs) / 2_000), 0, PHASES.calmMs),
    ...evenStarts(Math.round(factor * capacity * seconds), PHASES.calmMs, 1_000 * seconds),
  ];
  const work = { kind, costMs, bytes, isAsync: bottleneck === "update" };
  // Commands of one object that wait together are written as one, which would raise the capacity.
  const keys = isCostly ? 256 : Math.ceil((2 * factor * capacity * timeoutMs) / 1_000);
  const stream: Stream = { ...work, shape: "open loop", count: startsMs.length, startsMs, keys, timeoutMs, clients };
  const resources = withBandwidth({ ...FAST, flushMs }, bottleneck, bytesPerSecond);
  return { bottleneck, resources, shards, isWarm: false, streams: [stream], capacity, factor };
}

export function describeWorkload({ bottleneck, resources, shards, isWarm, streams, change, stall }: Workload): string {
  const limits = Object.entries(resources).filter(([name, value]) => value !== FAST[name as keyof Resources]);
  const setting = [bottleneck, ...limits.map((limit) => limit.join(" ")), `${shards} shards`, isWarm ? "warm" : "cold"];
  const parts = streams.map(
    ({ shape, count, startsMs, kind, costMs, isAsync, bytes, clients, timeoutMs, patienceMs }) => {
      const when = `${startsMs.length} from ${Math.round(startsMs[0] ?? 0)} to ${Math.round(startsMs.at(-1) ?? 0)} ms`;
      const work = `${costMs} ms${isAsync ? " async" : ""}, ${bytes} B`;
      const callers = patienceMs === undefined ? `${clients} clients` : `HTTP callers that wait ${patienceMs} ms`;
      return `${shape} (${when}) of ${count} × ${kind} (${work}), ${callers}, timeout ${timeoutMs} ms`;
    },
  );
  if (change) setting.push(`${Object.entries(change.resources).flat().join(" ")} from ${Math.round(change.atMs)} ms`);
  if (stall) setting.push(`${stall.of} stalled at ${Math.round(stall.atMs)} for ${stall.forMs} ms`);
  return `${setting.join(", ")}: ${parts.join(" + ")}`;
}
