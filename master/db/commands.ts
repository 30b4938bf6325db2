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
import {
  bool,
  type Codec,
  type Infer,
  type InferKinds,
  list,
  orUndefined,
  record,
  text,
  u64,
} from "../../shared/codec/record.js";
import { OPERATOR_COMMANDS } from "./operator-commands.js";
import { MASTER_RECOVERY_COMMANDS } from "./recovery-commands.js";
import { SCRUB_COMMANDS } from "./scrub-commands.js";
import { SHARD_LIFECYCLE_COMMANDS } from "./shard-commands.js";
import { ANCESTRY_COMMANDS } from "./state/ancestry.js";
import { BACKUP_COMMANDS } from "./state/backups.js";
import { MembershipCodec } from "./state/field-codecs.js";
import { KEYSPACE_COMMANDS } from "./state/keyspaces.js";
import { MasterReplacement } from "./state/master-replacement.js";
import { REPLACEMENT_COMMANDS } from "./state/replacements.js";
import { RESTORED_KEYSPACE_COMMANDS } from "./state/restored-keyspaces.js";
import { SPLIT_COMMANDS } from "./state/splits.js";
import {
  EventOutages,
  HostFacts,
  MasterLimits,
  NewEvent,
  OperationKind,
  OperationState,
  OperationStep,
  ReplicaLocation,
  ShardDefaults,
  VersionedShardSpec,
} from "./state/types.js";

/** The newest version of the encoding of commands. */
export const MASTER_COMMAND_VERSION = 2;

/**
 * Placeholder for the id of a replica that an operation will create. When the operation is opened, one new id replaces
 * the placeholder in all of its steps.
 */
export const NEW_REPLICA_PLACEHOLDER_ID = 0;

/** A membership that a shard's leader has reported. Shard 0 is to record it as the shard's confirmed membership. */
export const MembershipToConfirm = record({ shardId: u64, membership: MembershipCodec });
export type MembershipToConfirm = Infer<typeof MembershipToConfirm>;

/** The body of each kind of command. */
const COMMANDS = {
  initDeployment: record({ deploymentId: u64, atMs: u64 }),
  /** Proposed for a new host, and whenever a host's address, labels, apps, incarnation or data set changes. */
  registerHost: record({ host: HostFacts, atMs: u64 }),
  setAdmitted: record({ hostId: text, admitted: bool, atMs: u64 }),
  setMaintenance: record({
    hostId: text,
    /** Wall-clock time; 0 ends the maintenance. */
    untilMs: u64,
    reason: text,
    atMs: u64,
  }),
  setDraining: record({ hostId: text, draining: bool, atMs: u64 }),
  /** The host is removed forever. Its id cannot be used again. */
  removeHost: record({ hostId: text, reason: text, atMs: u64 }),
  /**
   * Creates a shard on the hosts that the planner has chosen, and opens the shard's `create` operation. The shard id
   * and the replica ids are assigned when the command is applied.
   */
  createShard: record({
    clientKey: text,
    spec: VersionedShardSpec,
    /** The hosts of the initial members. Their `replicaId` is ignored. */
    places: list(ReplicaLocation),
    atMs: u64,
  }),
  updateSpec: record({ shardId: u64, spec: VersionedShardSpec, atMs: u64 }),
  tombstoneShard: record({ shardId: u64, reason: text, atMs: u64 }),
  confirmMembership: record({ entries: list(MembershipToConfirm), atMs: u64 }),
  openOperation: record({
    operation: OperationKind,
    shardId: u64,
    reason: text,
    steps: list(OperationStep),
    /** The confirmed membership for which the operation was planned. */
    lineage: u64,
    cci: u64,
    atMs: u64,
  }),
  /** Advances an operation to a later step. If `toStep` equals `fromStep`, it retries the current step instead. */
  advanceOperation: record({
    operationId: u64,
    fromStep: u64,
    fromAttempt: u64,
    toStep: u64,
    lineage: u64,
    cci: u64,
    note: text,
    atMs: u64,
  }),
  finishOperation: record({ operationId: u64, fromStep: u64, state: OperationState, note: text, atMs: u64 }),
  appendEvent: NewEvent,
  /** Like `appendEvent`, for an event that lists the outages of shards. */
  recordOutages: record({ ...NewEvent.fields, outages: EventOutages }),
  /** Raises `nextReplicaId` above the replica ids found in host reports or in a backup, so that no id is reused. */
  observeReplicaIds: record({ highest: u64 }),
  setLimits: record({ limits: MasterLimits }),
  setFeatureLevel: record({ level: u64 }),
  setShardDefaults: record({ defaults: ShardDefaults }),
  setSnapshotRate: record({ bytesPerSecond: u64 }),
  setMasterReplacement: record({ replacement: orUndefined(MasterReplacement) }),
  setRequestedReplacement: record({ replacement: orUndefined(MasterReplacement) }),
  ...ANCESTRY_COMMANDS,
  ...BACKUP_COMMANDS,
  ...RESTORED_KEYSPACE_COMMANDS,
  ...REPLACEMENT_COMMANDS,
  ...KEYSPACE_COMMANDS,
  ...SHARD_LIFECYCLE_COMMANDS,
  ...OPERATOR_COMMANDS,
  ...MASTER_RECOVERY_COMMANDS,
  ...SCRUB_COMMANDS,
  ...SPLIT_COMMANDS,
};

/** A change to the masters' replicated state. Each entry in the log of shard 0 holds one such command. */
export type MasterCommand = InferKinds<typeof COMMANDS>;

/** A kind's index in this list is its number on disk, so new kinds must be appended. */
const KINDS: readonly MasterCommand["kind"][] = [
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
  "foundDeployment",
  "confirmDeployment",
];

export function encodeMasterCommand(command: MasterCommand): Uint8Array {
  const version = versionOf(command);
  const w = new ByteWriter(256).u8(version).u8(KINDS.indexOf(command.kind));
  const body: Codec<object> = COMMANDS[command.kind];
  body.write(w, command, version);
  return w.finish();
}

/** Returns the lowest version that can represent the command. */
function versionOf(command: MasterCommand): number {
  if (command.kind === "registerHost") return command.host.reserved === undefined ? 1 : 2;
  if (command.kind === "createKeyspace") return command.isAuto === true ? 2 : 1;
  if (command.kind === "beginSplit") return command.isPrepared === true ? 2 : 1;
  if (command.kind === "createCopy") return command.firstSlots === undefined ? 1 : 2;
  if (!("spec" in command)) return 1;
  const { witnesses, placement, limits } = command.spec;
  return witnesses === 0 && placement.length === 0 && limits === undefined ? 1 : 2;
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
  const command = { kind, ...COMMANDS[kind].read(r, version) } as MasterCommand;
  r.end();
  return command;
}
