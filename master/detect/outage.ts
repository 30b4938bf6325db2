/**
 * Limits repairs in a large outage. If many hosts are silent at the same time, this master is probably isolated, or the
 * cause is temporary. If some are silent, only a few repairs run at a time. If half of them are (a third if there are
 * ten or more hosts), masters only observe, unless an operator acknowledges the loss.
 *
 * Invariant: the hold depends on the current state, and cannot outlast it for long. It ends when the silent hosts have
 * been below the threshold for `downMs`, because a new master would not hold back then either. It ends sooner if 90 %
 * are back.
 */
import type { DetectTiming } from "./timing.js";

/** Counts machines, not hosts; see MachineTally. */
export interface OutageCounts {
  /**
   * Registered hosts, except those that nobody waits for: removed or in maintenance, and silent ones that have no
   * members, were silent long before, or are acknowledged as lost.
   */
  readonly hosts: number;
  /** Those of them that are silent (Disconnected or Down). */
  readonly silent: number;
}

export type OutageLevel = "none" | "brake" | "observe";

const BRAKE_SILENT_MIN = 2;
const BRAKE_PART = 0.2;
const OBSERVE_PART = 0.5;
const MANY_HOSTS = 10;
const OBSERVE_PART_OF_MANY = 1 / 3;
const BACK_PART = 0.9;

/** True if `silent` is so large a part of the machines that they probably share a cause. */
export function isLargePart({ hosts, silent }: OutageCounts): boolean {
  return (
    silent > 0 && (silent >= hosts * OBSERVE_PART || (hosts >= MANY_HOSTS && silent > hosts * OBSERVE_PART_OF_MANY))
  );
}

export class OutageGuard {
  readonly #timing: DetectTiming;
  /** Number of hosts when the outage began; undefined = no outage. */
  #hostsBefore: number | undefined;
  #backSinceMs: number | undefined;
  /** Last time at which a large part was silent. */
  #largeAtMs = 0;

  constructor(timing: DetectTiming) {
    this.#timing = timing;
  }

  /**
   * "ended": the large outage is over, and the timeouts of silent hosts restart. `areReplaced`: another host reports
   * from the address of each silent one, so none of them will be back.
   */
  update(counts: OutageCounts, nowMs: number, areReplaced: boolean): OutageLevel | "ended" {
    const { hosts, silent } = counts;
    const observe = isLargePart(counts);
    if (observe) this.#largeAtMs = nowMs;
    if (this.#hostsBefore !== undefined) {
      // Hosts may cease to count during the outage, and new ones may take the place of silent ones.
      const areBack = hosts - silent >= Math.min(this.#hostsBefore, hosts) * BACK_PART;
      // A host that fails after the others are back is an ordinary failure, which must not wait for an operator.
      const wereBack = this.#backSinceMs !== undefined;
      return this.#whileObserving(areBack || ((areReplaced || wereBack) && !observe), nowMs);
    }
    if (observe) {
      this.#hostsBefore = hosts;
      this.#backSinceMs = undefined;
      return "observe";
    }
    return silent > Math.max(BRAKE_SILENT_MIN, hosts * BRAKE_PART) ? "brake" : "none";
  }

  #whileObserving(isOver: boolean, nowMs: number): OutageLevel | "ended" {
    const { outageExitMs, downMs } = this.#timing;
    this.#backSinceMs = isOver ? (this.#backSinceMs ?? nowMs) : undefined;
    if (nowMs - (this.#backSinceMs ?? nowMs) < outageExitMs && nowMs - this.#largeAtMs < downMs) return "observe";
    this.#hostsBefore = undefined;
    return "ended";
  }

  get observing(): boolean {
    return this.#hostsBefore !== undefined;
  }

  end(): void {
    this.#hostsBefore = undefined;
  }
}
