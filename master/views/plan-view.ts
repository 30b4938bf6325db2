/** Builds the reply to the GetPlan request: the planned actions, and the reasons why other actions are not planned. */
import { describeWaitReasons, type PlannedAction, type PlanView, runPlanningPass } from "../plan/index.js";
import type { LeadingMasterState } from "./leader-state.js";

const ITEMS_MAX = 10_000;

/**
 * The arguments of the admin request GetPlan. `dryRun` plans as if the scheduler were not paused, and a `shardId` of 0
 * selects all shards.
 */
export interface GetPlanArgs {
  readonly dryRun: boolean;
  readonly shardId: number;
}

/** Builds the reply to the admin request GetPlan, from the latest plan or from a dry run. */
export function buildPlanReply({ view, plan: newest }: LeadingMasterState, { dryRun, shardId }: GetPlanArgs) {
  const shown = dryRun ? runPlanningPass(resumed(view), view.detector.effectiveMs, 0) : newest;
  const wanted = (item: { readonly shardId: number }): boolean => shardId === 0 || item.shardId === shardId;
  return {
    actions: shown.actions.filter(wanted).slice(0, ITEMS_MAX).map(actionShown),
    notDone: shown.notDone
      .filter((r) => wanted(r) || r.shardId === 0)
      .slice(0, ITEMS_MAX)
      .map(({ shardId, waits }) => ({ shardId, text: describeWaitReasons(waits) })),
    shards: shown.shards
      .filter(wanted)
      .slice(0, ITEMS_MAX)
      .map(({ waits, ...status }) => ({ waiting: describeWaitReasons(waits), ...status })),
    healthyShards: shown.healthyShards,
  };
}

/** The view as if the scheduler were not paused. */
function resumed(view: PlanView): PlanView {
  return { ...view, db: { ...view.db, scheduler: { ...view.db.scheduler, paused: false } } };
}

function actionShown(action: PlannedAction) {
  const { shardId, reason } = action;
  if (action.kind === "commit") return { shardId, hostId: "", kind: action.command.kind, reason };
  return { shardId, hostId: action.hostId, kind: action.request.action.kind, reason };
}
