/** Public interface of master/plan: the planner, the placement of new shards, and explanations. */
import type { ReplicaLocation, ShardSpec } from "../db/index.js";
import { PlanContext } from "./context.js";
import { chooseInitialVoterHosts } from "./placement/placement.js";
import type { PlanView } from "./types.js";

export { type AcceptedLeaderTransfer, validateLeaderTransfer } from "./admin/leader-move.js";
export { type AcceptedReplicaMove, prepareReplicaMove, type ReplicaMoveRequest } from "./admin/replica-move.js";
export { countRepeatedMoves, type RepeatedMoveCounts } from "./balance/balance-thrash.js";
export { countRetiredShardsByHost } from "./balance/retired-counts.js";
export { buildCapacityStatus, type CapacityStatus, hostCapacityWarnings } from "./capacity-notes.js";
export { msUntilHostRemoval } from "./dead-hosts.js";
export { DirtyShards } from "./dirty-shards.js";
export { explainBrokenLinks, explainFailedTargetHosts, explainShard, explainSlowHosts } from "./explain.js";
export {
  type DrainForecast,
  forecastDrain,
  forecastQuorumLoss,
  forecastSpecChange,
  mayLackReports,
  type SpecChangeForecast,
  voteChangeWarnings,
} from "./forecast.js";
export { EMPTY_PLAN_MEMORY, type PlanMemory } from "./memory.js";
export { findPlacementRulesProblem, unmatchedRuleWarnings, usesPlannerModule } from "./placement/placement-rules.js";
export { capacityWarning } from "./placement/resources.js";
export { SpreadTracker } from "./placement/spread.js";
export { planHostRecordUpdates, runPlanningPass, runPlanningPassInSteps } from "./plan.js";
export { EXPORT_DIRECTORY_PATTERN, planRestore, type RestorePlan } from "./repair/restore.js";
export { compareStateHashes, type ReplicaStateHash, type StateHashVerdict } from "./repair/state-verdict.js";
export {
  assessQuorumLossById,
  findSilentHostsOfLeaderlessShard,
  hasMoreCompleteLog,
  type LostMember,
  type QuorumLossAssessment,
  type RecoveryRefusal,
  type SurvivingMember,
} from "./repair/survivors.js";
export { findReplacementHosts } from "./replacement-hosts.js";
export { countOversizedShards, initialShardCount, largeShardWarnings } from "./split/auto-shards.js";
export { explainKeyspaceGrowth, forecastKeyspaceGrowth, planRequestedSplit } from "./split/growth.js";
export { findUnrecordedSplitParent } from "./split/unknown-split.js";
export {
  type Crowding,
  derivePlanConfig,
  type Plan,
  type PlanConfig,
  type PlannedAction,
  type PlannerModuleResult,
  type PlanView,
  type ShardExplanationLine,
  type ShardHealth,
  type ShardStatus,
  type ShardWaitReasons,
} from "./types.js";

import { describeHostShortage } from "./wait-text.js";

export { describeWaitReasons } from "./wait-text.js";
export type { WaitReason } from "./waits.js";

/** Chooses the hosts for the initial voters of a new shard, or returns the reason why there are not enough hosts. */
export function placeNewShard(
  view: PlanView,
  spec: ShardSpec,
  seed: number,
  acceptsAbsent = true,
): { readonly places: readonly ReplicaLocation[] } | { readonly reason: string } {
  const placement = chooseInitialVoterHosts(
    new PlanContext(view, view.detector.effectiveMs, seed),
    spec,
    acceptsAbsent,
  );
  return "places" in placement ? placement : { reason: describeHostShortage(placement) };
}
export { featureLevelNoteLines, hostFeatureLevelNote, maxFeatureLevelAllowedByHosts } from "./host-levels.js";
export { checkOperationCancelable } from "./repair/replacement.js";
