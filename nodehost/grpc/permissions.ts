/**
 * Required role for each call of the gRPC API of a host. The table's type ensures that no call is missing.
 * docs/operate/security.md explains the roles.
 */
import type { RoleTable } from "../../shared/access/index.js";
import type { CALLS_STREAM_METHOD, NODE_HOST_SERVICE } from "../../shared/wire/index.js";

/** The role that a caller needs for each gRPC method of a host. */
export const NODE_HOST_REQUIRED_ROLES: RoleTable<typeof NODE_HOST_SERVICE & { calls: typeof CALLS_STREAM_METHOD }> = {
  getNodeHostInfo: "read",
  getShardMembership: "read",
  leaderUpdates: "read",
  watchRegistry: "read",
  getPresence: "read",
  ping: "read",
  calls: "data",
  propose: "data",
  proposeBatch: "data",
  read: "data",
  watch: "data",
  openSession: "data",
  closeSession: "data",
  queryRaftLog: "data",
  getStateHash: "read",
  // Needs "operate" because it makes this host call another host.
  askHost: "operate",
  markState: "operate",
  requestLeaderTransfer: "operate",
  // These calls write to the host's machine, at any path that the caller chooses.
  requestSnapshot: "admin",
  exportPinned: "admin",
  // Needs "admin" because it releases the shard's previous pinned (captured) state, which may belong to a backup in
  // progress.
  pinState: "admin",
  // These read or replace the whole state of a shard.
  streamExport: "admin",
  uploadExport: "admin",
  importUpload: "admin",
  sealShard: "admin",
  activateShard: "admin",
  // These calls bypass the masters, and a wrong one can cost a shard its quorum.
  requestAddReplica: "admin",
  requestAddNonVoting: "admin",
  requestAddWitness: "admin",
  requestDeleteReplica: "admin",
  startReplica: "admin",
  stopReplica: "admin",
};
