/** Result of the operation rules for one shard in one pass. */
import type { OperationKind, OperationStep } from "../../db/index.js";
import type { Unplaced } from "../placement/placement.js";
import type { PlannedAction } from "../types.js";

export interface Outcome {
  readonly actions: readonly PlannedAction[];
  /** The current activity; empty = none. */
  readonly doing: string;
  /** Steps that are not taken, with the reason; empty = none. */
  readonly waiting: string;
}

export const nothing: Outcome = { actions: [], doing: "", waiting: "" };

export function acting(action: PlannedAction | undefined, doing: string): Outcome {
  if (action === undefined) return { actions: [], doing, waiting: "the host is at its limit of concurrent requests" };
  return { actions: [action], doing, waiting: "" };
}

export function waiting(doing: string, text: string): Outcome {
  return { actions: [], doing, waiting: text };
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
