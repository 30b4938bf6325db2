/**
 * What the hosts report about each other. The failure detector needs this evidence to declare a silent host Down, and
 * to find the hosts that report to the masters although their peers cannot reach them.
 */
import type { HostId, Target } from "../../shared/types/ids.js";
import { hasJustBegunConnecting } from "../../shared/types/report-rows.js";
import { analyzePeerConnectivity, type PeerConnectionAttempt, type PeerConnectivity } from "./isolation.js";
import type { ListeningClock } from "./listening-clock.js";
import type { DetectorTiming } from "./timing.js";
import type { TrackedHost } from "./tracked-host.js";

/** Derives from the current reports which hosts their peers cannot reach. */
export class PeerEvidence {
  readonly #timing: DetectorTiming;
  readonly #clock: ListeningClock;
  readonly #hosts: ReadonlyMap<HostId, TrackedHost>;
  /**
   * The hosts whose incoming connections are all failing, or whose outgoing connections are all failing, according to
   * the current reports (isolation.ts). Updated at each tick.
   */
  #unreached: PeerConnectivity["unreached"] = new Set();
  /** Hosts that their peers cannot reach. Computed on demand, once per evaluation of all hosts. */
  #missed: ReadonlySet<Target> | undefined;

  constructor(timing: DetectorTiming, clock: ListeningClock, hosts: ReadonlyMap<HostId, TrackedHost>) {
    this.#timing = timing;
    this.#clock = clock;
    this.#hosts = hosts;
  }

  /** Must be called before each evaluation of all hosts, because reports may have arrived since the last one. */
  invalidate(): void {
    this.#missed = undefined;
  }

  /** False if all connections to the host, or all connections from it, were failing at the last tick. */
  isReached(hostId: HostId): boolean {
    return !this.#unreached.has(hostId);
  }

  /** True if other hosts that are reporting cannot reach this host (see `#missedTargets`). */
  isUnreachable(host: TrackedHost): boolean {
    this.#missed ??= this.#missedTargets();
    const address = host.registered?.raftAddress;
    return this.#missed.has(host.hostId) || (address !== undefined && this.#missed.has(address));
  }

  /**
   * Returns the unreachable hosts. A host is unreachable if shard leaders do not hear from it, or if every peer's
   * attempts to connect to it fail. The second test is needed for a host without members, because no leader expects
   * messages from such a host.
   */
  #missedTargets(): ReadonlySet<Target> {
    const reporters = [...this.#hosts.values()].filter((host) => host.isFresh(this.#clock.nowMs));
    const answering = new Set<HostId>();
    for (const { contacts } of reporters)
      for (const { hostId, connected } of contacts) if (connected) answering.add(hostId);
    const missed = new Set<Target>(reporters.flatMap(({ missing }) => [...missing]));
    // An isolated host cannot connect to anybody, so its failed attempts prove nothing.
    for (const { contacts } of reporters.filter(({ isolation }) => isolation === "")) {
      for (const { hostId, failingMs } of contacts) {
        if (failingMs >= this.#timing.peerEvidenceMs && !answering.has(hostId)) missed.add(hostId);
      }
    }
    return missed;
  }

  /** Finds the isolated hosts, which report to the masters although their peers cannot reach them. */
  updateIsolation(isLeading: boolean): void {
    const hosts = new Map<HostId, TrackedHost>();
    for (const host of this.#hosts.values()) {
      const { registered } = host;
      // Only the leading master updates `registered`, so on other masters it may be undefined. Those masters must still
      // find the isolated hosts, in order to ignore what an isolated host reports about its peers.
      const isMember = registered === undefined ? !isLeading : !registered.removed;
      if (!isMember || host.stopping || !host.isFresh(this.#clock.nowMs)) continue;
      hosts.set(host.hostId, host);
    }
    const { isolated, reached, unreached } = analyzePeerConnectivity(this.#connectionAttempts(hosts));
    this.#unreached = unreached;
    // An isolated host stays isolated until a peer reaches it. The absence of failed connection attempts is not enough,
    // because it may only mean that no peer is trying to connect.
    for (const host of hosts.values()) {
      const why = isolated.get(host.hostId) ?? (reached.has(host.hostId) ? "" : host.isolation);
      host.setIsolation(why, this.#clock.nowMs);
    }
  }

  #connectionAttempts(hosts: ReadonlyMap<HostId, TrackedHost>): PeerConnectionAttempt[] {
    const attempts: PeerConnectionAttempt[] = [];
    for (const caller of hosts.values()) {
      const from = caller.hostId;
      for (const contact of caller.contacts) {
        const { hostId: to, connected, failingMs, why } = contact;
        const called = hosts.get(to);
        if (called === undefined || hasJustBegunConnecting(contact)) continue;
        const failed = !connected && failingMs >= this.#timing.reachMs && this.#isSteady(caller, called);
        attempts.push({ from, to, connected, failed, why });
      }
    }
    return attempts;
  }

  /**
   * True if all these hosts have been reporting steadily for `reachMs`. Only then does a failing connection between
   * them indicate a current problem. Before that, the failure may date from when one of them was down or still
   * starting.
   */
  #isSteady(...hosts: readonly TrackedHost[]): boolean {
    return hosts.every((host) => this.#clock.nowMs - host.steadySinceMs >= this.#timing.reachMs);
  }
}
