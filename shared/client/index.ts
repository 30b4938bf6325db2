/** Public API of the client: `import { ShardClient } from "drumline/client"`. It uses gRPC only. */
export type { ClientAccess, ClientTls } from "../access/index.js";
export type { ShardPlacement } from "../types/placement.js";
export type { RegistryChange, RegistryHost, RegistryShard, ShardSlots } from "../types/registry.js";
export type { SessionState } from "../types/session.js";
export type { ShardAccess, ShardLimits } from "../types/shard-limits.js";
export type { WatchedValue } from "../types/watched-value.js";
export {
  type ClientCallOptions,
  type CommitAnswer,
  HostClient,
  type LogAnswer,
  type LogEntry,
  type ProposeAnswer,
  type ProposeOptions,
} from "./hosts/host-client.js";
export type { ReadFrom } from "./hosts/host-ranking.js";
export type {
  BackupCalls,
  BackupProgress,
  ListedBackup,
  RestoredTenant,
  RestoreOptions,
} from "./masters/backup-calls.js";
export type { DetailedMasterCalls, Planned } from "./masters/detailed-calls.js";
export type {
  ChangedShard,
  ManagedHost,
  ManagedKeyspace,
  ManagedReplica,
  ManagedShard,
  MasterEvent,
  MasterOperation,
  Planner,
  PlannerInput,
  ShardOutage,
  ShardSelection,
} from "./masters/index.js";
export { MasterClient } from "./masters/master-client.js";
export type * from "./masters/master-types.js";
export type { ShardReadOptions } from "./shards/read-options.js";
export { type Route, ShardClient } from "./shards/shard-client.js";
export type { ShardKeyspace } from "./shards/shard-keyspace.js";
export { type ShardFilter, ShardRegistry, type WatchedChange } from "./shards/shard-registry.js";
export { ShardSession } from "./shards/shard-session.js";
