/**
 * Judges hosts by their crashes and outages (failure-history.ts). A host that keeps crashing, freezing or losing its
 * links is failing: it gets no leaders, and its replicas are replaced.
 *
 * Invariants:
 * - Silence on NATS is not a failure, and neither is an announced stop or a maintenance.
 * - While many hosts fail in the same way, no host is marked as failing. The cause is then a release, a command or the
 *   network, and moving replicas would only spread the problem.
 * - Failures from such a period cannot mark a host as failing later.
 */
import type { SilentPeer } from "../../shared/types/host-report.js";
import type { HostId } from "../../shared/types/ids.js";
import { isWidespreadFailure } from "./outage-limiter.js";
import { SilentMachines } from "./silent-machines.js";
import type { DetectorTiming } from "./timing.js";
import type { TrackedHost } from "./tracked-host.js";

/** Records that the leaders on `reporter` have not heard from `target`. */
export function recordUnreachable(reporter: TrackedHost, target: TrackedHost, peer: SilentPeer, nowMs: number): void {
  const fromMs = Math.max(nowMs - peer.silentMs, target.expectedFromMs);
  if (target.stopping || target.inMaintenance || fromMs >= nowMs) return;
  const hasReported = target.reportedMs - fromMs > peer.silentMs / 2;
  // Ignore the silence if the target has reported to the masters during it, and accepts connections. The target host is
  // working then, and only its replica is not running.
  if (peer.unreachable !== true && hasReported) return;
  target.missedBy.set(reporter.hostId, nowMs);
  // Ignore complaints about a healthy target if the reporter is avoided, which means that it gets no replicas because
  // of its own failures. The reporter may still have a broken link. But once its replicas have been moved away, no
  // leader on another host complains about the reporter, so `isWorse` would blame the healthy target.
  if (hasReported && reporter.isAvoided(nowMs) && !target.isAvoided(nowMs) && target.isolation === "") return;
  if (!isWorse(reporter, target, nowMs)) target.failureHistory.recordUnreachable(fromMs, nowMs, target.reportedMs);
}

/**
 * True if the reporter, and not the target, is to blame. When a link is broken, each end reports the other as
 * unreachable. These rules decide, in this order:
 * - If the reporter is known to be isolated or failing, and the target is neither, the reporter is to blame. That holds
 *   even if nobody complains about the reporter, because a host that is cut off complains about everybody.
 * - If the target does not complain about the reporter, the target is to blame.
 * - Otherwise the end that more hosts complain about is to blame.
 * - In a tie the end with the higher host id is to blame, so that one broken link marks only one host as failing.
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
  // An isolated host reports its healthy peers as unreachable. Until its isolation is detected, these complaints are
  // recorded as outages of the peers. So do not mark a host as failing if only isolated hosts complain about it, unless
  // that host is isolated itself or has crashed recently.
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
 * outage rule (outage-limiter.ts), and count neither as affected nor as healthy.
 */
function areMany(hosts: readonly TrackedHost[], some: readonly TrackedHost[]): boolean {
  if (some.length < 2) return false;
  const affected = new Set(some);
  const tally = new SilentMachines();
  for (const host of hosts) {
    const isCounted = isStillReporting(host) && host.registered?.removed !== true;
    if (affected.has(host) || isCounted) tally.add(host.machine, affected.has(host));
  }
  return isWidespreadFailure(tally);
}
