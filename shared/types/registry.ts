/** The registry and its updates as plain types. Their encoding is in shared/wire/registry-codec.ts. */
import type { HostId, Index, ReplicaId, ShardId, Term } from "./ids.js";
import type { Role } from "./membership.js";

/** The registry: addresses of hosts, and placement of shards. Every host and client keeps a copy. */
export interface RegistryView {
  readonly revision: number;
  readonly hosts: readonly RegistryHost[];
  readonly removedHostIds: readonly HostId[];
  readonly shards: readonly RegistryShard[];
  /** In the answer to a page request: the next page begins after this shard id; 0 if there is no further page. */
  readonly nextShardId: ShardId;
  /**
   * The view lists every existing shard whose id is above `afterShardId` and at most `throughShardId`. If both are 0,
   * the view is not known to be complete for any range of ids.
   */
  readonly afterShardId: ShardId;
  readonly throughShardId: ShardId;
  /** All keyspaces whose shards are not all created yet. Absent if there are none. */
  readonly creatingKeyspaces?: readonly string[];
  /**
   * The keyspace that clients use if they do not name one. Set only if there are several keyspaces. Whenever a
   * deployment has a single keyspace, that keyspace becomes the default, and stays the default when others are added.
   * For example, if `a` is created and then `b`, the default is `a`.
   */
  readonly defaultKeyspace?: string;
  /** Shards that were deleted, even if their ids are outside the range above. Absent if there are none. */
  readonly deletedShardIds?: readonly ShardId[];
  /** The answer, if the view is the reply to a `PresenceQuery`. */
  readonly presence?: Presence;
}

/** Asks the masters about a shard by its id or name, or about a keyspace. */
export type PresenceQuery = { readonly shardId: ShardId } | { readonly name: string } | { readonly keyspace: string };

/**
 * Whether the masters have a shard or keyspace. Only an id can be "deleted", because ids are never reused. The name of
 * a deleted shard or keyspace is "absent".
 */
export type Presence = "present" | "deleted" | "absent";

/** A host in the registry, which lists the addresses of hosts and the placement of shards. */
export interface RegistryHost {
  readonly hostId: HostId;
  readonly raftAddress: string;
  /** Address of its gRPC API, "" if it has none. */
  readonly apiAddress: string;
  /** How often the host has started on its data directory. */
  readonly incarnation: number;
}

/** An update of the registry (addresses of hosts, placement of shards): what has changed since the last update. */
export interface RegistryChange {
  /** Increases with every decision of the masters. */
  readonly revision: number;
  /** New or changed hosts, in their current state. */
  readonly hosts: readonly RegistryHost[];
  readonly removedHostIds: readonly HostId[];
  /** New or changed shards, in their current state. */
  readonly shards: readonly RegistryShard[];
  readonly removedShardIds: readonly ShardId[];
  /** True if no further change was waiting, so that the reader is up to date after this change. */
  readonly isCurrent: boolean;
  /**
   * True if the changes so far cover the whole registry. Only then may the reader conclude that a host or shard does
   * not exist because no change has listed it.
   */
  readonly isComplete: boolean;
  /**
   * All keyspaces whose shards are not all created yet. Every update has the whole list, even if the list has not
   * changed. Absent if there are none.
   */
  readonly creatingKeyspaces?: readonly string[];
  /**
   * The keyspace that clients use if they do not name one. Set only if there are several keyspaces. Whenever a
   * deployment has a single keyspace, that keyspace becomes the default, and stays the default when others are added.
   * For example, if `a` is created and then `b`, the default is `a`.
   */
  readonly defaultKeyspace?: string;
  /** Time of the host that sent the change, in milliseconds since 1970; 0 or absent if unknown. */
  readonly timeMs?: number;
}

/** A shard in the registry. */
export interface RegistryShard {
  readonly shardId: ShardId;
  /** Name given at its creation, "" if none. */
  readonly name: string;
  readonly app: string;
  readonly configChangeIndex: Index;
  /** The replica id of the leader; 0 if unknown. */
  readonly leaderReplicaId: ReplicaId;
  readonly leaderTerm: Term;
  readonly replicas: readonly { readonly replicaId: ReplicaId; readonly hostId: HostId; readonly role: Role }[];
  /**
   * The range of slots (keys are hashed to slots) that the shard serves. Absent if the shard belongs to no keyspace.
   */
  readonly slots?: ShardSlots;
  /**
   * Set instead of `slots` if the keyspace was restored from a backup, and has not been promoted to an ordinary
   * keyspace. Only clients that name that keyspace may use it.
   */
  readonly copySlots?: ShardSlots;
  /**
   * Set instead of `slots` after the shard was split: the slots that it used to have. The shard forwards calls to the
   * shards that have these slots now.
   */
  readonly retiredSlots?: ShardSlots;
}

/** The range of a keyspace's slots that one shard serves, including both ends. Every key is hashed to a slot. */
export interface ShardSlots {
  readonly keyspace: string;
  readonly firstSlot: number;
  readonly lastSlot: number;
}
