/** Applies the commands for admin requests, which operator-commands.ts defines. */
import type { HostId } from "../../shared/types/ids.js";
import type { OperatorCommand } from "./operator-commands.js";
import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import { truncateCommandText } from "./state/check.js";
import type { MasterState } from "./state/state.js";
import { isFeatureEnabled } from "./state/supports.js";
import type { HostRecord } from "./state/types.js";
import { updateHostRecord } from "./update-hosts.js";
import { moveOperationToHistory, stepTargetOf } from "./update-operations.js";

export function applyOperatorCommand(state: MasterState, c: OperatorCommand): MasterCommandResult {
  switch (c.kind) {
    case "drainHosts":
      return updateAll(state, c.hostIds, (host) => hostRecordChangesForDrain(state, host, c.draining, c.atMs));
    case "acknowledgeLoss": {
      const acknowledgedAtMs = c.acknowledged ? Math.max(1, c.atMs) : 0;
      return updateAll(state, c.hostIds, () => ({ acknowledgedAtMs }));
    }
    case "setScheduler":
      state.scheduler = { paused: c.paused, reason: truncateCommandText(c.reason), changedAtMs: c.atMs };
      return okResult();
    case "cancelOperation":
      return cancelOperation(state, c);
    case "holdShard": {
      const shard = state.shards.get(c.shardId);
      if (shard === undefined || shard.tombstone) return refusedResult("DL_ERR_SHARD_NOT_FOUND", `shard ${c.shardId}`);
      state.putShard({
        ...shard,
        holdUntilMs: c.untilMs,
        holdReason: c.untilMs === 0 ? "" : truncateCommandText(c.reason),
      });
      return okResult(c.shardId);
    }
  }
}

/**
 * Returns the fields of the host record that change when draining starts or ends. Draining a host that is already
 * draining does not reset the start time.
 */
export function hostRecordChangesForDrain(
  state: MasterState,
  host: HostRecord,
  draining: boolean,
  atMs: number,
): Partial<HostRecord> {
  if (!draining) return { draining, drainingAtMs: 0, drainingFrom: 0 };
  if (host.draining) return {};
  return { draining, drainingAtMs: atMs, drainingFrom: state.placedCount(host.hostId) };
}

/** Applies `change` to all of the hosts, or to none if any of them is unknown or removed. */
function updateAll(
  state: MasterState,
  hostIds: readonly HostId[],
  change: (host: HostRecord) => Partial<HostRecord>,
): MasterCommandResult {
  for (const hostId of hostIds) {
    const host = state.hosts.get(hostId);
    if (host === undefined) return refusedResult("DL_ERR_HOST_NOT_FOUND", hostId);
    if (host.removed) return refusedResult("DL_ERR_HOST_REMOVED", hostId);
  }
  for (const hostId of hostIds) {
    const host = state.hosts.get(hostId);
    if (host !== undefined) updateHostRecord(state, hostId, change(host));
  }
  return okResult();
}

/**
 * Cancels an open operation. This is refused if the operation's new member already has a vote of its own: only the
 * removal of the old member is left then, and skipping it would leave the shard with an extra voter. From level 11 on, a
 * joint pair is no obstacle, because the planner ends a pair that no operation owns.
 */
function cancelOperation(
  state: MasterState,
  c: Extract<OperatorCommand, { readonly kind: "cancelOperation" }>,
): MasterCommandResult {
  const operation = state.operations.get(c.operationId);
  const shard = operation === undefined ? undefined : state.shards.get(operation.shardId);
  if (operation === undefined || shard === undefined) {
    return refusedResult("DL_ERR_OPERATION_NOT_FOUND", `operation ${c.operationId}`);
  }
  if (operation.kind === "create") {
    return refusedResult("DL_ERR_REJECTED", `operation ${c.operationId} makes a new shard: delete the shard instead`);
  }
  if (operation.kind === "split" && state.splits.get(shard.shardId)?.stage === "published") {
    return refusedResult("DL_ERR_REJECTED", `operation ${c.operationId}: the new shards have the slots already`);
  }
  const newMember = stepTargetOf(operation, "promote");
  const isPair = shard.confirmed?.joint !== undefined && isFeatureEnabled(state, "commandsOf11");
  if (newMember !== undefined && !isPair && shard.confirmed?.voters.has(newMember.replicaId) === true) {
    const what = `replica ${newMember.replicaId} votes already, only the old one is still to go`;
    return refusedResult("DL_ERR_REJECTED", `operation ${c.operationId}: ${what}`);
  }
  moveOperationToHistory(state, operation, { state: "canceled", note: c.reason, atMs: c.atMs });
  const hold = c.holdUntilMs === 0 ? {} : { holdUntilMs: c.holdUntilMs, holdReason: truncateCommandText(c.reason) };
  state.putShard({ ...shard, operationId: 0, ...hold });
  return okResult(c.operationId);
}
