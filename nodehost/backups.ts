/**
 * The formats of exports and snapshots, for the masters and the commands when they work on backups. This module is not
 * public.
 */
export {
  EXPORTED_DESCRIPTION,
  EXPORTED_SNAPSHOT,
  type ExportDescription,
  parseExport,
  uploadPlaceholderPath,
  usedReplicaIds,
  writeExport,
} from "./api/index.js";
export {
  indexOfPayload,
  isObjectPayload,
  readSnapshotInventory,
  readStoredObjects,
  rewriteSnapshotForRestore,
  type SnapshotInventory,
} from "./objects/admin/backup.js";
export type { Finding } from "./objects/admin/findings.js";
export { Rehearsal, type RehearsalReport } from "./objects/admin/rehearsal.js";
export { readChunks, SnapshotReader } from "./rsm/index.js";
