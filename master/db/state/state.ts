/**
 * The state of shard 0 and its read-only view. Only the code that applies commands or restores a snapshot may change
 * the state.
 *
 * Invariants: records are replaced, never modified. Everything outside of the tables is a plain value. The indexes
 * (clientKeys, names, ownLimits, placedCounts, tombstones) are derived from the records. Restoring a snapshot rebuilds the
 * indexes, so snapshots do not contain them.
 */
import { assert } from "../../../shared/assert.js";
import { LIMITS } from "../../../shared/limits.js";
import type { HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import { membersOf } from "../../../shared/types/membership.js";
import type { ShardLimits } from "../../../shared/types/shard-limits.js";
import { type AncestryRecord, NO_ANCESTRY } from "./ancestry.js";
import { type BackupHistory, NO_BACKUPS } from "./backups.js";
import type { KeyspaceRecord } from "./keyspaces.js";
import type { MasterReplacement } from "./master-replacement.js";
import { RecordInterner } from "./record-interner.js";
import type { Replacement } from "./replacements.js";
import { assertShardChange } from "./shard-invariants.js";
import type { SlotBounds, SplitRecord } from "./splits.js";
import { CopyOnWriteTable, type ReadonlyTable } from "./table.js";
import {
  DEFAULT_MASTER_LIMITS,
  type EventRecord,
  type HostRecord,
  type MasterLimits,
  type Operation,
  type Quarantine,
  type SchedulerPauseState,
  type ShardDefaults,
  type ShardRecord,
} from "./types.js";

/** An immutable view of the state of shard 0. Read requests, the planner and snapshots use it. */
export interface MasterStateView {
  /** Number of applied commands. */
  readonly revision: number;
  /** 0 if the deployment is not initialised. */
  readonly deploymentId: number;
  readonly ancestry: AncestryRecord;
  readonly featureLevel: number;
  /**
   * The last lineage of shard 0 that an operator has confirmed. While the current lineage is higher, for example after
   * a recovery of the masters, the masters plan no changes (see update-recovery.ts).
   */
  readonly confirmedLineage: number;
  readonly nextShardId: ShardId;
  readonly nextReplicaId: ReplicaId;
  readonly nextOperationId: number;
  readonly nextEventSequence: number;
  readonly limits: MasterLimits;
  /**
   * Bandwidth of each host for sending and for receiving snapshots, in bytes per second; 0 = the host's own setting.
   */
  readonly snapshotRate: number;
  /** The defaults for new shards; undefined if no operator has set any. */
  readonly shardDefaults: ShardDefaults | undefined;
  /** The most recently started replacement of a master. It may have finished already. */
  readonly masterReplacement: MasterReplacement | undefined;
  /** The replacement that `drumline master replace` has requested, until it is finished or abandoned. */
  readonly requestedReplacement: MasterReplacement | undefined;
  readonly scheduler: SchedulerPauseState;
  readonly backups: BackupHistory;
  readonly hosts: ReadonlyTable<HostId, HostRecord>;
  readonly shards: ReadonlyTable<ShardId, ShardRecord>;
  /** Number of deleted shards in `shards`. */
  readonly tombstones: number;
  readonly keyspaces: ReadonlyTable<string, KeyspaceRecord>;
  /** The replacements of shards and keyspaces by restored ones, keyed by the id of the first new shard. */
  readonly replacements: ReadonlyTable<ShardId, Replacement>;
  /** The last split of each shard, keyed by the id of the shard that was split. */
  readonly splits: ReadonlyTable<ShardId, SplitRecord>;
  /**
   * The former slot ranges of shards whose keyspace was deleted. These shards start no task, and a new keyspace must give
   * them the same ranges. Below feature level 12, only ranges of unequal sizes are recorded.
   */
  readonly formerSlots: ReadonlyTable<ShardId, SlotBounds>;
  /**
   * The name of the default keyspace (default-keyspace.ts). When a second ordinary keyspace is added, this field is set
   * to the name of the keyspace that was the only one until then. The field is "" before that happens, and always below
   * feature level 4. A keyspace is ordinary unless it is marked as restored from a backup.
   *
   * The name stays even if its keyspace is deleted. Whenever an ordinary keyspace has this name, that keyspace is the
   * default.
   */
  readonly lastOnlyKeyspace: string;
  /** Open operations. */
  readonly operations: ReadonlyTable<number, Operation>;
  readonly quarantines: ReadonlyTable<ShardId, Quarantine>;
  /** Finished operations, oldest first. The length of this list is limited. */
  readonly history: readonly Operation[];
  /** The event log, newest last. Its length is limited. */
  readonly events: readonly EventRecord[];
  readonly clientKeys: ReadonlyTable<string, ShardId>;
  /**
   * The client keys (idempotency keys of create requests) of removed shards. Only the newest `LIMITS.spentKeysMax` are
   * kept. These keys are also in `clientKeys`.
   */
  readonly spentKeys: ReadonlyTable<ShardId, string>;
  readonly names: ReadonlyTable<string, ShardId>;
  /** The limits of the shards that have them in their spec. */
  readonly ownLimits: ReadonlyTable<ShardId, ShardLimits>;
  /** Number of replicas that each host has or will get, according to the committed state including open operations. */
  readonly placedCounts: ReadonlyTable<HostId, number>;
}

/**
 * The mutable state of shard 0, to which commands are applied. Readers get an immutable `MasterStateView` from
 * `view()`.
 */
export class MasterState {
  revision = 0;
  deploymentId = 0;
  ancestry: AncestryRecord = NO_ANCESTRY;
  featureLevel = 1;
  confirmedLineage = 0;
  nextShardId = 1;
  nextReplicaId = 1;
  nextOperationId = 1;
  nextEventSequence = 1;
  limits: MasterLimits = DEFAULT_MASTER_LIMITS;
  snapshotRate = 0;
  lastOnlyKeyspace = "";
  shardDefaults: ShardDefaults | undefined;
  masterReplacement: MasterReplacement | undefined;
  requestedReplacement: MasterReplacement | undefined;
  scheduler: SchedulerPauseState = { paused: false, reason: "", changedAtMs: 0 };
  backups: BackupHistory = NO_BACKUPS;
  history: readonly Operation[] = [];
  events: readonly EventRecord[] = [];
  readonly hosts = new CopyOnWriteTable<HostId, HostRecord>();
  readonly keyspaces = new CopyOnWriteTable<string, KeyspaceRecord>();
  readonly replacements = new CopyOnWriteTable<ShardId, Replacement>();
  readonly splits = new CopyOnWriteTable<ShardId, SplitRecord>();
  readonly formerSlots = new CopyOnWriteTable<ShardId, SlotBounds>();
  readonly quarantines = new CopyOnWriteTable<ShardId, Quarantine>();
  readonly #operations = new CopyOnWriteTable<number, Operation>();
  readonly #shards = new CopyOnWriteTable<ShardId, ShardRecord>();
  readonly #clientKeys = new CopyOnWriteTable<string, ShardId>();
  readonly #spentKeys = new CopyOnWriteTable<ShardId, string>();
  /** Lower bound of the shard ids in `#spentKeys`. */
  #spentFrom = Number.POSITIVE_INFINITY;
  readonly #names = new CopyOnWriteTable<string, ShardId>();
  readonly #ownLimits = new CopyOnWriteTable<ShardId, ShardLimits>();
  readonly #placedCounts = new CopyOnWriteTable<HostId, number>();
  readonly #sharing = new RecordInterner();
  #tombstones = 0;

  get shards(): ReadonlyTable<ShardId, ShardRecord> {
    return this.#shards;
  }
  get operations(): ReadonlyTable<number, Operation> {
    return this.#operations;
  }
  get clientKeys(): ReadonlyTable<string, ShardId> {
    return this.#clientKeys;
  }
  get names(): ReadonlyTable<string, ShardId> {
    return this.#names;
  }

  /** Number of replicas that a host has or will get. */
  placedCount(hostId: HostId): number {
    return this.#placedCounts.get(hostId) ?? 0;
  }

  /**
   * Stores a shard record and its open operation, and updates the indexes. If `operation` is omitted, the stored
   * operation is deleted, unless the new record still refers to it.
   */
  putShard(record: ShardRecord, operation?: Operation): void {
    assertShardChange(this, record, operation);
    this.restoreShard(record, operation);
  }

  /** Like `putShard`, for a record from a snapshot. It asserts nothing, because the snapshot may be damaged. */
  restoreShard(given: ShardRecord, operation: Operation | undefined): void {
    const before = this.#shards.get(given.shardId);
    const record = this.#sharing.shard(given, before);
    if (before !== undefined) this.#index(before, this.#operations.get(before.operationId), -1);
    if (operation !== undefined) this.#operations.set(operation.operationId, operation);
    else if (before !== undefined && before.operationId !== record.operationId)
      this.#operations.delete(before.operationId);
    this.#shards.set(record.shardId, record);
    this.#index(record, this.#operations.get(record.operationId), 1);
  }

  /**
   * Removes a deleted shard. Only its client key (the idempotency key of the create request) stays, so that a repeated
   * request does not create another shard.
   */
  forgetShard(shardId: ShardId): void {
    const shard = this.#shards.get(shardId);
    if (shard === undefined) return;
    assert(shard.tombstone, "only a deleted shard is forgotten");
    this.#index(shard, undefined, -1);
    this.#shards.delete(shardId);
    if (shard.clientKey !== "") this.spendKey(shardId, shard.clientKey);
  }

  /**
   * Reserves a removed shard's client key (the idempotency key of the create request). If more than
   * `LIMITS.spentKeysMax` keys are reserved, the keys of the lowest shard ids are evicted and can be used again.
   */
  spendKey(shardId: ShardId, clientKey: string): void {
    this.#spentKeys.set(shardId, clientKey);
    this.#clientKeys.set(clientKey, shardId);
    this.#spentFrom = Math.min(this.#spentFrom, shardId);
    while (this.#spentKeys.size > LIMITS.spentKeysMax) {
      const key = this.#spentKeys.get(this.#spentFrom);
      if (key !== undefined) toggle(this.#clientKeys, key, this.#spentFrom, false);
      this.#spentKeys.delete(this.#spentFrom);
      this.#spentFrom += 1;
    }
  }

  #index(shard: ShardRecord, operation: Operation | undefined, by: 1 | -1): void {
    for (const hostId of currentAndPlannedHostsOf(shard, operation)) {
      const count = (this.#placedCounts.get(hostId) ?? 0) + by;
      if (count === 0) this.#placedCounts.delete(hostId);
      else this.#placedCounts.set(hostId, count);
    }
    if (shard.tombstone) this.#tombstones += by;
    const { limits } = shard.spec;
    if (limits !== undefined && by === 1) this.#ownLimits.set(shard.shardId, limits);
    else if (limits !== undefined) this.#ownLimits.delete(shard.shardId);
    if (shard.clientKey !== "") toggle(this.#clientKeys, shard.clientKey, shard.shardId, by === 1);
    if (shard.spec.name !== "" && !shard.tombstone) toggle(this.#names, shard.spec.name, shard.shardId, by === 1);
  }

  /** Returns an immutable view. This is cheap, see table.ts. */
  view(): MasterStateView {
    return {
      revision: this.revision,
      deploymentId: this.deploymentId,
      ancestry: this.ancestry,
      featureLevel: this.featureLevel,
      confirmedLineage: this.confirmedLineage,
      nextShardId: this.nextShardId,
      nextReplicaId: this.nextReplicaId,
      nextOperationId: this.nextOperationId,
      nextEventSequence: this.nextEventSequence,
      limits: this.limits,
      snapshotRate: this.snapshotRate,
      shardDefaults: this.shardDefaults,
      masterReplacement: this.masterReplacement,
      requestedReplacement: this.requestedReplacement,
      scheduler: this.scheduler,
      backups: this.backups,
      hosts: this.hosts.freeze(),
      shards: this.#shards.freeze(),
      tombstones: this.#tombstones,
      keyspaces: this.keyspaces.freeze(),
      replacements: this.replacements.freeze(),
      splits: this.splits.freeze(),
      formerSlots: this.formerSlots.freeze(),
      lastOnlyKeyspace: this.lastOnlyKeyspace,
      operations: this.#operations.freeze(),
      quarantines: this.quarantines.freeze(),
      history: this.history,
      events: this.events,
      clientKeys: this.#clientKeys.freeze(),
      spentKeys: this.#spentKeys.freeze(),
      names: this.#names.freeze(),
      ownLimits: this.#ownLimits.freeze(),
      placedCounts: this.#placedCounts.freeze(),
    };
  }
}

function toggle(table: CopyOnWriteTable<string, ShardId>, key: string, shardId: ShardId, on: boolean): void {
  if (on) table.set(key, shardId);
  else if (table.get(key) === shardId) table.delete(key);
}

/** Yields the shard's confirmed members with their hosts, or its initial members if no leader has reported yet. */
export function* membersOfShard(
  shard: Pick<ShardRecord, "confirmed" | "bootstrap">,
): Generator<readonly [ReplicaId, HostId]> {
  if (shard.confirmed !== undefined) yield* membersOf(shard.confirmed);
  else for (const { replicaId, hostId } of shard.bootstrap) yield [replicaId, hostId];
}

/** Returns the hosts that have a member of the shard, or will get one from the shard's open operation. */
export function currentAndPlannedHostsOf(shard: ShardRecord, operation: Operation | undefined): ReadonlySet<HostId> {
  const hosts = new Set<HostId>();
  if (shard.tombstone) return hosts;
  for (const [, hostId] of membersOfShard(shard)) hosts.add(hostId);
  for (const step of operation?.steps ?? []) {
    if (step.kind === "join") for (const place of step.targets) hosts.add(place.hostId);
  }
  return hosts;
}
