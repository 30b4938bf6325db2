/**
 * Interfaces of the state machine manager of one replica (implemented by `Rsm`) and of the snapshot store.
 *
 * The manager owns the state machine and the applied membership, and decides in which order entries are applied and
 * snapshots are saved and restored. It knows nothing of Raft, logs or networks; storage comes through `SnapshotStore`.
 */

import type { Crc32 } from "../../shared/codec/crc32.js";
import { OpError } from "../../shared/errors.js";
import type { EntryBlock } from "../../shared/raft/block.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";
import type { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import type { Index, ReplicaId, RequestKey, ShardId, Term, TimeMs } from "../../shared/types/ids.js";
import type { ConfigChange, Membership } from "../../shared/types/membership.js";
import type { Compression } from "../../shared/types/replica-config.js";
import type { SessionErrorCode } from "../../shared/types/session.js";
import type { WatchTrigger } from "../../shared/types/watched-value.js";
import type { StateMachineCorruption } from "./corruption.js";
import type { SealState } from "./seal.js";
import type { SessionIdleTracker, SessionLimits } from "./session-table.js";
import type { SkippedEntries } from "./skipped-entries.js";
import type { SnapshotHeader } from "./snapshot-format.js";
import type { StateAt } from "./state-checks.js";
import type {
  ConcurrentStateMachine,
  OnDiskStateMachine,
  Result,
  SnapshotFileInfo,
  SnapshotFiles,
  SnapshotSink,
  SnapshotSource,
  StateMachine,
} from "./state-machine.js";

/** An application's state machine, tagged with the interface that it implements. */
export type StateMachineWithKind =
  | { readonly kind: "memory"; readonly machine: StateMachine }
  | { readonly kind: "concurrent"; readonly machine: ConcurrentStateMachine }
  | { readonly kind: "onDisk"; readonly machine: OnDiskStateMachine };

/** Why a committed command was not applied. DL_ERR_SHARD_SEALED stands for any reason of `isClosed` (seal.ts). */
export type EntryRejection = SessionErrorCode | "DL_ERR_SHARD_SEALED";

/** Receives the outcome of applied entries during `run`, in log order. */
export interface RsmListener {
  /** An application entry proposed by this incarnation of this replica was applied. */
  onResult(sequence: number, index: Index, result: Result): void;
  /**
   * Called instead of `onResult` if the entry was not applied because the shard is closed, or because of its client
   * session, which may not exist, for example. Every replica rejects the same entries.
   */
  onRejected(sequence: number, index: Index, code: EntryRejection): void;
  /** Called when `seal` has changed, before `applied` covers that entry or the call that restores it resolves. */
  onSealChanged?(): void;
  /**
   * A config change entry was applied, or refused for the reason `refusal`. `membership` is in force after the entry.
   */
  onConfigChange(
    index: Index,
    change: ConfigChange,
    membership: Membership,
    key: RequestKey,
    refusal: string | undefined,
  ): void;
  /** Called once when the state machine's data is found damaged. It may also be called outside of `run`. */
  onDamaged?(): void;
  /**
   * Called when a method of the state machine has thrown. Only this call gets the error's stack. A MachineFailure
   * leaves the stack out, because its message must be equal on all replicas. Also called outside of `run`, and before
   * the replica has started.
   */
  onMachineError?(method: string, error: unknown): void;
}

/** The options of `Rsm`, the manager of one replica's replicated state machine. */
export interface RsmOptions {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  /**
   * The incarnation of the host. The request key of each entry records the replica and the incarnation that proposed
   * it. Results are reported to `sink` only for entries that this replica proposed in this incarnation.
   */
  readonly incarnation: number;
  readonly machine: StateMachineWithKind;
  /** Membership before the first entry: the initial voters with lineage 0 and config change index 0, or empty. */
  readonly membership: Membership;
  readonly sink: RsmListener;
  readonly store: SnapshotStore;
  readonly crc32: Crc32;
  readonly now: () => TimeMs;
  /**
   * The scheduler that limits snapshots and hashing to their share of the event loop. Without a scheduler, snapshots
   * and hashing pause only while they wait for the disk.
   */
  readonly slicer?: TimeSlicer | undefined;
  /** Slows down the reading of a snapshot in `restore`. */
  readonly pace?: { paced(chunks: SnapshotSource): SnapshotSource } | undefined;
  /**
   * Resolves after `forMs`. Used to retry a restore that found the disk full. Without `wait`, a restore is tried only
   * once.
   */
  readonly wait?: (forMs: TimeMs) => Promise<void>;
  /**
   * Called when `update` of an on-disk state machine has found the disk full. The state machine gets no more entries,
   * so the replica must be restarted.
   */
  readonly onDiskFull?: (() => void) | undefined;
  /** Compression of the snapshots that this replica writes. Default "none". */
  readonly snapshotCompression?: Compression;
  /**
   * Limits of the session table. They must be equal on all replicas, because they decide which sessions and results are
   * evicted. Default: the limits in shared/limits.ts.
   */
  readonly sessionLimits?: Partial<SessionLimits>;
}

/**
 * The state machine threw, or an entry could not be read. The replica is fenced with this error and applies nothing
 * more.
 */
export class MachineFailure extends Error {
  override readonly name = "MachineFailure";
  readonly index: Index;
  /**
   * Hash of the error message. If two replicas report the same hash, they have failed in the same way, so the cause is
   * the entry and not a problem of one host.
   */
  readonly errorHash: string;

  constructor(index: Index, message: string, errorHash: string) {
    super(message);
    this.index = index;
    this.errorHash = errorHash;
  }
}

/**
 * Calls fail with this error if the state machine's thread has exited (see `StateMachine.lost`) or its disk is full.
 * The replica is then restarted.
 */
export class MachineLost extends OpError {
  constructor() {
    super("DL_ERR_SHARD_NOT_READY", "the state machine was lost with its thread; the replica is started again");
  }
}

/** Contents of the log when a replica starts. */
export interface LogStateAtStart {
  readonly snapshot: SnapshotMeta | undefined;
  /** Last entry in the log. */
  readonly last: Index;
}

/** A snapshot of an on-disk state machine that is produced while it is sent. This host has no file of it. */
export interface SnapshotStream {
  /** `sizeBytes` is 0 and `directory` is empty, because a stream has neither. */
  readonly meta: SnapshotMeta;
  /** The bytes of a snapshot file, for one reader. A chunk is valid until the next one is requested. */
  readonly chunks: AsyncIterable<Uint8Array>;
  /**
   * Must be called, whether or not `chunks` was read. Resolves when the state machine has released the prepared state.
   */
  close(): Promise<void>;
}

/** The state machine manager of one replica. `Rsm` implements it, and `WitnessRsm` does so for a witness. */
export interface ReplicaStateMachine {
  /** Index of the last applied entry of any type. `appliedTerm` is the term of that entry. */
  readonly applied: Index;
  readonly appliedTerm: Term;
  /**
   * Last entry that an on-disk state machine already contained when it was opened or recovered; 0 for other state
   * machines.
   */
  readonly held: Index;
  readonly membership: Membership;
  /** Whether the shard is sealed, on standby or in a split at `applied`. A witness does not learn that. */
  readonly seal: SealState;
  /** Set once a split has retired the shard. Resolves when the application's state machine is closed. */
  readonly retirement?: Promise<void> | undefined;
  /** Number of entries that are enqueued but not applied. */
  readonly backlog: number;
  /** True while nothing is applied because the state machine found its disk full, in an update or in a restore. */
  readonly lacksRoom: boolean;
  /** The last entry of the update in flight; 0 if there is none. */
  readonly updatingTo?: Index;
  /**
   * True while a snapshot is being saved, sent or restored. A save, transfer or restore does not count while it is
   * still waiting for an update in flight to end.
   */
  readonly isSnapshotting?: boolean;
  /**
   * True if an update is in flight, and a new instance of the state machine could safely start without waiting for it.
   * It is false for an on-disk state machine, because both instances would share a directory. It is also false for a
   * state machine in a worker, because the new instance might get the same blocked thread.
   */
  readonly isReplaceable?: boolean;
  /** Set once the state machine's data was found damaged. */
  readonly damage?: StateMachineCorruption | undefined;
  /**
   * True if an update has found damaged data. Nothing is applied or read any more, unless a snapshot replaces the
   * state.
   */
  readonly isHalted?: boolean;
  /** Records damage that a check has found. Absent on a witness. */
  noteDamage?(error: OpError): void;
  /** Runs `verifyData` of an on-disk state machine, until it ends or a restore or `close` aborts it. */
  verifyData?(signal: AbortSignal): Promise<void>;
  /** Total size of the entries enqueued since the replica was started. `queries` counts the queries since then. */
  readonly enqueuedBytes: number;
  readonly queries: number;
  enqueue(blocks: readonly EntryBlock[]): void;
  /**
   * Applies enqueued entries for about `budgetMs`. Returns "idle" when all are applied, "more" when the budget is used
   * up (call again soon), or a promise when the state machine is busy with an update, a save or a restore (call again
   * when it resolves). Throws MachineFailure, or rejects the promise with it.
   */
  run(budgetMs: number): "idle" | "more" | Promise<void>;
  /**
   * Queries the local state. Returns a promise if the state machine's `lookup` returns one, or if an in-memory state
   * machine is being updated.
   */
  lookup(query: unknown): unknown;
  /** Resolves to a trigger if the state machine names the key that the query reads (watched-keys.ts). */
  watchTriggerOf?(query: unknown): Promise<WatchTrigger | undefined>;
  /**
   * The application's state machine; a witness has none. Use it only to check its class, or to reach an internal method
   * such as `VERIFY_CHECKSUMS`. To read its state, call `lookup` instead.
   */
  readonly machine?: object;
  /** True for an on-disk state machine. Its snapshot files contain no state; full snapshots are streamed. */
  readonly onDisk: boolean;
  /**
   * Must be called first. Opens the state machine and restores the recorded snapshot, if there is one. `applied` is
   * then the snapshot's index. Rejects with DL_ERR_MACHINE_AHEAD, DL_ERR_MACHINE_BEHIND, DL_ERR_LOGDB_CORRUPT or
   * MachineFailure.
   */
  start(found: LogStateAtStart, signal: AbortSignal): Promise<void>;
  /**
   * Writes, syncs and renames a snapshot of the state at `applied`. For an on-disk state machine it syncs the state
   * machine and writes only membership and sessions. Rejects with DL_ERR_NO_SNAPSHOT if nothing was applied since the
   * last snapshot, unless `again` is set. Set `again` to replace a damaged snapshot.
   */
  saveSnapshot(signal: AbortSignal, again?: boolean): Promise<SnapshotMeta>;
  /**
   * Makes an on-disk state machine durably store everything that was applied before this call. Does nothing for other
   * kinds.
   */
  sync(): Promise<void>;
  /**
   * Streams a snapshot of the state at `applied`, while updates continue. Works for on-disk state machines, and for
   * concurrent state machines that add no files. Rejects with DL_ERR_SYSTEM_BUSY while another stream is open. Set
   * `isUrgent` if callers are waiting for the end of the stream. `prepare` replaces the state machine's `prepareSnapshot`.
   */
  streamSnapshot(signal: AbortSignal, isUrgent?: boolean, prepare?: () => unknown): Promise<SnapshotStream>;
  /**
   * Resolves when `lookup` of this query will not wait for the disk. Undefined if there is nothing to prefetch, for
   * example because the state is in memory or the data is probably cached.
   */
  prefetch?(query: unknown): Promise<unknown> | undefined;
  /** True while the data of an on-disk state machine waits for its check after a crash. */
  readonly isUnchecked?: boolean;
  /**
   * Replaces the whole state by a stored snapshot; `applied` is then `meta.index`. Drops enqueued entries up to that
   * index. Retries while the disk is full, if `RsmOptions.wait` is given.
   */
  restore(meta: SnapshotMeta, signal: AbortSignal): Promise<void>;
  /** State hash at `applied`. Undefined if the state machine has none, is busy, or has not answered yet. */
  hash(): string | undefined;
  /** Returns the state hash at the `markState` entry with this index; see state-checks.ts. */
  stateAt(index: Index): StateAt;
  /** Hash of the client sessions at `applied`; undefined during an update or a restore. */
  sessionHash(): string | undefined;
  /** The ages of the client sessions, for their expiry. Absent on a witness, which has no sessions. */
  readonly sessionAges?: SessionIdleTracker;
  /** The entries up to `applied` that the state machine never got, because of their session or a split. Absent on a witness. */
  readonly skipped?: Pick<SkippedEntries, "has" | "dropThrough">;
  close(): Promise<void>;
}

/** Stores the snapshot files of all replicas of a host. */
export interface SnapshotStore {
  /**
   * Writes a snapshot into a temporary directory, and then syncs and renames that directory. The snapshot contains the
   * encoded `sessions` (default: none) and whatever `save` writes. Returns the final meta with directory and size.
   */
  create(
    header: SnapshotHeader,
    save: (sink: SnapshotSink, files: SnapshotFiles) => Promise<void>,
    signal: AbortSignal,
    sessions?: Uint8Array,
  ): Promise<SnapshotMeta>;
  /**
   * Reads the payload of a stored snapshot, and checks every block. Before the payload, `onSessions` is called
   * with the session area, if there is one. A DL_ERR_LOGDB_CORRUPT error names the file and the offset. With
   * `sharesBuffer`, a block is valid only until the next one is requested.
   */
  load(meta: SnapshotMeta, onSessions?: (sessions: Uint8Array) => void, sharesBuffer?: boolean): SnapshotSource;
  /** Durably stores an encoded `SkippedEntries` beside a snapshot. Transfers and exports do not include it. */
  saveSkipped(meta: SnapshotMeta, bytes: Uint8Array): Promise<void>;
  /** Returns what `saveSkipped` has stored beside the snapshot, or undefined if it has stored nothing. */
  loadSkipped(meta: SnapshotMeta): Promise<Uint8Array | undefined>;
  /** Reads the header of a stored snapshot. Rejects with DL_ERR_LOGDB_CORRUPT. */
  header(meta: SnapshotMeta): Promise<SnapshotHeader>;
  /**
   * Checks the external files of a stored snapshot, and returns them in ascending order of id. A DL_ERR_LOGDB_CORRUPT
   * error names the file.
   */
  files(meta: SnapshotMeta): Promise<readonly SnapshotFileInfo[]>;
  /**
   * Atomically removes the payload of a snapshot once the on-disk state machine holds that state durably. The header
   * and the sessions stay.
   */
  shrink(meta: SnapshotMeta): Promise<void>;
  /**
   * Reads a snapshot in chunks to send it: first the snapshot file, then its external files. Skips the first `from`
   * bytes (default 0).
   *
   * The data is checked while it is read. Damage causes a DL_ERR_LOGDB_CORRUPT error that names the file and the
   * offset. The caller may already have received the start of a damaged block by then, but never receives the whole
   * block.
   */
  readFile(meta: SnapshotMeta, from?: number): AsyncIterable<Uint8Array>;
  /**
   * Stores a received snapshot. Writes it into a temporary directory, checks every block against the header, then syncs
   * and renames the directory. Returns the meta as stored here, with its own directory name and size.
   *
   * `meta.sizeBytes` is 0 for a stream of unknown size. Rejects with DL_ERR_MALFORMED if the snapshot does not fit the
   * replica's kind of state machine.
   *
   * If the transfer breaks (DL_ERR_UNREACHABLE), the received part is kept while this process runs. When `receive` is
   * later called for the same file from the same sender, it passes `resumeAt` the offset at which the sender must
   * continue.
   */
  receive(
    replica: { readonly replicaId: ReplicaId; readonly onDisk: boolean },
    meta: SnapshotMeta,
    chunks: AsyncIterable<Uint8Array>,
    resumeAt?: (offset: number) => void,
  ): Promise<SnapshotMeta>;
  /**
   * Removes old snapshots of the replica. Of the snapshots up to `newest.index`, it keeps the `keep` most recent ones.
   * It always keeps `newest` itself.
   */
  prune(shardId: ShardId, replicaId: ReplicaId, newest: SnapshotMeta, keep: number): Promise<void>;
  /** Removes temporary directories, and also the snapshots that are not in `recorded`. Call it before replicas run. */
  removeOrphans(recorded: ReadonlyMap<string, SnapshotMeta>): Promise<void>;
  removeAll(shardId: ShardId, replicaId: ReplicaId): Promise<void>;
}
