/**
 * M23: a voter that a recovery or restore has left behind in an old lineage is stopped as soon as its host reaches the
 * leading master, even if the shard has no leader or the scheduler is paused. Its data is removed only while the new
 * lineage has a leader, because it may be the last copy.
 */
import type { ShardId, TimeMs } from "../../../../shared/types/ids.js";
import { roleOf } from "../../../../shared/types/membership.js";
import { textOfRequest } from "../tap.js";
import type { Invariant, Sight } from "./invariant.js";

export function m23({ system, ledger, blindMs, fail }: Sight): Invariant {
  /** Since when the leading master could have stopped a replica, by "master shard replica". */
  let stoppable = new Map<string, TimeMs>();
  /** Last time at which each shard had a leader in its newest lineage. */
  const ledMs = new Map<ShardId, TimeMs>();

  const findStoppable = (): string[] => {
    const leader = system.leader();
    if (leader === undefined || system.brokerDownSince !== undefined) return [];
    const isLinked = (number: number): boolean => !system.deadSince.has(number) && !system.unlinkedSince.has(number);
    const db = leader.master.store.view();
    if (!isLinked(leader.number) || [...db.shards.values()].every(({ confirmed }) => !confirmed?.lineage)) return [];
    return system.hostMachines.flatMap(({ number, host }) => {
      const info = isLinked(number) ? host?.getNodeHostInfo({ skipLogInfo: true, skipStateHash: true }) : undefined;
      return (info?.clusterInfo ?? []).flatMap(({ shardId, replicaId, lineage, role, fault }) => {
        const { confirmed, operationId = 0 } = db.shards.get(shardId) ?? {};
        if (confirmed === undefined || lineage >= confirmed.lineage || role !== "voter" || fault !== "") return [];
        const isSurvivor = db.operations.get(operationId)?.steps[0]?.targets[0]?.replicaId === replicaId;
        if (isSurvivor || roleOf(confirmed, replicaId) !== undefined) return [];
        return `master ${leader.number} lets replica ${replicaId} of shard ${shardId} run`;
      });
    });
  };

  return {
    sample: () => {
      const { nowMs } = system.world;
      for (const shardId of ledger.shards) if (ledger.leaderOf(shardId) !== undefined) ledMs.set(shardId, nowMs);
      stoppable = new Map(findStoppable().map((what) => [what, stoppable.get(what) ?? nowMs]));
      for (const [what, sinceMs] of stoppable) if (nowMs - sinceMs > blindMs) fail(`M23: ${what} in an old lineage`);
    },
    onRequest: ({ master, request }) => {
      const { shardId, action } = request;
      if (action.kind !== "removeData" || (ledger.newest(shardId)?.lineage ?? 0) === 0) return;
      if (system.masters.get(master)?.store.shard(shardId)?.tombstone !== false) return;
      if (system.world.nowMs - (ledMs.get(shardId) ?? 0) > blindMs)
        fail(`M23: ${textOfRequest(request)}, although the new lineage has no leader`);
    },
  };
}
