/**
 * FailureDetector decides which hosts are alive, and whether this master may act. It is pure: it gets events and ticks,
 * and returns a view. `tick` must be called at least twice per `loopLagMs`.
 *
 * Every master runs a detector, because all masters receive the reports. So a new leader knows the age of each host's
 * last report, and restarts the timeout only for hosts whose reports it may have missed. Restarting all timeouts would
 * let every change of leader delay a repair.
 *
 * Invariants:
 * - Time in which this master cannot receive reports never counts as silence of a host. That is the case while its
 *   connection to NATS (the "bus") is lost, the probe messages that it sends to itself do not come back, or its event
 *   loop is stalled.
 * - A silent host is Down only if its peers cannot reach it either.
 * - Nothing is planned during a new leader's warm-up (its initial wait for reports), when missing reports would look
 *   like failures.
 * - Nothing is planned in a large outage, when so many hosts are silent that this master is probably the one that is
 *   cut off.
 */

import type { ErrorCode } from "../../shared/errors.js";
import type { NodeHostInfo } from "../../shared/types/host-report.js";
import type { HostId } from "../../shared/types/ids.js";
import { recordUnreachable, updateFailingHosts } from "./failing.js";
import { explainHostState } from "./host-reason.js";
import { ListeningClock } from "./listening-clock.js";
import { OutageLimiter } from "./outage-limiter.js";
import { PeerEvidence } from "./peer-evidence.js";
import { SilentMachines } from "./silent-machines.js";
import type { DetectorTiming } from "./timing.js";
import { type ActiveHost, type ReportVerdict, TrackedHost } from "./tracked-host.js";
import type {
  ApiProbeResult,
  DetectorHostView,
  DetectorMode,
  DetectorModeReason,
  DetectorView,
  HostLiveness,
  HostState,
  RegisteredHost,
} from "./types.js";
import { WarmUp } from "./warm-up.js";
import { ZoneOutages } from "./zone-outages.js";

const BRAKE_FRACTION = 0.1;
const PENDING: ApiProbeResult = { kind: "pending" };
const NO_MACHINE = { machine: "", baseMs: Number.NEGATIVE_INFINITY };
const NO_ADDRESSES: ReadonlySet<string> = new Set();

/** Decides from the hosts' reports which hosts are alive, and whether this master may act. */
export class FailureDetector {
  readonly #timing: DetectorTiming;
  readonly #clock: ListeningClock;
  readonly #outage: OutageLimiter;
  readonly #zones: ZoneOutages;
  readonly #warmUp: WarmUp;
  readonly #peers: PeerEvidence;
  readonly #hosts = new Map<HostId, TrackedHost>();
  #linked = false;
  #linkLostMs: number | undefined;
  #probeMs: number;
  /**
   * The effective time (listening-clock.ts) at which this master's last probe message to itself came back. Since then, the master
   * may have been cut off from NATS without knowing it yet.
   */
  #hearingMs = 0;
  /** The effective time until which this master makes no changes after a reconnect to NATS. It only observes. */
  #quietUntilMs = -1;
  #leading = false;
  #outageLevel: "none" | "brake" | "observe" = "none";
  /** The silent hosts that count towards a large outage, because they are still expected to report. */
  #awaited: readonly HostId[] = [];
  #failingAlike: readonly HostId[] = [];
  #downs = 0;
  /** The value of a silent host's `apiProbe` until the probe of its API port has a result. */
  #unasked: ApiProbeResult | undefined;

  constructor(timing: DetectorTiming, nowMs: number) {
    this.#timing = timing;
    this.#clock = new ListeningClock(timing.loopLagMs, nowMs);
    this.#outage = new OutageLimiter(timing);
    this.#zones = new ZoneOutages(timing.zoneHoldMs);
    this.#warmUp = new WarmUp(timing, this.#clock, this.#hosts);
    this.#peers = new PeerEvidence(timing, this.#clock, this.#hosts);
    this.#probeMs = nowMs;
  }

  /** Must be called when the registry changes, and when a maintenance ends. */
  setHosts(hosts: Iterable<RegisteredHost>): void {
    const seen = new Set<HostId>();
    let newlyLost = false;
    for (const host of hosts) {
      seen.add(host.hostId);
      const tracked = this.#track(host.hostId);
      const wasSilent = tracked.silentSinceMs !== undefined;
      newlyLost ||= host.acknowledged && tracked.registered?.acknowledged === false;
      newlyLost ||= host.removed && tracked.registered?.removed === false && wasSilent;
      tracked.setMaintenance(host.maintenance, this.#clock.nowMs);
      tracked.registered = host;
    }
    // Repairs stop during a large outage. Some silent hosts were just recorded as lost or removed, so they no longer
    // count towards one. End the outage now; the next tick starts it again if too many other hosts are still silent.
    if (newlyLost) this.#outage.end();
    for (const tracked of this.#hosts.values()) {
      if (!seen.has(tracked.hostId)) tracked.registered = undefined;
    }
  }

  /**
   * Tells the detector which hosts are in maintenance. A follower master calls this method instead of `setHosts`.
   * Without the call, the follower would record a host's restarts and outages during a maintenance as failures, and
   * hold them against the host once it leads.
   */
  setMaintenances(hosts: Iterable<RegisteredHost>): void {
    for (const { hostId, maintenance } of hosts)
      this.#hosts.get(hostId)?.setMaintenance(maintenance, this.#clock.nowMs);
  }

  /**
   * Records that `shardsLed` of all `shards` have a known leader in current reports. This helps to decide when a new
   * leading master's initial wait for reports (its warm-up) ends. It ends only when both of these hold, unless
   * `warmUpCapMs` has passed or `endWarmUp` is called:
   * - Most shards have a known leader.
   * - Most hosts have reported, or only one machine is missing.
   *
   * `knowsHosts` is true if the registry contains every host that may have a replica. Only then can the master tell who
   * has yet to report, and end the warm-up before `warmUpMs` has passed. It is false for masters that were restored
   * from a backup.
   */
  onCoverage(shardsLed: number, shards: number, knowsHosts = false): void {
    this.#warmUp.onCoverage(shardsLed, shards, knowsHosts);
  }

  /**
   * Checks a host's report, and records it if it is accepted. Only accepted reports may enter the report store. `nowMs`
   * is the time at which the report reached this process, because the host's own clock may be wrong.
   */
  onReport(info: NodeHostInfo, nowMs: number): ReportVerdict {
    this.#advance(nowMs);
    const host = this.#track(info.hostId);
    const { verdict, why } = host.judge(info, host.isFresh(this.#clock.nowMs));
    if (verdict === "stale" || verdict === "cloned") {
      host.identityConflictUntilMs = this.#clock.nowMs + this.#timing.disconnectedMs;
      host.identityConflict = why;
    }
    if (verdict !== "accepted") return verdict;
    host.hear(info, this.#clock.nowMs, this.#clock.gaps);
    for (const peer of info.silentPeers) {
      const target = this.#hosts.get(peer.target);
      if (target !== undefined) recordUnreachable(host, target, peer, this.#clock.nowMs);
    }
    if (this.#leading) this.#warmUp.onReport(info.hostId);
    return verdict;
  }

  /** Returns the error to send to a host whose report was stale or cloned. Call it directly after `onReport`. */
  refusalOf(hostId: HostId, verdict: ReportVerdict): { readonly code: ErrorCode; readonly detail: string } | undefined {
    if (verdict !== "stale" && verdict !== "cloned") return undefined;
    const code = verdict === "stale" ? "DL_ERR_DATA_STALE" : "DL_ERR_HOST_CLONED";
    return {
      code,
      detail: `the masters do not trust this directory: ${this.#hosts.get(hostId)?.identityConflict ?? ""}`,
    };
  }

  /**
   * Announces that the API ports of silent hosts will be probed. From now on, a silent host's probe counts as pending
   * until `onApiProbe` delivers the result.
   */
  expectApiProbes(): void {
    this.#unasked = PENDING;
  }

  /** Records the result of probing a silent host's API port. Returns false if the host has reported meanwhile. */
  onApiProbe(hostId: HostId, apiProbe: ApiProbeResult): boolean {
    const host = this.#hosts.get(hostId);
    if (host === undefined || host.isFresh(this.#clock.nowMs)) return false;
    host.apiProbe = apiProbe;
    return true;
  }

  get reportIntervalMs(): number {
    return this.#timing.reportIntervalMs;
  }

  /**
   * Returns how long this master has been hearing from at most one machine. For example, if machine A reported 1 s ago,
   * B 20 s ago and C 30 s ago, the result is 20 s. If that lasts too long, the caller switches to another NATS server.
   *
   * If the deployment has only one machine, the result is the time since the last report. Hosts that are not expected
   * to report do not count.
   */
  aloneMs(): number {
    let [latest, second] = [NO_MACHINE, NO_MACHINE];
    for (const { hostId, registered, machine: reported, baseMs, stopping } of this.#hosts.values()) {
      if (stopping || registered?.removed || registered?.acknowledged || registered?.maintenance) continue;
      const machine = registered?.machine || reported || hostId;
      if (baseMs > latest.baseMs)
        [latest, second] = [{ machine, baseMs }, machine === latest.machine ? second : latest];
      else if (baseMs > second.baseMs && machine !== latest.machine) second = { machine, baseMs };
    }
    if (latest === NO_MACHINE) return 0;
    return this.#clock.nowMs - (second === NO_MACHINE ? latest : second).baseMs;
  }

  /** True if the registry says that the host was removed. */
  isRemoved(hostId: HostId): boolean {
    return this.#hosts.get(hostId)?.registered?.removed === true;
  }

  /** Must be called when this master's connection to NATS is lost or restored. */
  onLink(connected: boolean, nowMs: number): void {
    this.#advance(nowMs);
    if (connected === this.#linked) return;
    this.#linked = connected;
    if (connected) this.#probeMs = nowMs;
    else this.#linkLostMs = nowMs;
    this.#listen(nowMs);
  }

  /** Must be called when a probe message that this master sent to itself over NATS has come back. */
  onProbe(nowMs: number): void {
    this.#advance(nowMs);
    this.#probeMs = nowMs;
    this.#listen(nowMs);
    this.#hearingMs = this.#clock.nowMs;
  }

  /** Records that the event loop was blocked for `gapMs`, up to `nowMs`. */
  onStall(gapMs: number, nowMs: number): void {
    this.#clock.exclude(gapMs);
    this.#advance(nowMs);
  }

  /** Returns the number of interruptions so far in which this master could not receive reports. */
  gapsUntil(nowMs: number): number {
    this.#advance(nowMs);
    return this.#clock.gaps;
  }

  /**
   * True while this master can receive reports: it is connected to NATS, and the probe messages that it sends to itself
   * come back.
   */
  get hears(): boolean {
    return this.#clock.running;
  }

  /** Number of times a host was declared Down. */
  get downs(): number {
    return this.#downs;
  }

  onLeadership(isLeader: boolean, nowMs: number): void {
    this.#advance(nowMs);
    if (isLeader && !this.#leading) {
      this.#warmUp.begin();
      this.#outage.end();
      this.#zones.reset();
      for (const host of this.#hosts.values()) host.apiProbe = undefined;
      // The effective clock is interrupted whenever this master cannot receive reports, and a report may have been
      // missed then. So restart the timeout of each host that has not reported since the last interruption.
      for (const host of this.#hosts.values()) {
        if (!host.heard || host.gaps !== this.#clock.gaps) this.#restartTtl(host);
      }
    }
    this.#leading = isLeader;
  }

  /**
   * Ends this leader's wait for reports (the warm-up) early. The caller must know that every host that can report has
   * done so.
   */
  endWarmUp(): void {
    if (this.#leading) this.#warmUp.end();
  }

  get isWarmingUp(): boolean {
    return this.#leading && !this.#warmUp.isOver;
  }

  tick(nowMs: number): void {
    this.#advance(nowMs);
    this.#listen(nowMs);
    this.#evaluate();
  }

  view(): DetectorView {
    this.#peers.invalidate();
    const nowMs = this.#clock.nowMs;
    const hosts = new Map<HostId, DetectorHostView>();
    for (const host of this.#hosts.values()) hosts.set(host.hostId, this.#hostView(host));
    const { mode, reasons } = this.#mode();
    const connected = this.#leading && this.#clock.running;
    const mayPlan = mode === "normal" || mode === "braked";
    // `mayRestart` does not depend on `mode`: restarting a replica on its own host is always safe, so a large outage
    // does not prevent it.
    const isNew = this.#warmUp.isLeaderNew;
    const mayRestart = connected && (this.#warmUp.isOver || !isNew) && nowMs >= this.#quietUntilMs;
    const repairFraction = mode === "normal" ? 1 : mode === "braked" ? BRAKE_FRACTION : 0;
    const view = { effectiveMs: nowMs, mode, reasons, connected, isNew, mayRestart, mayPlan, repairFraction, hosts };
    return this.#failingAlike.length === 0 ? view : { failingAlike: this.#failingAlike, ...view };
  }

  #track(hostId: HostId): TrackedHost {
    return this.#hosts.getOrInsertComputed(
      hostId,
      () => new TrackedHost(hostId, this.#timing, this.#clock.nowMs, this.#clock.gaps),
    );
  }

  #advance(nowMs: number): void {
    const stalledMs = this.#clock.advance(nowMs);
    // Probe messages could not be processed during the stall, so restart their timeout.
    if (stalledMs > 0) this.#probeMs = nowMs;
  }

  /** Starts or stops the effective clock, which runs only while this master can receive reports. */
  #listen(nowMs: number): void {
    const listening = this.#linked && nowMs - this.#probeMs <= this.#timing.probeTimeoutMs;
    if (listening === this.#clock.running) return;
    this.#clock.setRunning(listening);
    if (!listening) {
      this.#linkLostMs ??= nowMs;
      return;
    }
    const gapMs = nowMs - (this.#linkLostMs ?? nowMs);
    this.#linkLostMs = undefined;
    if (gapMs > this.#timing.linkGapMs) this.#quietUntilMs = this.#clock.nowMs + this.#timing.reconnectQuietMs;
    // Reports were lost while this master could not receive them, so every host gets a full timeout again.
    for (const host of this.#hosts.values()) this.#restartTtl(host);
  }

  #isReporting(host: TrackedHost): boolean {
    return host.reporting && this.#hearingMs - host.baseMs <= this.#timing.disconnectedMs;
  }

  #restartTtl(host: TrackedHost): void {
    host.reporting = this.#isReporting(host);
    host.restartTtl(this.#clock.nowMs, this.#clock.gaps);
  }

  #evaluate(): void {
    this.#peers.invalidate();
    this.#peers.updateIsolation(this.#leading);
    this.#failingAlike = updateFailingHosts([...this.#hosts.values()], this.#timing, this.#clock.nowMs);
    // `taken` has the addresses from which hosts are reporting. If another host reports from a silent host's address,
    // the silent host will never report again, so it need not be waited for. `taken` matters only during the warm-up or
    // a large outage.
    const taken = this.#warmUp.isOver && !this.#outage.observing ? NO_ADDRESSES : this.#warmUp.reportingAddresses();
    const active = this.#updateHosts();
    const expected = active.filter(isExpected);
    this.#updateZones(active);
    if (this.#leading) this.#warmUp.update(expected, taken);
    this.#updateOutage(expected, taken);
  }

  /** Updates the state of every host. Returns the registered hosts that are neither removed nor in maintenance. */
  #updateHosts(): ActiveHost[] {
    const active: ActiveHost[] = [];
    for (const host of this.#hosts.values()) {
      const liveness = this.#liveness(host);
      const isSilent = liveness === "disconnected" || liveness === "down";
      if (isSilent) host.silentSinceMs ??= this.#clock.nowMs;
      this.#settle(host, liveness);
      const { registered } = host;
      if (registered === undefined || registered.removed || registered.maintenance) continue;
      host.longSilent ||= this.#isSilentForLong(host);
      active.push({ host, registered, isSilent });
    }
    return active;
  }

  #updateZones(active: readonly ActiveHost[]): void {
    const zones = new Map<string, SilentMachines>();
    for (const { host, registered, isSilent } of active) {
      if (registered.zone === "" || registered.acknowledged) continue;
      // Skip silent hosts without replicas. Otherwise a host that was replaced long ago would make the next failure in
      // its zone look like a zone outage.
      if (registered.empty === true && (isSilent || !host.heard)) continue;
      zones.getOrInsertComputed(registered.zone, () => new SilentMachines()).add(registered.machine, isSilent);
    }
    this.#zones.update(zones, this.#clock.nowMs);
  }

  #updateOutage(expected: readonly ActiveHost[], taken: ReadonlySet<string>): void {
    const tally = new SilentMachines();
    for (const { registered, isSilent } of expected) tally.add(registered.machine, isSilent);
    const awaited = expected.filter(({ isSilent }) => isSilent);
    this.#awaited = awaited.map(({ host }) => host.hostId);
    const areReplaced = awaited.every(({ registered }) => taken.has(registered.raftAddress));
    const level = this.#outage.update(tally, this.#clock.nowMs, areReplaced);
    this.#outageLevel = level === "ended" ? "none" : level;
    if (level !== "ended") return;
    // The outage is over, but the last silent hosts may be just about to return. Restart their timeouts, or their
    // replicas would be replaced immediately.
    for (const host of this.#hosts.values()) if (!host.isFresh(this.#clock.nowMs)) this.#restartTtl(host);
  }

  #isSilentForLong(host: TrackedHost): boolean {
    const sinceMs = host.silentSinceMs;
    return (
      !this.#outage.observing && sinceMs !== undefined && this.#clock.nowMs - sinceMs > this.#timing.outageWindowMs
    );
  }

  #liveness(host: TrackedHost): HostLiveness {
    const liveness = host.liveness(this.#clock.nowMs, () => this.#peers.isUnreachable(host));
    // While the masters wait for a failed zone to return (zone-outages.ts), its hosts do not count as down.
    //
    // There is no such exception for hosts that keep crashing for a common cause (`#failingAlike`), although the
    // masters suspend repairs for them too. Those hosts come back after each crash, so one that stays silent for
    // `downMs` is really dead.
    return liveness === "down" && this.#isZoneHeld(host) ? "disconnected" : liveness;
  }

  #isZoneHeld({ registered }: TrackedHost): boolean {
    return this.#zones.holds(registered?.zone ?? "", this.#clock.nowMs);
  }

  /**
   * True if the host's zone has failed (zone-outages.ts), or if the host fails in the same way as many others (failing.ts).
   * The detector does not report such a host as failing, so its replicas stay in place.
   */
  #isHeld(host: TrackedHost): boolean {
    return this.#isZoneHeld(host) || this.#failingAlike.includes(host.hostId);
  }

  #settle(host: TrackedHost, liveness: HostLiveness): void {
    const state = this.#stateOf(host, liveness);
    if (state === host.state) return;
    host.state = state;
    host.sinceMs = this.#clock.nowMs;
    if (state === "Down") this.#downs += 1;
  }

  #stateOf(host: TrackedHost, liveness: HostLiveness): HostState {
    if (host.registered?.removed === true) return "Removed";
    if (host.registered?.maintenance === true) return "Maintenance";
    const nowMs = this.#clock.nowMs;
    const identityConflict = nowMs < host.identityConflictUntilMs;
    if (identityConflict && !host.isFresh(this.#clock.nowMs)) return "Refused";
    if (liveness === "unknown") return "Unknown";
    if (liveness === "disconnected") return "Disconnected";
    if (liveness === "down") return "Down";
    const registered = host.registered?.dataSetId;
    if (registered !== undefined && host.dataSetId !== registered) return "Wiped";
    if (host.directoryFault !== "") return "Refused";
    if (identityConflict) return "Cloned";
    if (host.stopping) return "Stopping";
    if (host.isAvoided(nowMs) && host.isolation === "") return "Failing";
    if (liveness === "suspect" || nowMs < host.coolUntilMs) return "Suspect";
    if (host.isolation !== "") return "Isolated";
    return nowMs < host.restartedUntilMs ? "Restarted" : "Up";
  }

  #hostView(host: TrackedHost): DetectorHostView {
    const liveness = this.#liveness(host);
    this.#settle(host, liveness);
    const ageMs = this.#clock.nowMs - host.baseMs;
    const unreachableForPeers = liveness === "down" || (liveness === "disconnected" && this.#peers.isUnreachable(host));
    const { hostId, state, sinceMs, incarnation, dataSetId } = host;
    const fresh = host.isFresh(this.#clock.nowMs);
    const apiProbe = fresh || host.registered === undefined ? undefined : (host.apiProbe ?? this.#unasked);
    const [nowMs, { downMs }] = [this.#clock.nowMs, this.#timing];
    const reason = explainHostState(host, { liveness, missed: unreachableForPeers, apiProbe, nowMs, downMs });
    const reached = this.#peers.isReached(hostId);
    const fails = (host.fails(this.#clock.nowMs) || host.isCutOff(this.#clock.nowMs)) && !this.#isHeld(host);
    const isUnsteady = host.failureHistory.isUnsteady(this.#clock.nowMs);
    const crashingSinceMs = host.failureHistory.crashingSinceMs(this.#clock.nowMs);
    const lastCrashMs = crashingSinceMs === undefined ? undefined : host.failureHistory.lastCrashMs;
    const evidence = {
      unreachableForPeers,
      reached,
      reason,
      apiProbe,
      roundTrips: host.roundTrips,
      fails,
      isUnsteady,
      crashingSinceMs,
      lastCrashMs,
      crashedMs: Number.isFinite(host.failureHistory.lastCrashMs) ? host.failureHistory.lastCrashMs : undefined,
      returnedMs: host.returnedMs,
    };
    // Do not report the host as long silent while the masters wait for its failed zone to return, because the host is
    // then still expected back.
    const longSilent = host.longSilent && !this.#isZoneHeld(host);
    const unheard = !fresh && this.#isReporting(host);
    return { hostId, state, liveness, fresh, unheard, longSilent, ageMs, sinceMs, incarnation, dataSetId, ...evidence };
  }

  #mode(): { readonly mode: DetectorMode; readonly reasons: readonly DetectorModeReason[] } {
    if (!this.#leading) return { mode: "standby", reasons: [{ kind: "standby" }] };
    if (!this.#linked) return { mode: "observer", reasons: [{ kind: "deaf", cause: "link" }] };
    if (!this.#clock.running) return { mode: "observer", reasons: [{ kind: "deaf", cause: "probes" }] };
    if (this.#clock.nowMs < this.#quietUntilMs) return { mode: "observer", reasons: [{ kind: "reconnected" }] };
    if (!this.#warmUp.isOver) return { mode: "warming", reasons: [{ kind: "warmUp" }] };
    const alike: DetectorModeReason[] =
      this.#failingAlike.length === 0 ? [] : [{ kind: "failingAlike", hostIds: this.#failingAlike }];
    if (this.#outageLevel === "observe") return { mode: "observer", reasons: [this.#outageReason(), ...alike] };
    const holds = [...this.#zones.reasons(this.#clock.nowMs), ...alike];
    if (this.#outageLevel === "brake") return { mode: "braked", reasons: [{ kind: "braked" }, ...holds] };
    return { mode: "normal", reasons: holds };
  }

  #outageReason(): DetectorModeReason {
    const awaited = this.#awaited;
    const answers = (hostId: HostId): boolean => this.#hosts.get(hostId)?.apiProbe?.kind === "answered";
    return { kind: "outage", gone: awaited.filter((hostId) => !answers(hostId)), running: awaited.filter(answers) };
  }
}

/**
 * True if the host counts in the warm-up and outage rules. It is false for a silent host that is not expected back. If
 * such hosts counted, hosts that died one by one over months would add up to a large outage, and stop all repairs.
 */
function isExpected({ host, registered, isSilent }: ActiveHost): boolean {
  const isReporting = host.heard && !isSilent;
  return isReporting || !(host.longSilent || registered.acknowledged || registered.empty === true);
}
