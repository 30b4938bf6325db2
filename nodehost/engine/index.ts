/** Public interface of nodehost/engine. */

export type { AutoPromote, ReplicaConfig } from "../../shared/types/replica-config.js";
export { checkPromotionLag, completeConfig, completePolicy, managedError, toUserConfig } from "./common/config.js";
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
export type { BrokenReplica, EngineStats, StoppedShard } from "./common/ports.js";
export { compactStopped } from "./compaction.js";
export type { DrainResult } from "./drain.js";
export { Engine } from "./engine.js";
export type { PeerState } from "./reachability.js";
export type { ReloadableConfig } from "./reload.js";
export { Replica } from "./replica.js";
export { notLeaderError } from "./requests/leader-transfer.js";
export { checkRange, type LogQueryResult, type LogRange, readableLogRange } from "./requests/log-query.js";
export { errorOf, type RequestCode, type RequestKind, type RequestResult, RequestState } from "./requests/requests.js";
export type { SnapshotOptions } from "./snapshots/snapshotter.js";
export { buildSoleMemberUpdate, type ExpectedLog, forceSoleMember } from "./sole-member.js";
export type { StartSpec } from "./start.js";
export { membershipAtLogEnd } from "./stopped-membership.js";
