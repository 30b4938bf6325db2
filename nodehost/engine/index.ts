/** Public interface of nodehost/engine. */

export type { AutoPromote, ReplicaConfig } from "../../shared/types/replica-config.js";
export { Engine } from "./engine.js";
export type { DrainResult } from "./leadership/drain.js";
export { compactStoppedReplica } from "./lifecycle/compaction.js";
export type { ReloadableConfig } from "./lifecycle/reload.js";
export { buildSoleMemberUpdate, type ExpectedLog, forceSoleMember } from "./lifecycle/sole-member.js";
export type { ReplicaStartSpec } from "./lifecycle/start.js";
export { buildLogWithoutOwnRemoval, readStoppedMembership } from "./lifecycle/stopped-membership.js";
export type { PeerConnectionState } from "./peer-reachability.js";
export {
  checkAutoPromoteMaxLag,
  completePromotionPolicy,
  completeReplicaConfig,
  managedShardPromotionError,
  toUserConfig,
} from "./ports/config.js";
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
} from "./ports/events.js";
export type { DirectoryRefusal, PeerRecordStore } from "./ports/peer-memory.js";
export type { EngineStats, StoppedShardStorage, UnstartableReplica } from "./ports/ports.js";
export { Replica } from "./replica/replica.js";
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
export { statedSizeOf } from "./snapshots/shard-size.js";
export type { SnapshotOptions } from "./snapshots/snapshotter.js";
