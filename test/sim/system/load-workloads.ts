/**
 * Draws workloads from a seed: the speed of each resource, and streams of calls. An ordinary workload gets timeouts that
 * the model queues (load-model.ts) only just meet. An overload offers a multiple of the capacity of one resource.
 */
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { defined } from "../../../shared/assert.js";
import type { Random } from "../../../shared/env/env.js";
import { DISCIPLINES, longestLatencies, type ModelStream } from "./load-model.js";
import type { Resources } from "./load-resources.js";
import type { CallKind, CallSpec } from "./load-run.js";

export const BOTTLENECKS = ["application", "update", "log", "lmdb", "link"] as const;
export type Bottleneck = (typeof BOTTLENECKS)[number];

/** Calls that are alike. */
export interface Stream extends Pick<ModelStream, "startsMs" | "count" | "keys">, Work {
  readonly shape: "burst" | "open loop" | "pool";
  readonly timeoutMs: number;
  /** The number of clients that take turns. 0: the calls are made in the process of the leader's host. */
  readonly clients: number;
}

type DrawnStream = Omit<Stream, "timeoutMs">;
type Setting = Pick<Workload, "resources" | "isWarm">;
type Work = Required<Pick<CallSpec, "kind" | "costMs" | "isAsync" | "bytes">>;

export interface Workload {
  readonly bottleneck: Bottleneck;
  readonly resources: Resources;
  /** The number of shards of each app. */
  readonly shards: number;
  /** The hosts have served light traffic just before the workload. */
  readonly isWarm: boolean;
  readonly streams: readonly Stream[];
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
  logBytesPerSecond: Number.POSITIVE_INFINITY,
  lmdbBytesPerSecond: Number.POSITIVE_INFINITY,
  linkRttMs: 2,
  linkBytesPerSecond: Number.POSITIVE_INFINITY,
  clientRttMs: 0,
};
/** The model queues must answer every call within this share of its timeout. */
const ORDINARY_SHARE = 0.8;
/**
 * The manual asks for more margin in two cases. An asynchronous `update` answers a whole batch at once, and later calls can
 * join the batch of an earlier call. And if a pool fills the windows of several clients, their calls overtake each other.
 */
const REDUCED_SHARE = 0.6;
/** The streams are also modelled this far apart, so that none is quick only because it just misses another. */
const SHIFTS_MS = [0, -130, 130, -470, 470, -1_100, 1_100];
/** What a command adds to its padding in the log: its key and id, and for an object its state. */
const ENVELOPE_BYTES = 300;
/** These keep a run near one second of CPU time. */
const STREAM_CALLS_MAX = 1_200;
const STREAM_BYTES_MAX = 9_000_000;
/** For each shard. On a slower disk, the padding alone makes appends so long that elections fail, and the capacity is unknown. */
const LOG_BYTES_PER_SECOND_MIN = 200_000;
/** Calls of an open loop arrive in groups, this far apart. */
const ARRIVAL_MS = 20;
/** The documented window of a shard, which the host's clients share. More calls wait for a further round trip. */
const CLIENT_WINDOW = { calls: 512, expensiveCalls: 32, bytes: 4 * 1024 * 1024 };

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

function drawStream(dice: Dice, bottleneck: Bottleneck, resources: Resources): DrawnStream {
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
  return { ...work, shape, count, startsMs, keys: 256, clients: clientsFor(dice, work.kind) };
}

/** Flushes only cost throughput if the log's bandwidth is limited. Otherwise they are latency. */
function batchMsOf({ flushMs, logBytesPerSecond }: Resources): number {
  return Number.isFinite(logBytesPerSecond) ? flushMs : 0;
}

function modelOf(stream: DrawnStream, all: readonly DrawnStream[], { resources, isWarm }: Setting): ModelStream {
  const { kind, bytes, clients, count, keys, shape } = stream;
  const allClients = all.reduce((sum, other) => sum + other.clients, 0);
  const { flushMs, linkRttMs, clientRttMs } = resources;
  // An entry may wait for the flush in progress, and for a queued one that only records a commit index.
  const commitMs = linkRttMs + 3 * flushMs + 10;
  const ownCalls = Math.min((CLIENT_WINDOW.calls * clients) / allClients, CLIENT_WINDOW.bytes / bytes);
  const windowCalls = clients === 0 ? Number.POSITIVE_INFINITY : ownCalls;
  // A cold client first connects, and may ask a follower before the leader.
  const connectMs = clients === 0 ? 0 : 6 * clientRttMs + linkRttMs;
  // The commands of an object wait until its earlier ones are committed.
  const sameObjectMs = kind === "command" && count > keys ? commitMs : 0;
  // The flushes of a warm host become slow just as the load begins. It takes three flushes to tell that from an overload.
  const discoveryMs = isWarm ? 3 * flushMs : 0;
  // After an expensive command, the limit of the log needs several round trips to grow again.
  const growthMs = all.some((other) => other !== stream && other.costMs >= 250) ? 8 * (linkRttMs + 10) : 0;
  // A flush passes the entries on in a batch, and a synchronous `update` keeps the followers from acknowledging.
  const bunchingMs =
    (bytes >= 100_000 ? 2 * flushMs : 0) + (kind === "propose" && !stream.isAsync ? 2 * stream.costMs : 0);
  // The next command of an object shard starts before the previous one is committed, and blocks its answer.
  const blockedMs = kind === "command" ? stream.costMs : 0;
  // A large command of a leader on another host can enter a slow log ahead of the commands that wait for that log.
  const large = all.filter((other) => other !== stream && other.bytes >= 1_000_000);
  const overtakenMs = Math.max(0, ...large.map((other) => (1_000 * other.bytes) / resources.logBytesPerSecond));
  // Large commands reach an asynchronous `update` in several batches. A later burst can join the last of them.
  const joining = all.filter((other) => other !== stream && other.isAsync && other.shape === "burst");
  const joinedMs = stream.isAsync && bytes >= 100_000 ? Math.max(0, ...joining.map((o) => o.count * o.costMs)) : 0;
  const travelMs = (open: number): number =>
    connectMs +
    discoveryMs +
    growthMs +
    bunchingMs +
    blockedMs +
    overtakenMs +
    joinedMs +
    sameObjectMs +
    commitMs -
    batchMsOf(resources) +
    Math.floor(open / windowCalls) * (commitMs + clientRttMs);
  // LMDB is written after the answer, so the next call of a pool does not wait for the write of the previous one.
  const isWrittenBehind = shape === "pool" && kind === "command" && Number.isFinite(resources.lmdbBytesPerSecond);
  const startsMs = isWrittenBehind ? new Array<number>(count).fill(stream.startsMs[0] ?? 0) : stream.startsMs;
  return { ...stream, startsMs, serviceMs: serviceMsOf(stream, resources), travelMs };
}

/** True if calls may have to wait in the first client, which all streams use. Other callers then overtake them. */
function canFillWindow(streams: readonly DrawnStream[]): boolean {
  const remote = streams.filter(({ clients }) => clients > 0);
  const open = remote.reduce((sum, { startsMs, clients }) => sum + startsMs.length / clients, 0);
  const window = streams.some(({ costMs }) => costMs >= 5) ? CLIENT_WINDOW.expensiveCalls : CLIENT_WINDOW.calls;
  const openBytes = remote
    .filter(({ shape }) => shape !== "open loop")
    .reduce((sum, { startsMs, clients, bytes }) => sum + (bytes * startsMs.length) / clients, 0);
  const isFull = open > window / Math.max(...remote.map(({ clients }) => clients)) || openBytes > CLIENT_WINDOW.bytes;
  return streams.length > 1 && isFull;
}

/** A workload in which both model queues answer every call within 80 % of its timeout. */
export function drawOrdinary(seed: number): Workload {
  const dice = new Dice(seed);
  const bottleneck = dice.any(...BOTTLENECKS);
  const delays = {
    flushMs: dice.any(0, 0, 0, 20, 200, 350),
    linkRttMs: dice.any(2, 2, 30, 150),
    clientRttMs: dice.any(0, 0, 60),
  };
  const bytesPerSecond = bottleneck === "link" ? 8_000_000 : dice.any(600_000, 2_400_000);
  const resources = withBandwidth({ ...FAST, ...delays }, bottleneck, bytesPerSecond);
  const drawn = Array.from({ length: dice.any(1, 2, 2, 3) }, () => drawStream(dice, bottleneck, resources));
  const slacks = drawn.map(() => dice.any(1, 1, 1, 1, 2));
  const setting = { resources, shards: dice.any(1, 1, 1, 3), isWarm: dice.any(true, false) };
  const models = drawn.map((stream) => modelOf(stream, drawn, setting));
  const latencies = (models.length === 1 ? [0] : SHIFTS_MS).flatMap((shiftMs) => {
    const shifted = models.map((model, i) => ({ ...model, startsMs: model.startsMs.map((ms) => ms + i * shiftMs) }));
    const inOrder = DISCIPLINES.map((discipline) => longestLatencies(shifted, discipline, batchMsOf(resources)));
    // An asynchronous `update` gets all waiting entries together, and answers them when the last one is done.
    const isBatched = drawn.some(({ isAsync }) => isAsync);
    return isBatched ? [...inOrder, longestLatencies(shifted, "firstComeFirstServed", 1)] : inOrder;
  });
  for (const [i, { clients }] of drawn.entries()) {
    if (clients === 0 || !canFillWindow(drawn)) continue;
    const overtaken = models.map((model, other) => ({ ...model, isOvertaken: other === i }));
    const longestMs = longestLatencies(overtaken, "firstComeFirstServed", batchMsOf(resources));
    // The calls that other streams make through the same client wait behind the overtaken calls.
    latencies.push(drawn.map((other) => (other.clients > 0 ? (longestMs[i] ?? 0) : 0)));
  }
  const hasSharedPool = canFillWindow(drawn) && drawn.some(({ shape, clients }) => shape === "pool" && clients > 1);
  const share = hasSharedPool || drawn.some(({ isAsync }) => isAsync) ? REDUCED_SHARE : ORDINARY_SHARE;
  const streams = drawn.map((stream, i) => {
    const leastMs = Math.max(...latencies.map((longestMs) => longestMs[i] ?? 0)) / share;
    return { ...stream, timeoutMs: Math.ceil(Math.max(1_000, leastMs * (slacks[i] ?? 1))) };
  });
  return { bottleneck, ...setting, streams };
}

export interface OverloadShape {
  readonly bottleneck: Bottleneck;
  readonly kind: CallKind;
  readonly clients: number;
  readonly shards: number;
  readonly factor: number;
  readonly timeoutMs: number;
  readonly flushMs: number;
}

/** An open loop beyond the capacity of one resource. `given` replaces what the seed would draw. */
export function drawOverload(seed: number, given: Partial<OverloadShape> = {}): Overload {
  const dice = new Dice(seed);
  const { bottleneck = dice.any(...BOTTLENECKS) } = given;
  const { kind = kindFor(dice, bottleneck), factor = dice.any(1.5, 3, 3, 3, 6) } = given;
  // Only all shards of a host share its log. Further shards would add to the capacity of the other resources.
  const { clients = clientsFor(dice, kind), shards = bottleneck === "log" ? dice.any(1, 3) : 1 } = given;
  const { timeoutMs = dice.any(2_000, 2_000, 4_000, 10_000), flushMs = dice.any(0, 0, 5) } = given;
  const seconds = ((onsetOf(factor) + PHASES.lasting) * timeoutMs) / 1_000;
  const capacity = (1.5 * STREAM_CALLS_MAX) / seconds / factor;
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

export function describeWorkload({ bottleneck, resources, shards, isWarm, streams }: Workload): string {
  const limits = Object.entries(resources).filter(([name, value]) => value !== FAST[name as keyof Resources]);
  const setting = [bottleneck, ...limits.map((limit) => limit.join(" ")), `${shards} shards`, isWarm ? "warm" : "cold"];
  const parts = streams.map(({ shape, count, startsMs, kind, costMs, isAsync, bytes, clients, timeoutMs }) => {
    const when = `${startsMs.length} from ${Math.round(startsMs[0] ?? 0)} to ${Math.round(startsMs.at(-1) ?? 0)} ms`;
    const work = `${costMs} ms${isAsync ? " async" : ""}, ${bytes} B`;
    return `${shape} (${when}) of ${count} × ${kind} (${work}), ${clients} clients, timeout ${timeoutMs} ms`;
  });
  return `${setting.join(", ")}: ${parts.join(" + ")}`;
}
