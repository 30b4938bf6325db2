/** The replica additions that masters plan, and those that are in flight. */
import { type OperationStep, stepTargetOf } from "../../../../master/db/index.js";
import type { LeadingMasterState } from "../../../../master/views/leader-state.js";
import type { HostId, ShardId } from "../../../../shared/types/ids.js";

export interface Copy {
  readonly shardId: ShardId;
  readonly to: HostId;
}

export interface PlannedCopy extends Copy {
  readonly kind: string;
  readonly reason: string;
  readonly steps: readonly OperationStep[];
}

/** The operations that this plan opens for a new replica with data. Admin requests are not among them. */
export function plannedCopies({ plan }: LeadingMasterState): PlannedCopy[] {
  return plan.actions.flatMap((action) => {
    if (action.kind !== "commit" || action.command.kind !== "openOperation") return [];
    const { shardId, operation: kind, reason, steps } = action.command;
    const added = steps.find((step) => step.kind === "addNonVoting")?.targets[0];
    // A member that exists already has its data.
    return added?.replicaId === 0 ? { shardId, to: added.hostId, kind, reason, steps } : [];
  });
}

export function openCopies({ view }: LeadingMasterState): (Copy & { readonly operationId: number })[] {
  return [...view.db.operations.values()].flatMap((operation) => {
    const to = stepTargetOf(operation, "addNonVoting")?.hostId;
    return to === undefined ? [] : { shardId: operation.shardId, to, operationId: operation.operationId };
  });
}
