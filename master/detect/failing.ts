/**
 * Judges hosts by their lapses (failure-history.ts). A host that keeps crashing, freezing or losing its links is failing: it gets
 * no leaders, and its replicas are replaced.
 *
 * Invariants: silence on the bus is no lapse, and neither is an announced stop or a maintenance. While many hosts lapse
 * alike, the cause is a release, a command or the network, and moving replicas would only spread it. Then no host is
 * failing, and afterwards each is judged anew.
 */
import type { SilentPeer } from "../../shared/types/control.js";
import type { HostId } from "../../shared/types/ids.js";
import type { TrackedHost } from "./host.js";
import { MachineTally } from "./machines.js";
import { isLargePart } from "./outage.js";
import type { DetectTiming } from "./timing.js";

/** Records that the leaders on `reporter` have not heard from `target`. */
export function recordUnreachable(reporter: TrackedHost, target: TrackedHost, peer: SilentPeer, nowMs: number): void {
  const fromMs = Math.max(nowMs - peer.silentMs, target.expectedFromMs);
  if (target.stopping || target.inMaintenance || fromMs >= nowMs) return;
  const hasReported = target.reportedMs - fromMs > peer.silentMs / 2;
  // The host has reported during this silence, and accepts connections. So only its replica does not run.
  if (peer.unreachable !== true && hasReported) return;
  target.missedBy.set(reporter.hostId, nowMs);
  // Once its replicas have left, nobody misses a host whose link still fails. So its link stays in doubt while it is avoided.
  if (hasReported && reporter.isAvoided(nowMs) && !target.isAvoided(nowMs) && target.isolation === "") return;
  if (!isWorse(reporter, target, nowMs)) target.failureHistory.recordUnreachable(fromMs, nowMs, target.reportedMs);
}

/**
 * Both ends of a broken link miss each other. The one that more hosts miss is at fault, and of two equal ones always the
 * same, so that one link costs one host. A host that is known to be cut off misses everybody, also if nobody needs it.
 */
function isWorse(reporter: TrackedHost, target: TrackedHost, nowMs: number): boolean {
  const isSuspect = (host: TrackedHost): boolean => host.fails(nowMs) || host.isolation !== "";
  if (isSuspect(reporter) && !isSuspect(target)) return true;
  const own = reporter.reportedBy(nowMs);
  if (!own.includes(target.hostId)) return false;
  const more = own.length - target.reportedBy(nowMs).length;
  return more === 0 ? reporter.hostId > target.hostId : more > 0;
}

/** Updates which hosts are failing. Returns the hosts that lapse alike, if they are many. */
export function updateFailingHosts(
  hosts: readonly TrackedHost[],
  timing: DetectTiming,
  nowMs: number,
): readonly HostId[] {
  const troubled = hosts.filter(
    ({ failureHistory, isolation }) => nowMs - failureHistory.lastMs <= timing.steadyMs || isolation !== "",
  );
  if (troubled.length === 0) return [];
  const members = troubled.filter(({ registered }) => registered?.removed !== true);
  const unsteady = members.filter(
    (host) => host.failureHistory.isUnsteady(nowMs) || (host.isCutOff(nowMs) && host.reporting),
  );
  if (areMany(hosts, unsteady)) {
    for (const host of unsteady) host.excuse(nowMs);
    return unsteady.map(({ hostId }) => hostId);
  }
  // The hosts of a bad release do not crash in step. Those that have crashed once may be about to do it again.
  const crashed = members.filter(({ failureHistory }) => nowMs - failureHistory.lastCrashMs <= timing.steadyMs);
  if (areMany(hosts, crashed)) return [];
  // An isolated host was believed until its isolation was known.
  const isolated = new Set(troubled.filter(({ isolation }) => isolation !== "").map(({ hostId }) => hostId));
  for (const host of troubled.filter(({ failureHistory }) => failureHistory.isFailing(nowMs))) {
    const reportedBy = isolated.has(host.hostId) || crashed.includes(host) ? [] : host.reportedBy(nowMs);
    if (reportedBy.length === 0 || reportedBy.some((hostId) => !isolated.has(hostId))) host.fail(nowMs);
  }
  return [];
}

/** Hosts that are simply dead are the matter of the outage rule, and count on neither side. */
function areMany(hosts: readonly TrackedHost[], some: readonly TrackedHost[]): boolean {
  if (some.length < 2) return false;
  const affected = new Set(some);
  const tally = new MachineTally();
  for (const host of hosts) {
    const isCounted = host.silentSinceMs === undefined && host.reporting && host.registered?.removed !== true;
    if (affected.has(host) || isCounted) tally.add(host.machine, affected.has(host));
  }
  return isLargePart(tally);
}
