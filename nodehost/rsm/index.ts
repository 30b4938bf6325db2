/** Public API of nodehost/rsm: the state machine manager, state machine types, snapshots and the conformance check. */

export type { Compression } from "../../shared/types/replica-config.js";
export { isCorruptionError, type StateMachineCorruption } from "./corruption.js";
export { checkStateMachineMethods, createAppStateMachine, missingStateMachineMethods } from "./create-machine.js";
export type { KitDisk } from "./machine-driver.js";
export { applyConfigChange, witnessRoleChangeRefusal } from "./members.js";
export { batchResultsProblem, copyIfBytes, copyResult, EntryFailure, errorTextWithoutStack } from "./results.js";
export { retainSlots, type SlotFilter } from "./retain.js";
export { Rsm } from "./rsm.js";
export {
  ACTIVATE_COMMAND,
  isClosed,
  SEAL_COMMAND,
  type SealState,
  shardClosedError,
  shardSealedError,
  UNSEALED,
} from "./seal.js";
export { compress, decompressedEntriesOf, isCompression, uncompress } from "./snappy.js";
export type { SnapshotHeader } from "./snapshot-format.js";
export { SnapshotReader } from "./snapshot-reader.js";
export { createSnapshotStore, replicaDirectoryName } from "./snapshot-store.js";
export { encodeSplitStep, type InheritedSlots, NEVER_SPLIT, type SplitState, type SplitStep } from "./split.js";
export { STATE_HASH_COMMAND, type StateAt } from "./state-checks.js";
export type {
  App,
  ConcurrentStateMachine,
  ConcurrentStateMachineFactory,
  KeyFilter,
  LeaderCallOptions,
  LeaderContext,
  MachinePlace,
  OnDiskStateMachine,
  OnDiskStateMachineFactory,
  Result,
  SmEntry,
  SnapshotFileInfo,
  SnapshotFiles,
  SnapshotSink,
  SnapshotSource,
  StateMachine,
  StateMachineFactory,
  WhileLeader,
} from "./state-machine.js";
export { readSnapshotHeader } from "./stored-snapshot.js";
export {
  type EntryRejection,
  MachineFailure,
  MachineLost,
  type ReplicaStateMachine,
  type RsmListener,
  type SnapshotStore,
  type StateMachineWithKind,
} from "./types.js";
export { isKeyList } from "./watched-keys.js";
export { WitnessRsm, witnessHasNoDataError } from "./witness.js";
export { readChunks, WritableSnapshotFile } from "./writable-snapshot-file.js";
