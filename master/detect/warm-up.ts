/**
 * The warm-up is a new leading master's initial wait for reports. Nothing is planned during it, because missing reports
 * would look like failures.
 */
import type { HostId } from "../../shared/types/ids.js";
import type { ListeningClock } from "./listening-clock.js";
import { SilentMachines } from "./silent-machines.js";
import type { DetectorTiming } from "./timing.js";
import type { ActiveHost, TrackedHost } from "./tracked-host.js";

/**
 * The fraction of the hosts that must have reported, and of the shards that must have a leader, before the warm-up can
 * end early. It is below 1, so that a few dead hosts or leaderless shards do not delay all repairs.
 */
const KNOWN_PART = 0.9;
const NO_COVERAGE = { led: 0, shards: 0, knowsHosts: false };

/** Decides when the warm-up of a leading master ends. */
export class WarmUp {
  readonly #timing: DetectorTiming;
  readonly #clock: ListeningClock;
  readonly #hosts: ReadonlyMap<HostId, TrackedHost>;
  #leadSinceMs = 0;
  #warm = false;
  #coverage = NO_COVERAGE;
  /** Hosts that have reported during this leader's warm-up, which is its initial wait for reports. */
  readonly #reported = new Set<HostId>();

  constructor(timing: DetectorTiming, clock: ListeningClock, hosts: ReadonlyMap<HostId, TrackedHost>) {
    this.#timing = timing;
    this.#clock = clock;
    this.#hosts = hosts;
  }

  get isOver(): boolean {
    return this.#warm;
  }

  /** True during the first `warmUpMs` of a leadership, even if the warm-up is over. */
  get isLeaderNew(): boolean {
    return this.#clock.nowMs - this.#leadSinceMs < this.#timing.warmUpMs;
  }

  begin(): void {
    this.#leadSinceMs = this.#clock.nowMs;
    this.#warm = false;
    this.#coverage = NO_COVERAGE;
    this.#reported.clear();
  }

  /** See `FailureDetector.endWarmUp`. */
  end(): void {
    this.#warm = true;
    this.#leadSinceMs = Math.min(this.#leadSinceMs, this.#clock.nowMs - this.#timing.warmUpMs);
  }

  /** See `FailureDetector.onCoverage`. */
  onCoverage(led: number, shards: number, knowsHosts: boolean): void {
    this.#coverage = { led, shards, knowsHosts };
  }

  onReport(hostId: HostId): void {
    if (!this.#warm) this.#reported.add(hostId);
  }

  /** On the leader: ends the warm-up if it is due. `taken` is the result of `reportingAddresses`. */
  update(expected: readonly ActiveHost[], taken: ReadonlySet<string>): void {
    if (this.#warm) return;
    let known = 0;
    const unreported = new SilentMachines();
    for (const { host, registered } of expected) {
      const isReplaced = taken.has(registered.raftAddress);
      if (host.heard || isReplaced) known += 1;
      unreported.add(registered.machine, !this.#hasReported(host) && !isReplaced);
    }
    this.#warm = this.#isWarm(known >= expected.length * KNOWN_PART, unreported, taken);
  }

  #isWarm(areMostKnown: boolean, unreported: SilentMachines, taken: ReadonlySet<string>): boolean {
    const passedMs = this.#clock.nowMs - this.#leadSinceMs;
    if (passedMs >= this.#timing.warmUpCapMs) return true;
    const { led, shards, knowsHosts } = this.#coverage;
    if (led < shards * KNOWN_PART) return false;
    // Once the warm-up (a new leading master's wait for reports) has lasted long enough, it ends even if one machine is
    // still missing. Often that machine ran the previous leader and has failed, so its report would never come. The
    // machine still gets a full timeout before its replicas are replaced.
    //
    // The exception is a deployment of only two machines. There the warm-up does wait for the missing machine, because
    // losing one of two is a large outage.
    const lacksOneMachine = unreported.silent <= 1 && unreported.silent < unreported.hosts / 2;
    if (passedMs >= this.#timing.warmUpMs) return areMostKnown || lacksOneMachine;
    return knowsHosts && (this.#haveAllReported(taken) || (lacksOneMachine && passedMs >= this.#timing.suspectMs));
  }

  /**
   * True if the warm-up (a new leader's wait for reports) has no report left to wait for. A silent host is waited for
   * even if its silence is expected, as in a maintenance. A host without members is skipped in two cases: it has been
   * silent for a long time, or another host now reports from its address.
   */
  #haveAllReported(taken: ReadonlySet<string>): boolean {
    for (const host of this.#hosts.values()) {
      const { registered } = host;
      if (registered === undefined || registered.removed || this.#hasReported(host)) continue;
      if (registered.empty !== true || !(host.longSilent || taken.has(registered.raftAddress))) return false;
    }
    return true;
  }

  #hasReported(host: TrackedHost): boolean {
    return (this.#warm || this.#reported.has(host.hostId)) && host.isFresh(this.#clock.nowMs);
  }

  /** The Raft addresses of the hosts that are reporting. */
  reportingAddresses(): ReadonlySet<string> {
    const reporting = [...this.#hosts.values()].filter((host) => this.#hasReported(host));
    return new Set(reporting.flatMap(({ registered }) => registered?.raftAddress ?? []));
  }
}
