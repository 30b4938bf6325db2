/**
 * Limits the disk space of the log: when the log has too many segment files, the replicas with entries in the oldest
 * segment must give them up, after a snapshot if necessary. A replica that cannot do so harms only itself: when the log
 * is full, the replicas above their fair share accept no proposals. Before that, all entries go that replicas retain
 * only for other members (snapshots/log-retention.ts).
 */

import { EMPTY_LIST, pushOrCreate } from "../../../shared/collections/lazy-list.js";
import { sumOf } from "../../../shared/collections/sum.js";
import type { Logger } from "../../../shared/env/env.js";
import { errorText, isDiskFull, isOpError, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { Index, ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { LogDb, ReplicaKey } from "../../logdb/port.js";
import type { LogDiskUsage, LogDiskUsageReporter } from "../../logdb/types.js";
import type { CapacityShortage } from "./answer.js";
import type { CapacityGuardReplica } from "./ports.js";

/** How many replicas compact their logs at a time: enough to have another snapshot job ready when one ends. */
const CONCURRENT_COMPACTIONS = 2 * LIMITS.snapshotSavesBudget;
/** Delay after a failed snapshot, doubled after each further failure. */
const RETRY_MS = 1_000;
const RETRY_MS_MAX = 60_000;
/** If less than this fraction of a long log is still needed by any replica, compaction is not keeping up. */
const NEEDED_PART = 1 / 2;
/**
 * Entries for absent members stay in the oldest segment only while all needed entries fit into this many segments. The
 * log must then move them, and has about as much space left for new entries as if it had dropped them. So other shards
 * need no more snapshots than usual, and moving at most doubles the writes.
 */
const ABSENT_NEEDED_SEGMENTS_MAX = LIMITS.logSegmentsRelocate / 2;
/** They also go when the log has more segments than this, because moving them has then fallen behind the writes. */
const ABSENT_SEGMENTS_MAX = LIMITS.logSegmentsBusy - 3;
/** The pause after a round that had nothing to free. Each round visits all blocks of the log. */
const IDLE_ROUND_MS = 5_000;

/** The failure of a replica's last attempt to take a snapshot in order to free space in the log. */
interface Failure {
  readonly error: string;
  readonly isFull: boolean;
  readonly delayMs: number;
  readonly retryAtMs: TimeMs;
}

/** The dependencies of a `LogMonitor`. `replica` looks up this host's replica of a shard. */
export interface LogMonitorDeps {
  readonly logDb: LogDb & LogDiskUsageReporter;
  readonly logger: Logger;
  readonly now: () => TimeMs;
  readonly replica: (shardId: ShardId) => CapacityGuardReplica | undefined;
}

/**
 * Asks replicas to compact when the host's log has too many segments. Otherwise an idle replica with a few entries in
 * the oldest segment would keep that segment, and with it all later segments, forever.
 *
 * The replicas compact a few at a time, and the log store then moves their remaining entries to a new segment. The next
 * replica starts as soon as another has finished, without a pause. That speed is needed because a host with a thousand
 * busy shards fills a segment in a second, and each shard has entries in it.
 *
 * Only one situation makes this monitor refuse the proposals of all replicas of the host: the log is long, although
 * little of it is still needed. That means that compaction is not keeping up.
 */
export class LogMonitor {
  readonly #deps: LogMonitorDeps;
  readonly #relieving = new Set<CapacityGuardReplica>();
  readonly #failures = new Map<CapacityGuardReplica, Failure>();
  /** The replicas that use more than their fair share of the log. */
  #heavy: ReadonlySet<CapacityGuardReplica> = new Set();
  /** The replicas that use far more than their fair share of the log. */
  #overfull: ReadonlySet<CapacityGuardReplica> = new Set();
  #isCrowded = false;
  /** The replicas that need a snapshot to give up their entries in the oldest segment, with the last such entry. */
  #waiting: { readonly key: ReplicaKey; readonly index: Index }[] = [];
  /** Set after a round that had nothing to free. The next round waits until `untilMs`, or until the log changes. */
  #idle: { readonly segments: number; readonly sparesAbsent: boolean; readonly untilMs: TimeMs } | undefined;
  /** True while the log has the space to keep the entries that absent members lack. */
  #sparesAbsent = false;
  #isEndingRetention = false;

  constructor(deps: LogMonitorDeps) {
    this.#deps = deps;
  }

  /** True if the log lacks space for at least one replica. */
  get isShort(): boolean {
    return this.#isCrowded || this.#heavy.size > 0;
  }

  /** Called on the host's tick. */
  check(): void {
    const { logDb } = this.#deps;
    const { segments } = logDb.metrics();
    if (segments <= LIMITS.logSegmentsMax) {
      this.#isCrowded = false;
      this.#waiting = [];
      this.#idle = undefined;
      this.#share(undefined);
      this.#failures.clear();
      return;
    }
    const use = logDb.use?.();
    const isMostlyDead = use === undefined || use.neededBytes < use.bytes * NEEDED_PART;
    this.#isCrowded = segments > LIMITS.logSegmentsBusy && isMostlyDead;
    this.#share(use);
    this.#sparesAbsent =
      use !== undefined && segments <= ABSENT_SEGMENTS_MAX && neededSegmentsOf(use) <= ABSENT_NEEDED_SEGMENTS_MAX;
    if (this.#waiting.length === 0 && this.#relieving.size === 0) this.#beginRound(segments);
    this.#next();
  }

  /** Asks the replicas to give up their entries in the oldest segment. They keep their later entries. */
  #beginRound(segments: number): void {
    const { logDb, now } = this.#deps;
    const [idle, sparesAbsent] = [this.#idle, this.#sparesAbsent];
    if (idle?.segments === segments && idle.sparesAbsent === sparesAbsent && now() < idle.untilMs) return;
    const pinning = logDb.pinning();
    let isIdle = pinning.length > 0;
    for (const key of pinning) {
      const replica = this.running(key);
      if (replica === undefined) continue;
      const index = logDb.lastInOldestSegment?.(key) ?? Number.POSITIVE_INFINITY;
      if (replica.snapshotter.removable(index, sparesAbsent) === index) isIdle = false;
      // A compaction without a snapshot is cheap, and all of them share one append.
      if (index <= (replica.snapshotter.newest?.index ?? 0)) this.#relieve(replica, index);
      else this.#waiting.push({ key, index });
    }
    this.#idle = isIdle ? { segments, sparesAbsent, untilMs: now() + IDLE_ROUND_MS } : undefined;
  }

  /** Returns the shortages of log space that affect this replica (see answer.ts). The caller may extend the list. */
  shortagesOf(replica: CapacityGuardReplica): readonly CapacityShortage[] {
    if (!this.isShort) return EMPTY_LIST;
    const ofHost: readonly CapacityShortage[] = this.#isCrowded ? ["logCrowded"] : EMPTY_LIST;
    if (!this.#heavy.has(replica)) return ofHost;
    const shortages = pushOrCreate(ofHost, this.#overfull.has(replica) ? "overfillsLog" : "fillsLog");
    return this.#failures.get(replica)?.isFull === true ? pushOrCreate(shortages, "snapshotRefused") : shortages;
  }

  /** The error for the writes of a replica that lacks log space. */
  errorOf(replica: CapacityGuardReplica): OpError {
    const what = `shard ${replica.shardId} fills the log of this host; ${this.#causeOf(replica)}`;
    return new OpError(
      "DL_ERR_SYSTEM_BUSY",
      this.#heavy.has(replica) ? what : "the log is waiting for free disk space",
    );
  }

  /** Why the replica keeps the log from shrinking; empty if it does not. */
  why(replica: CapacityGuardReplica): string {
    if (this.#heavy.has(replica))
      return `writes are refused, as it fills the log of this host; ${this.#causeOf(replica)}`;
    return this.#failures.has(replica) ? `the log of this host grows; ${this.#causeOf(replica)}` : "";
  }

  #causeOf(replica: CapacityGuardReplica): string {
    const failure = this.#failures.get(replica);
    return failure === undefined ? "no snapshot is saved yet" : `its snapshots fail: ${failure.error}`;
  }

  #share(use: LogDiskUsage | undefined): void {
    const large = this.#above(use, LIMITS.logSegmentsPinned);
    if (large.size > 0 && !this.#isEndingRetention) void this.#endRetention();
    const heavy = large.size === 0 ? large : this.#above(use, LIMITS.logSegmentsLive);
    this.#overfull = heavy.size === 0 ? heavy : this.#above(use, LIMITS.logSegmentsLiveMax);
    const before = this.#heavy;
    this.#heavy = heavy;
    for (const replica of heavy) {
      if (before.has(replica)) continue;
      const fields = { shardId: replica.shardId, replicaId: replica.replicaId, why: this.why(replica) };
      this.#deps.logger.warn(fields, "a shard fills the log: its writes are refused");
    }
  }

  /**
   * Removes the entries that the replicas' snapshots cover, except those that the receivers of snapshots need. If that
   * is not enough, the replicas that use the most space give those up too.
   */
  async #endRetention(): Promise<void> {
    this.#isEndingRetention = true;
    await this.trimAll();
    for (const { snapshotter } of this.#above(this.#deps.logDb.use?.(), LIMITS.logSegmentsPinned))
      snapshotter.unpin("the log of this host is nearly full");
    this.#isEndingRetention = false;
  }

  /** Frees the entries that cost nothing but the catch-up of absent members. Never rejects. */
  async trimAll(): Promise<void> {
    const holders = [...(this.#deps.logDb.use?.().holders() ?? [])];
    // The callers take stronger measures next, and those report a failure.
    await Promise.allSettled(holders.map((key) => this.running(key)?.snapshotter.trim(Number.POSITIVE_INFINITY)));
  }

  /**
   * Divides the space of `segments` log segments fairly among the replicas, and returns the running replicas that use
   * more than their share. The result is empty if that many segments can hold all the entries that the replicas still
   * need.
   */
  #above(use: LogDiskUsage | undefined, segments: number): ReadonlySet<CapacityGuardReplica> {
    const above = new Set<CapacityGuardReplica>();
    if (use === undefined) return above;
    const excess = neededSegmentsOf(use) / segments;
    if (excess <= 1) return above;
    const holders = [...use.holders()].filter(({ liveBytes }) => liveBytes > 0);
    const sizes = holders.map(({ liveBytes }) => liveBytes);
    const total = sumOf(sizes, Number);
    const share = computeMaxMinFairCap(sizes, total / excess);
    for (const holder of holders) {
      const replica = holder.liveBytes > share ? this.running(holder) : undefined;
      if (replica !== undefined) above.add(replica);
    }
    return above;
  }

  running({ shardId, replicaId }: ReplicaKey): CapacityGuardReplica | undefined {
    const replica = this.#deps.replica(shardId);
    return replica?.working === true && replica.replicaId === replicaId ? replica : undefined;
  }

  #next(): void {
    while (this.#relieving.size < CONCURRENT_COMPACTIONS) {
      const next = this.#waiting.shift();
      if (next === undefined) return;
      const replica = this.running(next.key);
      if (replica !== undefined) this.#relieve(replica, next.index);
    }
  }

  #relieve(replica: CapacityGuardReplica, index: Index): void {
    const failure = this.#failures.get(replica);
    if (this.#relieving.has(replica) || (failure !== undefined && this.#deps.now() < failure.retryAtMs)) return;
    this.#relieving.add(replica);
    replica.snapshotter
      .relieve(index, { sparesAbsent: this.#sparesAbsent })
      .then(
        () => this.#failed(replica, undefined),
        (error: unknown) => {
          // A temporary error (busy, or nothing applied yet): the next check tries again.
          const isPassing = isOpError(error) && (error.retryable || error.code === "DL_ERR_NO_SNAPSHOT");
          if (!isPassing || error.code === "DL_ERR_DISK_FULL")
            this.#failed(replica, { error: errorText(error), isFull: isDiskFull(error) });
        },
      )
      .finally(() => {
        this.#relieving.delete(replica);
        this.#next();
      });
  }

  #failed(replica: CapacityGuardReplica, cause: Pick<Failure, "error" | "isFull"> | undefined): void {
    const before = this.#failures.get(replica);
    const error = cause?.error;
    if (cause === undefined || !replica.working) {
      this.#failures.delete(replica);
    } else {
      const delayMs = before === undefined ? RETRY_MS : Math.min(RETRY_MS_MAX, before.delayMs * 2);
      this.#failures.set(replica, { ...cause, delayMs, retryAtMs: this.#deps.now() + delayMs });
      const { shardId, replicaId } = replica;
      this.#deps.logger.warn({ shardId, replicaId, error }, "could not free space in the log");
    }
  }
}

/** How many segments the entries would fill that replicas still need. */
function neededSegmentsOf({ neededBytes, bytes, segments }: LogDiskUsage): number {
  return (neededBytes / bytes) * segments;
}

/**
 * Divides the space of a host's log (`budget`) among its replicas, which currently use `sizes`. Returns the cap: the
 * most that each replica may keep so that the total fits into the budget, or Infinity if the sizes already fit. Only
 * replicas above the cap have to free space. This is max-min fairness: a replica that needs little space is never
 * limited because of other replicas that need much.
 *
 * For example, the sizes 10, 50 and 90 with a budget of 100 give a cap of 45, because 10 + 45 + 45 = 100.
 */
export function computeMaxMinFairCap(sizes: readonly number[], budget: number): number {
  const ascending = Float64Array.from(sizes).sort();
  let left = budget;
  for (const [i, size] of ascending.entries()) {
    const share = left / (ascending.length - i);
    if (size > share) return share;
    left -= size;
  }
  return Number.POSITIVE_INFINITY;
}
