/**
 * Limits the time that commands spend in the log. A command cannot be taken out of the log, so a backlog must wait before
 * the log, where commands can still be rejected without effect. The only signal is the latency of entries, whatever its
 * cause: the disk, a link, or the state machine. Each replica has a window that covers the time from proposal to answer, and
 * each host has one for the writes to its log, which all its shards share.
 *
 * A long delay can come from queueing or from a fixed latency, such as a slow flush. Holding commands back shortens only a
 * queue; with a fixed latency it would just cost throughput. So the window tracks the base delay, which entries need without
 * a queue, and limits nothing until entries take several times as long.
 *
 * Invariants:
 * - An empty log accepts any command, so none is too large.
 * - A log that makes no progress still accepts a command now and then, because its entries may have been lost.
 */
import type { CallTime } from "../../../shared/types/capacity.js";
import type { TimeMs } from "../../../shared/types/ids.js";

/** The target queueing delay in the log. It keeps heartbeats, membership changes and other shards responsive. */
const TARGET_MS = 1_000;
/** A caller with a short timeout is held back after this share of it, but never because of a delay below `DELAY_MS_MIN`. */
const TIMEOUT_SHARE = 1 / 4;
const DELAY_MS_MIN = 100;
/** An entry waits for the flush in progress and for its own flush, so up to twice the base delay does not indicate a queue. */
const QUEUE_FACTOR = 4;
/**
 * The log should hold this many base delays of work. With less, the bottleneck would be idle while entries and answers are in
 * transit.
 */
const PIPELINE_FACTOR = 2.5;
/**
 * If each batch has a fixed cost, such as a flush, a log that holds this many times that cost in work loses 5 % of the
 * throughput.
 */
const BATCHING_FACTOR = 40;
/** The log may take up to this share of a caller's remaining time. The rest is a margin for errors in the estimate. */
const SAFE_SHARE = 0.8;
/**
 * A backlog counts as overload, not as a burst, once a caller has waited for the fraction `beginsFrom` of its timeout. The
 * limit is then stricter. The overload ends when no caller has waited for the fraction `lastsFrom` for a period of `timeouts`
 * timeouts, but at most `msMax`.
 */
const OVERLOAD = { beginsFrom: 0.7, lastsFrom: 0.15, timeouts: 2, msMax: 20_000 };
/**
 * Maximum growth factor of the limit per round trip, because storage that buffers writes is very fast only until its buffer
 * is full.
 */
const GROWTH_MAX = 3;
/** For the same reason, the limit follows the mean throughput of this period under overload. */
const MEAN_MS = 4_000;
/** A queue keeps the throughput at its maximum. If the throughput falls by this factor, the delay is not caused by queueing. */
const THROUGHPUT_DROP = 4;

/** Entries that entered the log together. */
interface Batch {
  readonly position: number;
  readonly size: number;
  /** The size of the log, including this batch, when it entered. */
  readonly ahead: number;
  readonly enteredMs: TimeMs;
  /** When the log began to work on `ahead`. */
  readonly beganMs: TimeMs;
}

export class LogWindow {
  /** When a batch last left the log, or entered an empty one. */
  #progressMs: TimeMs = 0;
  #batches: Batch[] = [];
  #size = 0;
  /** The size of the accepted commands that will enter in the next turn. */
  #reserved = 0;
  /** The last measurement: the log processed `#measuredSize` in `#measuredMs`. */
  #measuredSize = 0;
  #measuredMs = 1;
  /** The same values as a moving average over about `MEAN_MS` of the time in which the log was not empty. */
  #meanSize = 0;
  #meanMs = 1;
  /** The base delay, and the size of the log when it was measured. */
  #baseMs = Number.POSITIVE_INFINITY;
  #baseSize = 0;
  /** The highest throughput since the base delay last rose. */
  #bestPerMs = Number.MIN_VALUE;
  /** The earliest deadline that was accepted since the last progress. Later commands share its flush, and delay it. */
  #urgentMs: TimeMs = Number.POSITIVE_INFINITY;
  #hasRefused = false;
  #overloadEndMs: TimeMs = Number.NEGATIVE_INFINITY;
  #limitsFromMs: TimeMs = 0;
  #limitsUntilMs: TimeMs = Number.NEGATIVE_INFINITY;

  get isEmpty(): boolean {
    return this.#size + this.#reserved === 0;
  }

  /** The delay of an entry without a queue, or 0 before the first measurement. */
  get baseMs(): number {
    return Number.isFinite(this.#baseMs) ? this.#baseMs : 0;
  }

  /** True if the last measured batch took long enough to matter to callers. */
  get isSlow(): boolean {
    return this.#measuredMs >= DELAY_MS_MIN / 4;
  }

  /** True if nothing has left the log for much longer than a full log needs. */
  isStalled(nowMs: TimeMs): boolean {
    return nowMs - this.#progressMs > GROWTH_MAX * Math.max(TARGET_MS / 2, this.#measuredMs);
  }

  /** False if the command must wait. `stretch` enlarges the limit for this command. */
  hasRoom({ timeoutMs, deadlineMs }: CallTime, size: number, nowMs: TimeMs, stretch = 1): boolean {
    const isOverloaded = nowMs < this.#overloadEndMs;
    if (nowMs >= this.#limitsUntilMs && !isOverloaded) {
      const delayMs = nowMs - (this.#batches[0]?.enteredMs ?? nowMs);
      if (delayMs < DELAY_MS_MIN || !this.#hasQueue(delayMs, timeoutMs)) return true;
      this.#limitsFromMs = nowMs;
    }
    const urgentMs = Math.min(this.#urgentMs, deadlineMs);
    const allowedMs = Math.min(
      SAFE_SHARE * (urgentMs - nowMs),
      stretch * this.#wantedMs(deadlineMs - nowMs, isOverloaded),
    );
    const lastPerMs = this.#measuredSize / this.#measuredMs;
    const perMs = isOverloaded ? Math.min(lastPerMs, this.#meanSize / this.#meanMs) : lastPerMs;
    const limit = Math.min(stretch * GROWTH_MAX * this.#measuredSize, allowedMs * perMs);
    const fits = this.#size + this.#reserved + Math.min(size, limit / 2) <= limit;
    if (fits) this.#urgentMs = urgentMs;
    if (fits || this.isEmpty || this.#needsProbe(nowMs)) return true;
    // Once commands wait, a moment with a short delay must not let all of them in.
    this.#limitsUntilMs = nowMs + TARGET_MS;
    const waitedShare = 1 - (deadlineMs - nowMs) / timeoutMs;
    if (waitedShare > (isOverloaded ? OVERLOAD.lastsFrom : OVERLOAD.beginsFrom) && !this.isStalled(nowMs)) {
      const endMs = nowMs + Math.min(OVERLOAD.timeouts * timeoutMs, OVERLOAD.msMax);
      this.#overloadEndMs = Math.max(this.#overloadEndMs, endMs);
    }
    this.#hasRefused = true;
    return false;
  }

  /** Counts an accepted command until `unreserve`, which the turn calls when it has passed the commands on. */
  reserve(size: number): void {
    this.#reserved += size;
  }

  unreserve(): void {
    this.#reserved = 0;
  }

  /** Adds a batch. Positions must rise. */
  enter(position: number, size: number, nowMs: TimeMs): void {
    if (this.#batches.length === 0) this.#progressMs = nowMs;
    this.#size += size;
    this.#batches.push({ position, size, ahead: this.#size, enteredMs: nowMs, beganMs: this.#progressMs });
  }

  /**
   * The batches up to `position` are done. `flushMs` is the base delay of the host's log, if entries have to pass it on
   * their way. Returns true if commands that had to wait should ask again.
   */
  leave(position: number, now: () => TimeMs, flushMs = 0): boolean {
    const batches = this.#batches;
    const sizeBefore = this.#size;
    let last: Batch | undefined;
    for (let first = batches[0]; first !== undefined && first.position <= position; first = batches[0]) {
      this.#size -= first.size;
      last = batches.shift();
    }
    if (last === undefined) return false;
    this.#measure(last, sizeBefore - this.#size, now(), flushMs);
    const hasRefused = this.#hasRefused;
    this.#hasRefused = false;
    return hasRefused;
  }

  /** Removes the batches in this range of positions, which will never complete. They do not count as a measurement. */
  forget(first: number, last: number): void {
    this.#batches = this.#batches.filter(({ position }) => position < first || position > last);
    this.#size = this.#batches.reduce((sum, { size }) => sum + size, 0);
  }

  /** True if limiting must begin, given that the oldest entry has been in the log for `delayMs`. */
  #hasQueue(delayMs: number, timeoutMs: number): boolean {
    // Under a steep overload, the log is far too long by the time that its oldest entry is late.
    if (delayMs >= PIPELINE_FACTOR * this.#baseMs && this.#size / this.#bestPerMs >= timeoutMs / 2) return true;
    const toleratedMs = Math.max(QUEUE_FACTOR * this.#baseMs, Math.min(TARGET_MS, TIMEOUT_SHARE * timeoutMs));
    return delayMs >= Math.min(timeoutMs, toleratedMs);
  }

  /** The desired length of the log, in milliseconds of work, for a caller with this much time left. */
  #wantedMs(leftMs: number, isOverloaded: boolean): number {
    // The rest of the base delay was the work on the entries themselves, which larger batches do not save.
    const perBatchMs = this.#baseMs - this.#baseSize / this.#bestPerMs;
    // Under overload, a margin against wasted work is worth more than the last bit of throughput.
    const batchingMs = Math.min(BATCHING_FACTOR * perBatchMs, isOverloaded ? leftMs / 2 : leftMs);
    return Math.max(PIPELINE_FACTOR * this.#baseMs, batchingMs, Math.min(TARGET_MS, TIMEOUT_SHARE * leftMs));
  }

  /** The pauses between probes double while the log makes no progress. */
  #needsProbe(nowMs: TimeMs): boolean {
    const enteredMs = this.#batches.at(-1)?.enteredMs ?? nowMs;
    const pauseMs = Math.max(TARGET_MS, 2 * this.#measuredMs, enteredMs - this.#progressMs);
    return this.#reserved === 0 && nowMs - Math.max(enteredMs, this.#progressMs) > pauseMs;
  }

  #measure({ ahead, enteredMs, beganMs }: Batch, doneSize: number, nowMs: TimeMs, flushMs: number): void {
    const delayMs = nowMs - enteredMs;
    const busyMs = nowMs - this.#progressMs;
    const kept = MEAN_MS / (MEAN_MS + busyMs);
    this.#meanSize = kept * this.#meanSize + doneSize;
    this.#meanMs = kept * this.#meanMs + busyMs;
    this.#progressMs = nowMs;
    this.#urgentMs = Number.POSITIVE_INFINITY;
    this.#measuredSize = ahead;
    this.#measuredMs = Math.max(1, nowMs - beganMs);
    const perMs = ahead / this.#measuredMs;
    const hasThroughputDropped = THROUGHPUT_DROP * perMs < this.#bestPerMs;
    // If the load rises while flushes become slow, the throughput does not drop. The host's log still shows the change.
    const hasBaseRisen = hasThroughputDropped || QUEUE_FACTOR * this.#baseMs < Math.min(flushMs, delayMs);
    if (hasBaseRisen || perMs > this.#bestPerMs) this.#bestPerMs = perMs;
    if (hasBaseRisen || delayMs < this.#baseMs) {
      this.#baseMs = hasBaseRisen && !hasThroughputDropped ? Math.min(delayMs, 2 * flushMs) : delayMs;
      this.#baseSize = ahead;
    }
    // Limiting began because this batch was slow, but its delay has turned out to be the new base delay, so stop limiting.
    if (hasBaseRisen && enteredMs < this.#limitsFromMs) this.#limitsUntilMs = Number.NEGATIVE_INFINITY;
  }
}
