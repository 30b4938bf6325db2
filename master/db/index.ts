/** Public interface of master/db: the replicated state of the master (shard 0), its commands, and its state machine. */
export {
  applyBackupCommand,
  type BackupHistory,
  type BackupRecord,
  type BackupScheduleRecord,
  NO_BACKUPS,
} from "./backups.js";
export { isReplicaId, specProblem } from "./check.js";
export { type Command, type ConfirmEntry, decodeCommand, encodeCommand, NEW_REPLICA } from "./commands.js";
export { copyStateOf, isRestoring, restoringKey } from "./copies.js";
export { defaultAfterCreation, defaultAfterDeletion, defaultKeyspaceOf } from "./default-keyspace.js";
export {
  areFirstSlots,
  growthOf,
  KEYSPACE_SHARDS_MAX,
  type KeyspaceRecord,
  slotsByShard,
  slotsOf,
} from "./keyspaces.js";
export type { RecoverEntry } from "./life-commands.js";
export { MasterDb } from "./machine.js";
export type { MasterReplacement } from "./master-replacement.js";
export type { AdoptEntry } from "./recovery-commands.js";
export { type CommandResult, decodeResult, encodeResult } from "./result.js";
export { encodeSnapshot, SnapshotDecoder, stateHash } from "./snapshot.js";
export {
  boundsOfSplit,
  type Growth,
  isSplitOpen,
  openSplits,
  retiredShardsOf,
  retirementOf,
  type SlotBounds,
  type SplitChild,
  type SplitRecord,
} from "./splits.js";
export { MasterState, type MasterView, membersOfShard, placesOf } from "./state.js";
export { checkSupported, supports } from "./supports.js";
export { changedKeys, compareInTable, type ReadonlyTable } from "./table.js";
export * from "./types.js";
export { applyBytes, applyCommand } from "./update.js";
export { targetOf } from "./update-operations.js";
export { compareMembership, sameSpec } from "./update-shards.js";
