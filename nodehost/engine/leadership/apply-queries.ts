/** The messages with which replicas ask each other for their progress in applying entries. */
import { type ApplyQueryMessage, HostMessageType } from "../../../shared/raft/message.js";
import type { ReplicaId } from "../../../shared/types/ids.js";
import type { Replica, ReplicaEngineDeps } from "../replica/replica.js";

/** Asks the other voters for their progress. The caller flushes the transport. */
export function askVoters(replica: Replica, { transport }: Pick<ReplicaEngineDeps, "transport">): void {
  for (const [to, target] of replica.raft.membership.voters) {
    if (to === replica.replicaId) continue;
    // Two followers may have no connection yet. Skip such a voter, and let `beat` connect to it for the next query.
    if (transport.peerAt?.(target) === undefined) transport.beat(target);
    else transport.send(target, { ...applyHeaderOf(replica, to), type: HostMessageType.ApplyQuery });
  }
}

/** The fields that a query and its answer have in common. */
export function applyHeaderOf({ shardId, replicaId, raft }: Replica, to: ReplicaId): Omit<ApplyQueryMessage, "type"> {
  return { shardId, from: replicaId, to, term: raft.term, lineage: raft.membership.lineage };
}
