/** Public interface of master/backup: making, scheduling, listing and checking backups. */
export type { BackupOptions, BackupResult } from "./backup.js";
export { type BackupOperation, BackupOperations } from "./backup-operations.js";
export {
  BACKUP_STARTED_FILE_NAME,
  exportName,
  isBackupName,
  listStoredBackups,
  MANIFEST_FILE_NAME,
  type ParsedBackupManifest,
  parseManifest,
  readManifest,
  writeBackupStartedFile,
  writeManifestText,
} from "./backup-runs.js";
export { checkNotSplitSince } from "./backup-splits.js";
export { type BackupDownloadPart, createDownloadTarget } from "./backup-targets.js";
export { DivergedReplicaBackups } from "./kept-replicas.js";
export { keyspacesWithCrossShardMessages } from "./linked-keyspaces.js";
export { testRestoreExport } from "./restore-test.js";
