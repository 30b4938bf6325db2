/** Result of the operation rules for one shard in one pass. */
import type { OperationKind, OperationStep } from "../../db/index.js";
import type { PlannedAction } from "../pass/types.js";
import { NO_WAITS, type WaitReason } from "../pass/waits.js";
import type { PlacementFailure } from "../placement/placement.js";

/** What one planning pass does for a shard's operation, or what the operation waits for. */
export interface OperationPassResult {
  readonly actions: readonly PlannedAction[];
  /** Describes what the planner is doing for the shard; empty if nothing. */
  readonly doing: string;
  /** Why steps are not taken. */
  readonly waiting: readonly WaitReason[];
}

/** The result for a shard whose operation has nothing to do and nothing to wait for in this pass. */
export const IDLE_OPERATION_RESULT: OperationPassResult = { actions: [], doing: "", waiting: NO_WAITS };

/**
 * Returns a result with one action. Callers pass undefined as `action` if a request to a host could not be built. The
 * result then has no action, and says that the operation waits because the host is at its limit of concurrent requests.
 */
export function operationResultWithAction(action: PlannedAction | undefined, doing: string): OperationPassResult {
  if (action === undefined)
    return {
      actions: [],
      doing,
      waiting: [{ kind: "requestLimit", text: "the host is at its limit of concurrent requests" }],
    };
  return { actions: [action], doing, waiting: NO_WAITS };
}

export function operationResultWithWaits(doing: string, ...waits: readonly WaitReason[]): OperationPassResult {
  return { actions: [], doing, waiting: waits };
}

/**
 * An operation that the shard needs. The number of concurrent operations is limited, so they are opened first for the
 * shards that are closest to losing their quorum.
 */
export interface WantedOperation {
  readonly kind: OperationKind;
  readonly reason: string;
  /**
   * Builds the operation's steps. The planner defers this call until it tries to open the operation, because the choice
   * of a host depends on the earlier decisions of the pass. explain.ts also calls `build`, to show the steps.
   */
  readonly build: () => BuiltOperation | UnplacedOperation;
}

/** The result of building an operation when no host can take the new replica. */
export interface UnplacedOperation extends PlacementFailure {
  /** An action to take instead of the operation, such as restarting the old member. */
  readonly instead?: PlannedAction | undefined;
}

/** An operation whose hosts and steps are chosen, so that it can be opened. */
export interface BuiltOperation {
  readonly kind: OperationKind;
  readonly steps: readonly OperationStep[];
}
