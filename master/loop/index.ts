/** Public interface of master/loop: a running master and its operations. */
export type { BackupOptions, BackupResult } from "./backup.js";
export type { BackupOperation } from "./backup-operations.js";
export {
  type BackupEntry,
  exportName,
  isRunName,
  listRuns,
  MANIFEST,
  parseManifest,
  type RunSummary,
  readManifest,
  STARTED,
  writeManifestText,
  writeStarted,
} from "./backup-runs.js";
export { type DownloadPart, downloadTarget } from "./backup-targets.js";
export { confirmMove } from "./confirm-move.js";
export { identify, type KnownMasters, type MasterMember } from "./identify.js";
export { LOOP_STEPS, type LoopStep } from "./leader-loop.js";
export { linkedKeyspaces } from "./linked-keyspaces.js";
export { Master, type MasterOptions } from "./master.js";
export {
  addMaster,
  type MasterChange,
  type MasterState,
  mastersOf,
  planAdd,
  planRemove,
  removeMaster,
} from "./master-members.js";
export type { PeerAnswer } from "./master-peers.js";
export { checkExport } from "./restore-test.js";
export { checkSchedules, type ScheduleOptions, Schedules } from "./schedules.js";
export type { ScrubProgress } from "./scrub.js";
export { SPARE_POLL_MS } from "./spare-masters.js";
export { Store } from "./store.js";
