/** Dashboard queries about operations. The steps of an operation are returned as structured data, not as text. */
import type { Operation } from "../../db/index.js";
import type { Plan, PlanView } from "../../plan/index.js";
import type { LeadingMasterState } from "../../views/leader-state.js";
import { operationDetailText } from "../../views/views.js";

const OPEN_MAX = 200;
const ENDED_MAX = 100;
const NOTES_MAX = 50;

/** Returns the open operations, oldest first, and the most recently finished operations. */
export function getOperationPanel({ view, plan }: LeadingMasterState) {
  const open = getOpenOperationRows(view, plan, OPEN_MAX);
  const ended = view.db.history.slice(-ENDED_MAX).reverse();
  return { open, ended: ended.map((operation) => operationRow({ view, plan }, operation)) };
}

/** Returns dashboard rows for the oldest `max` operations that have not ended. */
export function getOpenOperationRows(view: PlanView, plan: Plan, max: number) {
  const open = [...view.db.operations.values()].sort((a, b) => a.operationId - b.operationId);
  return open.slice(0, max).map((operation) => operationRow({ view, plan }, operation));
}

/** All stored operations of one shard, newest first. */
export function getShardOperationRows({ view, plan }: LeadingMasterState, shardId: number) {
  const all = [...view.db.history, ...view.db.operations.values()].filter((one) => one.shardId === shardId);
  return all.reverse().map((operation) => operationRow({ view, plan }, operation));
}

/**
 * Returns how many steps the dashboard hides at the start of the operation: 0 unless it promotes an existing member.
 *
 * A promotion has the same list of steps as the creation of a replica, but skips the steps that add and fill the
 * replica. So a skipped `join` step identifies a promotion. A step gets its `expectedCci` only when it becomes the
 * current step, so `join` was skipped if the operation is past it and its `expectedCci` is still 0.
 */
function skippedCopySteps({ steps, step }: Operation): number {
  const join = steps.findIndex(({ kind }) => kind === "join");
  const isPromotion = join >= 0 && step > join && steps[join]?.expectedCci === 0;
  return isPromotion ? Math.min(step, join + 2) : 0;
}

function operationRow({ view, plan }: LeadingMasterState, operation: Operation) {
  const { operationId, shardId, reason, state, createdAtMs, updatedAtMs } = operation;
  const skipped = skippedCopySteps(operation);
  const kind = skipped === 0 ? operation.kind : "promote";
  const step = operation.step - skipped;
  const steps = operation.steps.slice(skipped).map((s) => {
    return { kind: s.kind, targets: s.targets.map(({ replicaId, hostId }) => ({ replicaId, hostId })) };
  });
  const notes = operation.history.slice(-NOTES_MAX).map(({ atMs, text }) => ({ wallClockMs: atMs, text }));
  const endedAtMs = state === "open" ? 0 : updatedAtMs;
  const detail = operationDetailText(plan, operation);
  const shardName = view.db.shards.get(shardId)?.spec.name ?? "";
  return { operationId, shardId, shardName, kind, reason, state, steps, step, detail, createdAtMs, endedAtMs, notes };
}
