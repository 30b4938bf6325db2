/** Finds the hosts that nobody waits for any more, because their machine came back with an empty disk and a new host id. */
import type { HostId } from "../../shared/types/ids.js";
import type { PlanView } from "./types.js";

/**
 * By host that is silent and has no members: the host that reports from its Raft address now. A new leading master
 * never finds such a host Down, because no leader misses it, so Disconnected counts too.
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
