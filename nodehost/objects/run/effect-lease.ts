/**
 * How long the host of an attempt may be silent before the attempt is given up. A host whose event loop is blocked is as
 * silent as a dead one, so an effect that computes for longer than the lease would lose it on one host after the other,
 * with all effects beside it. So a host announces such a stall in the log, and the lease grows for a while on every host
 * that applies the entry. It is not part of the replicated state: only the speed of a takeover rests on it.
 */

export const LEASE_MS = 3_000;
/** The lease of an attempt from before a split is longer by this: its replica reports only when it has been retired. */
export const INHERITED_EXTRA_MS = 7_000;
/** The next attempt may block for longer than the last one. */
const STALL_FACTOR = 2;

export class EffectLease {
  /** When an effect was last found to block the event loop of this host. */
  blockedAtMs = Number.NEGATIVE_INFINITY;
  /** No stall here is both shorter than another one and forgotten sooner. */
  #stalls: { readonly ms: number; readonly untilMs: number }[] = [];

  /** The time by which the lease is longer than `LEASE_MS`. */
  extraMs(nowMs: number): number {
    let longestMs = 0;
    for (const { ms, untilMs } of this.#stalls) if (untilMs > nowMs) longestMs = Math.max(longestMs, ms);
    return STALL_FACTOR * longestMs;
  }

  /** Makes room for stalls of this length during the next `forMs`. */
  grow(ms: number, forMs: number, nowMs: number): void {
    const untilMs = nowMs + forMs;
    if (forMs <= 0 || this.#stalls.some((other) => other.ms >= ms && other.untilMs >= untilMs)) return;
    const kept = this.#stalls.filter((other) => other.untilMs > nowMs && (other.ms > ms || other.untilMs > untilMs));
    this.#stalls = [...kept, { ms, untilMs }];
  }
}
