/**
 * Measures how much longer than usual this host's proposals take while the host transfers snapshots. Restoring a
 * snapshot counts as a transfer too. Latency covers every resource that a transfer can take from clients: the event
 * loop, the cores, the disk and the network.
 *
 * Invariants:
 * - The usual latency is learned only while no snapshot is transferred, so that a long repair never becomes the norm.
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

/** Measures how much snapshot transfers increase the latency of this host's proposals. */
export class ClientDelay {
  readonly #now: () => TimeMs;
  #usualMs: number | undefined;
  #recentMs = 0;
  /** The sum of the proposals' delays during the current transfer, less what `copied` has reported. */
  #unreportedMs = 0;
  #sampledMs: TimeMs = Number.NEGATIVE_INFINITY;
  #copiedMs: TimeMs = Number.NEGATIVE_INFINITY;

  constructor(now: () => TimeMs) {
    this.#now = now;
  }

  /** Records a proposal that was answered after `tookMs`. */
  observe(tookMs: number): void {
    const nowMs = this.#now();
    this.#recentMs += (tookMs - this.#recentMs) * (nowMs - this.#sampledMs > RECENT_MS ? 1 : WEIGHT);
    this.#sampledMs = nowMs;
    const usualMs = this.#usualMs ?? tookMs;
    if (nowMs - this.#copiedMs <= RECENT_MS) {
      this.#unreportedMs += Math.max(0, tookMs - TOLERANCE * usualMs);
      return;
    }
    this.#unreportedMs = 0;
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
}
