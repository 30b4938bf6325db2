/** Public interface of master/db: the replicated state of the master (shard 0), its commands, and its state machine. */

export {
  decodeMasterCommand,
  encodeMasterCommand,
  type MasterCommand,
  type MembershipToConfirm,
  NEW_REPLICA_PLACEHOLDER_ID,
} from "./commands.js";
export { MasterDb } from "./machine.js";
export type { ShardToAdopt } from "./recovery-commands.js";
export { decodeMasterCommandResult, type MasterCommandResult } from "./result.js";
export type { ShardToRecover } from "./shard-commands.js";
export {
  applyBackupCommand,
  type BackupHistory,
  type BackupRecord,
  type BackupScheduleRecord,
  NO_BACKUPS,
} from "./state/backups.js";
export { isReplicaId, whyShardSpecIsInvalid } from "./state/check.js";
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
export { clientKeyForRestore, isRestoring, keyspaceRestoreStateOf } from "./state/restored-keyspaces.js";
export { encodeMasterSnapshot, MasterSnapshotDecoder, stateHash } from "./state/snapshot.js";
export {
  findRetiringSplit,
  isSplitOpen,
  type KeyspaceGrowth,
  listOpenSplits,
  parentSlotBoundsOf,
  retiredShardsOf,
  type SlotBounds,
  type SplitChild,
  type SplitRecord,
} from "./state/splits.js";
export { currentAndPlannedHostsOf, MasterState, type MasterView, membersOfShard } from "./state/state.js";
export { checkCommandFeatureLevel, isFeatureEnabled } from "./state/supports.js";
export { changedKeys, compareByTableOrder, type ReadonlyTable } from "./state/table.js";
export * from "./state/types.js";
export { applyEncodedMasterCommand, applyMasterCommand } from "./update.js";
export { stepTargetOf } from "./update-operations.js";
export { compareMembership, isSameShardSpec } from "./update-shards.js";
