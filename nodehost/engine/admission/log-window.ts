/**
 * Admission control for the log, similar to a congestion window: it limits the time that commands spend in the log. A
 * command cannot be taken out of the log, so a backlog must wait in front of the log, where commands can still be
 * rejected without effect. The only signal is the latency of entries, whatever its cause: the disk, a link, or the
 * state machine.
 *
 * In this file, an entry is "in the log" only until it is finished. What that means depends on the window:
 * - Each replica has a window that covers the time from proposal to answer.
 * - Each host has a window that covers the write to its log on disk. All shards of the host share that window.
 *
 * The *limit* is the total size of unfinished entries up to which a window admits a command. *Limiting* means that the
 * window enforces the limit, so that further commands wait.
 *
 * A long delay can come from queueing or from a fixed latency, such as a slow flush. Delaying commands helps only
 * against a queue; with a fixed latency it would just cost throughput. So the window tracks the *base delay*: the time
 * that entries need when there is no queue. The window limits nothing until entries take several times the base delay.
 *
 * Invariants:
 * - An empty log accepts any command, so no command is too large.
 * - A log that makes no progress still accepts a command now and then, because its entries may have been lost.
 */
import type { CallDeadline } from "../../../shared/types/capacity.js";
import type { TimeMs } from "../../../shared/types/ids.js";
import type { AppendFixedCostEstimator } from "./flush-cost.js";

/**
 * Limiting can begin when entries take this long. Under a steep overload, beginning any later would waste much work.
 */
const QUEUE_MS = 250;
/**
 * The target for the queueing delay during limiting. A host's target is half of the default election timeout, because
 * votes wait for the same disk. A replica needs a longer target: its followers acknowledge nothing while they apply
 * expensive commands.
 */
const TARGET_MS = { host: 250, replica: 1_000 };
/**
 * The window treats a shorter timeout as this one. All callers share the limit, so a limit that followed a very short
 * timeout would shrink until the log is idle, while the calls expire in front of it.
 */
const TIMEOUT_MS_MIN = 2_000;
/** For a caller with little time left, this fraction of that time replaces `TARGET_MS`. */
const TIMEOUT_SHARE = 1 / 4;
/** A delay below this is always tolerated. */
const DELAY_MS_MIN = 100;
/** A measurement or a flush that is shorter than this does not matter to callers. */
const NOTICEABLE_MS = 25;
/** Limiting continues for this long after a command had to wait. A log that makes no progress is probed this often. */
const PERIOD_MS = 1_000;
/**
 * Even without a queue, an entry can be delayed by up to this many flushes. The number covers the flush in progress, a
 * flush that only records a commit index, the entry's own flush, and a margin.
 */
const FLUSHES_MAX = 3.5;
/**
 * A delay normally indicates a queue only once it reaches this multiple of the base delay (the latency without a
 * queue). `#hasQueue` has the exceptions. Twice the base delay is normal, because an entry waits for the flush in
 * progress and for its own flush.
 */
const QUEUE_FACTOR = 4;
/**
 * The log should hold at least enough commands to keep it busy for this multiple of the base delay (the latency without
 * a queue). With fewer commands, the bottleneck would be idle while entries and answers are in transit.
 */
const PIPELINE_FACTOR = 2.5;
/**
 * If each batch has a fixed cost, such as a flush, the log may hold enough commands to keep it busy for this multiple
 * of that fixed cost. For example, with a fixed cost of 10 ms it may hold 400 ms of work. Batches can then be so large
 * that limiting costs only 5 % of the throughput.
 */
const BATCHING_FACTOR = 40;
/**
 * When the log has a queue, the limit is at most what the log is expected to process within this fraction of the
 * caller's remaining time. For example, for a command with 1 s left, the limit is at most 900 ms of work. The rest of
 * the time is a margin for errors in the estimate. This cap never goes below `PIPELINE_FACTOR`: a log that is not kept
 * busy makes calls wait longer, which would lower the cap further.
 */
const SAFE_SHARE = 0.9;
/**
 * During a burst, the longer a command has waited, the higher its limit, up to the cap of `SAFE_SHARE`. For this, each
 * command has a multiplier that rises from 1 at its arrival to this factor at its deadline.
 * - In a host's window, the multiplier applies to the usual limit. Entries from leaders on other hosts enter the host's
 *   log without admission, and would otherwise keep that log too full for the command.
 * - In a replica's window, the limit is raised to the multiplier times the command's size, so that the log can hold
 *   several such commands. Otherwise a base delay that is out of date could keep the log at one or two commands, and
 *   the measured throughput would never rise.
 */
const AGING_FACTOR = { host: 24, replica: 8 };
/**
 * A backlog counts as overload, not as a burst, once a caller has waited for the fraction `beginsFrom` of its timeout.
 * The limit is then stricter. The overload ends after a period in which no caller has waited for the fraction
 * `lastsFrom` of its timeout. That period is `timeouts` times the timeout, but at most `msMax`.
 */
const OVERLOAD = { beginsFrom: 0.7, lastsFrom: 0.15, timeouts: 2, msMax: 20_000 };
/**
 * The limit on the size of the commands in the log grows by at most this factor per round trip, because storage that
 * buffers writes is very fast only until its buffer is full.
 */
const GROWTH_MAX = 3;
/**
 * The limit follows the mean throughput over this period, because storage that buffers writes is fast
 * only in bursts.
 */
const MEAN_MS = 4_000;
/**
 * If the throughput falls by this factor, the longer delay is not caused by queueing, because a log with a queue works
 * at its maximum throughput. That delay may then become the new base delay (see `#drop`).
 */
const THROUGHPUT_DROP = 4;

type WindowOwner = keyof typeof TARGET_MS;

/** Entries that entered the log together. */
interface Batch {
  readonly position: number;
  readonly size: number;
  /** The total size of the unfinished entries in the log when this batch entered, including this batch. */
  readonly ahead: number;
  readonly enteredMs: TimeMs;
  /**
   * When the log began to process the entries counted in `ahead`. This is the time of the log's last progress before
   * this batch entered.
   */
  readonly beganMs: TimeMs;
}

export class LogAdmissionWindow {
  readonly #owner: WindowOwner;
  readonly #flush: Pick<AppendFixedCostEstimator, "ms">;
  /** Time of the last progress: when a batch last left the log, or entered the empty log. */
  #progressMs: TimeMs = 0;
  #batches: Batch[] = [];
  #size = 0;
  /** The size of the commands that were admitted, and will enter the log in the engine's next pass. */
  #reserved = 0;
  /** The last measurement: the log processed `#measuredSize` in `#measuredMs`. */
  #measuredSize = 0;
  #measuredMs = 1;
  /** The longest time that any of the most recently finished batches spent in the log. */
  #lastDelayMs = 0;
  /**
   * Like `#measuredSize` and `#measuredMs`, but as a moving average over about `MEAN_MS`. Only time in which the log
   * had a queue counts.
   */
  #meanSize = 0;
  #meanMs = 1;
  /** The base delay, which is the latency of an entry without a queue. */
  #baseMs = Number.POSITIVE_INFINITY;
  /** The size of the log when the base delay was measured. */
  #baseSize = 0;
  /** The highest throughput since its last drop. */
  #bestPerMs = Number.MIN_VALUE;
  /**
   * When the throughput last fell by `THROUGHPUT_DROP`, and the delay that was measured then. That delay may be a new,
   * higher base delay. But it may also be just the first stall of storage that buffers writes. So it becomes the base
   * delay only if a batch that entered after the drop confirms it.
   */
  #drop: { readonly atMs: TimeMs; readonly delayMs: number } | undefined;
  /**
   * The earliest deadline among the commands admitted since the log last made progress. Later commands must respect
   * that deadline too, because they share a flush with the most urgent command, and so delay that command.
   */
  #urgentMs: TimeMs = Number.POSITIVE_INFINITY;
  #hasRefused = false;
  #overloadEndMs: TimeMs = Number.NEGATIVE_INFINITY;
  #limitsUntilMs: TimeMs = Number.NEGATIVE_INFINITY;

  /** `flush` is the fixed cost of a write to the host's log. */
  constructor(owner: WindowOwner, flush: Pick<AppendFixedCostEstimator, "ms">) {
    this.#owner = owner;
    this.#flush = flush;
  }

  get isEmpty(): boolean {
    return this.#size + this.#reserved === 0;
  }

  /** True once a batch has left the log. */
  get isMeasured(): boolean {
    return this.#measuredSize > 0;
  }

  /** True if the last measured batch took long enough to matter to callers. */
  get isSlow(): boolean {
    return this.#measuredMs >= NOTICEABLE_MS;
  }

  /** True if no batch has left the log for much longer than the log last needed to process its contents. */
  isStalled(nowMs: TimeMs): boolean {
    return nowMs - this.#progressMs > GROWTH_MAX * Math.max(PERIOD_MS / 2, this.#measuredMs);
  }

  /**
   * True if a command of this size may enter the log now, false if it must wait. `stretch` multiplies the limit for
   * this command.
   */
  hasCapacity(call: CallDeadline, size: number, nowMs: TimeMs, stretch = 1): boolean {
    return this.isQuick(nowMs) || this.#fitsSlowLog(withTimeoutMin(call), size, nowMs, stretch);
  }

  /** Begins limiting without waiting for a measurement, because the caller knows that the log has a queue. */
  expectQueue(nowMs: TimeMs): void {
    this.#limitsUntilMs = nowMs + PERIOD_MS;
  }

  /** True if entries pass through the log so quickly that it has capacity for any command. */
  isQuick(nowMs: TimeMs): boolean {
    return this.#delayMs(nowMs) < DELAY_MS_MIN && !this.#isLimiting(nowMs);
  }

  #fitsSlowLog(call: CallDeadline, size: number, nowMs: TimeMs, stretch: number): boolean {
    const { timeoutMs, deadlineMs } = call;
    const isOverloaded = nowMs < this.#overloadEndMs;
    const delayMs = this.#delayMs(nowMs);
    // If slow flushes alone explain the delay, holding commands back would not shorten it. So admit every command,
    // except under overload. Even then, limit only how fast the log's contents may grow (`GROWTH_MAX`).
    const isFlushBound =
      this.#flush.ms >= NOTICEABLE_MS && Math.max(delayMs, this.#lastDelayMs) < FLUSHES_MAX * this.#flush.ms;
    if (isFlushBound && !isOverloaded) return true;
    if (!this.#isLimiting(nowMs) && !this.#hasQueue(delayMs, timeoutMs)) return true;
    const limit = isFlushBound ? stretch * GROWTH_MAX * this.#measuredSize : this.#limitFor(call, size, nowMs, stretch);
    const fits = this.#size + this.#reserved + Math.min(size, limit / 2) <= limit;
    if (fits) this.#urgentMs = Math.min(this.#urgentMs, deadlineMs);
    if (fits || this.isEmpty || this.#needsProbe(nowMs)) return true;
    // Admit a second command of a similar size, even beyond the limit. With only one command in the log at a time, the
    // leader would be idle while its followers apply an expensive command.
    if (!isOverloaded && this.#owner === "replica" && this.#holdsOneLike(size)) return true;
    // Keep limiting for a while: once commands are waiting, one moment with a short delay must not let all of them in.
    this.#limitsUntilMs = nowMs + PERIOD_MS;
    const hasWaitedLong = waitedShareOf(call, nowMs) > (isOverloaded ? OVERLOAD.lastsFrom : OVERLOAD.beginsFrom);
    if (hasWaitedLong && !this.isStalled(nowMs)) {
      const endMs = nowMs + Math.min(OVERLOAD.timeouts * timeoutMs, OVERLOAD.msMax);
      this.#overloadEndMs = Math.max(this.#overloadEndMs, endMs);
    }
    this.#hasRefused = true;
    return false;
  }

  /**
   * Counts an admitted command that has not entered the log yet. The engine calls `unreserve` when it passes the
   * commands on to the log.
   */
  reserve(size: number): void {
    this.#reserved += size;
  }

  unreserve(): void {
    this.#reserved = 0;
  }

  /**
   * Records that a batch of entries has entered the log. `position` identifies the batch, and must rise with each call.
   */
  enter(position: number, size: number, nowMs: TimeMs): void {
    if (this.#batches.length === 0) {
      // After an idle time, the last delay no longer indicates a queue.
      if (nowMs - this.#progressMs > this.#lastDelayMs) this.#lastDelayMs = 0;
      this.#progressMs = nowMs;
    }
    this.#size += size;
    this.#batches.push({ position, size, ahead: this.#size, enteredMs: nowMs, beganMs: this.#progressMs });
  }

  /**
   * Records that the batches up to `position` are finished. Returns true if commands that had to wait should call
   * `hasCapacity` again.
   */
  leave(position: number, now: () => TimeMs): boolean {
    const batches = this.#batches;
    const sizeBefore = this.#size;
    const oldestEnteredMs = batches[0]?.enteredMs ?? 0;
    let last: Batch | undefined;
    for (let first = batches[0]; first !== undefined && first.position <= position; first = batches[0]) {
      this.#size -= first.size;
      last = batches.shift();
    }
    if (last === undefined) return false;
    const nowMs = now();
    this.#lastDelayMs = nowMs - oldestEnteredMs;
    this.#measure(last, sizeBefore - this.#size, nowMs);
    const hasRefused = this.#hasRefused;
    this.#hasRefused = false;
    return hasRefused;
  }

  /** Removes the batches in this range of positions, which will never complete. They do not count as a measurement. */
  forget(first: number, last: number): void {
    this.#batches = this.#batches.filter(({ position }) => position < first || position > last);
    this.#size = this.#batches.reduce((sum, { size }) => sum + size, 0);
  }

  /** The size up to which a log with a queue may be filled when this command enters it. */
  #limitFor(call: CallDeadline, size: number, nowMs: TimeMs, stretch: number): number {
    const isOverloaded = nowMs < this.#overloadEndMs;
    const perMs = Math.min(this.#measuredSize / this.#measuredMs, this.#meanSize / this.#meanMs);
    const wantedSize = this.#wantedMs(call.deadlineMs - nowMs, isOverloaded) * perMs;
    const usualSize = stretch * Math.min(GROWTH_MAX * this.#measuredSize, wantedSize);
    const safeMs = SAFE_SHARE * (Math.min(this.#urgentMs, call.deadlineMs) - nowMs);
    const safeSize = Math.max(PIPELINE_FACTOR * this.#baseMs, safeMs) * perMs;
    if (isOverloaded) return Math.min(safeSize, usualSize);
    const aging = 1 + (AGING_FACTOR[this.#owner] - 1) * waitedShareOf(call, nowMs);
    return Math.min(safeSize, Math.max(usualSize, aging * (this.#owner === "host" ? usualSize : size)));
  }

  /** True if the log contains a single command of about this size. */
  #holdsOneLike(size: number): boolean {
    return this.#reserved === 0 && this.#batches.length === 1 && Math.abs(this.#size - size) < size / 2;
  }

  /** How long entries currently stay in the log; 0 if it is empty. */
  #delayMs(nowMs: TimeMs): number {
    const oldest = this.#batches[0];
    return oldest === undefined ? 0 : Math.max(this.#lastDelayMs, nowMs - oldest.enteredMs);
  }

  #isLimiting(nowMs: TimeMs): boolean {
    return nowMs < this.#overloadEndMs || nowMs < this.#limitsUntilMs;
  }

  /** True if limiting must begin, given that entries stay in the log for `delayMs`. */
  #hasQueue(delayMs: number, timeoutMs: number): boolean {
    // Limit early if the delay indicates a queue and the log's contents need half the timeout to process. Under a steep
    // overload, the log would be far too long by the time that its oldest entry is late.
    const contentsMs = this.#size / this.#bestPerMs;
    if (delayMs >= QUEUE_FACTOR * this.#baseMs && contentsMs >= timeoutMs / 2) return true;
    // If the log's contents need the whole timeout to process, a smaller multiple of the base delay is enough evidence.
    // The base delay may be too high: if a shard has been overloaded since its first command, it was measured with a
    // queue. Subtract two flushes first, because even without a queue an entry can take two flushes longer than the
    // base delay.
    if (delayMs - 2 * this.#flush.ms >= PIPELINE_FACTOR * this.#baseMs && contentsMs >= timeoutMs) return true;
    const toleratedMs = Math.max(QUEUE_FACTOR * this.#baseMs, QUEUE_MS);
    return delayMs >= Math.min(timeoutMs, toleratedMs);
  }

  /**
   * The fixed cost of a batch, which is the part of the delay that larger batches save. It is the base delay minus the
   * time needed to process the entries themselves.
   */
  #perBatchMs(): number {
    const fixedMs = this.#baseMs - this.#baseSize / this.#bestPerMs;
    // The measured flush time can be too high, because a state machine's synchronous `update` blocks the event loop and
    // so makes flushes appear slow. Use the flush time as a lower bound only until `fixedMs` is reliable. That takes a
    // measurement with much larger batches than the one that gave the base delay.
    const isKnown = this.#baseMs >= this.#flush.ms && this.#measuredSize >= QUEUE_FACTOR * this.#baseSize;
    return isKnown ? fixedMs : Math.max(this.#flush.ms, fixedMs);
  }

  /**
   * The desired length of the log for a caller with `leftMs` remaining. The length is expressed as the time needed to
   * process the log's contents.
   */
  #wantedMs(leftMs: number, isOverloaded: boolean): number {
    // Under overload, leave half of the remaining time as a margin. It is better to lose the last bit of throughput
    // than to waste effort on commands that time out.
    const batchingMs = Math.min(BATCHING_FACTOR * this.#perBatchMs(), isOverloaded ? leftMs / 2 : leftMs);
    return Math.max(
      PIPELINE_FACTOR * this.#baseMs,
      batchingMs,
      Math.min(TARGET_MS[this.#owner], TIMEOUT_SHARE * leftMs),
    );
  }

  /**
   * True if a command should be admitted beyond the limit, as a probe: the log has made no progress for a while, and
   * its entries may have been lost. The pauses between probes double.
   */
  #needsProbe(nowMs: TimeMs): boolean {
    const enteredMs = this.#batches.at(-1)?.enteredMs ?? nowMs;
    const pauseMs = Math.max(PERIOD_MS, 2 * this.#measuredMs, enteredMs - this.#progressMs);
    return this.#reserved === 0 && nowMs - Math.max(enteredMs, this.#progressMs) > pauseMs;
  }

  #measure(batch: Batch, doneSize: number, nowMs: TimeMs): void {
    const { ahead, beganMs } = batch;
    const busyMs = nowMs - this.#progressMs;
    // Without a queue, the throughput shows how much callers send, and not how much the log can process. So start the
    // mean afresh in that case. Otherwise a quiet period would lower the mean, and with it the limit for a later burst.
    const wasLight = !this.#isLimiting(nowMs) && this.#lastDelayMs < PIPELINE_FACTOR * this.#baseMs;
    const kept = wasLight ? 0 : MEAN_MS / (MEAN_MS + busyMs);
    this.#meanSize = kept * this.#meanSize + doneSize;
    this.#meanMs = kept * this.#meanMs + busyMs;
    this.#progressMs = nowMs;
    this.#urgentMs = Number.POSITIVE_INFINITY;
    this.#measuredSize = ahead;
    this.#measuredMs = Math.max(1, nowMs - beganMs);
    const perMs = ahead / this.#measuredMs;
    const hasDropped = THROUGHPUT_DROP * perMs < this.#bestPerMs;
    if (hasDropped || perMs > this.#bestPerMs) this.#bestPerMs = perMs;
    // A host's window covers only the write to disk, so its base delay is simply the fixed cost of a flush.
    if (this.#owner === "host") this.#setBase(this.#flush.ms, 0);
    else this.#measureBase(batch, nowMs, hasDropped);
  }

  #measureBase({ ahead, enteredMs }: Batch, nowMs: TimeMs, hasDropped: boolean): void {
    const delayMs = nowMs - enteredMs;
    const flushMs = this.#flush.ms;
    const drop = this.#drop;
    if (drop !== undefined && enteredMs >= drop.atMs) {
      this.#drop = undefined;
      if (delayMs <= PIPELINE_FACTOR * drop.delayMs) this.#setBase(Math.min(delayMs, drop.delayMs), ahead);
    }
    if (hasDropped) this.#drop = { atMs: nowMs, delayMs };
    if (delayMs < this.#baseMs) this.#setBase(delayMs, ahead);
    else if (QUEUE_FACTOR * this.#baseMs < Math.min(flushMs, delayMs)) {
      this.#setBase(Math.min(delayMs, 2 * flushMs), ahead);
      // Stop limiting: the delay that started it came from flushes that have become much slower, not from a queue.
      this.#limitsUntilMs = Number.NEGATIVE_INFINITY;
    }
  }

  #setBase(ms: number, size: number): void {
    this.#baseMs = ms;
    this.#baseSize = size;
  }
}

function withTimeoutMin(call: CallDeadline): CallDeadline {
  const { timeoutMs, deadlineMs } = call;
  if (timeoutMs >= TIMEOUT_MS_MIN) return call;
  return { timeoutMs: TIMEOUT_MS_MIN, deadlineMs: deadlineMs - timeoutMs + TIMEOUT_MS_MIN };
}

/** The fraction of its timeout for which a call has waited. */
function waitedShareOf({ timeoutMs, deadlineMs }: CallDeadline, nowMs: TimeMs): number {
  return Math.max(0, 1 - (deadlineMs - nowMs) / timeoutMs);
}
