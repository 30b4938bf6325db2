/**
 * All changes of shard 0 are made by these commands.
 *
 * A command is encoded as its format version (one byte), its kind (one byte) and its body. These bytes stay in the Raft
 * log of shard 0, so their meaning must never change: a new kind gets the next free number, and a changed body needs a
 * new version. Version 2 is used only for specs, keyspaces and hosts that version 1 cannot represent.
 *
 * A command from a former leading master may be committed after commands from the new leading master. So that such an
 * outdated command can be recognized, commands carry their preconditions, if any: the expected step, attempt, lineage
 * or config change index.
 */
import { ByteReader, ByteWriter, MalformedError } from "../../shared/codec/bytes.js";
import { readMembership, writeMembership } from "../../shared/raft/membership-codec.js";
import type { HostId, Index, ReplicaId, ShardId } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import {
  isOperatorCommand,
  OPERATOR_COMMAND_READERS,
  type OperatorCommand,
  writeOperatorCommand,
} from "./operator-commands.js";
import {
  isMasterRecoveryCommand,
  MASTER_RECOVERY_COMMAND_READERS,
  type MasterRecoveryCommand,
  writeMasterRecoveryCommand,
} from "./recovery-commands.js";
import { isScrubCommand, SCRUB_COMMAND_READERS, type ScrubCommand, writeScrubCommand } from "./scrub-commands.js";
import {
  isShardLifecycleCommand,
  SHARD_LIFECYCLE_COMMAND_READERS,
  type ShardLifecycleCommand,
  writeShardLifecycleCommand,
} from "./shard-commands.js";
import { BACKUP_COMMAND_READERS, type BackupCommand, isBackupCommand, writeBackupCommand } from "./state/backups.js";
import {
  isKeyspaceCommand,
  KEYSPACE_COMMAND_READERS,
  type KeyspaceCommand,
  writeKeyspaceCommand,
} from "./state/keyspaces.js";
import { type MasterReplacement, readMasterReplacement, writeMasterReplacement } from "./state/master-replacement.js";
import { readEventOutages, writeEventOutages } from "./state/outages.js";
import {
  minShardSpecEncodingVersion,
  readHostFacts,
  readList,
  readMasterLimits,
  readOperationKind,
  readOperationState,
  readOperationStep,
  readReplicaLocation,
  readSeverity,
  readShardDefaults,
  readShardSpec,
  type ShardSpecEncodingVersion,
  writeHostFacts,
  writeList,
  writeMasterLimits,
  writeOperationKind,
  writeOperationState,
  writeOperationStep,
  writeReplicaLocation,
  writeSeverity,
  writeShardDefaults,
  writeShardSpec,
} from "./state/records.js";
import {
  isReplacementCommand,
  REPLACEMENT_COMMAND_READERS,
  type ReplacementCommand,
  writeReplacementCommand,
} from "./state/replacements.js";
import {
  isRestoredKeyspaceCommand,
  RESTORED_KEYSPACE_COMMAND_READERS,
  type RestoredKeyspaceCommand,
  writeRestoredKeyspaceCommand,
} from "./state/restored-keyspaces.js";
import { isSplitCommand, SPLIT_COMMAND_READERS, type SplitCommand, writeSplitCommand } from "./state/splits.js";
import type {
  EventOutages,
  HostFacts,
  MasterLimits,
  NewEvent,
  OperationKind,
  OperationState,
  OperationStep,
  ReplicaLocation,
  ShardDefaults,
  ShardSpec,
} from "./state/types.js";

/** The newest version of the encoding of commands. */
export const MASTER_COMMAND_VERSION = 2;

/**
 * Placeholder for the id of a replica that an operation will create. When the operation is opened, one new id replaces
 * the placeholder in all of its steps.
 */
export const NEW_REPLICA_PLACEHOLDER_ID = 0;

/** A change to the masters' replicated state. Each entry in the log of shard 0 holds one such command. */
export type MasterCommand =
  | { readonly kind: "initDeployment"; readonly deploymentId: number; readonly atMs: number }
  /** Proposed for a new host, and whenever a host's address, labels, apps, incarnation or data set changes. */
  | { readonly kind: "registerHost"; readonly host: HostFacts; readonly atMs: number }
  | { readonly kind: "setAdmitted"; readonly hostId: HostId; readonly admitted: boolean; readonly atMs: number }
  | {
      readonly kind: "setMaintenance";
      readonly hostId: HostId;
      /** Wall-clock time; 0 ends the maintenance. */
      readonly untilMs: number;
      readonly reason: string;
      readonly atMs: number;
    }
  | { readonly kind: "setDraining"; readonly hostId: HostId; readonly draining: boolean; readonly atMs: number }
  /** The host is removed forever. Its id cannot be used again. */
  | { readonly kind: "removeHost"; readonly hostId: HostId; readonly reason: string; readonly atMs: number }
  /**
   * Creates a shard on the hosts that the planner has chosen, and opens the shard's `create` operation. The shard id
   * and the replica ids are assigned when the command is applied.
   */
  | {
      readonly kind: "createShard";
      readonly clientKey: string;
      readonly spec: ShardSpec;
      /** The hosts of the initial members. Their `replicaId` is ignored. */
      readonly places: readonly ReplicaLocation[];
      readonly atMs: number;
    }
  | { readonly kind: "updateSpec"; readonly shardId: ShardId; readonly spec: ShardSpec; readonly atMs: number }
  | { readonly kind: "tombstoneShard"; readonly shardId: ShardId; readonly reason: string; readonly atMs: number }
  | { readonly kind: "confirmMembership"; readonly entries: readonly MembershipToConfirm[]; readonly atMs: number }
  | {
      readonly kind: "openOperation";
      readonly operation: OperationKind;
      readonly shardId: ShardId;
      readonly reason: string;
      readonly steps: readonly OperationStep[];
      /** The confirmed membership for which the operation was planned. */
      readonly lineage: number;
      readonly cci: Index;
      readonly atMs: number;
    }
  /** Advances an operation to a later step. If `toStep` equals `fromStep`, it retries the current step instead. */
  | {
      readonly kind: "advanceOperation";
      readonly operationId: number;
      readonly fromStep: number;
      readonly fromAttempt: number;
      readonly toStep: number;
      readonly lineage: number;
      readonly cci: Index;
      readonly note: string;
      readonly atMs: number;
    }
  | {
      readonly kind: "finishOperation";
      readonly operationId: number;
      readonly fromStep: number;
      readonly state: OperationState;
      readonly note: string;
      readonly atMs: number;
    }
  | ({ readonly kind: "appendEvent" } & NewEvent)
  /** Like `appendEvent`, for an event that lists the outages of shards. */
  | ({ readonly kind: "recordOutages"; readonly outages: EventOutages } & NewEvent)
  /** Raises `nextReplicaId` above the replica ids found in host reports or in a backup, so that no id is reused. */
  | { readonly kind: "observeReplicaIds"; readonly highest: ReplicaId }
  | { readonly kind: "setLimits"; readonly limits: MasterLimits }
  | { readonly kind: "setFeatureLevel"; readonly level: number }
  | { readonly kind: "setShardDefaults"; readonly defaults: ShardDefaults }
  | { readonly kind: "setSnapshotRate"; readonly bytesPerSecond: number }
  | { readonly kind: "setMasterReplacement"; readonly replacement: MasterReplacement | undefined }
  | { readonly kind: "setRequestedReplacement"; readonly replacement: MasterReplacement | undefined }
  | BackupCommand
  | RestoredKeyspaceCommand
  | ReplacementCommand
  | KeyspaceCommand
  | ShardLifecycleCommand
  | OperatorCommand
  | MasterRecoveryCommand
  | ScrubCommand
  | SplitCommand;

/** A membership that a shard's leader has reported. Shard 0 is to record it as the shard's confirmed membership. */
export interface MembershipToConfirm {
  readonly shardId: ShardId;
  readonly membership: Membership;
}

type Kind = MasterCommand["kind"];

/** A kind's index in this list is its number on disk, so new kinds must be appended. */
const KINDS: readonly Kind[] = [
  "initDeployment",
  "registerHost",
  "setAdmitted",
  "setMaintenance",
  "setDraining",
  "removeHost",
  "createShard",
  "updateSpec",
  "tombstoneShard",
  "confirmMembership",
  "openOperation",
  "advanceOperation",
  "finishOperation",
  "appendEvent",
  "observeReplicaIds",
  "setLimits",
  "setFeatureLevel",
  "drainHosts",
  "acknowledgeLoss",
  "setScheduler",
  "cancelOperation",
  "holdShard",
  "adoptShards",
  "confirmLineage",
  "quarantine",
  "releaseQuarantine",
  "recoverShards",
  "changeSpec",
  "forgetShards",
  "createKeyspace",
  "createKeyspaceShard",
  "deleteKeyspace",
  "setShardDefaults",
  "setSnapshotRate",
  "changeKeyspace",
  "createCopy",
  "finishCopy",
  "promoteCopy",
  "setMasterReplacement",
  "recordBackup",
  "setBackupSchedule",
  "beginSplit",
  "publishSplit",
  "endSplit",
  "setWantedShards",
  "adoptSplit",
  "setRequestedReplacement",
  "recordOutages",
  "limitKeyspace",
  "beginReplacement",
  "advanceReplacement",
];

export function encodeMasterCommand(command: MasterCommand): Uint8Array {
  const version = versionOf(command);
  const w = new ByteWriter(256).u8(version).u8(KINDS.indexOf(command.kind));
  if (isKeyspaceCommand(command)) writeKeyspaceCommand(w, command);
  else if (isRestoredKeyspaceCommand(command)) writeRestoredKeyspaceCommand(w, command);
  else if (isReplacementCommand(command)) writeReplacementCommand(w, command);
  else if (isBackupCommand(command)) writeBackupCommand(w, command);
  else if (isShardLifecycleCommand(command)) writeShardLifecycleCommand(w, command);
  else if (isOperatorCommand(command)) writeOperatorCommand(w, command);
  else if (isMasterRecoveryCommand(command)) writeMasterRecoveryCommand(w, command);
  else if (isScrubCommand(command)) writeScrubCommand(w, command);
  else if (isSplitCommand(command)) writeSplitCommand(w, command);
  else writeBody(w, command, version);
  return w.finish();
}

function versionOf(command: MasterCommand): ShardSpecEncodingVersion {
  if (command.kind === "registerHost") return command.host.reserved === undefined ? 1 : 2;
  if (command.kind === "createKeyspace") return command.isAuto === true ? 2 : 1;
  if (command.kind === "createCopy") return command.firstSlots === undefined ? 1 : 2;
  return "spec" in command ? minShardSpecEncodingVersion(command.spec) : 1;
}

type OwnCommand = Exclude<
  MasterCommand,
  | BackupCommand
  | RestoredKeyspaceCommand
  | ReplacementCommand
  | KeyspaceCommand
  | ShardLifecycleCommand
  | OperatorCommand
  | MasterRecoveryCommand
  | ScrubCommand
  | SplitCommand
>;

function writeBody(w: ByteWriter, c: OwnCommand, version: ShardSpecEncodingVersion): void {
  switch (c.kind) {
    case "initDeployment":
      return void w.u64(c.deploymentId).u64(c.atMs);
    case "registerHost":
      writeHostFacts(w, c.host);
      if (c.host.reserved !== undefined) w.text(c.host.reserved);
      return void w.u64(c.atMs);
    case "setAdmitted":
      return void w
        .text(c.hostId)
        .u8(c.admitted ? 1 : 0)
        .u64(c.atMs);
    case "setMaintenance":
      return void w.text(c.hostId).u64(c.untilMs).text(c.reason).u64(c.atMs);
    case "setDraining":
      return void w
        .text(c.hostId)
        .u8(c.draining ? 1 : 0)
        .u64(c.atMs);
    case "removeHost":
      return void w.text(c.hostId).text(c.reason).u64(c.atMs);
    case "createShard":
      w.text(c.clientKey);
      writeShardSpec(w, c.spec, version);
      writeList(w, c.places, writeReplicaLocation);
      return void w.u64(c.atMs);
    case "updateSpec":
      writeShardSpec(w.u64(c.shardId), c.spec, version);
      return void w.u64(c.atMs);
    case "tombstoneShard":
      return void w.u64(c.shardId).text(c.reason).u64(c.atMs);
    case "confirmMembership":
      writeList(w, c.entries, (to, e) => writeMembership(to.u64(e.shardId), e.membership));
      return void w.u64(c.atMs);
    default:
      writeRest(w, c);
      return;
  }
}

type Early =
  | "initDeployment"
  | "registerHost"
  | "setAdmitted"
  | "setMaintenance"
  | "setDraining"
  | "removeHost"
  | "createShard"
  | "updateSpec"
  | "tombstoneShard"
  | "confirmMembership";

function writeRest(w: ByteWriter, c: Exclude<OwnCommand, { readonly kind: Early }>): void {
  switch (c.kind) {
    case "openOperation":
      writeOperationKind(w, c.operation);
      w.u64(c.shardId).text(c.reason);
      writeList(w, c.steps, writeOperationStep);
      return void w.u64(c.lineage).u64(c.cci).u64(c.atMs);
    case "advanceOperation":
      w.u64(c.operationId).u64(c.fromStep).u64(c.fromAttempt).u64(c.toStep).u64(c.lineage).u64(c.cci);
      return void w.text(c.note).u64(c.atMs);
    case "finishOperation":
      writeOperationState(w.u64(c.operationId).u64(c.fromStep), c.state);
      return void w.text(c.note).u64(c.atMs);
    case "appendEvent":
    case "recordOutages":
      writeSeverity(w, c.severity);
      w.text(c.event).text(c.subject).text(c.text).u64(c.atMs);
      if (c.kind === "recordOutages") writeEventOutages(w, c.outages);
      return;
    case "observeReplicaIds":
      return void w.u64(c.highest);
    case "setLimits":
      writeMasterLimits(w, c.limits);
      return;
    case "setFeatureLevel":
      return void w.u64(c.level);
    case "setShardDefaults":
      return void writeShardDefaults(w, c.defaults);
    case "setSnapshotRate":
      return void w.u64(c.bytesPerSecond);
    case "setMasterReplacement":
    case "setRequestedReplacement":
      w.u8(c.replacement === undefined ? 0 : 1);
      if (c.replacement !== undefined) writeMasterReplacement(w, c.replacement);
      return;
  }
}

/** The command has a version that this build does not know. */
export class CommandVersionError extends Error {
  override readonly name = "CommandVersionError";
}

/** Throws only MalformedError or CommandVersionError. */
export function decodeMasterCommand(bytes: Uint8Array): MasterCommand {
  const r = new ByteReader(bytes);
  const version = r.u8();
  if (version !== 1 && version !== MASTER_COMMAND_VERSION)
    throw new CommandVersionError(`command version ${version}, known are 1 and ${MASTER_COMMAND_VERSION}`);
  const number = r.u8();
  const kind = KINDS[number];
  if (kind === undefined) throw new MalformedError(`command kind ${number}`);
  const command = READERS[kind](r, version);
  r.end();
  return command;
}

function readNewEvent(r: ByteReader): NewEvent {
  return { severity: readSeverity(r), event: r.text(), subject: r.text(), text: r.text(), atMs: r.u64() };
}

/**
 * The decoder for each kind of command. Do not reorder the fields of these object literals: they are evaluated from
 * left to right, and each field reads the next bytes.
 */
const READERS: { readonly [K in Kind]: (r: ByteReader, version: ShardSpecEncodingVersion) => MasterCommand } = {
  initDeployment: (r) => ({ kind: "initDeployment", deploymentId: r.u64(), atMs: r.u64() }),
  registerHost: (r, version) => ({
    kind: "registerHost",
    host: { ...readHostFacts(r), ...(version > 1 && { reserved: r.text() }) },
    atMs: r.u64(),
  }),
  setAdmitted: (r) => ({ kind: "setAdmitted", hostId: r.text(), admitted: r.bool(), atMs: r.u64() }),
  setMaintenance: (r) => ({
    kind: "setMaintenance",
    hostId: r.text(),
    untilMs: r.u64(),
    reason: r.text(),
    atMs: r.u64(),
  }),
  setDraining: (r) => ({ kind: "setDraining", hostId: r.text(), draining: r.bool(), atMs: r.u64() }),
  removeHost: (r) => ({ kind: "removeHost", hostId: r.text(), reason: r.text(), atMs: r.u64() }),
  createShard: (r, version) => ({
    kind: "createShard",
    clientKey: r.text(),
    spec: readShardSpec(r, version),
    places: readList(r, readReplicaLocation),
    atMs: r.u64(),
  }),
  updateSpec: (r, v) => ({ kind: "updateSpec", shardId: r.u64(), spec: readShardSpec(r, v), atMs: r.u64() }),
  tombstoneShard: (r) => ({ kind: "tombstoneShard", shardId: r.u64(), reason: r.text(), atMs: r.u64() }),
  confirmMembership: (r) => ({
    kind: "confirmMembership",
    entries: readList(r, (from) => ({ shardId: from.u64(), membership: readMembership(from) })),
    atMs: r.u64(),
  }),
  openOperation: (r) => ({
    kind: "openOperation",
    operation: readOperationKind(r),
    shardId: r.u64(),
    reason: r.text(),
    steps: readList(r, readOperationStep),
    lineage: r.u64(),
    cci: r.u64(),
    atMs: r.u64(),
  }),
  advanceOperation: (r) => ({
    kind: "advanceOperation",
    operationId: r.u64(),
    fromStep: r.u64(),
    fromAttempt: r.u64(),
    toStep: r.u64(),
    lineage: r.u64(),
    cci: r.u64(),
    note: r.text(),
    atMs: r.u64(),
  }),
  finishOperation: (r) => ({
    kind: "finishOperation",
    operationId: r.u64(),
    fromStep: r.u64(),
    state: readOperationState(r),
    note: r.text(),
    atMs: r.u64(),
  }),
  appendEvent: (r) => ({ kind: "appendEvent", ...readNewEvent(r) }),
  recordOutages: (r) => ({ kind: "recordOutages", ...readNewEvent(r), outages: readEventOutages(r) }),
  observeReplicaIds: (r) => ({ kind: "observeReplicaIds", highest: r.u64() }),
  setLimits: (r) => ({ kind: "setLimits", limits: readMasterLimits(r) }),
  setFeatureLevel: (r) => ({ kind: "setFeatureLevel", level: r.u64() }),
  setShardDefaults: (r) => ({ kind: "setShardDefaults", defaults: readShardDefaults(r) }),
  setSnapshotRate: (r) => ({ kind: "setSnapshotRate", bytesPerSecond: r.u64() }),
  setMasterReplacement: (r) => ({
    kind: "setMasterReplacement",
    replacement: r.bool() ? readMasterReplacement(r) : undefined,
  }),
  setRequestedReplacement: (r) => ({
    kind: "setRequestedReplacement",
    replacement: r.bool() ? readMasterReplacement(r) : undefined,
  }),
  ...BACKUP_COMMAND_READERS,
  ...RESTORED_KEYSPACE_COMMAND_READERS,
  ...REPLACEMENT_COMMAND_READERS,
  ...KEYSPACE_COMMAND_READERS,
  ...SHARD_LIFECYCLE_COMMAND_READERS,
  ...OPERATOR_COMMAND_READERS,
  ...MASTER_RECOVERY_COMMAND_READERS,
  ...SCRUB_COMMAND_READERS,
  ...SPLIT_COMMAND_READERS,
};
