/**
 * Finds the hosts that are not expected back, because their machine has returned with an empty disk and a new host id.
 */
import type { HostId } from "../../../shared/types/ids.js";
import type { PlanView } from "../pass/types.js";

/**
 * Maps each silent host that has no members to the host that now reports from the same Raft address.
 *
 * Both Disconnected and Down hosts count as silent. A host normally becomes Down only when a peer, such as a shard
 * leader, confirms that it cannot reach the host. But no shard leader tries to reach a host without members, so under a
 * new leading master such a host may stay Disconnected forever.
 */
export function findReplacementHosts({ db, detector }: Pick<PlanView, "db" | "detector">): ReadonlyMap<HostId, HostId> {
  const reporting = new Map<string, HostId>();
  const vacated = new Map<HostId, string>();
  for (const { hostId, raftAddress, removed } of db.hosts.values()) {
    const seen = detector.hosts.get(hostId);
    if (removed || seen === undefined) continue;
    const isSilent = seen.liveness === "down" || seen.liveness === "disconnected";
    if (seen.fresh) reporting.set(raftAddress, hostId);
    else if (isSilent && (db.placedCounts.get(hostId) ?? 0) === 0) vacated.set(hostId, raftAddress);
  }
  const successors = new Map<HostId, HostId>();
  for (const [hostId, raftAddress] of vacated) {
    const successor = reporting.get(raftAddress);
    if (successor !== undefined) successors.set(hostId, successor);
  }
  return successors;
}
