/**
 * Limits repairs when many hosts are silent at the same time, because this master is then probably isolated, or the
 * cause is temporary. A large outage means that at least half of the hosts are silent, or more than a third if there
 * are ten or more hosts. The masters then only observe, and they repair nothing unless an operator acknowledges the
 * loss. If a smaller share of the hosts is silent, but more than 20 % and more than two hosts, only a few repairs run
 * at a time ("brake").
 *
 * Invariant: the suspension of repairs depends on the current state, and cannot outlast that state for long. The
 * suspension ends when the number of silent hosts has been below the threshold for `downMs`, because a new master would
 * not suspend repairs then either. The suspension ends sooner if 90 % of the hosts are back.
 */
import type { DetectorTiming } from "./timing.js";

/** The input of the outage rules. Both numbers count machines, not hosts (see SilentMachineCounter). */
export interface OutageMachineCounts {
  /**
   * The registered hosts that are expected to report. This excludes hosts that are removed or in maintenance. It also
   * excludes a silent host if it has no members, became silent long before, or is acknowledged as lost.
   */
  readonly hosts: number;
  /** How many of these hosts are silent (Disconnected or Down). */
  readonly silent: number;
}

/** How far repairs are limited: not at all, to a few at a time ("brake"), or completely ("observe"). */
export type RepairRestriction = "none" | "brake" | "observe";

const BRAKE_SILENT_MIN = 2;
const BRAKE_PART = 0.2;
const OBSERVE_PART = 0.5;
const MANY_HOSTS = 10;
const OBSERVE_PART_OF_MANY = 1 / 3;
const BACK_PART = 0.9;

/**
 * True if so many machines are affected (`silent`) that they probably share a cause: at least half of all machines, or
 * more than a third if there are ten or more machines.
 */
export function isWidespreadFailure({ hosts, silent }: OutageMachineCounts): boolean {
  return (
    silent > 0 && (silent >= hosts * OBSERVE_PART || (hosts >= MANY_HOSTS && silent > hosts * OBSERVE_PART_OF_MANY))
  );
}

/** Decides from the number of silent machines how far repairs are limited. */
export class OutageRepairLimiter {
  readonly #timing: DetectorTiming;
  /** The number of hosts when the outage began. Undefined while there is no outage. */
  #hostsBefore: number | undefined;
  #backSinceMs: number | undefined;
  /** The last time at which so many hosts were silent that `isWidespreadFailure` was true. */
  #largeAtMs = 0;

  constructor(timing: DetectorTiming) {
    this.#timing = timing;
  }

  /**
   * Returns how far repairs are limited now. "ended" means that a large outage has just ended, and the caller must
   * restart the timeouts of the silent hosts. `areReplaced` is true if every silent host's address now belongs to
   * another host that is reporting, so that none of the silent hosts will return.
   */
  update(counts: OutageMachineCounts, nowMs: number, areReplaced: boolean): RepairRestriction | "ended" {
    const { hosts, silent } = counts;
    const observe = isWidespreadFailure(counts);
    if (observe) this.#largeAtMs = nowMs;
    if (this.#hostsBefore !== undefined) {
      // Compare with the total number of hosts before the outage, or with the current total if that is smaller. The
      // total may shrink as hosts stop being expected, and grow as new hosts replace silent ones.
      const areBack = hosts - silent >= Math.min(this.#hostsBefore, hosts) * BACK_PART;
      // Once enough hosts have returned, a later host failure is an ordinary failure, and must not wait for an
      // operator. So `wereBack` keeps counting the hosts as back, unless the failure is widespread again.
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

  #whileObserving(isOver: boolean, nowMs: number): RepairRestriction | "ended" {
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
