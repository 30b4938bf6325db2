/** Public interface of master/backup: making, scheduling, listing and checking backups. */
export type { BackupOptions, BackupResult } from "./backup.js";
export { type BackupOperation, BackupOperations } from "./backup-operations.js";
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
} from "./backup-runs.js";
export { checkNotSplitSince } from "./backup-splits.js";
export { type DownloadPart, downloadTarget } from "./backup-targets.js";
export { KeptReplicas } from "./kept-replicas.js";
export { linkedKeyspaces } from "./linked-keyspaces.js";
export { checkExport } from "./restore-test.js";
