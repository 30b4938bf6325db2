/** Public interface of master/members: this master's replica of shard 0, and the membership of the masters. */
export { confirmMasterAddressMove, type MasterAddressMove } from "./confirm-move.js";
export { EmptyMasterReplacer } from "./empty-masters.js";
export { OutdatedHostLogger, raiseFeatureLevel } from "./feature-level.js";
export { decideMasterStart, type MasterMember, type ReportedMasterMembership } from "./identify.js";
export { MasterCertificateMonitor } from "./master-certificates.js";
export {
  addMaster,
  listMasterStatuses,
  type MasterMemberStatus,
  planAddMaster,
  planRemoveMaster,
  removeMaster,
  transferLeadershipToNextMaster,
} from "./master-members.js";
export { MasterPeers, type PeerAnswer } from "./master-peers.js";
export { RequestedMasterReplacer } from "./requested-replacement.js";
export { DeadMasterReplacer, SPARE_MASTER_POLL_MS } from "./spare-masters.js";
export { MasterStore } from "./store.js";
