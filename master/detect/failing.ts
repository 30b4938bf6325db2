/**
 * Judges hosts by their crashes and outages (failure-history.ts). A host that keeps crashing, freezing or losing its
 * links is failing: it gets no leaders, and its replicas are replaced.
 *
 * Invariants: silence on NATS is not a failure, and neither is an announced stop or a maintenance. While many hosts
 * fail in the same way, the cause is a release, a command or the network, and moving replicas would only spread it.
 * During that time no host is marked as failing. The failures from that time cannot mark a host as failing later.
 */
import type { SilentPeer } from "../../shared/types/control.js";
import type { HostId } from "../../shared/types/ids.js";
import type { TrackedHost } from "./host.js";
import { SilentMachineCounter } from "./machines.js";
import { isWidespreadFailure } from "./outage.js";
import type { DetectorTiming } from "./timing.js";

/** Records that the leaders on `reporter` have not heard from `target`. */
export function recordUnreachable(reporter: TrackedHost, target: TrackedHost, peer: SilentPeer, nowMs: number): void {
  const fromMs = Math.max(nowMs - peer.silentMs, target.expectedFromMs);
  if (target.stopping || target.inMaintenance || fromMs >= nowMs) return;
  const hasReported = target.reportedMs - fromMs > peer.silentMs / 2;
  // Ignore the silence if the target has reported to the masters during it, and accepts connections. The target host is
  // working then, and only its replica is not running.
  if (peer.unreachable !== true && hasReported) return;
  target.missedBy.set(reporter.hostId, nowMs);
  // Ignore an avoided reporter's complaints about healthy hosts. A host is avoided if it gets no replicas because of
  // its failures. Such a reporter may still have a broken link, and be unable to reach other hosts. Once its replicas
  // have left, no leader on another host notices the broken link.
  if (hasReported && reporter.isAvoided(nowMs) && !target.isAvoided(nowMs) && target.isolation === "") return;
  if (!isWorse(reporter, target, nowMs)) target.failureHistory.recordUnreachable(fromMs, nowMs, target.reportedMs);
}

/**
 * True if the reporter, and not the target, is to blame. When a link is broken, each end reports the other as
 * unreachable. The end that more hosts complain about is at fault. In a tie the same end is always blamed, so that one
 * broken link costs only one host. A reporter that is known to be cut off is to blame even if nobody complains about
 * it, because such a host complains about everybody. That rule does not apply if the target is cut off or failing too.
 */
function isWorse(reporter: TrackedHost, target: TrackedHost, nowMs: number): boolean {
  const isSuspect = (host: TrackedHost): boolean => host.fails(nowMs) || host.isolation !== "";
  if (isSuspect(reporter) && !isSuspect(target)) return true;
  const own = reporter.reportedBy(nowMs);
  if (!own.includes(target.hostId)) return false;
  const more = own.length - target.reportedBy(nowMs).length;
  return more === 0 ? reporter.hostId > target.hostId : more > 0;
}

/**
 * Updates which hosts are failing. If many hosts fail in the same way, marks no host as failing, and returns the ids of
 * the affected hosts instead.
 */
export function updateFailingHosts(
  hosts: readonly TrackedHost[],
  timing: DetectorTiming,
  nowMs: number,
): readonly HostId[] {
  const troubled = hosts.filter(
    ({ failureHistory, isolation }) => nowMs - failureHistory.lastMs <= timing.steadyMs || isolation !== "",
  );
  if (troubled.length === 0) return [];
  const members = troubled.filter(({ registered }) => registered?.removed !== true);
  // A host that dies can be marked as isolated just before it is found silent. Such a host is dead, not cut off from
  // its peers. So a host counts as cut off only while it still reports to the masters.
  const unsteady = members.filter(
    (host) => host.failureHistory.isUnsteady(nowMs) || (host.isCutOff(nowMs) && isStillReporting(host)),
  );
  if (areMany(hosts, unsteady)) {
    for (const host of unsteady) host.excuse(nowMs);
    return unsteady.map(({ hostId }) => hostId);
  }
  // The hosts of a bad release do not all crash at the same time. So if many hosts have crashed recently, even once,
  // mark no host as failing: they may be about to crash again.
  const crashed = members.filter(({ failureHistory }) => nowMs - failureHistory.lastCrashMs <= timing.steadyMs);
  if (areMany(hosts, crashed)) return [];
  // An isolated host complains that healthy peers are unreachable. Its complaints were recorded before its isolation
  // was known. These complaints alone must not mark a peer as failing.
  const isolated = new Set(troubled.filter(({ isolation }) => isolation !== "").map(({ hostId }) => hostId));
  for (const host of troubled.filter(({ failureHistory }) => failureHistory.isFailing(nowMs))) {
    const reportedBy = isolated.has(host.hostId) || crashed.includes(host) ? [] : host.reportedBy(nowMs);
    if (reportedBy.length === 0 || reportedBy.some((hostId) => !isolated.has(hostId))) host.fail(nowMs);
  }
  return [];
}

function isStillReporting(host: TrackedHost): boolean {
  return host.reporting && host.silentSinceMs === undefined;
}

/**
 * True if so many hosts are in `some` that they probably share a cause. Hosts that are simply dead are handled by the
 * outage rule (outage.ts), and count neither as affected nor as healthy.
 */
function areMany(hosts: readonly TrackedHost[], some: readonly TrackedHost[]): boolean {
  if (some.length < 2) return false;
  const affected = new Set(some);
  const tally = new SilentMachineCounter();
  for (const host of hosts) {
    const isCounted = isStillReporting(host) && host.registered?.removed !== true;
    if (affected.has(host) || isCounted) tally.add(host.machine, affected.has(host));
  }
  return isWidespreadFailure(tally);
}
