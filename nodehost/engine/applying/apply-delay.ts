/**
 * Measures how long committed entries of one replica wait until its state machine has applied them. One entry is timed
 * at a time, so a busy replica reads the clock at most twice per pass of the engine.
 */
import type { Index, TimeMs } from "../../../shared/types/ids.js";

/** A committed entry counts as late if it waits this long until it is applied. */
export const APPLY_LATE_AFTER_MS = 100;
/** Weight of the newest entry in the moving average. */
const NEWEST = 0.25;
/**
 * The delays of late entries are added to a sum that shrinks over time (a leaky bucket). The replica counts as often
 * late once the sum reaches `OFTEN_MS`. One entry adds at most `ENTRY_MS_MAX`, so that a single long command or a pause
 * of the process is not enough.
 */
const OFTEN_MS = 3_000;
const ENTRY_MS_MAX = 1_200;
const BUCKET_MS_MAX = 4_000;
const LEAK_PER_MS = 0.1;
/**
 * After a late entry is applied, `peakDelayMs` still reports its delay for this long, plus the length of that delay.
 * For example, a delay of 500 ms is reported for another 2,500 ms.
 */
const PEAK_MS = 2_000;

/** Measures how long one replica's committed entries wait until they are applied. */
export class ApplyDelay {
  /** Time at which the last late entry was applied. */
  lastLateMs: TimeMs = Number.NEGATIVE_INFINITY;
  /** The entry that is being timed; 0 if there is none. */
  #index: Index = 0;
  #sinceMs: TimeMs = 0;
  #meanMs = 0;
  #bucketMs = 0;
  /** The delay of a recent late entry, and the time until which `peakDelayMs` reports it. */
  #peakMs = 0;
  #peakEndMs: TimeMs = Number.NEGATIVE_INFINITY;
  /**
   * The time at which the timed entry was applied, if later entries were still waiting then. Timing starts again only
   * at the next commit, so `peakDelayMs` counts the wait of those later entries from this time.
   */
  #leftWaitingMs: TimeMs | undefined;

  get isTiming(): boolean {
    return this.#index !== 0;
  }

  /**
   * Starts timing the entry at `index`, which was just given to the state machine. Requires that `isTiming` is false.
   */
  begin(index: Index, nowMs: TimeMs): void {
    this.#index = index;
    this.#sinceMs = nowMs;
  }

  /**
   * Excludes the time from `fromMs` to `toMs` from the measured delay, because a snapshot blocked the state machine
   * during that time.
   */
  excuse(fromMs: TimeMs, toMs: TimeMs): void {
    this.#sinceMs += toMs - Math.max(fromMs, this.#sinceMs);
  }

  /** Forgets the entry that is being timed, because a snapshot has replaced it. */
  cancel(): void {
    this.#index = 0;
    this.#leftWaitingMs = undefined;
  }

  /** `hasBacklog` is true if further committed entries are waiting. */
  onApplied(applied: Index, now: () => TimeMs, hasBacklog = false): void {
    if (!hasBacklog) this.#leftWaitingMs = undefined;
    if (this.#index === 0 || applied < this.#index) return;
    const nowMs = now();
    if (hasBacklog) this.#leftWaitingMs = nowMs;
    const delayMs = nowMs - this.#sinceMs;
    this.#index = 0;
    this.#meanMs += NEWEST * (delayMs - this.#meanMs);
    if (delayMs < APPLY_LATE_AFTER_MS) return;
    this.#bucketMs = Math.min(BUCKET_MS_MAX, this.#levelMs(this.#sinceMs) + Math.min(delayMs, ENTRY_MS_MAX));
    this.lastLateMs = nowMs;
    // The short delays at the end of a backlog must not replace its peak. Otherwise the voter that finishes the backlog
    // first would look much faster than the others.
    const endMs = nowMs + PEAK_MS + delayMs;
    if (endMs < this.#peakEndMs) return;
    this.#peakMs = delayMs;
    this.#peakEndMs = endMs;
  }

  /** The recent average delay of entries, or the wait of the entry being timed if that is already longer. */
  delayMs(nowMs: TimeMs): number {
    return Math.max(this.#meanMs, this.#index === 0 ? 0 : nowMs - this.#sinceMs);
  }

  /**
   * The delay that this replica reports to other voters, which compare it with their own delays. It is the highest of:
   * - `delayMs`;
   * - the delay of a recent late entry (see `PEAK_MS`);
   * - the wait of entries that are not being timed (see `#leftWaitingMs`).
   *
   * An average alone would mislead. Storage that buffers writes alternates between stalls and quick entries, at
   * different moments on each replica. A stalled leader would then transfer its leadership to an equally slow voter
   * that just happens to be between two stalls.
   */
  peakDelayMs(nowMs: TimeMs): number {
    const untimedMs = nowMs - (this.#leftWaitingMs ?? nowMs);
    return Math.max(this.delayMs(nowMs), untimedMs, nowMs < this.#peakEndMs ? this.#peakMs : 0);
  }

  isOftenLate(nowMs: TimeMs): boolean {
    return this.#bucketMs >= OFTEN_MS && this.#levelMs(nowMs) >= OFTEN_MS;
  }

  #levelMs(nowMs: TimeMs): number {
    return Math.max(0, this.#bucketMs - LEAK_PER_MS * Math.max(0, nowMs - this.lastLateMs));
  }
}
