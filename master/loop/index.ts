/** Public interface of master/loop: a running master and its operations. */
export type { BackupResult } from "./backup/backup.js";
export type { BackupOperation } from "./backup/backup-operations.js";
export {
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
} from "./backup/backup-runs.js";
export { checkNotSplitSince } from "./backup/backup-splits.js";
export { type DownloadPart, downloadTarget } from "./backup/backup-targets.js";
export { linkedKeyspaces } from "./backup/linked-keyspaces.js";
export { checkExport } from "./backup/restore-test.js";
export { LOOP_STEPS, type LoopStep } from "./leader-loop.js";
export { Master, type MasterOptions } from "./master.js";
export { confirmMove } from "./members/confirm-move.js";
export { identify, type KnownMasters, type MasterMember } from "./members/identify.js";
export { addMaster, planAdd, planRemove, removeMaster } from "./members/master-members.js";
export type { PeerAnswer } from "./members/master-peers.js";
export { SPARE_POLL_MS } from "./members/spare-masters.js";
export { Store } from "./members/store.js";
export { checkSchedules, type ScheduleOptions, Schedules } from "./schedules.js";
export type { ScrubProgress } from "./scrub.js";
