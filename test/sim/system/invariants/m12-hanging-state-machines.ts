/**
 * M12, for state machines that hang. A shard with a working quorum serves again in bounded time: no replica keeps
 * leading while it is stuck at an entry that another voter has applied. Masters remove such a voter only when another
 * one has applied that entry, and restart it only while the others are a quorum.
 */
import type { HostId, Index, ReplicaId, ShardId } from "../../../../shared/types/ids.js";
import type { Membership } from "../../../../shared/types/membership.js";
import { isTextbookQuorum } from "../../../kit/majority.js";
import { textOfRequest } from "../tap.js";
import type { Invariant, Sight } from "./invariant.js";

/** The bound: the time in which a stall is found, and two attempts to hand over, of which links may spoil one. */
const FOUND_MS = 4_000;
const ATTEMPTS_RTTS = 2 * 11 * 6;

export function m12({ system, ledger, blindMs, fail }: Sight): Invariant {
  const stalledSinceMs = new Map<ReplicaId, number>();
  const hangsAt = (hostId: HostId, shardId: ShardId): Index | undefined =>
    system.cluster.machine(system.numberOf(hostId)).appFaults.hangsAt(shardId);
  const isAway = (hostId: HostId): boolean => system.awaySince(system.numberOf(hostId)) !== undefined;
  const hasApplied = (shardId: ShardId, index: Index, [id, hostId]: [ReplicaId, HostId]): boolean =>
    (ledger.stats(hostId, shardId, id)?.appliedIndex ?? 0) >= index;

  const isStalledLeader = (shardId: ShardId, { voters }: Membership, id: ReplicaId, hostId: HostId): boolean => {
    const index = hangsAt(hostId, shardId);
    if (index === undefined || isAway(hostId) || ledger.stats(hostId, shardId, id)?.state !== "leader") return false;
    return [...voters].some((voter) => !isAway(voter[1]) && hasApplied(shardId, index, voter));
  };

  return {
    sample: () => {
      const { nowMs } = system.world;
      for (const shardId of ledger.shards) {
        const membership = ledger.newest(shardId);
        for (const [id, hostId] of membership?.voters ?? []) {
          if (membership === undefined || !isStalledLeader(shardId, membership, id, hostId)) stalledSinceMs.delete(id);
          else if (!stalledSinceMs.has(id)) stalledSinceMs.set(id, nowMs);
          const forMs = nowMs - (stalledSinceMs.get(id) ?? nowMs);
          if (forMs <= FOUND_MS + ATTEMPTS_RTTS * system.options.rttMs) continue;
          fail(`M12: replica ${id} has led shard ${shardId} for ${Math.round(forMs)} ms with an update that hangs`);
        }
      }
    },
    onRequest: ({ request }) => {
      const { shardId, action } = request;
      const now = ledger.newest(shardId);
      const hostId = now?.voters.get(action.replicaId);
      const index = hostId === undefined || isAway(hostId) ? undefined : hangsAt(hostId, shardId);
      if (now === undefined || hostId === undefined || index === undefined) return;
      const waiting = ledger.stats(hostId, shardId, action.replicaId)?.waiting ?? "";
      if (waiting === "") return;
      const others = new Map([...now.voters].filter(([id]) => id !== action.replicaId));
      const live = ledger.liveOf(shardId, { ...now, voters: others }, blindMs);
      if (action.kind === "restart" && !isTextbookQuorum(now, (id) => live.includes(id))) {
        fail(`M12: ${textOfRequest(request)}, but the others are not a quorum`);
      }
      const isKept = [...others].some((voter) => isAway(voter[1]) || hasApplied(shardId, index, voter));
      if (action.kind === "remove" && !isKept) fail(`M12: ${textOfRequest(request)}, but nobody has applied ${index}`);
    },
  };
}
