/**
 * The durable log of a host: entries, hard state, snapshot record and bootstrap record of each of its replicas.
 *
 * Everything in one `append` call is durable, all or nothing, when its promise resolves. The engine has one append in
 * flight and merges the updates that arrive meanwhile.
 *
 * Durability can no longer be guaranteed if a write fails, or does not settle within LIMITS.walWriteDeadlineMs. Only
 * time in which the process could run counts towards that deadline. After a failed or overdue write, `onFatal` is
 * called once, every later call rejects with the same FatalStorageError, and the host must stop, because a retried
 * fsync loses data silently. The only exception is a full disk that is detected before anything is written: the append
 * fails with DL_ERR_DISK_FULL, and the log stays usable.
 *
 * Every implementation must pass `suite.ts`.
 */
import type { EntryBlock } from "../../shared/raft/block.js";
import type { HardState, SnapshotMeta } from "../../shared/raft/message.js";
import type { Index, ReplicaId, ShardId, Term } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";

/** The kind of a replica's state machine. A "witness" has no state machine. */
export type MachineKind = "memory" | "concurrent" | "onDisk" | "witness";

/** Written before a replica first runs. Its presence means that the replica was started on this host. */
export interface BootstrapRecord {
  readonly join: boolean;
  readonly kind: MachineKind;
  /** Name of the app whose state machine the replica runs; "" if the replica was started from code. */
  readonly app: string;
  /** The initial members. This membership has no voters if the replica joined an existing shard. */
  readonly initial: Membership;
  /** Replica configuration as JSON text, with which a restarted host starts the replica again. */
  readonly config: string;
}

/** Identifies one replica of a host. */
export interface ReplicaKey {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
}

/** Why a replica must not run again: it was removed from its shard, or a newer lineage of the shard excludes it. */
export type FenceReason = "removed" | "superseded";

/** The changes of one replica in an append. They are applied in the order of the fields. */
export interface LogUpdate extends ReplicaKey {
  readonly bootstrap?: BootstrapRecord;
  /**
   * The newest snapshot. With `reset` all entries are dropped and the log begins after the snapshot. Without `reset`,
   * the log must contain the snapshot's (index, term), and all entries are kept. Use `compactTo` to drop them.
   */
  readonly snapshot?: { readonly meta: SnapshotMeta; readonly reset: boolean };
  /** Contiguous blocks. If the first block begins at index i, all existing entries from index i on are removed. */
  readonly blocks?: readonly EntryBlock[];
  /** Required if `blocks` is given. */
  readonly hardState?: HardState;
  /** Entries up to this index may be dropped. Never above the snapshot's index. */
  readonly compactTo?: Index;
  /** Set when the replica learns that it is not a member of the shard any more. */
  readonly fence?: FenceReason;
  /** Deletes the replica's data; its id stays marked as removed. Must be the only change in its update. */
  readonly remove?: boolean;
}

/** The recorded state of one replica. */
export interface RecoveredReplica extends ReplicaKey {
  readonly bootstrap: BootstrapRecord;
  readonly hardState: HardState;
  readonly snapshot: SnapshotMeta | undefined;
  /** First and last index in the log; an empty log has first = last + 1. `first` is at most `snapshot.index` + 1. */
  readonly first: Index;
  readonly last: Index;
  /**
   * Term of the entry before `first`. It comes from the snapshot or the last compacted entry, and is 0 if there is no
   * such entry.
   */
  readonly precedingTerm: Term;
  /** Set if the replica's log may be incomplete: the replica must not run. Says what is damaged and where. */
  readonly damage: string | undefined;
  /** Set if the replica must not run again. Stays until its data is removed. */
  readonly fence?: FenceReason;
}

/** What recovery found out about the log as a whole. For single replicas, see `list` and `state`. */
export interface Recovery {
  /** Replicas whose data was deleted by `remove`. */
  readonly removed: readonly ReplicaKey[];
  /** The highest sequence number that recovery found. Each write to the write-ahead log (WAL) has such a number. */
  readonly walSequence: number;
  /**
   * Set if the log has lost records, and these may have belonged to replicas that are missing from `list`. Such an
   * unlisted replica may have run here before, and must not be treated as new. The string says what is lost.
   */
  readonly incomplete?: string;
}

/** Counters since the log was opened, and current sizes. */
export interface LogDbMetrics {
  readonly appends: number;
  readonly bytesWritten: number;
  readonly segments: number;
  /** Disk space used by the log, in bytes. */
  readonly diskBytes: number;
  /**
   * The number of durable writes. It counts appends and the log's own records: checkpoints, and seals (empty writes
   * that prove that the previous write is complete).
   */
  readonly durableWrites: number;
  /** The total duration of the writes that `durableWrites` counts. */
  readonly writeMs: number;
}

/** The log of all replicas of a host. Appends are durable, in order, all or nothing; see the header of this file. */
export interface LogDb {
  /** Returns what recovery found out about the log. The result is the same object each time. */
  recovery(): Recovery;
  /** Current durable state of a replica; undefined if the log has no data of it. */
  state(key: ReplicaKey): RecoveredReplica | undefined;
  /** Replicas with data in the log, and removed ones. */
  list(): { readonly present: readonly ReplicaKey[]; readonly removed: readonly ReplicaKey[] };
  /** True if the replica's data was deleted by `remove`. Like `state`, takes constant time. */
  isRemoved(key: ReplicaKey): boolean;
  /** Applies the updates; see the header of this file. Resolves to the WAL sequence at which they are durable. */
  append(updates: readonly LogUpdate[]): Promise<number>;
  /** WAL sequence of the last durable write. */
  durableSequence(): number;
  /**
   * Reads the blocks that cover [first, last], clipped to that range, and verifies their checksums. It returns up to
   * about `maxBytes`, but at least one block. Rejects with DL_ERR_LOGDB_CORRUPT if a block is damaged, and with
   * DL_ERR_INVALID_ARGUMENT if the range is not in the log.
   */
  read(key: ReplicaKey, first: Index, last: Index, maxBytes: number): Promise<readonly EntryBlock[]>;
  /**
   * Term of the entry at `index`. The index may also be that of the entry just before the log's first entry. Undefined
   * for any other index outside the log.
   */
  term(key: ReplicaKey, index: Index): Term | undefined;
  /** How long the append in flight has been waiting; 0 if there is none. */
  appendAgeMs(): number;
  /** Current sizes and counts. */
  metrics(): LogDbMetrics;
  /** Replicas whose old entries prevent the reuse of the oldest segment. Compact them when the log needs space. */
  pinning(): readonly ReplicaKey[];
  /**
   * Releases the spare files that the log keeps for reuse, which frees their disk space. Rejects with DL_ERR_DISK_FULL
   * if there is not even enough space to record the change.
   */
  returnDisk(): Promise<void>;
  /** Waits for the append in flight and releases all files. Idempotent. */
  close(): Promise<void>;
}
