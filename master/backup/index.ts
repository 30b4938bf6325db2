/** Public interface of master/backup: making, listing, checking and restoring backups. */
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
export { type BackupSelectionRequest, selectForBackup } from "./backup-selection.js";
export { checkNotSplitSinceBackup } from "./backup-splits.js";
export { type BackupDownloadPart, createDownloadTarget } from "./backup-targets.js";
export { DivergedReplicas } from "./diverged-replicas.js";
export { uploadShardExport } from "./export-upload.js";
export { keyspacesWithCrossShardMessages } from "./linked-keyspaces.js";
export { MASTERS_EXCERPT_APP } from "./masters-excerpt.js";
export { type ReplacementRequest, requestReplacement } from "./replacement-request.js";
export {
  describeRestore,
  inconsistencyWarnings,
  type PreparedRestore,
  prepareRestore,
  type RestoreContext,
  type RestoreOverrides,
  restoreSourceOfKeyspace,
  restoreSourceOfShard,
  uploadAndAwaitRestore,
} from "./restore-copy.js";
export { restoreTenant } from "./restore-tenant.js";
export { verifyExportByRestoring } from "./restore-test.js";
export {
  type BackupReader,
  backupDamagedError,
  requireKeyspaceInBackup,
  StoredBackup,
  type VerifiedExport,
} from "./stored-backup.js";
