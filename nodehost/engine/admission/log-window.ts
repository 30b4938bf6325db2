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
 * Holding a command back can only make it slower, and a long delay may be a fixed latency instead of a queue. So when in
 * doubt, a window admits. It has two states:
 * - Normally, it holds back only a command that would be late anyway (`#wouldBeLate`).
 * - Once a command has waited for most of its timeout, in the log or in front of it, the log is *overloaded*. The window
 *   then enforces a *limit* on the total size of the unfinished entries, so that commands are either answered in time or
 *   rejected (`#limitFor`).
 *
 * The *base delay* is the time that entries need when there is no queue.
 *
 * Invariants:
 * - An empty log accepts any command, so no command is too large.
 * - A log that makes no progress still accepts a command now and then, because its entries may have been lost.
 */
import { OVERLOAD_THRESHOLDS } from "../../../shared/retries/overload-thresholds.js";
import type { CallDeadline } from "../../../shared/types/capacity.js";
import type { TimeMs } from "../../../shared/types/ids.js";
import type { FlushCost } from "./flush-cost.js";
import { ThroughputPlateau } from "./throughput-plateau.js";

/**
 * The target for the queueing delay under overload. A host's target is half of the default election timeout, because
 * votes wait for the same disk. A replica needs a longer target: its followers acknowledge nothing while they apply
 * expensive commands.
 */
const TARGET_MS = { host: 250, replica: 1_000 };
/**
 * A window that is not overloaded treats a shorter timeout as this one. Otherwise one short stall would look like an
 * overload to impatient callers, and the limit that follows would slow down all callers.
 */
const TIMEOUT_MS_MIN = 2_000;
/**
 * Replaces `TIMEOUT_MS_MIN` while the log has a queue, and so no stall. Below a replica's value, the errors of the
 * estimates would hold back commands that are in time. A host keeps its minimum, because its limit affects all shards.
 */
const QUEUED_TIMEOUT_MS_MIN = { host: TIMEOUT_MS_MIN, replica: 500 };
/** For a caller with little time left, this fraction of that time replaces `TARGET_MS`. */
const TIMEOUT_SHARE = 1 / 4;
/**
 * The lowest target that a caller's remaining time can cause. A replica's state machine is idle while a batch commits,
 * which costs too much of the throughput if the batches are shorter. `SAFE_SHARE` still applies.
 */
const TARGET_MS_MIN = { host: 0, replica: 200 };
/**
 * A shard is quiet while it has at most this fraction of the contents of the host's log. It may then fill an overloaded
 * log to twice the usual limit, so that it can overtake the busy shards.
 */
const QUIET_SHARE = 1 / 16;
/** A delay below this is always tolerated. */
const DELAY_MS_MIN = 100;
/** A measurement or a flush that is shorter than this does not matter to callers. */
const NOTICEABLE_MS = 25;
/** A log that makes no progress is probed this often. */
const PERIOD_MS = 1_000;
/** A batch must be this many times larger than the one that gave the base delay to reveal the fixed cost of a batch. */
const BATCH_RATIO_MIN = 4;
/** A window predicts that a command would be late only while entries take at least this fraction of its timeout. */
const OBSERVED_SHARE = 0.1;
/**
 * The last measurement says nothing about contents that are this many times larger. They may be a burst of cheaper
 * commands, or may all share one flush.
 */
const EXTRAPOLATION_MAX = 12;
/**
 * A command would be late if the log's contents need this fraction of its remaining time. A host's fraction is lower,
 * because an entry that has reached the disk must still be committed and applied.
 */
const LATE_SHARE = { host: 0.8, replica: 0.9 };
/**
 * A command also needs this fraction of its wait as a margin. The longer commands wait, the likelier an overload is,
 * and the more of them a wrong estimate would waste.
 */
const WAIT_MARGIN = 1 / 4;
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
 * Under overload, the limit is at most what the log is expected to process within this fraction of the caller's
 * remaining time. For example, for a command with 1 s left, the limit is at most 900 ms of work. The rest of the time is
 * a margin for errors in the estimate.
 */
const SAFE_SHARE = 0.9;
/**
 * A backlog counts as overload, not as a burst, once a command has been held back for the fraction `beginsFrom` of its
 * timeout. A host reacts sooner, because other shards and the votes of elections wait for the same disk. The overload
 * ends after a period in which no command has been held back for the fraction `lastsFrom` of its timeout. That period
 * is `timeouts` times the timeout, but at most `msMax`.
 */
const OVERLOAD = { beginsFrom: { host: 0.15, replica: 0.7 }, lastsFrom: 0.15, timeouts: 2, msMax: 20_000 };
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
  readonly #flush: Pick<FlushCost, "ms">;
  readonly #waitsForStorage: () => boolean;
  readonly #plateau = new ThroughputPlateau();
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
  /** True if commands were waiting when the last batch left the log. */
  #hadBacklog = false;
  #overloadEndMs: TimeMs = Number.NEGATIVE_INFINITY;

  /**
   * `flush` is the fixed cost of a write to the host's log. `waitsForStorage` is true while a long delay most likely
   * comes from a state machine on disk.
   */
  constructor(owner: WindowOwner, flush: Pick<FlushCost, "ms">, waitsForStorage: () => boolean = () => false) {
    this.#owner = owner;
    this.#flush = flush;
    this.#waitsForStorage = waitsForStorage;
  }

  get isEmpty(): boolean {
    return this.#size + this.#reserved === 0;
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
   * True if a command of this size may enter the log now, false if it must wait. A host's window also gets the window
   * of the command's replica, as `replica`.
   */
  hasCapacity(call: CallDeadline, size: number, nowMs: TimeMs, replica?: LogAdmissionWindow): boolean {
    if (this.isQuick(nowMs)) return true;
    const isOverloaded = this.#isOverloaded(nowMs);
    if (isOverloaded) {
      const isQuiet = replica !== undefined && replica.#size + replica.#reserved <= QUIET_SHARE * this.#size;
      const limit = this.#limitFor(call, nowMs, isQuiet ? 2 : 1);
      if (this.#size + this.#reserved + Math.min(size, limit / 2) <= limit) {
        this.#urgentMs = Math.min(this.#urgentMs, call.deadlineMs);
        return true;
      }
    } else if (!this.#wouldBeLate(this.#deadlineOf(call, nowMs), nowMs)) return true;
    if (this.isEmpty || this.#needsProbe(nowMs)) return true;
    this.#noteRefusal(call, isOverloaded, nowMs);
    return false;
  }

  /** True if entries pass through the log so quickly that it has capacity for any command. */
  isQuick(nowMs: TimeMs): boolean {
    return this.#delayMs(nowMs) < DELAY_MS_MIN && !this.#isOverloaded(nowMs);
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
    this.#hadBacklog = this.#hasRefused;
    this.#hasRefused = false;
    return this.#hadBacklog;
  }

  /** Removes the batches in this range of positions, which will never complete. They do not count as a measurement. */
  forget(first: number, last: number): void {
    this.#batches = this.#batches.filter(({ position }) => position < first || position > last);
    this.#size = this.#batches.reduce((sum, { size }) => sum + size, 0);
  }

  /** Records that a command must wait, which can begin or prolong an overload. */
  #noteRefusal(call: CallDeadline, isOverloaded: boolean, nowMs: TimeMs): void {
    this.#hasRefused = true;
    const longShare = isOverloaded ? OVERLOAD.lastsFrom : OVERLOAD.beginsFrom[this.#owner];
    const hasLateEntry = this.#delayMs(nowMs) >= OVERLOAD_THRESHOLDS.waited * this.#deadlineOf(call, nowMs).timeoutMs;
    const hasWaitedLong = hasLateEntry || waitedShareOf(call, nowMs) > longShare;
    if (!hasWaitedLong || this.isStalled(nowMs)) return;
    const endMs = nowMs + Math.min(OVERLOAD.timeouts * call.timeoutMs, OVERLOAD.msMax);
    this.#overloadEndMs = Math.max(this.#overloadEndMs, endMs);
  }

  /** The deadline by which the window judges a command. It is later than the real one if the timeout is short. */
  #deadlineOf(call: CallDeadline, nowMs: TimeMs): CallDeadline {
    const { timeoutMs, deadlineMs } = call;
    // The throughput has reached a plateau, and the log keeps moving.
    const hasQueue =
      this.#lastDelayMs >= this.#plateau.queueFromMs(this.#baseMs) && nowMs - this.#progressMs <= this.#measuredMs;
    const minMs = hasQueue ? QUEUED_TIMEOUT_MS_MIN[this.#owner] : TIMEOUT_MS_MIN;
    return timeoutMs >= minMs ? call : { timeoutMs: minMs, deadlineMs: deadlineMs - timeoutMs + minMs };
  }

  /** The size up to which an overloaded log may be filled when this command enters it. */
  #limitFor({ timeoutMs, deadlineMs }: CallDeadline, nowMs: TimeMs, stretch: number): number {
    const perMs = Math.min(this.#measuredSize / this.#measuredMs, this.#meanSize / this.#meanMs);
    const usualSize = stretch * Math.min(GROWTH_MAX * this.#measuredSize, this.#wantedMs(deadlineMs - nowMs) * perMs);
    // A caller's remaining time must not leave the log idle: calls would wait longer, and lower the limit further. But
    // this floor has a cap, because the base delay may have been measured with a queue.
    const floorMs = Math.min(PIPELINE_FACTOR * this.#baseMs, Math.max(TIMEOUT_MS_MIN, timeoutMs) / 2);
    const safeMs = Math.max(floorMs, SAFE_SHARE * (Math.min(this.#urgentMs, deadlineMs) - nowMs));
    return Math.min(safeMs * perMs, usualSize);
  }

  /** How long entries currently stay in the log. */
  #delayMs(nowMs: TimeMs): number {
    const oldest = this.#batches[0];
    if (oldest !== undefined) return Math.max(this.#lastDelayMs, nowMs - oldest.enteredMs);
    // A log that is empty only for a moment must not let a whole backlog in.
    return this.#hadBacklog && nowMs - this.#progressMs < DELAY_MS_MIN ? this.#lastDelayMs : 0;
  }

  #isOverloaded(nowMs: TimeMs): boolean {
    return nowMs < this.#overloadEndMs;
  }

  /** True if the command would miss its deadline, or nearly so, if it entered the log now. */
  #wouldBeLate({ timeoutMs, deadlineMs }: CallDeadline, nowMs: TimeMs): boolean {
    if (nowMs - (this.#batches[0]?.enteredMs ?? nowMs) >= timeoutMs) return true;
    // Under a steep overload, the log would be far too long by the time that its oldest entry is late. So predict the
    // latency, if there is a queue and the last measurement allows it. Storage that buffers writes progresses in a few
    // long steps, so it would show a plateau only when it is too late.
    const provenFromMs = this.#waitsForStorage() ? 0 : this.#plateau.queueFromMs(this.#baseMs);
    const delayMs = this.#delayMs(nowMs);
    if (delayMs < Math.max(OBSERVED_SHARE * timeoutMs, this.#pipelineMs(), provenFromMs)) return false;
    // If clients limit their open calls, the queue stops growing. Instead, calls arrive with less and less time left.
    if (delayMs >= OVERLOAD_THRESHOLDS.waited * timeoutMs) return true;
    if (this.#size > EXTRAPOLATION_MAX * this.#measuredSize) return false;
    const contentsMs = ((this.#size + this.#reserved) * this.#measuredMs) / this.#measuredSize;
    const leftMs = deadlineMs - nowMs;
    return contentsMs >= LATE_SHARE[this.#owner] * (leftMs - WAIT_MARGIN * (timeoutMs - leftMs));
  }

  /** The longest delay of a log that is busy, but has no queue. An entry can just miss a flush at leader and follower. */
  #pipelineMs(): number {
    return PIPELINE_FACTOR * Math.max(this.#baseMs, this.#flush.ms) + 2 * this.#flush.ms;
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
    const isKnown = this.#baseMs >= this.#flush.ms && this.#measuredSize >= BATCH_RATIO_MIN * this.#baseSize;
    return isKnown ? fixedMs : Math.max(this.#flush.ms, fixedMs);
  }

  /**
   * The desired length of the log for a caller with `leftMs` remaining. The length is expressed as the time needed to
   * process the log's contents.
   */
  #wantedMs(leftMs: number): number {
    // Leave half of the remaining time as a margin. It is better to lose the last bit of throughput
    // than to waste effort on commands that time out.
    const batchingMs = Math.min(BATCHING_FACTOR * this.#perBatchMs(), leftMs / 2);
    const targetMs = Math.min(TARGET_MS[this.#owner], Math.max(TARGET_MS_MIN[this.#owner], TIMEOUT_SHARE * leftMs));
    return Math.max(this.#pipelineMs(), batchingMs, targetMs);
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
    const wasLight = !this.#isOverloaded(nowMs) && this.#lastDelayMs < PIPELINE_FACTOR * this.#baseMs;
    const kept = wasLight ? 0 : MEAN_MS / (MEAN_MS + busyMs);
    this.#meanSize = kept * this.#meanSize + doneSize;
    this.#meanMs = kept * this.#meanMs + busyMs;
    this.#progressMs = nowMs;
    this.#urgentMs = Number.POSITIVE_INFINITY;
    this.#measuredSize = ahead;
    this.#measuredMs = Math.max(1, nowMs - beganMs);
    this.#plateau.add(ahead, this.#measuredMs);
    const perMs = ahead / this.#measuredMs;
    const hasDropped = THROUGHPUT_DROP * perMs < this.#bestPerMs;
    if (hasDropped || perMs > this.#bestPerMs) this.#bestPerMs = perMs;
    this.#measureBase(batch, nowMs);
    if (hasDropped) this.#drop = { atMs: nowMs, delayMs: nowMs - batch.enteredMs };
    // A host's window covers only the write to disk, so its base delay is simply the fixed cost of a flush.
    if (this.#owner === "host") this.#setBase(this.#flush.ms, 0);
  }

  #measureBase({ ahead, enteredMs }: Batch, nowMs: TimeMs): void {
    const delayMs = nowMs - enteredMs;
    const drop = this.#drop;
    if (drop !== undefined && enteredMs >= drop.atMs) {
      this.#drop = undefined;
      if (delayMs <= PIPELINE_FACTOR * drop.delayMs) this.#setBase(Math.min(delayMs, drop.delayMs), ahead);
    }
    if (delayMs < this.#baseMs) this.#setBase(delayMs, ahead);
  }

  #setBase(ms: number, size: number): void {
    this.#baseMs = ms;
    this.#baseSize = size;
  }
}

/** A new call with the shortest timeout that a window always respects. The window keeps the log short for such a call. */
export function urgentCall(nowMs: TimeMs): CallDeadline {
  return { timeoutMs: TIMEOUT_MS_MIN, deadlineMs: nowMs + TIMEOUT_MS_MIN };
}

/** The fraction of its timeout for which a call has waited. */
function waitedShareOf({ timeoutMs, deadlineMs }: CallDeadline, nowMs: TimeMs): number {
  return Math.max(0, 1 - (deadlineMs - nowMs) / timeoutMs);
}
