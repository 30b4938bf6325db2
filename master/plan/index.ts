/** Public interface of master/plan: the planner, the placement of new shards, and explanations. */
import type { ShardSpec } from "../db/index.js";
import { PlanContext } from "./pass/plan-context.js";
import type { PlanView } from "./pass/types.js";
import { chooseInitialVoterHosts, type NewShardPlacement } from "./placement/placement.js";

export {
  type DrainForecast,
  forecastDrain,
  forecastQuorumLoss,
  forecastSpecChange,
  mayLackReports,
  type SpecChangeForecast,
  voteChangeWarnings,
} from "./admin/forecast.js";
export { type AcceptedLeaderTransfer, validateLeaderTransfer } from "./admin/leader-move.js";
export { type AcceptedReplicaMove, prepareReplicaMove, type ReplicaMoveRequest } from "./admin/replica-move.js";
export { countRepeatedMoves, type RepeatedMoveCounts } from "./balance/balance-thrash.js";
export { DirtyShards } from "./check/dirty-shards.js";
export { findPlacementRulesProblem, unmatchedRuleWarnings, usesPlannerModule } from "./costs/placement-rules.js";
export { capacityWarning } from "./costs/resources.js";
export { explainBrokenLinks, explainFailedTargetHosts, explainShard, explainSlowHosts } from "./explain.js";
export { findReplacementHosts } from "./facts/replacement-hosts.js";
export { countOversizedShards, initialShardCount, largeShardWarnings } from "./growth/auto-shards.js";
export { explainKeyspaceGrowth, forecastKeyspaceGrowth, planRequestedSplit } from "./growth/growth.js";
export { EMPTY_PLAN_MEMORY, type PlanMemory } from "./pass/memory.js";
export { countRetiredShardsByHost } from "./pass/retired-counts.js";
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
} from "./pass/types.js";
export { describeWaitReasons } from "./pass/wait-text.js";
export type { WaitReason } from "./pass/waits.js";
export { buildCapacityStatus, type CapacityStatus, hostCapacityWarnings } from "./placement/capacity-notes.js";
export type { NewShardPlacement } from "./placement/placement.js";
export { SpreadTracker } from "./placement/spread-tracker.js";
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
export { findUnrecordedSplitParent } from "./split/unknown-split.js";
export { msUntilHostRemoval } from "./upkeep/dead-hosts.js";

/** Returns a function that places new shards. Each placement takes the earlier ones into account. */
export function newShardPlacer(
  view: PlanView,
  seed: number,
  acceptsAbsent = true,
): (spec: ShardSpec) => NewShardPlacement {
  const ctx = new PlanContext(view, view.detector.effectiveMs, seed);
  return (spec) => chooseInitialVoterHosts(ctx, spec, acceptsAbsent);
}
export { featureLevelNoteLines, hostFeatureLevelNote, maxFeatureLevelAllowedByHosts } from "./facts/host-levels.js";
export { checkOperationCancelable } from "./repair/replacement.js";
