/**
 * The role that each call of the admin API requires. The compiler checks that the table is complete.
 * docs/operate/security.md describes the roles.
 */
import { demandRole, type RoleTable } from "../../shared/access/index.js";
import type { GrpcHandlerContext, MASTER_SERVICE, Received } from "../../shared/wire/index.js";

/** The role that a caller needs for each call of the masters' admin service. */
export const REQUIRED_ROLE_BY_ADMIN_CALL: RoleTable<typeof MASTER_SERVICE> = {
  status: "read",
  listHosts: "read",
  listShards: "read",
  getShard: "read",
  listOperations: "read",
  listEvents: "read",
  getPlan: "read",
  look: "read",
  listKeyspaces: "read",
  getBackup: "read",
  describeMaster: "read",
  createShard: "operate",
  createKeyspace: "operate",
  changeKeyspace: "operate",
  splitShard: "operate",
  updateShard: "operate",
  holdShard: "operate",
  moveReplica: "operate",
  moveLeader: "operate",
  cancelOperation: "operate",
  setHostState: "operate",
  setScheduler: "operate",
  setLimits: "operate",
  setShardDefaults: "operate",
  scrub: "operate",
  releaseQuarantine: "operate",
  // The calls below give access to backups, can cause data loss, or determine which masters exist.
  runBackup: "admin",
  listBackups: "admin",
  downloadBackup: "admin",
  readBackup: "admin",
  listOwnBackups: "admin",
  readOwnBackup: "admin",
  removeOwnBackup: "admin",
  restoreBackup: "admin",
  restoreCopy: "admin",
  resumeCopy: "admin",
  adoptShard: "admin",
  recoverShards: "admin",
  restoreShards: "admin",
  deleteShard: "admin",
  deleteKeyspace: "admin",
  acknowledgeLoss: "admin",
  changeMasters: "admin",
  confirmRecovery: "admin",
  confirmDeployment: "admin",
};

/**
 * Throws DL_ERR_PERMISSION_DENIED if a caller without the role "admin" tries to remove hosts by force. A forced removal
 * needs that role, because the shard members on a removed host count as lost, and the host can never return.
 */
export function checkForcedRemovalRole(
  { wanted, force, dryRun }: Received.SetHostStateRequest,
  { metadata }: GrpcHandlerContext,
): void {
  if (wanted === "removed" && force && !dryRun) demandRole(metadata, "admin", "removing hosts by force");
}
