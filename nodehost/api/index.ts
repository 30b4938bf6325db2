/** Exports for tools that work on directories of stopped hosts, and for several hosts on one machine. */
export { type DataPlace, dataPathsOf } from "../datadir/data-paths.js";
export { throwIfDirectoryRefused } from "../datadir/durable-peer-record-store.js";
export {
  EXPORT_DESCRIPTION_FILE,
  EXPORT_SNAPSHOT_FILE,
  type ExportDescription,
  parseExportDescription,
  readExportDescription,
  writeExport,
} from "../datadir/exported.js";
export { type DirectoryLock, lockDirectory, openIdentity, readIdentity } from "../datadir/host-dir.js";
export { checkMembers, checkMemberTarget, type NodeHostOptions } from "./options/options.js";
export {
  buildPlannedImportReport,
  executeImportPlan,
  type ImportedReplica,
  type ImportReport,
  planImport,
  usedReplicaIds,
} from "./transfers/import-replica.js";
export { uploadPlaceholderPath } from "./transfers/snapshot-uploads.js";
