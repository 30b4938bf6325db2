/** Public API of the library: `import { NodeHost } from "drumline"`. */

export type { CertificateFiles, MutualTls } from "../shared/access/tls/index.js";
export type { NatsAccess } from "../shared/bus/nats-access.js";
export type { Env, Logger, Metrics } from "../shared/env/env.js";
export {
  ERROR_CODES,
  type ErrorCode,
  FatalStorageError,
  isOpError,
  isTempError,
  OpError,
  type Outcome,
} from "../shared/errors.js";
export { LIMITS } from "../shared/limits.js";
export { type Entry as LogEntry, type EntrySession, EntryType } from "../shared/raft/block.js";
export type { WriteRefusal } from "../shared/types/capacity.js";
export type { NodeHostInfo } from "../shared/types/host-report.js";
export type { HostRequest, HostResult } from "../shared/types/host-request.js";
export type { HostId, Index, ReplicaId, ShardId, Target, Term } from "../shared/types/ids.js";
export type { ConfigChangeKind, JointPair, Membership, Role } from "../shared/types/membership.js";
export type { Presence, PresenceQuery, RegistryView } from "../shared/types/registry.js";
export type { ClusterInfo, LogEnd, LogInfo } from "../shared/types/replica-report.js";
export type { SessionState } from "../shared/types/session.js";
export type { WatchedValue } from "../shared/types/watched-value.js";
export { VERSION } from "../shared/version.js";
export { discoverDeployment } from "./agent/nats-master-client.js";
export type { RequestTrace } from "./api/events/diagnostics.js";
export type { EventObserver, EventStats, HostListeners, ObserveOptions } from "./api/events/event-hub.js";
export type { HostInfoOptions, NodeHostState, ShardInfoOptions } from "./api/observing/info.js";
export type { PeerStats, PromotionStats, ShardStats } from "./api/observing/stats.js";
export type { CallOptions, ProposalOptions, ReadOptions } from "./api/options/call-options.js";
export type { IMasterClient, MasterClientFactory, MasterClientHost } from "./api/options/imaster-client.js";
export {
  checkAddress,
  type HostLimits,
  type LogDbFactory,
  type MasterLink,
  type NodeHostOptions,
  type PortFactories,
  type RegistryFactory,
} from "./api/options/options.js";
export type { LogReader, LogState, SnapshotInfo } from "./api/requests/log-reader.js";
export type { NodeUser } from "./api/requests/node-user.js";
export { noOpSession, Session } from "./api/requests/session.js";
export type { WatchOptions } from "./api/requests/state-watches.js";
export type { ImportedReplica, ImportReport } from "./api/transfers/import-replica.js";
export { type HostIdentity, readIdentity } from "./datadir/host-dir.js";
export type {
  AutoPromote,
  ConnectionEvent,
  DirectoryRefusedEvent,
  DrainResult,
  EngineStats,
  ExpectedLog,
  HostEvent,
  HostEventType,
  LeaderUpdate,
  LeaderUpdatedEvent,
  LogQueryResult,
  MembershipChangedEvent,
  ReloadableConfig,
  ReplicaConfig,
  ReplicaEvent,
  ReplicaFaultedEvent,
  ReplicaLifeEvent,
  RequestCode,
  RequestResult,
  ShuttingDownEvent,
  SnapshotEvent,
  SnapshotOptions,
  SnapshotSendEvent,
} from "./engine/index.js";
export { RequestState } from "./engine/index.js";
// For programs that run hosts and masters: start and stop a gRPC server, read a directory's identity, find a
// deployment.
export { bindServer, closeServer } from "./grpc/grpc-service.js";
export type { App, HostStartContext, OnHostStart } from "./host/app.js";
export { NodeHost } from "./host/nodehost.js";
export {
  type Instance,
  type Instances,
  type InstancesOptions,
  type RunningInstance,
  startInstances,
} from "./instances/index.js";
export type { LogDb } from "./logdb/port.js";
export { type PeerBuild, type PeerRules, withPeerRules } from "./peers/peer-rules.js";
export type { Compression, StateAt } from "./rsm/index.js";
export type {
  ConcurrentStateMachine,
  ConcurrentStateMachineFactory,
  KeyFilter,
  LeaderCallOptions,
  LeaderContext,
  MachinePlace,
  OnDiskStateMachine,
  OnDiskStateMachineFactory,
  Result,
  SmEntry,
  SnapshotFileInfo,
  SnapshotFiles,
  SnapshotSink,
  SnapshotSource,
  StateMachine,
  StateMachineFactory,
  WhileLeader,
} from "./rsm/state-machine.js";
// For the data directories of stopped hosts: repair after a loss of quorum, and inspection.
export {
  type CheckDiskOptions,
  type CheckDiskReport,
  checkDisk,
  type DataOptions,
  type DiskMeasurement,
  type DiskVerdict,
  describeSurvivor,
  exportedIds,
  type ImportOptions,
  type InspectedReplica,
  type Inspection,
  importSnapshot,
  inspectData,
  type ReconfigureOptions,
  type ReconfigureReport,
  reconfigureShard,
  type ShrinkOptions,
  type ShrinkReport,
  type SurvivorOptions,
  shrinkToSurvivors,
} from "./tools/index.js";
export type { AddressBook, Transport, TransportFactory, TransportSetup } from "./transport/index.js";
export { type WorkerMachineOptions, workerMachine } from "./workers/index.js";
