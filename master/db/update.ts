/**
 * applyMasterCommand is the only way to change the state of shard 0. Every input, even invalid bytes, gives a typed
 * result and never throws: an entry that throws would crash all masters, now and at every replay. Nothing depends on a
 * clock, on randomness or on insertion order, so all masters reach the same state (simulator invariant M8).
 *
 * The only exception is a failed assertion, which no input can cause. It stops the master before a snapshot stores the
 * wrong state, so that a corrected version can replay the log.
 */

import { assert } from "../../shared/assert.js";
import { MalformedError } from "../../shared/codec/bytes.js";
import { isKindOf } from "../../shared/codec/record.js";
import { CommandVersionError, decodeMasterCommand, type MasterCommand } from "./commands.js";
import { appendToEventLog } from "./event-retention.js";
import { captureStateBeforeCommand, eventForCommand, eventForSplitCommand } from "./events.js";
import { MASTER_RECOVERY_COMMANDS } from "./recovery-commands.js";
import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import { SCRUB_COMMANDS } from "./scrub-commands.js";
import { SHARD_LIFECYCLE_COMMANDS } from "./shard-commands.js";
import { applyAncestryCommand, foundingIdOf } from "./state/ancestry.js";
import { applyBackupCommand } from "./state/backups.js";
import { isReplicaId, truncateCommandText } from "./state/check.js";
import { KEYSPACE_COMMANDS } from "./state/keyspaces.js";
import { REPLACEMENT_COMMANDS } from "./state/replacements.js";
import { RESTORED_KEYSPACE_COMMANDS } from "./state/restored-keyspaces.js";
import { SPLIT_COMMANDS } from "./state/splits.js";
import type { MasterState } from "./state/state.js";
import { registerHost, updateHostRecord } from "./update-hosts.js";
import { applyKeyspaceCommand } from "./update-keyspaces.js";
import { advanceOperation, finishOperation, openOperation } from "./update-operations.js";
import { applyOperatorCommand, hostRecordChangesForDrain } from "./update-operator.js";
import { applyMasterRecoveryCommand } from "./update-recovery.js";
import { applyReplacementCommand } from "./update-replacements.js";
import { applyRestoredKeyspaceCommand } from "./update-restored-keyspaces.js";
import { applyScrubCommand } from "./update-scrub.js";
import { applyShardLifecycleCommand } from "./update-shard-lifecycle.js";
import { confirmMembership, createShard, tombstoneShard, updateSpec } from "./update-shards.js";
import { applySplitCommand } from "./update-splits.js";

/** Decodes and applies one entry of shard 0's log. */
export function applyEncodedMasterCommand(state: MasterState, bytes: Uint8Array): MasterCommandResult {
  let command: MasterCommand;
  try {
    command = decodeMasterCommand(bytes);
  } catch (error) {
    if (error instanceof CommandVersionError) return refusedResult("DL_ERR_VERSION", error.message);
    if (error instanceof MalformedError) return refusedResult("DL_ERR_MALFORMED", error.message);
    throw error;
  }
  return applyMasterCommand(state, command);
}

export function applyMasterCommand(state: MasterState, command: MasterCommand): MasterCommandResult {
  state.revision += 1;
  const was = captureStateBeforeCommand(state, command);
  const { nextShardId, nextReplicaId, nextOperationId, featureLevel, confirmedLineage } = state;
  const foundingId = foundingIdOf(state);
  const result = dispatch(state, command);
  assert(
    state.nextShardId >= nextShardId &&
      state.nextReplicaId >= nextReplicaId &&
      state.nextOperationId >= nextOperationId,
    "the counters of ids never decrease",
  );
  assert(state.featureLevel >= featureLevel, "the feature level never decreases");
  assert(state.confirmedLineage >= confirmedLineage, "the confirmed lineage never decreases");
  assert(foundingId === 0 || foundingIdOf(state) === foundingId, "the founding id never changes");
  if (result.code !== "ok") return result;
  const event = isKindOf(SPLIT_COMMANDS, command)
    ? eventForSplitCommand(command, state)
    : eventForCommand(command, result, was);
  if (event !== undefined) appendEvent(state, { kind: "appendEvent", ...event });
  return result;
}

function dispatch(state: MasterState, command: MasterCommand): MasterCommandResult {
  if (command.kind === "initDeployment") return initDeployment(state, command.deploymentId);
  if (state.deploymentId === 0) return refusedResult("DL_ERR_REJECTED", "the deployment is not initialised");
  switch (command.kind) {
    case "registerHost":
      return registerHost(state, command.host, command.atMs);
    case "setAdmitted":
      return updateHostRecord(state, command.hostId, { admitted: command.admitted });
    case "setMaintenance": {
      const maintenanceReason = truncateCommandText(command.reason);
      return updateHostRecord(state, command.hostId, { maintenanceUntilMs: command.untilMs, maintenanceReason });
    }
    case "setDraining": {
      const host = state.hosts.get(command.hostId);
      const change = host === undefined ? {} : hostRecordChangesForDrain(state, host, command.draining, command.atMs);
      return updateHostRecord(state, command.hostId, change);
    }
    case "removeHost":
      return removeHost(state, command);
    case "createShard":
      return createShard(state, command);
    case "updateSpec":
      return updateSpec(state, command.shardId, command.spec);
    case "tombstoneShard":
      return tombstoneShard(state, command);
    case "confirmMembership":
      return confirmMembership(state, command.entries);
    case "openOperation":
      return openOperation(state, command);
    case "advanceOperation":
      return advanceOperation(state, command);
    case "finishOperation":
      return finishOperation(state, command);
    case "appendEvent":
    case "recordOutages":
      return appendEvent(state, command);
    case "observeReplicaIds":
      return observeReplicaIds(state, command.highest);
    case "setLimits":
      if (command.limits.requestsPerHostMax < 1)
        return refusedResult("DL_ERR_INVALID_ARGUMENT", "requestsPerHostMax must be ≥ 1");
      state.limits = command.limits;
      return okResult();
    case "foundDeployment":
    case "confirmDeployment":
      state.ancestry = applyAncestryCommand(state, command);
      return okResult();
    case "setShardDefaults":
      state.shardDefaults = command.defaults;
      return okResult();
    case "recordBackup":
    case "setBackupSchedule":
      state.backups = applyBackupCommand(state.backups, command);
      return okResult();
    case "setSnapshotRate":
      state.snapshotRate = command.bytesPerSecond;
      return okResult();
    case "setMasterReplacement":
    case "setRequestedReplacement":
      state[command.kind === "setMasterReplacement" ? "masterReplacement" : "requestedReplacement"] =
        command.replacement;
      return okResult();
    case "setFeatureLevel":
      if (command.level < state.featureLevel)
        return refusedResult("DL_ERR_REJECTED", "the feature level never goes down");
      state.featureLevel = command.level;
      return okResult();
    default:
      return dispatchToGroup(state, command);
  }
}

/** A command that another file applies. */
type GroupCommand = Parameters<
  | typeof applyKeyspaceCommand
  | typeof applyRestoredKeyspaceCommand
  | typeof applyReplacementCommand
  | typeof applySplitCommand
  | typeof applyScrubCommand
  | typeof applyShardLifecycleCommand
  | typeof applyMasterRecoveryCommand
  | typeof applyOperatorCommand
>[1];

function dispatchToGroup(state: MasterState, command: GroupCommand): MasterCommandResult {
  if (isKindOf(KEYSPACE_COMMANDS, command)) return applyKeyspaceCommand(state, command);
  if (isKindOf(RESTORED_KEYSPACE_COMMANDS, command)) return applyRestoredKeyspaceCommand(state, command);
  if (isKindOf(REPLACEMENT_COMMANDS, command)) return applyReplacementCommand(state, command);
  if (isKindOf(SPLIT_COMMANDS, command)) return applySplitCommand(state, command);
  if (isKindOf(SCRUB_COMMANDS, command)) return applyScrubCommand(state, command);
  if (isKindOf(SHARD_LIFECYCLE_COMMANDS, command)) return applyShardLifecycleCommand(state, command);
  return isKindOf(MASTER_RECOVERY_COMMANDS, command)
    ? applyMasterRecoveryCommand(state, command)
    : applyOperatorCommand(state, command);
}

function initDeployment(state: MasterState, deploymentId: number): MasterCommandResult {
  if (deploymentId < 1) return refusedResult("DL_ERR_INVALID_ARGUMENT", "deployment id must be ≥ 1");
  if (state.deploymentId !== 0 && state.deploymentId !== deploymentId) {
    return refusedResult("DL_ERR_DEPLOYMENT_MISMATCH", `this is deployment ${state.deploymentId}`, state.deploymentId);
  }
  state.deploymentId = deploymentId;
  return okResult(deploymentId);
}

function removeHost(
  state: MasterState,
  c: Extract<MasterCommand, { readonly kind: "removeHost" }>,
): MasterCommandResult {
  const host = state.hosts.get(c.hostId);
  if (host?.removed === true) return okResult();
  return updateHostRecord(state, c.hostId, { removed: true, admitted: false });
}

function appendEvent(
  state: MasterState,
  c: Extract<MasterCommand, { readonly kind: "appendEvent" | "recordOutages" }>,
): MasterCommandResult {
  const { atMs, severity } = c;
  const sequence = state.nextEventSequence;
  const event = {
    sequence,
    atMs,
    severity,
    kind: truncateCommandText(c.event),
    subject: truncateCommandText(c.subject),
    text: truncateCommandText(c.text),
    ...(c.kind === "recordOutages" && { outages: c.outages }),
  };
  state.nextEventSequence += 1;
  state.events = appendToEventLog(state, event);
  return okResult(sequence);
}

function observeReplicaIds(state: MasterState, highest: number): MasterCommandResult {
  if (!isReplicaId(highest)) return refusedResult("DL_ERR_INVALID_ARGUMENT", `replica id ${highest}`);
  state.nextReplicaId = Math.max(state.nextReplicaId, highest + 1);
  return okResult();
}
