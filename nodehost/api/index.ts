/** Exports for tools that work on directories of stopped hosts, and for several hosts on one machine. */
export { type DataPaths, type DataPlace, dataPaths } from "./hostdir/data-paths.js";
export { EXPORTED_SNAPSHOT, type ExportDescription, readExport } from "./hostdir/exported.js";
export { type DirectoryLock, lockDirectory, openIdentity, readIdentity } from "./hostdir/host-dir.js";
export {
  type ImportedReplica,
  type ImportReport,
  importInto,
  planImport,
  reportOf,
  usedIds,
} from "./hostdir/import-replica.js";
export { demandUsable } from "./hostdir/peer-register.js";
export { checkMembers, checkTarget, type NodeHostOptions } from "./options.js";
