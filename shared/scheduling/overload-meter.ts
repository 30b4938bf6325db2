/**
 * Records, for each shard of a host, the time spent in application code and the number of rejected calls, and
 * determines from them whether the host is overloaded.
 */

import { sumOf } from "../collections/sum.js";
import type { HostOverload } from "../types/host-report.js";
import type { ShardId, TimeMs } from "../types/ids.js";

const SECONDS = 10;
/**
 * A host is overloaded if this many of the last `SECONDS` seconds were overloaded. A short burst or one slow call
 * therefore does not count as overload.
 */
const OVERLOADED_SECONDS = 3;
/** A second counts as overloaded if calls were rejected in it, or if application code ran for at least this long in it. */
const BUSY_MS = 750;
const HOT_SHARDS_MAX = 5;
/** An overload report lists a shard only if its load is at least this fraction of the busiest shard's load. */
const HOT_SHARE = 0.2;
/**
 * Maximum number of shards in a `Tally`. When clients reject calls themselves, they report the shard ids of those
 * calls, and bogus ids must not exhaust the memory.
 */
const SHARDS_MAX = 4_096;

class Tally {
  total = 0;
  readonly byShard = new Map<ShardId, number>();

  add(shardId: ShardId, amount: number): void {
    const known = this.byShard.get(shardId);
    this.total += amount;
    if (known !== undefined || this.byShard.size < SHARDS_MAX) this.byShard.set(shardId, (known ?? 0) + amount);
  }
}

interface Second {
  readonly number: number;
  readonly busyMs: Tally;
  readonly rejected: Tally;
}

/** Records the time in application code and the rejected calls of each shard, and tells if the host is overloaded. */
export class OverloadMeter {
  /**
   * The number of calls rejected since the host started. `host` counts the calls that the host rejected. `client`
   * counts the calls that clients rejected themselves, and then reported to the host.
   */
  readonly rejected = { host: 0, client: 0 };
  /** The time that the calls of this host have spent in application code since its start. */
  applicationMs = 0;
  /** HTTP calls that did not run because of overload, and whose callers had disconnected. */
  droppedHttpCalls = 0;
  /** True if the queues that report to this meter must neither delay nor reject calls (see `ADMITS_ALL`). */
  readonly admitsAll: boolean;
  readonly #now: () => TimeMs;
  #seconds: readonly Second[] = [];

  constructor(now: () => TimeMs, admitsAll = false) {
    this.admitsAll = admitsAll;
    this.#now = now;
  }

  /** True if a call was rejected within the last `SECONDS` seconds. */
  get hasRejectedRecently(): boolean {
    // This call also discards the older seconds.
    this.#current();
    return this.#seconds.some((second) => second.rejected.total > 0);
  }

  addBusy(shardId: ShardId, tookMs: number): void {
    this.applicationMs += tookMs;
    this.#current().busyMs.add(shardId, tookMs);
  }

  /**
   * Records time that a state machine spent in `update`, applying entries. That time does not count towards overload,
   * because the masters do not replace a slow replica while its host is overloaded. If slow applying itself counted as
   * overload, it would prevent the replacement.
   */
  addApplying(tookMs: number): void {
    this.applicationMs += tookMs;
  }

  addRejected(shardId: ShardId, calls: number, by: "host" | "client"): void {
    this.rejected[by] += calls;
    this.#current().rejected.add(shardId, calls);
  }

  /**
   * Describes the host's overload, or returns undefined if there is none. The averages cover only overloaded seconds.
   */
  overload(): HostOverload | undefined {
    const current = this.#current();
    const seconds = this.#seconds.filter(
      (second) => second !== current && (second.rejected.total > 0 || second.busyMs.total >= BUSY_MS),
    );
    if (seconds.length < OVERLOADED_SECONDS) return undefined;
    const mean = (of: (second: Second) => number): number => sumOf(seconds, of) / seconds.length;
    return {
      rejectedPerSecond: Math.ceil(mean(({ rejected }) => rejected.total)),
      busyPercent: Math.min(100, Math.round(mean(({ busyMs }) => busyMs.total) / 10)),
      shardIds: hotShards(seconds),
    };
  }

  #current(): Second {
    const number = Math.floor(this.#now() / 1_000);
    const last = this.#seconds.at(-1);
    if (last?.number === number) return last;
    const second = { number, busyMs: new Tally(), rejected: new Tally() };
    this.#seconds = [...this.#seconds.filter((earlier) => earlier.number >= number - SECONDS), second];
    return second;
  }
}

/**
 * Returns the busiest shards, the busiest first. The load of a shard is its share of the event loop time plus its share
 * of the rejected calls.
 */
function hotShards(seconds: readonly Second[]): ShardId[] {
  const loads = new Tally();
  for (const { busyMs, rejected } of seconds) {
    for (const [shardId, calls] of rejected.byShard) loads.add(shardId, calls / rejected.total);
    for (const [shardId, tookMs] of busyMs.byShard) loads.add(shardId, tookMs / 1_000);
  }
  const hottest = [...loads.byShard].sort(([, a], [, b]) => b - a).slice(0, HOT_SHARDS_MAX);
  const loadMin = HOT_SHARE * (hottest[0]?.[1] ?? 0);
  return hottest.filter(([, load]) => load >= loadMin).map(([shardId]) => shardId);
}
