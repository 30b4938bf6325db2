/**
 * Applies the commands of shard-commands.ts, which recover a shard from a lost quorum, change a shard's spec, and
 * remove the records of deleted shards.
 *
 * Invariants:
 * - A shard is recovered only from the membership that the operator saw.
 * - The survivor, from which the shard is recovered, must be a member with data. It must still be on the data set on
 *   which it was started.
 * - The command that starts a recovery also cancels the shard's open operation.
 * - A command changes a spec only if nobody has changed the spec since the caller read it.
 * - A removed shard's client key (the idempotency key of the create request) stays reserved.
 */
import type { ShardId } from "../../shared/types/ids.js";
import { memberAddressOf, roleOf } from "../../shared/types/membership.js";
import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import type { ShardLifecycleCommand, ShardToRecover } from "./shard-commands.js";
import { slotsByShard } from "./state/keyspaces.js";
import { describeKeyspaceShardLimits } from "./state/shard-limits.js";
import { pruneSplits } from "./state/split-outcome.js";
import type { MasterState } from "./state/state.js";
import { isFeatureEnabled } from "./state/supports.js";
import { updateHostRecord } from "./update-hosts.js";
import { moveOperationToHistory, newOperation } from "./update-operations.js";
import { pruneReplacements } from "./update-replacements.js";
import { updateSpec } from "./update-shards.js";

export function applyShardLifecycleCommand(state: MasterState, c: ShardLifecycleCommand): MasterCommandResult {
  if (c.kind === "recoverShards") return recoverShards(state, c);
  return c.kind === "changeSpec" ? changeSpec(state, c) : forgetShards(state, c.shardIds);
}

function changeSpec(
  state: MasterState,
  c: Extract<ShardLifecycleCommand, { readonly kind: "changeSpec" }>,
): MasterCommandResult {
  const shard = state.shards.get(c.shardId);
  if (shard !== undefined && !shard.tombstone && shard.specRevision !== c.revision) {
    const what = `shard ${c.shardId} is at revision ${shard.specRevision}, expected ${c.revision}`;
    return refusedResult("DL_ERR_CHANGED_MEANWHILE", what, shard.specRevision);
  }
  const keyspace = c.spec.limits && slotsByShard(state.keyspaces).get(c.shardId)?.keyspace;
  if (keyspace !== undefined)
    return refusedResult("DL_ERR_INVALID_ARGUMENT", describeKeyspaceShardLimits(c.shardId, keyspace));
  return updateSpec(state, c.shardId, c.spec);
}

/** Removes the records of deleted shards. The result's `id` is the number of records removed. */
function forgetShards(state: MasterState, shardIds: readonly ShardId[]): MasterCommandResult {
  let forgotten = 0;
  for (const shardId of shardIds) {
    if (state.shards.get(shardId)?.tombstone !== true) continue;
    state.forgetShard(shardId);
    forgotten += 1;
  }
  pruneSplits(state);
  pruneReplacements(state);
  return okResult(forgotten);
}

type RecoverShards = Extract<ShardLifecycleCommand, { readonly kind: "recoverShards" }>;

/** Opens a `recover` operation for each shard. The result's `id` is the number of operations opened. */
function recoverShards(state: MasterState, c: RecoverShards): MasterCommandResult {
  const { entries, lostHosts, reason, atMs } = c;
  if (new Set(entries.map((e) => e.shardId)).size !== entries.length) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", "a shard is named twice");
  }
  for (const entry of entries) {
    const refusal = entryProblem(state, entry);
    if (refusal !== undefined) return refusal;
  }
  for (const hostId of lostHosts) {
    if (state.hosts.get(hostId)?.removed === false) {
      updateHostRecord(state, hostId, { acknowledgedAtMs: Math.max(1, atMs) });
    }
  }
  for (const { shardId, survivor, lineage, cci } of entries) {
    const shard = state.shards.get(shardId);
    if (shard === undefined) continue;
    const before = state.operations.get(shard.operationId);
    if (before !== undefined)
      moveOperationToHistory(state, before, { state: "canceled", note: "the shard is recovered", atMs });
    const steps = [
      { kind: "goOnAlone", targets: [survivor], expectedLineage: lineage, expectedCci: cci } as const,
    ] as const;
    const what = { operationId: state.nextOperationId, kind: "recover", shardId, reason, steps } as const;
    state.nextOperationId += 1;
    // Call `putShard` twice: once to delete the shard's previous operation, and once to store the new operation. One
    // call is not enough, because only a call without a new operation deletes the previous operation.
    state.putShard({ ...shard, operationId: 0 });
    state.putShard({ ...shard, operationId: what.operationId, failure: undefined }, newOperation(what, atMs));
  }
  return okResult(entries.length);
}

function entryProblem(state: MasterState, entry: ShardToRecover): MasterCommandResult | undefined {
  const { shardId, survivor, lineage, cci } = entry;
  const shard = state.shards.get(shardId);
  if (shard === undefined || shard.tombstone) return refusedResult("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId}`);
  const m = shard.confirmed;
  if (m === undefined || m.lineage !== lineage || m.configChangeIndex !== cci) {
    return refusedResult("DL_ERR_FENCED", `shard ${shardId} is not at lineage ${lineage}, membership ${cci}`);
  }
  const { replicaId, hostId, dataSetId } = survivor;
  const role = roleOf(m, replicaId);
  // From level 11 on, the survivor may be a replica of an old lineage, of which shard 0 has no record.
  const mayBeSuperseded = role === undefined && m.lineage > 0 && isFeatureEnabled(state, "commandsOf11");
  if (!mayBeSuperseded && (role === undefined || role === "witness" || memberAddressOf(m, replicaId) !== hostId)) {
    return refusedResult(
      "DL_ERR_REJECTED",
      `replica ${replicaId} on ${hostId} is no member with data of shard ${shardId}`,
    );
  }
  const open = state.operations.get(shard.operationId);
  if (open?.kind === "recover") {
    return refusedResult(
      "DL_ERR_OPERATION_OPEN",
      `operation ${open.operationId} recovers shard ${shardId}`,
      open.operationId,
    );
  }
  const host = state.hosts.get(hostId);
  if (host === undefined || host.removed) return refusedResult("DL_ERR_HOST_NOT_FOUND", hostId);
  if (host.dataSetId !== dataSetId || (shard.dataSets.get(replicaId) ?? dataSetId) !== dataSetId) {
    return refusedResult("DL_ERR_FENCED", `${hostId} has another data set`);
  }
  return undefined;
}
