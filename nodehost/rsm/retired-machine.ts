/**
 * Takes the place of the state machine of a shard that a split has retired. The children have the data, so the application's
 * state machine is closed, and its memory and files are freed. The shard keeps its sessions, to answer retries.
 */
import type { OpError } from "../../shared/errors.js";
import type { Index } from "../../shared/types/ids.js";
import type { StateMachineWithKind } from "./types.js";

/** Returns a state machine without data. On disk, it opens at `machineIndex`. Its queries throw `refusal`. */
export function createRetiredMachine(
  kind: StateMachineWithKind["kind"],
  machineIndex: Index,
  refusal: OpError,
): StateMachineWithKind {
  const refuse = (): never => {
    throw refusal;
  };
  const nothing = async (): Promise<void> => {};
  const machine = {
    open: async () => machineIndex,
    update: refuse,
    lookup: refuse,
    sync: nothing,
    prepareSnapshot: () => undefined,
    saveSnapshot: nothing,
    recoverFromSnapshot: nothing,
    getSizeBytes: () => 0,
    close: nothing,
  };
  return { kind, machine };
}
