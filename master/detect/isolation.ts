/**
 * Detects isolated hosts. Such a host reports to the masters, but its peers cannot reach it, for example because of a
 * wrong certificate or a firewall. A replica on that host could not take part in its shard, so no replica may be placed
 * there.
 *
 * A host is isolated if most of its peers cannot reach it, or if it cannot reach most of them. A broken connection
 * counts as a failure for both ends. So the host with the most failures is judged first. If it is isolated, its failed
 * connections no longer count against its peers.
 */

import { pluralize } from "../../shared/text/count.js";
import type { HostId } from "../../shared/types/ids.js";

/** Connection attempts from one host to another. */
export interface PeerConnectionAttempt {
  readonly from: HostId;
  readonly to: HostId;
  readonly connected: boolean;
  /**
   * True if the attempt has been failing for at least `reachMs`, and both hosts have been reporting steadily for that
   * long. Only then does it count as a failure.
   */
  readonly failed: boolean;
  readonly why: string;
}

/** Which hosts can be reached by other hosts, as derived from all reported connection attempts. */
export interface PeerConnectivity {
  /** Maps each isolated host to the reason why it is isolated. */
  readonly isolated: ReadonlyMap<HostId, string>;
  /**
   * A host is in this set if all its outgoing connection attempts, or all its incoming ones, have been unsuccessful so
   * far.
   */
  readonly unreached: ReadonlySet<HostId>;
  /** Hosts that at least one peer can reach. */
  readonly reached: ReadonlySet<HostId>;
}

interface Tally {
  readonly calls: number;
  readonly failedCalls: number;
  readonly called: number;
  readonly failedCalled: number;
}

/** Derives from the hosts' connection attempts which hosts are isolated, and which can be reached. */
export function analyzePeerConnectivity(attempts: readonly PeerConnectionAttempt[]): PeerConnectivity {
  return {
    isolated: isolatedHosts(attempts.filter((a) => a.connected || a.failed)),
    unreached: unreachedHosts(attempts),
    reached: new Set(attempts.filter((a) => a.connected).map((a) => a.to)),
  };
}

function unreachedHosts(attempts: readonly PeerConnectionAttempt[]): ReadonlySet<HostId> {
  const calls = new Map<HostId, boolean>();
  const called = new Map<HostId, boolean>();
  for (const { from, to, connected } of attempts) {
    calls.set(from, connected || calls.get(from) === true);
    called.set(to, connected || called.get(to) === true);
  }
  return new Set([...calls, ...called].filter(([, reaches]) => !reaches).map(([hostId]) => hostId));
}

function isolatedHosts(attempts: readonly PeerConnectionAttempt[]): ReadonlyMap<HostId, string> {
  const reasons = new Map<HostId, string>();
  if (!attempts.some((attempt) => attempt.failed)) return reasons;
  const byHost = new Map<HostId, PeerConnectionAttempt[]>();
  for (const attempt of attempts) {
    for (const end of [attempt.from, attempt.to]) {
      byHost.getOrInsert(end, []).push(attempt);
    }
  }
  const isolated = new Set<HostId>();
  const tally = (hostId: HostId): Tally => tallyOf(hostId, byHost.get(hostId) ?? [], isolated);
  const most = Math.max(...[...byHost.keys()].map((hostId) => failuresOf(tally(hostId))));
  // Judge the hosts in descending order of their failure counts. Marking a host as isolated can only lower the counts
  // of its peers. A peer whose count drops is judged in a later round, so a single pass is enough.
  for (let failures = most; failures > 0; failures--) {
    const hosts = [...byHost.keys()].filter(
      (hostId) => !isolated.has(hostId) && failuresOf(tally(hostId)) === failures,
    );
    // Among hosts with equally many failures, the highest id is judged first, so that the result is deterministic.
    for (const hostId of hosts.sort().reverse()) {
      const found = tally(hostId);
      if (failuresOf(found) === failures && isMostlyFailing(found)) isolated.add(hostId);
    }
  }
  for (const hostId of isolated) {
    // Count again: the peers that this host cannot reach may have turned out to be isolated themselves.
    const found = tally(hostId);
    if (isMostlyFailing(found)) reasons.set(hostId, reasonOf(hostId, byHost.get(hostId) ?? [], found));
    else isolated.delete(hostId);
  }
  return reasons;
}

/** Counts the connection attempts from and to this host, but skips a failed attempt if the peer is in `without`. */
function tallyOf(hostId: HostId, own: readonly PeerConnectionAttempt[], without: ReadonlySet<HostId>): Tally {
  const counts = { calls: 0, failedCalls: 0, called: 0, failedCalled: 0 };
  for (const { from, to, failed } of own) {
    if (failed && without.has(from === hostId ? to : from)) continue;
    if (from === hostId) {
      counts.calls += 1;
      counts.failedCalls += Number(failed);
    } else {
      counts.called += 1;
      counts.failedCalled += Number(failed);
    }
  }
  return counts;
}

function isMostlyFailing({ calls, failedCalls, called, failedCalled }: Tally): boolean {
  return 2 * failedCalls > calls || 2 * failedCalled > called;
}

function failuresOf({ failedCalls, failedCalled }: Tally): number {
  return failedCalls + failedCalled;
}

function reasonOf(hostId: HostId, own: readonly PeerConnectionAttempt[], tally: Tally): string {
  const { why = "", from } = own.find((attempt) => attempt.failed && attempt.why !== "") ?? {};
  const { called, failedCalled, calls, failedCalls } = tally;
  const sides = [
    failedCalled === 0 ? "" : `${failedCalled} of ${pluralize(called, "host cannot", "hosts cannot")} reach it`,
    failedCalls === 0 ? "" : `it cannot reach ${failedCalls} of ${pluralize(calls, "host")}`,
  ];
  const said = why === "" ? "" : ` (${from === hostId ? "it" : `host ${from}`} says: ${why})`;
  return `${sides.filter((side) => side !== "").join(", ")}${said}`;
}
