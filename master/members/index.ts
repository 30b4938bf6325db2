/** Public interface of master/members: this master's replica of shard 0, and the membership of the masters. */
export { confirmMove, type MasterAddressMove } from "./confirm-move.js";
export { EmptyMasterReplacer } from "./empty-masters.js";
export { HostVersionLogger, raiseFeatureLevel } from "./feature-level.js";
export { decideMasterStart, type KnownMasters, type MasterMember } from "./identify.js";
export { MasterCertificates } from "./master-certificates.js";
export {
  addMaster,
  type MasterState,
  mastersOf,
  planAdd,
  planRemove,
  removeMaster,
  transferToNextMaster,
} from "./master-members.js";
export { MasterPeers, type PeerAnswer } from "./master-peers.js";
export { SPARE_POLL_MS, SpareMasters } from "./spare-masters.js";
export { Store } from "./store.js";
