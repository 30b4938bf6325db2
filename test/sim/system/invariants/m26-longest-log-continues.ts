/**
 * M26: a recovery continues from the longest log among the members that the masters hear, whatever membership change
 * that log ends with. So its host never rejects the survivor, which would leave the recovery waiting forever.
 */

import type { HostId, ReplicaId, ShardId } from "../../../../shared/types/ids.js";
import type { LogEnd } from "../../../../shared/types/replica-report.js";
import { textOfRequest } from "../tap.js";
import type { Invariant, Sight } from "./invariant.js";

export function m26({ system, ledger, fail }: Sight): Invariant {
  const logEndOf = (shardId: ShardId, replicaId: ReplicaId, hostId: HostId): LogEnd | undefined => {
    const isHeard = system.silentSince(system.numberOf(hostId)) === undefined;
    if (!isHeard || ledger.stats(hostId, shardId, replicaId) === undefined) return undefined;
    return system.host(hostId)?.getShardInfo(shardId, { skipStateHash: true }).logEnd;
  };
  return {
    onRequest: ({ request }) => {
      const { shardId, action } = request;
      const m = ledger.newest(shardId);
      if (action.kind !== "goOnAlone" || m === undefined || m.lineage > action.lineage) return;
      for (const [replicaId, hostId] of [...m.voters, ...m.nonVotings]) {
        const end = replicaId === action.replicaId ? undefined : logEndOf(shardId, replicaId, hostId);
        if (end !== undefined && (end.term - action.logEnd.term || end.index - action.logEnd.index) > 0)
          fail(`M26: ${textOfRequest(request)}, although replica ${replicaId} has a longer log`);
      }
    },
    onResult: ({ given: [request], result }) => {
      if (request?.action.kind === "goOnAlone" && result.code === "DL_ERR_REJECTED")
        fail(`M26: ${textOfRequest(request)} is rejected: ${result.detail}`);
    },
  };
}
