/**
 * M24: the host of a running voter or witness has stored the address of every member that joined no later than that
 * replica. So of any two members, at least one can reach the other without the masters, and any majority can meet.
 */
import { membersOf } from "../../../../shared/types/membership.js";
import type { Invariant, Sight } from "./invariant.js";

export const ADDRESS_FILE = "/data/addresses.json";

export function m24({ system, ledger, fail }: Sight): Invariant {
  /** By shard: for each replica, the first membership in which it was seen. */
  const joinedAt = new Map<number, Map<number, number>>();
  const isRemoved = (hostId: string): boolean =>
    [...system.masters.values()].some(({ store }) => store.view().hosts.get(hostId)?.removed === true);
  const check = (shardId: number): void => {
    const now = ledger.newest(shardId);
    if (now === undefined) return;
    const joined = joinedAt.get(shardId) ?? new Map<number, number>();
    joinedAt.set(shardId, joined);
    for (const [id] of membersOf(now)) if (!joined.has(id)) joined.set(id, now.configChangeIndex);
    for (const [replicaId, hostId] of [...now.voters, ...now.witnesses]) {
      if (ledger.stats(hostId, shardId, replicaId) === undefined) continue;
      const { disk, number } = system.cluster.machine(system.numberOf(hostId));
      const stored = Buffer.from(disk.peek(ADDRESS_FILE) ?? []);
      for (const [id, peer] of membersOf(now)) {
        if (id === replicaId || (joined.get(id) ?? 0) > (joined.get(replicaId) ?? 0)) continue;
        if (!stored.includes(peer) && !isRemoved(peer))
          fail(
            `M24: replica ${replicaId} of shard ${shardId} votes, but host ${number} has no address of member ${id}`,
          );
      }
    }
  };
  return {
    onMembership: ({ shardId }) => check(shardId),
    sample: () => {
      for (const shardId of ledger.shards) check(shardId);
    },
  };
}
