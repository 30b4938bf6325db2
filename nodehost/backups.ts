/**
 * The formats of exports and snapshots, for the masters and the commands when they work on backups. This module is not
 * public.
 */
export {
  EXPORT_DESCRIPTION_FILE,
  EXPORT_SNAPSHOT_FILE,
  type ExportDescription,
  parseExportDescription,
  uploadPlaceholderPath,
  usedReplicaIds,
  writeExport,
} from "./api/index.js";
export { decodeFeedPosition, type FeedPosition } from "./objects/feed/feed-position.js";
export type { StoredDataFinding } from "./objects/release-check/findings.js";
export { ReleaseCheck, type ReleaseDataCheckReport } from "./objects/release-check/release-check.js";
export {
  isObjectSnapshot,
  readSnapshotInventory,
  readSnapshotLogIndex,
  readSnapshotObjects,
  rewriteSnapshotForRestore,
  type SnapshotInventory,
} from "./objects/transfers/backup.js";
export { readChunks, SnapshotReader } from "./rsm/index.js";
