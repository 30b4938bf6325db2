/** Public interface of master/members: this master's replica of shard 0, and the membership of the masters. */

export { MasterCertificateMonitor } from "./certificate-monitor.js";
export { confirmMasterAddressMove, type MasterAddressMove } from "./confirm-move.js";
export { DeadMasterReplacer, SPARE_MASTER_POLL_MS } from "./dead-master-replacer.js";
export { EmptyMasterReplacer } from "./empty-master-replacer.js";
export { OutdatedHostLogger, raiseFeatureLevel } from "./feature-level.js";
export { decideMasterStart, type MasterMember, type ReportedMasterMembership } from "./identify.js";
export {
  addMaster,
  JOIN_MS,
  listMasterStatuses,
  type MasterMemberStatus,
  planAddMaster,
  planRemoveMaster,
  removeMaster,
  transferLeadershipToNextMaster,
} from "./master-members.js";
export { MasterPeers, type PeerAnswer } from "./master-peers.js";
export { RequestedMasterReplacer } from "./requested-master-replacer.js";
export { MasterStore } from "./store.js";
