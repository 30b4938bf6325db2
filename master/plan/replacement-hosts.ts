/**
 * Finds the hosts that are not expected back, because their machine has returned with an empty disk and a new host id.
 */
import type { HostId } from "../../shared/types/ids.js";
import type { PlanView } from "./types.js";

/**
 * Maps each silent host without members to the host that now reports from its Raft address. A silent host counts if it
 * is Disconnected, and not only if it is Down. A new leading master may never find it Down, because the host has no
 * members, so no shard leader tries to reach it.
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
