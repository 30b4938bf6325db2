/** Tells which shards reject calls because of their limits. Such a shard can be healthy, so its state does not show it. */
import type { SteppedComputation } from "../../shared/scheduling/sliced.js";
import type { ShownState } from "../../shared/text/state-levels.js";
import type { ShardId } from "../../shared/types/ids.js";
import { allShardLimits, limitsOfShard } from "../db/index.js";
import { CurrentReports } from "../detect/index.js";
import type { PlanView } from "../plan/index.js";

/** `access` forbids calls; the shard has reached `maxBytes`; it has any other limit. A shard has the first that applies. */
export const RESTRICTIONS = ["blocked", "full", "limited"] as const satisfies readonly ShownState[];
export type Restriction = (typeof RESTRICTIONS)[number];

/** Returns undefined if the shard has no limits. */
export function restrictionOf(view: PlanView, shardId: ShardId): Restriction | undefined {
  const { access, maxBytes, maxCallsPerSecond } = limitsOfShard(view.db, shardId)?.limits ?? {};
  if (view.db.shards.get(shardId)?.tombstone !== false) return undefined;
  if (access !== undefined) return "blocked";
  if (maxBytes !== undefined && new CurrentReports(view).leaderOf(shardId)?.info.load?.isFull === true) return "full";
  return (maxBytes ?? maxCallsPerSecond) === undefined ? undefined : "limited";
}

/** Returns the number of shards with each restriction. A restriction that no shard has is left out. */
export function* countRestrictedShards(view: PlanView): SteppedComputation<Partial<Record<Restriction, number>>> {
  const counts: Partial<Record<Restriction, number>> = {};
  for (const { shardId } of [...allShardLimits(view.db)]) {
    yield;
    const restriction = restrictionOf(view, shardId);
    if (restriction !== undefined) counts[restriction] = (counts[restriction] ?? 0) + 1;
  }
  return counts;
}
