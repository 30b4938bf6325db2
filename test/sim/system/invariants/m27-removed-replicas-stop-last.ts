/**
 * M27: the masters do not stop a removed replica while a voter or witness still counts it as a member. If the leader
 * failed then, that member could need the removed replica's vote. Only members that the masters have a report of are
 * judged, and not those whose host has ever crashed, because a replica replays old memberships when it starts.
 */
import { roleOf } from "../../../../shared/types/membership.js";
import { textOfRequest } from "../tap.js";
import type { Invariant, Sight } from "./invariant.js";

export function m27({ system, ledger, fail }: Sight): Invariant {
  const crashed = new Set<number>();
  return {
    onCrash: (number) => void crashed.add(number),
    onRequest: ({ master, request }) => {
      const { shardId, action } = request;
      const [m, leader] = [ledger.newest(shardId), system.leader()];
      if (action.kind !== "stop" || m?.removed.has(action.replicaId) !== true || leader?.number !== master) return;
      const view = leader.master.loop.view();
      if (view?.db.shards.get(shardId)?.tombstone !== false || view.db.quarantines.has(shardId)) return;
      for (const [replicaId, hostId] of [...m.voters, ...m.witnesses]) {
        const isReported = view.reports.replicaOn(hostId, shardId, replicaId)?.fault === "";
        if (!isReported || crashed.has(system.numberOf(hostId))) continue;
        const own = ledger.membershipOn(hostId, shardId);
        if (own?.lineage === m.lineage && roleOf(own, action.replicaId) !== undefined)
          fail(`M27: ${textOfRequest(request)}, although replica ${replicaId} counts it as a member`);
      }
    },
  };
}
