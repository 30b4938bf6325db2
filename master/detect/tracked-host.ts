/**
 * The failure detector's state for one host: the identity in the host's last report, the time of that report on the
 * effective clock (listening-clock.ts), and the host's repeated failures.
 */

import { backoffMs } from "../../shared/retries/backoff.js";
import { roundedDurationText } from "../../shared/text/duration.js";
import type { NodeHostInfo, PeerContact } from "../../shared/types/host-report.js";
import type { DataSetId, HostId, Incarnation, Target } from "../../shared/types/ids.js";
import { FailureHistory } from "./failure-history.js";
import { type RoundTripEstimate, updateRoundTripEstimate } from "./round-trip.js";
import type { DetectorTiming } from "./timing.js";
import type { ApiProbeResult, HostLiveness, HostState, RegisteredHost } from "./types.js";

/**
 * The result of checking a report. A "stale" report comes from an earlier start of the host, an older copy of its data
 * directory, or a replaced data set. A "cloned" report comes from a second process with the same identity. Only
 * "accepted" reports are used.
 */
export type ReportVerdict = "accepted" | "duplicate" | "stale" | "cloned";

interface Judgement {
  readonly verdict: ReportVerdict;
  /** The reason if the report is stale or cloned. */
  readonly why: string;
}

/** A host that is registered, and neither removed nor in maintenance. */
export interface ActiveHost {
  readonly host: TrackedHost;
  readonly registered: RegisteredHost;
  /** Its liveness is "disconnected" or "down". */
  readonly isSilent: boolean;
}

const ACCEPTED: Judgement = { verdict: "accepted", why: "" };

/**
 * The failure detector's state for one host. Times are on the effective clock, which advances only while this master
 * can receive reports.
 */
export class TrackedHost {
  readonly hostId: HostId;
  registered: RegisteredHost | undefined;
  incarnation: Incarnation | undefined;
  dataSetId: DataSetId | undefined;
  /** The effective time from which the host's silence is measured: its last report, or the last timeout restart. */
  baseMs: number;
  /** True if a report arrived since `baseMs` was set. A restarted timeout alone is not a sign of life. */
  heard = false;
  /**
   * The value of `ListeningClock.gaps` at `baseMs`. The clock counts the interruptions in which this master could
   * not receive reports. If the count has changed since `baseMs`, a report may have been missed.
   */
  gaps: number;
  /**
   * Keeps a host Down until it reports again. This is needed because leaders stop reporting the host as unreachable
   * once its replicas have been replaced.
   */
  downLatched = false;
  stopping = false;
  /**
   * The peers that this host's leaders have not heard from for `peerEvidenceMs`, according to this host's last report.
   */
  missing: ReadonlySet<Target> = new Set();
  /** Connection attempts of this host to others, from its last report. */
  contacts: readonly PeerContact[] = [];
  /** The round-trip times to the hosts in `contacts`. */
  roundTrips: ReadonlyMap<HostId, RoundTripEstimate> = new Map();
  /** Effective time since which this process has been reporting without a long silence. */
  steadySinceMs: number;
  state: HostState = "Unknown";
  sinceMs: number;
  /** The effective time at which the host became Disconnected; undefined while it reports. */
  silentSinceMs: number | undefined;
  /**
   * True if the host has reported, and has not been found silent since. Unlike `heard`, this flag is not cleared by
   * `restartTtl`. The detector clears it just before that call, but only if the host has been silent for more than
   * `disconnectedMs`.
   */
  reporting = false;
  /**
   * True if the host has been silent for a long time (see `DetectorHostView.longSilent`). A report resets it, but
   * restarting the timeout does not.
   */
  longSilent = false;
  /** The result of the last API probe since the host's last report. */
  apiProbe: ApiProbeResult | undefined;
  /** The value of the label `machine` in the host's last report. Empty if the report has no such label. */
  machine = "";
  coolUntilMs = -1;
  restartedUntilMs = -1;
  /** The effective time of the host's last restart, or of the end of its last maintenance. */
  returnedMs: number | undefined;
  /**
   * Until this time the host has an identity conflict: another process, or an old copy of its data directory, has
   * recently reported under its id. `identityConflict` describes the conflict.
   */
  identityConflictUntilMs = -1;
  identityConflict = "";
  /**
   * Why the host refuses to use its own data directory, according to its last report. Empty if it accepts the
   * directory.
   */
  directoryFault = "";
  readonly failureHistory: FailureHistory;
  /** The effective time of the host's last report. Unlike `baseMs`, it does not change when the timeout restarts. */
  reportedMs = Number.NEGATIVE_INFINITY;
  /**
   * Until this time the host was absent on purpose, because of an announced stop or a maintenance. Being unreachable
   * before then does not count against it.
   */
  expectedFromMs = Number.NEGATIVE_INFINITY;
  /** True while the host is in maintenance. Every master sets this field, whereas only the leader sets `registered`. */
  inMaintenance = false;
  /** When each peer last reported that it cannot reach this host. */
  readonly missedBy = new Map<HostId, number>();
  readonly #timing: DetectorTiming;
  /** How many times in a row the host was Down or failing, so that its replicas were replaced. */
  #failures = 0;
  /**
   * A level that grows with `#failures`. From level 2 on, the host is avoided as a target for replicas. The higher the
   * level, the longer the host is avoided. The host reaches level 2 when it is Down for the second time, or immediately
   * if it is marked as failing.
   */
  #penalty = 0;
  #failsUntilMs = -1;
  #isolation = "";
  #isolatedSinceMs = 0;
  #flaps: number[] = [];
  #sequence = 0;
  /** The value of `ListeningClock.gaps` at `reportedMs`. */
  #reportedGaps = 0;
  #stopAnnouncedMs = Number.NEGATIVE_INFINITY;
  /** The nonce (random id) of the host's previous start. */
  #earlierNonce = "";
  /** The highest durable log sequence that the host has reported for this data set, across all its starts. */
  #durableSequence = 0;

  constructor(hostId: HostId, timing: DetectorTiming, nowMs: number, gaps: number) {
    this.#timing = timing;
    this.failureHistory = new FailureHistory(timing);
    this.hostId = hostId;
    this.baseMs = nowMs;
    this.sinceMs = nowMs;
    this.steadySinceMs = nowMs;
    this.gaps = gaps;
  }

  /** True if the host's last report is at most `suspectMs` old. */
  isFresh(nowMs: number): boolean {
    return this.heard && nowMs - this.baseMs <= this.#timing.suspectMs;
  }

  /**
   * Restarts the timeout for the host's silence. The host counts as neither alive nor dead until it reports or the
   * timeout expires.
   */
  restartTtl(nowMs: number, gaps: number): void {
    this.baseMs = nowMs;
    this.gaps = gaps;
    this.heard = false;
    this.downLatched = false;
    this.silentSinceMs = undefined;
  }

  /**
   * Checks whether the report comes from the newest start of this host on its current data set. `fresh` is true if the
   * host has reported recently.
   */
  judge(info: NodeHostInfo, fresh: boolean): Judgement {
    const known = this.registered;
    if (known?.pastDataSets.includes(info.dataSetId) === true) {
      return stale(`data set ${info.dataSetId} was replaced by ${known.dataSetId}`);
    }
    if (known !== undefined && known.dataSetId === info.dataSetId) {
      const judged = this.#judgeStart(known.incarnation, info.incarnation);
      if (judged.verdict !== "accepted") return judged;
    }
    if (this.dataSetId === undefined || this.incarnation === undefined) return ACCEPTED;
    if (this.dataSetId !== info.dataSetId) {
      if (known?.dataSetId !== info.dataSetId) return ACCEPTED;
      // This report has the registered data set A, but the last report that this master accepted had data set B.
      // - If B is one of the host's past data sets, another master registered A while this master was away. The report
      //   is valid.
      // - Otherwise B is newer than A, and is not registered yet. The report is from the old disk, and is stale.
      const overtaken = known.pastDataSets.includes(this.dataSetId);
      return overtaken ? ACCEPTED : stale(`data set ${this.dataSetId} was heard since`);
    }
    const judged = this.#judgeStart(this.incarnation, info.incarnation);
    if (judged.verdict !== "accepted") return judged;
    if (this.incarnation.counter !== info.incarnation.counter) return this.#judgeNewStart(info, fresh);
    return info.sequence <= this.#sequence ? { verdict: "duplicate", why: "" } : ACCEPTED;
  }

  #judgeStart(known: Incarnation, now: Incarnation): Judgement {
    if (now.counter < known.counter) {
      const both = `starts ${now.counter} and ${known.counter} both report`;
      if (now.nonce === this.#earlierNonce) return { verdict: "cloned", why: both };
      return stale(`its start counter is ${now.counter}, but ${known.counter} was already reported`);
    }
    if (now.counter > known.counter || now.nonce === known.nonce) return ACCEPTED;
    return { verdict: "cloned", why: `two processes report start counter ${now.counter}` };
  }

  #judgeNewStart(info: NodeHostInfo, fresh: boolean): Judgement {
    // `directoryFault` means that the new process refuses its data directory, for example because peers have detected
    // that the directory is a copy. The new process must not replace the original one, which is still reporting.
    if (fresh && !this.stopping && info.directoryFault !== "") return { verdict: "cloned", why: info.directoryFault };
    const { recoveredSequence } = info;
    if (recoveredSequence >= this.#durableSequence) return ACCEPTED;
    return stale(`it recovered its log up to ${recoveredSequence}, ${this.#durableSequence} were durable`);
  }

  /** Stores the data of an accepted report. */
  hear(info: NodeHostInfo, nowMs: number, gaps: number): void {
    const timing = this.#timing;
    const returned = this.heard && nowMs - this.baseMs > timing.disconnectedMs;
    // If the host announced that it was stopping, its silence does not count as flapping.
    if (returned && !this.stopping) this.#flap(nowMs);
    const restarted =
      this.dataSetId === info.dataSetId &&
      this.incarnation !== undefined &&
      info.incarnation.counter > this.incarnation.counter;
    this.#recordFailures(restarted, nowMs, gaps);
    if (restarted) this.returnedMs = nowMs;
    // This master knows no earlier incarnation after a cold start, or after its own restart. Then only the uptime shows
    // that the host has just restarted.
    else if (this.incarnation === undefined && info.incarnation.counter > 1 && info.uptimeMs !== undefined)
      this.returnedMs = nowMs - info.uptimeMs;
    if (restarted) this.restartedUntilMs = nowMs + timing.suspectMs;
    if (restarted || !this.heard || nowMs - this.baseMs > timing.suspectMs) this.steadySinceMs = nowMs;
    if (restarted) this.#isolation = "";
    if (restarted) this.#earlierNonce = this.incarnation?.nonce ?? "";
    this.#durableSequence =
      this.dataSetId === info.dataSetId ? Math.max(this.#durableSequence, info.durableSequence) : info.durableSequence;
    // An earlier report can closely follow the announcement of a stop: if a new leading master asks for a full report,
    // the host sends its last one again.
    if (restarted || this.dataSetId !== info.dataSetId) this.#stopAnnouncedMs = Number.NEGATIVE_INFINITY;
    if (info.stopping) this.#stopAnnouncedMs = nowMs;
    this.stopping = nowMs - this.#stopAnnouncedMs <= timing.suspectMs;
    this.directoryFault = info.directoryFault;
    this.incarnation = info.incarnation;
    this.dataSetId = info.dataSetId;
    this.#sequence = info.sequence;
    this.baseMs = nowMs;
    this.reportedMs = nowMs;
    this.#reportedGaps = gaps;
    this.gaps = gaps;
    this.heard = true;
    this.downLatched = false;
    this.silentSinceMs = undefined;
    this.longSilent = false;
    this.reporting = true;
    this.apiProbe = undefined;
    this.machine = info.labels["machine"] ?? "";
    this.missing = missingOf(info, timing.peerEvidenceMs);
    this.contacts = info.contacts ?? [];
    this.roundTrips = new Map(
      this.contacts.map((to) => [to.hostId, updateRoundTripEstimate(to, this.roundTrips.get(to.hostId))]),
    );
  }

  #recordFailures(restarted: boolean, nowMs: number, gaps: number): void {
    // After an announced stop, the host's peers need a moment to reconnect, which must not count as an outage.
    if (this.stopping) this.expectedFromMs = nowMs + this.#timing.suspectMs;
    else if (!restarted) this.failureHistory.noteReport(nowMs - this.reportedMs, nowMs);
    // A restart without an announced stop is a crash, unless the host is in maintenance. Nor is it a crash if the
    // host's timeout was restarted (`heard` is false) and this master could not receive reports for a while. The host
    // may then have announced its stop without this master hearing it. The end of a large outage restarts the timeout
    // too, but without such a gap.
    else if ((this.heard || gaps === this.#reportedGaps) && !this.inMaintenance)
      this.failureHistory.recordCrash(this.reportedMs, nowMs);
  }

  /** The peers that have recently reported this host as unreachable. */
  reportedBy(nowMs: number): HostId[] {
    for (const [hostId, atMs] of this.missedBy) if (nowMs - atMs > this.#timing.suspectMs) this.missedBy.delete(hostId);
    return [...this.missedBy.keys()];
  }

  /**
   * Why the host's peers have been unable to reach it since its last start. Empty if the peers can reach the host, or
   * if no peer has tried.
   */
  get isolation(): string {
    return this.#isolation;
  }

  setIsolation(why: string, nowMs: number): void {
    if (this.#isolation === "") this.#isolatedSinceMs = nowMs;
    this.#isolation = why;
  }

  /**
   * True if the host has been isolated from its peers for `downMs`. This check is needed in addition to the shard
   * leaders' reports of unreachable hosts: if the host's link works in one direction, it is possible that no leader
   * ever reports the host.
   */
  isCutOff(nowMs: number): boolean {
    return this.#isolation !== "" && !this.inMaintenance && nowMs - this.#isolatedSinceMs >= this.#timing.downMs;
  }

  /** True while the host counts as failing (failing.ts), so that its replicas must be moved to other hosts. */
  fails(nowMs: number): boolean {
    return nowMs < this.#failsUntilMs;
  }

  /**
   * True while the host should get no new replicas: while it is failing, and for a cooldown afterwards that grows with
   * each repeated failure.
   */
  isAvoided(nowMs: number): boolean {
    return this.#penalty > 1 && nowMs < this.coolUntilMs;
  }

  /** Marks the host as failing. Must be called at every tick while the host has too many recent failures. */
  fail(nowMs: number): void {
    const lastMs = this.failureHistory.lastMs;
    if (!this.fails(nowMs)) this.#countFailure(nowMs - this.coolUntilMs, 2);
    this.#failFrom(lastMs);
  }

  #failFrom(atMs: number): void {
    const { downMs, steadyMs, failCoolMaxMs } = this.#timing;
    this.#failsUntilMs = Math.max(this.#failsUntilMs, atMs + steadyMs);
    const pauseMs = Math.min(downMs * 4 ** Math.min(this.#penalty - 1, 10), failCoolMaxMs);
    this.coolUntilMs = Math.max(this.coolUntilMs, this.#failsUntilMs, atMs + pauseMs);
  }

  #countFailure(wellMs: number, penaltyMin: number): void {
    const isFirst = wellMs > this.#timing.failCoolMaxMs;
    this.#failures = isFirst ? 1 : this.#failures + 1;
    this.#penalty = Math.max(penaltyMin, isFirst ? 1 : this.#penalty + 1);
  }

  /** Describes the host's recent crashes and outages; empty unless it is failing or `FailureHistory.isUnsteady`. */
  recentFailuresText(nowMs: number): string {
    if (!this.fails(nowMs) && !this.failureHistory.isUnsteady(nowMs)) return "";
    const { crashes, absences, missedMs } = this.failureHistory.summary(nowMs);
    const texts = [
      crashes === 0 ? "" : `crashed ${timesText(crashes)}`,
      absences === 0
        ? ""
        : `was unreachable for its peers ${timesText(absences)} (${roundedDurationText(missedMs)} in total)`,
    ];
    const what = texts.filter((text) => text !== "").join(" and ");
    return what === "" ? "" : `${what} in the last ${roundedDurationText(this.#timing.failureWindowMs)}`;
  }

  failureText(nowMs: number): string {
    const seconds = Math.ceil((this.coolUntilMs - nowMs) / 1_000);
    const what = this.#failures > 1 ? `failed ${this.#failures} times in a row` : "has kept failing";
    const avoided = `${what}: it gets no replicas for ${seconds} s more`;
    const failureHistory = this.fails(nowMs) ? this.recentFailuresText(nowMs) : "";
    return failureHistory === "" ? avoided : `${failureHistory}, so its leaders and replicas must leave; ${avoided}`;
  }

  /** Records that the host's failures so far were not its fault, and clears its penalty. */
  excuse(nowMs: number): void {
    this.failureHistory.excuse(nowMs);
    if (this.isAvoided(nowMs)) this.coolUntilMs = -1;
    this.#failures = 0;
    this.#penalty = 0;
    this.#failsUntilMs = -1;
  }

  /** Starts or ends a maintenance. Both clear the host's failures, because the host has probably been repaired. */
  setMaintenance(isOn: boolean, nowMs: number): void {
    if (isOn === this.inMaintenance) return;
    this.inMaintenance = isOn;
    if (!isOn) this.returnedMs = nowMs;
    this.excuse(nowMs);
    this.failureHistory.forget(nowMs);
    this.expectedFromMs = nowMs;
    this.coolUntilMs = -1;
  }

  #flap(nowMs: number): void {
    const timing = this.#timing;
    const wasDown = this.state === "Down";
    if (wasDown) this.#countFailure(this.baseMs - Math.max(this.steadySinceMs, this.coolUntilMs), 1);
    if (wasDown && this.#penalty > 1) {
      this.#failFrom(nowMs);
      return;
    }
    this.#flaps = [...this.#flaps.filter((at) => nowMs - at <= timing.flapWindowMs), nowMs];
    const maxMs = Math.max(timing.downMs, timing.flapCoolMs);
    const untilMs = nowMs + backoffMs(timing.flapCoolMs, maxMs, Math.min(this.#flaps.length - 1, 10));
    this.coolUntilMs = Math.max(this.coolUntilMs, untilMs);
  }

  /**
   * Derives the liveness from the age of the last report. "down" also requires that `missed` returns true, which means
   * that the host's peers cannot reach it either.
   */
  liveness(nowMs: number, missed: () => boolean): HostLiveness {
    const timing = this.#timing;
    const ageMs = nowMs - this.baseMs;
    if (ageMs > timing.downMs) {
      this.downLatched ||= missed();
      return this.downLatched ? "down" : "disconnected";
    }
    if (ageMs > timing.disconnectedMs) return "disconnected";
    if (!this.heard) return "unknown";
    return ageMs > timing.suspectMs ? "suspect" : "up";
  }
}

function timesText(count: number): string {
  return count === 1 ? "once" : `${count} times`;
}

function stale(why: string): Judgement {
  return { verdict: "stale", why };
}

/** Returns the peers that the reporting host's leaders have not heard from for at least `atLeastMs`. */
function missingOf({ silentPeers }: NodeHostInfo, atLeastMs: number): ReadonlySet<Target> {
  return new Set(silentPeers.filter(({ silentMs }) => silentMs >= atLeastMs).map(({ target }) => target));
}
