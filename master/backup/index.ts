/** Public interface of master/backup: making, scheduling, listing and checking backups. */
export type { BackupOptions, BackupResult } from "./backup.js";
export { type BackupOperation, BackupOperations } from "./backup-operations.js";
export {
  type BackupSummary,
  exportName,
  isBackupName,
  listStoredBackups,
  MANIFEST_FILE_NAME,
  parseManifest,
  readManifest,
  STARTED_FILE_NAME,
  writeManifestText,
  writeStartedFile,
} from "./backup-runs.js";
export { checkNotSplitSince } from "./backup-splits.js";
export { createDownloadTarget, type DownloadPart } from "./backup-targets.js";
export { DivergedReplicaBackups } from "./kept-replicas.js";
export { keyspacesWithCrossShardMessages } from "./linked-keyspaces.js";
export { checkExport } from "./restore-test.js";
