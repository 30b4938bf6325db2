/** Finds the hosts that nobody waits for any more, because their machine came back with an empty disk and a new host id. */
import type { HostId } from "../../shared/types/ids.js";
import type { PlanView } from "./types.js";

/**
 * Maps each silent host without members to the host that now reports from its Raft address. A new leading master may
 * never find such a host Down, because no leader tries to reach it, so Disconnected counts too.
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
