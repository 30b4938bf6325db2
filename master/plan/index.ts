/** Public interface of master/plan: the planner, the placement of new shards, and explanations. */
import type { ReplicaPlace, ShardSpec } from "../db/index.js";
import { PlanContext } from "./context.js";
import { placeShard } from "./placement/placement.js";
import type { PlanView } from "./types.js";

export { type AcceptedLeader, requestLeader } from "./admin/leader-move.js";
export { type AcceptedMove, type MoveRequest, requestMove } from "./admin/replica-move.js";
export { type Thrash, thrashOf } from "./balance/balance-thrash.js";
export { retiredCounts } from "./balance/retired-counts.js";
export { type CapacityNotes, capacityNotes, hostWarnings } from "./capacity-notes.js";
export { removalInMs } from "./dead-hosts.js";
export { DirtyShards } from "./dirty-shards.js";
export { explainBadTargets, explainShard, explainSlowHosts, explainUnreached } from "./explain.js";
export {
  type ChangeForecast,
  type DrainForecast,
  forecastAbsence,
  forecastDrain,
  placeChange,
} from "./forecast.js";
export { NO_MEMORY, type PlanMemory } from "./memory.js";
export { hasPlanner, rulesProblem } from "./placement/placement-rules.js";
export { capacityWarning } from "./placement/resources.js";
export { SpreadWatch } from "./placement/spread.js";
export { plan, planHosts, planSliced } from "./plan.js";
export { planRestore, type RestoreSpec, SOURCE } from "./repair/restore.js";
export { judge, type StateAnswer, type Verdict } from "./repair/state-verdict.js";
export {
  holdsMore,
  type LostMember,
  type NoLoss,
  type ShardLoss,
  type Survivor,
  shardLoss,
  silentMemberHosts,
} from "./repair/survivors.js";
export { findReplacementHosts } from "./replacement-hosts.js";
export { countOversized, firstShardCount, largeShards } from "./split/auto-shards.js";
export { explainGrowth, forecastGrowth, planRequestedSplit } from "./split/growth.js";
export { unknownParentOf } from "./split/unknown-split.js";
export {
  derivePlanConfig,
  type NotDone,
  type Plan,
  type PlanConfig,
  type PlannedAction,
  type PlannerAnswer,
  type PlanView,
  type Reason,
  type ShardHealth,
  type ShardStatus,
} from "./types.js";

import { shortageText } from "./wait-text.js";

export { waitsText } from "./wait-text.js";
export type { Wait } from "./waits.js";

/** Chooses the hosts for the initial voters of a new shard, or returns the reason why there are not enough hosts. */
export function placeNewShard(
  view: PlanView,
  spec: ShardSpec,
  seed: number,
  acceptsAbsent = true,
): { readonly places: readonly ReplicaPlace[] } | { readonly reason: string } {
  const placement = placeShard(new PlanContext(view, view.detector.effectiveMs, seed), spec, acceptsAbsent);
  return "places" in placement ? placement : { reason: shortageText(placement) };
}
export { levelLines, levelNote, levelOfHosts } from "./host-levels.js";
export { checkNotHalfReplaced } from "./repair/replacement.js";
