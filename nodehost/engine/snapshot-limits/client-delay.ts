/**
 * Measures how much longer than usual this host's proposals take while the host transfers snapshots. Restoring a
 * snapshot counts as a transfer too. Latency covers every resource that a transfer can take from clients: the event
 * loop, the cores, the disk and the network.
 *
 * Invariants:
 * - The usual latency is learned only while no snapshot is transferred, so that a long repair never becomes the norm.
 *   Writes may be slower for another reason, such as the very failure that is being repaired. So transfers that keep
 *   yielding stop for a moment, and the latency of that moment becomes the usual one.
 * - The delays that are reported add up to no more than those of the proposals. So a few late writes cannot slow down
 *   hundreds of chunks.
 */
import type { TimeMs } from "../../../shared/types/ids.js";

/** Proposals may take this many times the usual latency before they count as delayed. */
const TOLERANCE = 1.5;
/**
 * A sample that is slower than the estimate of the usual latency multiplies the estimate by this factor. Any other
 * sample divides the estimate by this factor. The estimate thus settles at the median, so the slow writes during an
 * election hardly change the estimate.
 */
const STEP = 1.05;
/** Weight of the newest sample in the recent latency. */
const WEIGHT = 0.2;
/**
 * A latency sample stays valid for this long. A snapshot transfer also counts as in progress for this long after each
 * chunk.
 */
const RECENT_MS = 1_000;
/**
 * The lower limit of `#usualMs`, the usual latency of proposals. That estimate rises only by multiplication, so it
 * could never recover from 0.
 */
const USUAL_MS_MIN = 0.5;
/**
 * Transfers stop for `forMs` once they have paused for `firstAfterMs` in total, and again after each `againAfterMs` of
 * pauses. The latency is measured after `settleMs`, when the last chunks have had their effect.
 */
const STOP = { firstAfterMs: 1_500, againAfterMs: 10_000, forMs: 500, settleMs: 200 } as const;

/** Measures how much snapshot transfers increase the latency of this host's proposals. */
export class ClientDelay {
  readonly #now: () => TimeMs;
  #usualMs: number | undefined;
  #recentMs = 0;
  /** The sum of the proposals' delays during the current transfer, less what `copied` has reported. */
  #unreportedMs = 0;
  #sampledMs: TimeMs = Number.NEGATIVE_INFINITY;
  #copiedMs: TimeMs = Number.NEGATIVE_INFINITY;
  /** How much longer transfers may pause for clients before they stop. */
  #pausesLeftMs: number = STOP.firstAfterMs;
  /** The last stop, with the latencies that were measured in it. */
  #stop = { untilMs: Number.NEGATIVE_INFINITY, sumMs: 0, count: 0 };

  constructor(now: () => TimeMs) {
    this.#now = now;
  }

  /** Records a proposal that was answered after `tookMs`. */
  observe(tookMs: number): void {
    const nowMs = this.#now();
    this.#recentMs += (tookMs - this.#recentMs) * (nowMs - this.#sampledMs > RECENT_MS ? 1 : WEIGHT);
    this.#sampledMs = nowMs;
    const stop = this.#stop;
    if (nowMs <= stop.untilMs && nowMs >= stop.untilMs - STOP.forMs + STOP.settleMs) {
      stop.sumMs += tookMs;
      stop.count += 1;
      this.#usualMs = Math.max(USUAL_MS_MIN, stop.sumMs / stop.count);
    }
    const usualMs = this.#usualMs ?? tookMs;
    if (nowMs - this.#copiedMs <= RECENT_MS) {
      this.#unreportedMs += Math.max(0, tookMs - TOLERANCE * usualMs);
      return;
    }
    this.#unreportedMs = 0;
    this.#pausesLeftMs = STOP.firstAfterMs;
    this.#usualMs = Math.max(USUAL_MS_MIN, tookMs > usualMs ? usualMs * STEP : usualMs / STEP);
  }

  /**
   * Records that a snapshot chunk was transferred. Returns by how many milliseconds the recent write latency exceeds
   * the tolerated latency; 0 on a host without recent writes. A chunk that has only the fraction `share` of the full
   * size gets that fraction of the delay.
   */
  copied(share = 1): number {
    this.#copiedMs = this.#now();
    if (this.#usualMs === undefined || this.#copiedMs - this.#sampledMs > RECENT_MS) return 0;
    const delayMs = Math.min(this.#unreportedMs, share * Math.max(0, this.#recentMs - TOLERANCE * this.#usualMs));
    this.#unreportedMs -= delayMs;
    return delayMs;
  }

  /** Records that a transfer wants to pause for the sake of clients. Returns how long it must pause, which may be longer. */
  pause(wantedMs: number): number {
    const nowMs = this.#now();
    this.#pausesLeftMs -= wantedMs;
    if (this.#pausesLeftMs <= 0) {
      this.#pausesLeftMs = STOP.againAfterMs;
      this.#stop = { untilMs: nowMs + STOP.forMs, sumMs: 0, count: 0 };
    }
    return Math.max(wantedMs, this.#stop.untilMs - nowMs);
  }
}
