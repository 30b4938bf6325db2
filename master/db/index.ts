/** Public interface of master/db: the replicated state of the master (shard 0), its commands, and its state machine. */

export {
  decodeMasterCommand,
  encodeMasterCommand,
  type MasterCommand,
  type MembershipToConfirm,
  NEW_REPLICA_PLACEHOLDER_ID,
} from "./commands.js";
export { keyspaceSubject } from "./events.js";
export { MasterDb } from "./master-db.js";
export type { ShardToAdopt } from "./recovery-commands.js";
export { decodeMasterCommandResult, type MasterCommandResult } from "./result.js";
export type { ShardToRecover } from "./shard-commands.js";
export { foundingIdOf } from "./state/ancestry.js";
export {
  applyBackupCommand,
  type BackupHistory,
  type BackupRecord,
  type BackupScheduleProgress,
  NO_BACKUPS,
} from "./state/backups.js";
export { isReplicaId, shortenEventText, truncateCommandText, whyShardSpecIsInvalid } from "./state/check.js";
export {
  defaultKeyspaceOf,
  describeDefaultKeyspaceOnCreate,
  describeDefaultKeyspaceOnDelete,
} from "./state/default-keyspace.js";
export {
  areValidRangeStarts,
  KEYSPACE_SHARDS_MAX,
  type KeyspaceRecord,
  keyspaceGrowthOf,
  slotRangesOfKeyspace,
  slotsByShard,
} from "./state/keyspaces.js";
export type { MasterReplacement } from "./state/master-replacement.js";
export { OUTAGE_BEGUN_EVENT, OUTAGE_ENDED_EVENT, OUTAGES_PER_EVENT_MAX } from "./state/outages.js";
export {
  canMoveName,
  copyShardIdOf,
  describeTenant,
  findReplacementThatSealed,
  findTenant,
  lastReplacementOf,
  nameAfterReplacement,
  nameWhileRestoring,
  type Replacement,
  type TenantName,
} from "./state/replacements.js";
export {
  buildRestoreMarkerKey,
  isShardOfUnfinishedRestore,
  keyspaceRestoreStateOf,
} from "./state/restored-keyspaces.js";
export {
  allShardLimits,
  assignLimits,
  describeKeyspaceShardLimits,
  limitsOfShard,
  withLimits,
} from "./state/shard-limits.js";
export { encodeMasterSnapshot, hashMasterState, MasterSnapshotDecoder } from "./state/snapshot.js";
export {
  findSplitThatRetiredShard,
  isSplitOpen,
  type KeyspaceGrowth,
  listOpenSplits,
  parentSlotBoundsOf,
  retiredShardsOf,
  type SlotBounds,
  type SplitChild,
  type SplitRecord,
} from "./state/splits.js";
export { currentAndPlannedHostsOf, MasterState, type MasterStateView, membersOfShard } from "./state/state.js";
export { checkCommandFeatureLevel, isFeatureEnabled } from "./state/supports.js";
export { changedKeys, compareByTableOrder, type ReadonlyTable } from "./state/table.js";
export * from "./state/types.js";
export { applyEncodedMasterCommand, applyMasterCommand } from "./update.js";
export { hadAllSlots } from "./update-keyspaces.js";
export { stepTargetOf } from "./update-operations.js";
export { compareMembershipVersions, isSameShardSpec } from "./update-shards.js";
