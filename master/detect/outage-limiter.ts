/**
 * Limits repairs when many hosts are silent at the same time, because this master is then probably isolated, or the
 * cause is temporary. There are two levels:
 * - "observe", in a large outage: at least half of the hosts are silent, or more than a third if there are ten or more
 *   hosts. The masters repair nothing unless an operator acknowledges the loss.
 * - "brake": fewer hosts are silent, but still more than 20 % and more than two hosts. Only a few repairs run at a
 *   time.
 *
 * Invariant: the suspension of repairs depends on how many hosts are silent now, so it cannot outlast a large outage
 * for long. The suspension ends when that number has been below the threshold for `downMs`, because a newly started
 * master would see no large outage then either. The suspension ends sooner if 90 % of the hosts are back.
 */
import type { DetectorTiming } from "./timing.js";

/** The input of the outage rules. Both numbers count machines, not hosts (see SilentMachines). */
export interface OutageMachineCounts {
  /**
   * The registered hosts that are expected to report. This excludes hosts that are removed or in maintenance. It also
   * excludes a silent host if it has no members, has already been silent for a long time
   * (`DetectorHostView.longSilent`), or is acknowledged as lost.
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
export class OutageLimiter {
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
      // The hosts are back if 90 % of them are no longer silent. Take the 90 % of the total at the start of the outage
      // or of the current total, whichever is smaller. The total shrinks as hosts stop being expected, and grows as new
      // hosts replace silent ones, and neither change should keep the outage from ending.
      const areBack = hosts - silent >= Math.min(this.#hostsBefore, hosts) * BACK_PART;
      // The hosts must stay back for `outageExitMs` before the outage ends. If another host fails during that wait, it
      // is an ordinary failure, whose repair must not have to wait for an operator. So `wereBack` lets the wait
      // continue, unless the failure is widespread again.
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
