/**
 * Detects whether a new leader of a large deployment is still reading the first full reports of its hosts. The leader
 * plans nothing for shards during this phase. Each plan would spend seconds on the shards that no host has reported
 * yet, and the unread reports would have to wait that much longer.
 *
 * Invariant: this phase lasts only while reports keep arriving, so a host that never sends a report delays planning by
 * at most `suspectMs`.
 */
import type { PlanView } from "../plan/index.js";

/** With at most this many shards, planning is cheap enough that it need not wait for the reports. */
const FEW_SHARDS = 10_000;

/** How many hosts this master has heard from, by the kind of their reports. */
export interface ReportingHostCounts {
  /** The number of hosts that have sent a full report. */
  readonly reported: number;
  /** The number of hosts that have sent only deltas (partial reports). */
  readonly deltaOnlyHosts: number;
}

/**
 * Tracks the phase in which a newly elected master of a large deployment reads its hosts' first reports. During that
 * phase, the master plans nothing for shards.
 */
export class InitialReportPhase {
  #reported: number | undefined;
  #grewMs = 0;
  #wasReading = false;
  #isOn = false;

  /** The result of the last `update`. */
  get isOn(): boolean {
    return this.#isOn;
  }

  /** Must be called at the end of a leadership. */
  clear(): void {
    this.#reported = undefined;
    this.#wasReading = false;
    this.#isOn = false;
  }

  /**
   * Returns true if planning should still wait for reports. Called once in each cycle. `hasPlanned` is true if this
   * master has already made a plan in its current term.
   */
  update(
    { db, detector, config }: PlanView,
    { reported, deltaOnlyHosts }: ReportingHostCounts,
    hasPlanned: boolean,
  ): boolean {
    if (reported !== this.#reported) this.#grewMs = detector.effectiveMs;
    this.#reported = reported;
    const isNew = detector.connected && (!hasPlanned || detector.mode === "warming");
    const arrives = deltaOnlyHosts > 0 && detector.effectiveMs - this.#grewMs < config.timing.suspectMs;
    const isReading = db.shards.size > FEW_SHARDS && isNew && arrives;
    // Stay in this phase for one more cycle after the reading has ended, so that the last hosts are registered before
    // planning begins. The shards of an unregistered host are expensive to plan.
    this.#isOn = isReading || this.#wasReading;
    this.#wasReading = isReading;
    return this.#isOn;
  }
}
