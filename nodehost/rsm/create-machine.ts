/** Creates and validates the state machine of one replica, and returns it together with its kind. */
import { OpError } from "../../shared/errors.js";
import type { App, MachinePlace } from "./state-machine.js";
import type { StateMachineWithKind } from "./types.js";

const METHODS = {
  memory: ["update", "lookup", "saveSnapshot", "recoverFromSnapshot", "close"],
  onDisk: ["open", "update", "lookup", "sync", "prepareSnapshot", "saveSnapshot", "recoverFromSnapshot", "close"],
  concurrent: ["update", "lookup", "prepareSnapshot", "saveSnapshot", "recoverFromSnapshot", "close"],
} as const;
/**
 * The kinds of state machine, ordered so that each kind has all the methods of the kinds after it. So the first kind
 * that matches a state machine's methods is the most specific match.
 */
const KINDS_BY_METHODS = ["onDisk", "concurrent", "memory"] as const;

/** Names of the methods that `kind` requires and `machine` lacks. */
export function missingStateMachineMethods(kind: StateMachineWithKind["kind"], machine: unknown): readonly string[] {
  return METHODS[kind].filter((method) => !hasMethod(machine, method));
}

/**
 * Checks that a state machine has the methods of its kind. Throws DL_ERR_APP_INVALID if the state machine cannot even
 * start, or if it saves snapshots that it cannot load: the log would be compacted, and no replica could restart. Any other
 * mismatch only returns a warning: the state machine runs until the missing method is needed, and some programs never
 * need that method.
 */
export function checkStateMachineMethods({ kind, machine }: StateMachineWithKind): string | undefined {
  const missing = missingStateMachineMethods(kind, machine).filter(
    (method) => !(kind === "memory" && method === "update" && hasMethod(machine, "updateBatch")),
  );
  const fitting = KINDS_BY_METHODS.find((other) => missingStateMachineMethods(other, machine).length === 0);
  const hint = fitting === undefined || fitting === kind ? "" : `; its methods are those of kind "${fitting}"`;
  if (missing.length === 0) return hint === "" ? undefined : `a state machine is started as kind "${kind}"${hint}`;
  const problem = `a state machine of kind "${kind}" needs ${missing.join(", ")}${hint}`;
  const cannotRestart = missing.includes("recoverFromSnapshot") && !missing.includes("saveSnapshot");
  if (cannotRestart || missing.includes("open") || missing.length === METHODS[kind].length)
    throw new OpError("DL_ERR_APP_INVALID", problem);
  return problem;
}

function hasMethod(machine: unknown, method: string): boolean {
  return typeof machine === "object" && machine !== null && typeof Reflect.get(machine, method) === "function";
}

/** Calls the app's factory. `place` has the data directory, which only on-disk state machines use. */
export async function createAppStateMachine(
  app: App,
  replica: { readonly shardId: number; readonly replicaId: number },
  place: MachinePlace,
): Promise<StateMachineWithKind> {
  const { shardId, replicaId } = replica;
  switch (app.kind) {
    case "memory":
      return { kind: app.kind, machine: await app.create(shardId, replicaId) };
    case "concurrent":
      return { kind: app.kind, machine: await app.create(shardId, replicaId) };
    case "onDisk":
      return { kind: app.kind, machine: await app.create(shardId, replicaId, place) };
  }
}
