/** Public interface of nodehost/engine. */

export type { AutoPromote, ReplicaConfig } from "../../shared/types/replica-config.js";
export {
  checkAutoPromoteMaxLag,
  completePromotionPolicy,
  completeReplicaConfig,
  managedShardPromotionError,
  toUserConfig,
} from "./common/config.js";
export type {
  ConnectionEvent,
  DirectoryRefusedEvent,
  HostEvent,
  HostEventType,
  LeaderUpdate,
  LeaderUpdatedEvent,
  MembershipChangedEvent,
  ReplicaEvent,
  ReplicaFaultedEvent,
  ReplicaLifeEvent,
  ShuttingDownEvent,
  SnapshotEvent,
  SnapshotSendEvent,
} from "./common/events.js";
export type { DirectoryRefusal, PeerRecordStore } from "./common/peer-memory.js";
export type { EngineStats, StoppedShardStorage, UnstartableReplica } from "./common/ports.js";
export { compactStoppedReplica } from "./compaction.js";
export type { DrainResult } from "./drain.js";
export { Engine } from "./engine.js";
export type { PeerConnectionState } from "./reachability.js";
export type { ReloadableConfig } from "./reload.js";
export { Replica } from "./replica.js";
export { chosenLeaderOf } from "./requests/leader-choice.js";
export { notLeaderError } from "./requests/leader-transfer.js";
export { checkLogQueryRange, type LogQueryResult, type LogRange, readableLogRangeOf } from "./requests/log-query.js";
export {
  type RequestCode,
  type RequestKind,
  type RequestResult,
  RequestState,
  requestErrorOf,
} from "./requests/requests.js";
export type { SnapshotOptions } from "./snapshots/snapshotter.js";
export { buildSoleMemberUpdate, type ExpectedLog, forceSoleMember } from "./sole-member.js";
export type { ReplicaStartSpec } from "./start.js";
export { readMembershipAtLogEnd } from "./stopped-membership.js";
