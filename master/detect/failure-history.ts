/**
 * The recent failures of one host: its crashes, and the outages in which its peers could not reach it. These failures
 * show how reliable the host has been recently. Its last report cannot show that. All times are on the effective clock
 * (listening-clock.ts), which advances only while this master can receive reports.
 */

import { sumOf } from "../../shared/collections/sum.js";
import type { DetectorTiming } from "./timing.js";

/** This many crashes within `failureWindowMs` count as a crash loop. */
const CRASHES_MIN = 3;
/**
 * A single outage must not be enough to count as repeated outages. So `isFailing` leaves out the host's longest outage,
 * and requires the remaining outages to add up to this fraction of `downMs`. A single outage has a separate rule there.
 */
const REPEATED_PART = 1 / 4;
/** The history keeps at most this many crashes and this many outages. That is enough to mark a host as failing. */
const KEPT_MAX = 1_024;

interface Crash {
  /** The time of the host's last report before the crash. */
  readonly fromMs: number;
  /** The time of the host's first report after the crash. */
  readonly toMs: number;
}

interface Absence {
  readonly fromMs: number;
  toMs: number;
  /**
   * How long the host kept reporting to the masters during the outage. In that time the host was running, but was cut
   * off from its peers.
   */
  reportingMs: number;
}

/**
 * A host's failures within `failureWindowMs`: the numbers of its crashes and outages (`absences`), and the total length
 * of those outages (`missedMs`).
 */
export interface HostFailureSummary {
  readonly crashes: number;
  readonly absences: number;
  readonly missedMs: number;
}

/** The recent crashes and outages of one host, from which the detector decides whether the host is failing. */
export class FailureHistory {
  readonly #timing: DetectorTiming;
  #crashes: Crash[] = [];
  #absences: Absence[] = [];
  /** Failures before this time do not count against this host. */
  #excusedUntilMs = Number.NEGATIVE_INFINITY;
  /**
   * The start of the current series of crashes. A crash starts a new series if the host has had no other crash within
   * `failureWindowMs`.
   */
  #crashingSinceMs = 0;

  constructor(timing: DetectorTiming) {
    this.#timing = timing;
  }

  /** The end of the last crash or outage. */
  get lastMs(): number {
    return Math.max(this.lastCrashMs, this.lastMissedMs);
  }

  get lastCrashMs(): number {
    return this.#crashes.at(-1)?.toMs ?? Number.NEGATIVE_INFINITY;
  }

  get lastMissedMs(): number {
    return this.#absences.at(-1)?.toMs ?? Number.NEGATIVE_INFINITY;
  }

  /**
   * Returns when the host's last series of crashes began. Undefined if the series had only one crash, or ended more
   * than `failCoolMaxMs` ago.
   */
  crashingSinceMs(nowMs: number): number | undefined {
    const last = this.#crashes.at(-1);
    if (last === undefined || nowMs - last.toMs > this.#timing.failCoolMaxMs) return undefined;
    return last.fromMs > this.#crashingSinceMs ? this.#crashingSinceMs : undefined;
  }

  recordCrash(fromMs: number, toMs: number): void {
    this.#crashes = this.#recent(this.#crashes, toMs);
    if (this.#crashes.length === 0) this.#crashingSinceMs = fromMs;
    this.#crashes.push({ fromMs, toMs });
  }

  /**
   * Records that a peer has heard nothing from the host in this period. `reportedMs` is the time of the host's last
   * report to the masters. Different peers report the same outage at different times, so two periods are merged into
   * one outage unless the host has reported in the gap between them.
   */
  recordUnreachable(fromMs: number, toMs: number, reportedMs: number): void {
    const last = this.#absences.at(-1);
    if (last !== undefined && (fromMs <= last.toMs || reportedMs < last.toMs - this.#timing.reportIntervalMs)) {
      last.toMs = toMs;
      return;
    }
    this.#absences = this.#recent(this.#absences, toMs);
    this.#absences.push({ fromMs, toMs, reportingMs: 0 });
  }

  /**
   * Records a report that arrives `sinceMs` after the previous one. If the host's peers cannot reach it at this time,
   * the report shows that the host is running during the outage. So `sinceMs` is added to the outage's `reportingMs`,
   * but at most `suspectMs`, because a longer gap between reports means that the host was silent.
   */
  noteReport(sinceMs: number, nowMs: number): void {
    const { suspectMs } = this.#timing;
    const last = this.#absences.at(-1);
    if (last !== undefined && nowMs - last.toMs <= suspectMs) last.reportingMs += Math.min(sinceMs, suspectMs);
  }

  /**
   * Records that the failures so far were not this host's fault, so that they cannot mark it as failing. The failures
   * are still kept, because they show how many hosts their common cause affects.
   */
  excuse(nowMs: number): void {
    this.#excusedUntilMs = nowMs;
  }

  /** Deletes the failures so far, because they were planned or an operator has removed their cause. */
  forget(nowMs: number): void {
    this.#crashes = [];
    this.#absences = [];
    this.excuse(nowMs);
  }

  summary(nowMs: number): HostFailureSummary {
    const { crashes, lengths } = this.#since(nowMs - this.#timing.failureWindowMs);
    return { crashes: crashes.length, absences: lengths.length, missedMs: sumOf(lengths, Number) };
  }

  /**
   * True if the host has had more than one failure within `failureWindowMs`, or a long outage while it was running. In
   * both cases, its last failure must have ended at most `steadyMs` ago. This is a lower threshold than `isFailing`.
   */
  isUnsteady(nowMs: number): boolean {
    const { downMs, failureWindowMs, steadyMs } = this.#timing;
    if (nowMs - this.lastMs > steadyMs) return false;
    const { crashes, repeatedMs, reportingMs } = this.#since(nowMs - failureWindowMs);
    return crashes.length > 1 || repeatedMs >= (downMs * REPEATED_PART) / 2 || reportingMs >= downMs / 2;
  }

  /**
   * True if the host has kept crashing for `downMs`, or has been unreachable for its peers for a total of `downMs`.
   * That is as long as the masters wait before they replace a dead host's replicas. A single outage is enough only if
   * the host kept reporting to the masters during it, which shows that the host is cut off and not simply dead.
   */
  isFailing(nowMs: number): boolean {
    const { downMs, failureWindowMs, steadyMs } = this.#timing;
    if (nowMs - this.lastMs > steadyMs) return false;
    const fromMs = Math.max(nowMs - failureWindowMs, this.#excusedUntilMs);
    const { crashes, lengths, repeatedMs, reportingMs } = this.#since(fromMs);
    const loopMs = this.lastCrashMs - (crashes[0]?.fromMs ?? nowMs);
    if (crashes.length >= CRASHES_MIN && loopMs >= downMs) return true;
    return sumOf(lengths, Number) >= downMs && (repeatedMs >= downMs * REPEATED_PART || reportingMs >= downMs);
  }

  #since(fromMs: number) {
    const absences = this.#absences.filter(({ toMs }) => toMs > fromMs);
    const lengths = absences.map((absence) => absence.toMs - Math.max(absence.fromMs, fromMs));
    return {
      crashes: this.#crashes.filter(({ toMs }) => toMs > fromMs),
      lengths,
      repeatedMs: sumOf(lengths, Number) - Math.max(0, ...lengths),
      reportingMs: sumOf(absences, ({ reportingMs }) => reportingMs),
    };
  }

  #recent<T extends Crash>(failures: readonly T[], nowMs: number): T[] {
    return failures.filter(({ toMs }) => nowMs - toMs <= this.#timing.failureWindowMs).slice(1 - KEPT_MAX);
  }
}
