/**
 * Applies the commands that open, advance and finish operations. Each command names the step (and the attempt) for
 * which it was planned, so a delayed command from a former leading master changes nothing (simulator invariant M2, see
 * docs/internals/testing.md).
 */

import type { MasterCommand } from "./commands.js";
import { NEW_REPLICA_PLACEHOLDER_ID } from "./commands.js";
import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import { truncateCommandText } from "./state/check.js";
import { abortSplit } from "./state/split-outcome.js";
import type { MasterState } from "./state/state.js";
import type { Operation, OperationNote, OperationStep, ReplicaLocation, ShardRecord } from "./state/types.js";

type Open = Extract<MasterCommand, { readonly kind: "openOperation" }>;
type Advance = Extract<MasterCommand, { readonly kind: "advanceOperation" }>;
type Finish = Extract<MasterCommand, { readonly kind: "finishOperation" }>;

const STEPS_MAX = 16;
const NOTES_MAX = 32;
const ENDED_MAX = 256;

type NewOperation = Pick<Operation, "operationId" | "kind" | "shardId" | "reason" | "steps">;

/** Creates an open operation that is at the first attempt of its first step. */
export function newOperation(what: NewOperation, atMs: number): Operation {
  const first = { step: 0, attempt: 1, attempts: 1, state: "open", note: "", history: [] } as const;
  return { ...what, ...first, createdAtMs: atMs, updatedAtMs: atMs };
}

export function openOperation(state: MasterState, c: Open): MasterCommandResult {
  const shard = state.shards.get(c.shardId);
  if (shard === undefined || shard.tombstone) return refusedResult("DL_ERR_SHARD_NOT_FOUND", `shard ${c.shardId}`);
  if (shard.operationId !== 0) {
    return refusedResult(
      "DL_ERR_OPERATION_OPEN",
      `operation ${shard.operationId} of shard ${c.shardId}`,
      shard.operationId,
    );
  }
  const m = shard.confirmed;
  if (m === undefined || m.lineage !== c.lineage || m.configChangeIndex !== c.cci) {
    return refusedResult("DL_ERR_FENCED", `shard ${c.shardId} is not at lineage ${c.lineage}, membership ${c.cci}`);
  }
  const problem = stepsProblem(state, c);
  if (problem !== undefined) return problem;

  const fresh = c.steps.some((s) => s.targets.some((t) => t.replicaId === NEW_REPLICA_PLACEHOLDER_ID));
  const newId = state.nextReplicaId;
  if (fresh) state.nextReplicaId += 1;
  const settle = (t: ReplicaLocation): ReplicaLocation =>
    t.replicaId === NEW_REPLICA_PLACEHOLDER_ID ? { ...t, replicaId: newId } : t;
  const steps = c.steps.map((s, i) => ({ ...expecting(s, i === 0 ? c : NOTHING), targets: s.targets.map(settle) }));
  const { operation: kind, shardId, reason } = c;
  const what = { operationId: state.nextOperationId, kind, shardId, reason: truncateCommandText(reason), steps };
  const operation = newOperation(what, c.atMs);
  state.nextOperationId += 1;
  state.putShard(withDataSets({ ...shard, operationId: operation.operationId }, steps), operation);
  return okResult(operation.operationId);
}

const NOTHING = { lineage: 0, cci: 0 } as const;

function expecting(step: OperationStep, at: { readonly lineage: number; readonly cci: number }): OperationStep {
  return { ...step, expectedLineage: at.lineage, expectedCci: at.cci };
}

/**
 * Returns a copy of the shard record, with an entry in `dataSets` for each new replica of the operation. The entry
 * names the data set on which that replica is first started. A data set that is already recorded for a replica is kept.
 */
function withDataSets(shard: ShardRecord, steps: readonly OperationStep[]): ShardRecord {
  const dataSets = new Map(shard.dataSets);
  for (const step of steps) {
    if (step.kind !== "join") continue;
    for (const t of step.targets) if (!dataSets.has(t.replicaId)) dataSets.set(t.replicaId, t.dataSetId);
  }
  return { ...shard, dataSets };
}

function stepsProblem(state: MasterState, c: Open): MasterCommandResult | undefined {
  if (c.operation === "create") return refusedResult("DL_ERR_INVALID_ARGUMENT", "a shard is created by createShard");
  if (c.operation === "recover")
    return refusedResult("DL_ERR_INVALID_ARGUMENT", "a shard is recovered by recoverShards");
  if (c.operation === "split") return refusedResult("DL_ERR_INVALID_ARGUMENT", "a shard is split by beginSplit");
  if (c.steps.length < 1 || c.steps.length > STEPS_MAX) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", `${c.steps.length} steps, expected 1 to ${STEPS_MAX}`);
  }
  for (const step of c.steps) {
    const target = step.targets[0];
    if (step.kind === "create" || target === undefined || step.targets.length !== 1) {
      return refusedResult("DL_ERR_INVALID_ARGUMENT", `step ${step.kind} with ${step.targets.length} targets`);
    }
    if (step.kind === "remove") {
      if (target.replicaId === NEW_REPLICA_PLACEHOLDER_ID)
        return refusedResult("DL_ERR_INVALID_ARGUMENT", "remove of no replica");
      continue;
    }
    const host = state.hosts.get(target.hostId);
    if (host === undefined) return refusedResult("DL_ERR_HOST_NOT_FOUND", target.hostId);
    if (host.removed) return refusedResult("DL_ERR_HOST_REMOVED", target.hostId);
    if (host.dataSetId !== target.dataSetId)
      return refusedResult("DL_ERR_FENCED", `${target.hostId} has another data set`);
  }
  return undefined;
}

export function advanceOperation(state: MasterState, c: Advance): MasterCommandResult {
  const operation = state.operations.get(c.operationId);
  if (operation === undefined) return refusedResult("DL_ERR_OPERATION_NOT_FOUND", `operation ${c.operationId}`);
  if (operation.step !== c.fromStep || operation.attempt !== c.fromAttempt) {
    return refusedResult(
      "DL_ERR_FENCED",
      `operation ${c.operationId} is at step ${operation.step}, try ${operation.attempt}`,
    );
  }
  if (c.toStep < c.fromStep || c.toStep >= operation.steps.length) {
    return refusedResult(
      "DL_ERR_INVALID_ARGUMENT",
      `from step ${c.fromStep} to ${c.toStep} of ${operation.steps.length}`,
    );
  }
  const shard = state.shards.get(operation.shardId);
  if (shard === undefined) return refusedResult("DL_ERR_SHARD_NOT_FOUND", `shard ${operation.shardId}`);
  const next: Operation = {
    ...operation,
    steps: operation.steps.map((s, i) => (i === c.toStep ? expecting(s, c) : s)),
    step: c.toStep,
    attempt: c.toStep === c.fromStep ? operation.attempt + 1 : 1,
    attempts: operation.attempts + 1,
    note: truncateCommandText(c.note),
    updatedAtMs: c.atMs,
    history: noted(operation, c.atMs, c.note),
  };
  state.putShard(shard, next);
  return okResult(c.operationId);
}

export function finishOperation(state: MasterState, c: Finish): MasterCommandResult {
  const operation = state.operations.get(c.operationId);
  if (operation === undefined) return refusedResult("DL_ERR_OPERATION_NOT_FOUND", `operation ${c.operationId}`);
  if (c.state === "open") return refusedResult("DL_ERR_INVALID_ARGUMENT", "an operation cannot end as open");
  if (operation.step !== c.fromStep) {
    return refusedResult("DL_ERR_FENCED", `operation ${c.operationId} is at step ${operation.step}`);
  }
  const shard = state.shards.get(operation.shardId);
  if (shard === undefined) return refusedResult("DL_ERR_SHARD_NOT_FOUND", `shard ${operation.shardId}`);
  moveOperationToHistory(state, operation, c);
  state.putShard({ ...shard, operationId: 0, failure: failureAfter(shard, operation, c) });
  return okResult(c.operationId);
}

function failureAfter(shard: ShardRecord, operation: Operation, c: Finish): ShardRecord["failure"] {
  // A failed split says nothing about the members, so it is counted for the keyspace and not for the shard.
  if (operation.kind === "split") return shard.failure;
  // A successful operation resets the failure count, except for `remove`: a removal might just be cleaning up after the
  // operation that failed.
  if (c.state === "done" && operation.kind !== "remove") return undefined;
  if (c.state !== "failed") return shard.failure;
  const target = operation.steps[operation.step]?.targets[0];
  return {
    count: (shard.failure?.count ?? 0) + 1,
    operationId: operation.operationId,
    replicaId: target?.replicaId ?? 0,
    hostId: target?.hostId ?? "",
    reason: truncateCommandText(c.note),
  };
}

/** Returns the target replica of the operation's first step of this kind, or undefined if there is no such step. */
export function stepTargetOf(operation: Operation, kind: OperationStep["kind"]): ReplicaLocation | undefined {
  return operation.steps.find((s) => s.kind === kind)?.targets[0];
}

type OperationEnd = Pick<Finish, "state" | "note" | "atMs">;

/**
 * Appends the operation to the history of finished operations. The caller must clear the shard's `operationId`. If the
 * operation is a split whose children have not been given their slots yet, the split is aborted.
 */
export function moveOperationToHistory(state: MasterState, operation: Operation, end: OperationEnd): void {
  const { note, atMs } = end;
  const history = noted(operation, atMs, `${end.state}: ${note}`);
  const ended: Operation = {
    ...operation,
    state: end.state,
    note: truncateCommandText(note),
    updatedAtMs: atMs,
    history,
  };
  state.history = [...state.history.slice(1 - ENDED_MAX), ended];
  const split = state.splits.get(operation.shardId);
  if (split?.splitId === operation.operationId && split.stage === "preparing") abortSplit(state, split, atMs);
}

function noted(operation: Operation, atMs: number, text: string): readonly OperationNote[] {
  if (text === "") return operation.history;
  return [...operation.history.slice(1 - NOTES_MAX), { atMs, text: truncateCommandText(text) }];
}
