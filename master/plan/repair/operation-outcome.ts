/** Result of the operation rules for one shard in one pass. */
import type { OperationKind, OperationStep } from "../../db/index.js";
import type { Unplaced } from "../placement/placement.js";
import type { PlannedAction } from "../types.js";
import { NO_WAITS, type Wait } from "../waits.js";

export interface Outcome {
  readonly actions: readonly PlannedAction[];
  /** The current activity; empty = none. */
  readonly doing: string;
  /** Why steps are not taken. */
  readonly waiting: readonly Wait[];
}

export const nothing: Outcome = { actions: [], doing: "", waiting: NO_WAITS };

export function acting(action: PlannedAction | undefined, doing: string): Outcome {
  if (action === undefined) return { actions: [], doing, waiting: [{ kind: "requestLimit" }] };
  return { actions: [action], doing, waiting: NO_WAITS };
}

export function waiting(doing: string, ...waits: readonly Wait[]): Outcome {
  return { actions: [], doing, waiting: waits };
}

/** An operation that the shard needs. Shards with the smallest margin get theirs first, within the limits. */
export interface WantedOperation {
  readonly kind: OperationKind;
  readonly reason: string;
  /** Called when the operation is opened, because the choice of a host depends on earlier decisions. */
  readonly build: () => Built | NotBuilt;
}

/** No host can take the new replica. */
export interface NotBuilt extends Unplaced {
  /** What is done in place of the operation. */
  readonly instead?: PlannedAction | undefined;
}

export interface Built {
  readonly kind: OperationKind;
  readonly steps: readonly OperationStep[];
}
