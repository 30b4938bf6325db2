/**
 * Detects stalls of this process, in which its event loop or the whole machine was blocked. The silence of other hosts
 * during a stall means nothing, because this host could not receive their messages. An election that became due in a
 * stall is therefore postponed once (P52 in docs/internals/pitfalls.md), so that the host does not disturb all of its
 * shards.
 */
import type { TimeMs } from "../../shared/types/ids.js";

/** A gap of more than this many ticks between two calls of `note` counts as a stall. */
const STALL_TICKS = 2;
/**
 * However much time passes between two runs of the host's tick timer, at most this many ticks count towards election
 * timeouts. So an election timeout always covers a few event loop iterations, however long each one takes. In each
 * iteration the host handles all messages that have arrived, so it sees waiting heartbeats before it times out.
 */
const ROUND_TICKS = 2;

/**
 * Returns the longest time that a host may go without sending or answering heartbeats. It is the election timeout minus
 * two margins:
 * - `ROUND_TICKS`, for a busy peer. The peer checks its timeouts before it reads the messages that arrived during its
 *   latest event loop iteration. A heartbeat can therefore wait unread for one iteration, which the peer counts as up
 *   to `ROUND_TICKS` of silence.
 * - One tick, for the network and for iterations of varying length.
 */
export function computeHeartbeatGapMaxMs(electionTicks: number, tickMs: number): number {
  return (electionTicks - ROUND_TICKS - 1) * tickMs;
}

/** Detects periods in which this process did not run, such as a blocked event loop. */
export class StallDetector {
  readonly #tickMs: number;
  #aliveMs: TimeMs;
  #startMs: TimeMs = Number.NEGATIVE_INFINITY;
  #endMs: TimeMs = Number.NEGATIVE_INFINITY;
  #lostMs = 0;
  /** How much of the time since the last tick counts towards election timeouts. */
  #countedMs = 0;

  constructor(tickMs: number, nowMs: TimeMs) {
    this.#tickMs = tickMs;
    this.#aliveMs = nowMs;
  }

  /**
   * Total time during which this host could not read its messages. The silence of other hosts in that time does not
   * count towards election timeouts.
   */
  get lostMs(): number {
    return this.#lostMs;
  }

  /**
   * Records that the process is running. Must be called at each tick, and before each turn of the engine. Returns true
   * if a stall has just ended.
   */
  note(nowMs: TimeMs, at: "tick" | "turn"): boolean {
    const stalled = nowMs - this.#aliveMs > STALL_TICKS * this.#tickMs;
    if (stalled) {
      this.#startMs = this.#aliveMs;
      this.#endMs = nowMs;
    }
    const passedMs = this.#countedMs + nowMs - this.#aliveMs;
    const countedMs = Math.min(passedMs, ROUND_TICKS * this.#tickMs);
    this.#lostMs += passedMs - countedMs;
    this.#countedMs = at === "tick" ? 0 : countedMs;
    this.#aliveMs = nowMs;
    return stalled;
  }

  /**
   * True if the deadline expired during the last stall, and that stall lasted at least half an election timeout. The
   * caller then postpones the election.
   */
  excuses(deadlineMs: TimeMs, electionTimeoutMs: number): boolean {
    if (deadlineMs <= this.#startMs || deadlineMs > this.#endMs) return false;
    return this.#endMs - this.#startMs >= electionTimeoutMs / 2;
  }
}
