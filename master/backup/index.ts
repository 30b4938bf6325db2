/** Public interface of master/backup: making, scheduling, listing and checking backups. */
export type { BackupOptions, BackupResult } from "./backup.js";
export { isIrreplaceableBackup, readBackedUpMasters } from "./backup-origin.js";
export { type BackupRun, BackupRunner } from "./backup-runner.js";
export {
  BACKUP_STARTED_FILE_NAME,
  isBackupName,
  listStoredBackups,
  MANIFEST_FILE_NAME,
  type ParsedBackupManifest,
  parseManifest,
  readManifest,
  removeUncheckedExports,
  shardExportDirectoryName,
  writeBackupStartedFile,
  writeManifestText,
} from "./backup-runs.js";
export { checkNotSplitSinceBackup } from "./backup-splits.js";
export { type BackupDownloadPart, createDownloadTarget } from "./backup-targets.js";
export { DivergedReplicas } from "./diverged-replicas.js";
export { keyspacesWithCrossShardMessages } from "./linked-keyspaces.js";
export { verifyExportByRestoring } from "./restore-test.js";
