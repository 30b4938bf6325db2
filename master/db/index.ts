/** Public interface of master/db: the replicated state of the master (shard 0), its commands, and its state machine. */

export { type Command, decodeCommand, encodeCommand, type MembershipToConfirm, NEW_REPLICA } from "./commands.js";
export { MasterDb } from "./machine.js";
export type { ShardToAdopt } from "./recovery-commands.js";
export { type CommandResult, decodeResult } from "./result.js";
export type { ShardToRecover } from "./shard-commands.js";
export {
  applyBackupCommand,
  type BackupHistory,
  type BackupRecord,
  type BackupScheduleRecord,
  NO_BACKUPS,
} from "./state/backups.js";
export { isReplicaId, specProblem } from "./state/check.js";
export {
  defaultKeyspaceOf,
  describeDefaultAfterCreation,
  describeDefaultAfterDeletion,
} from "./state/default-keyspace.js";
export {
  areValidRangeStarts,
  growthSettingsOf,
  KEYSPACE_SHARDS_MAX,
  type KeyspaceRecord,
  slotRangesOfKeyspace,
  slotsByShard,
} from "./state/keyspaces.js";
export type { MasterReplacement } from "./state/master-replacement.js";
export { isRestoring, keyspaceRestoreStateOf, restoreClientKey } from "./state/restored-keyspaces.js";
export { encodeSnapshot, SnapshotDecoder, stateHash } from "./state/snapshot.js";
export {
  boundsOfSplit,
  findRetiringSplit,
  isSplitOpen,
  type KeyspaceGrowth,
  openSplits,
  retiredShardsOf,
  type SlotBounds,
  type SplitChild,
  type SplitRecord,
} from "./state/splits.js";
export { currentAndPlannedHostsOf, MasterState, type MasterView, membersOfShard } from "./state/state.js";
export { checkSupported, supports } from "./state/supports.js";
export { changedKeys, compareByTableOrder, type ReadonlyTable } from "./state/table.js";
export * from "./state/types.js";
export { applyBytes, applyCommand } from "./update.js";
export { stepTargetOf } from "./update-operations.js";
export { compareMembership, sameSpec } from "./update-shards.js";
