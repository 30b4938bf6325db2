/**
 * The interfaces that an application implements: state machines of three kinds, which Drumline replicates.
 *
 * The following contract holds for all kinds:
 * - `update` is deterministic: the same entries in the same order give the same results and state on every replica. So
 *   it must not use the clock, randomness, or an iteration order that depends on I/O.
 * - An entry's `cmd` is a view that is valid only during the call of `update`.
 * - An error thrown by `update` fences this replica, so refuse bad commands with a result instead.
 * - `lookup` never changes state.
 *
 * Two errors of an on-disk state machine are treated specially:
 * - An error for a full disk does not fence the replica.
 * - If the state machine finds its data damaged, it throws an OpError with the code DL_ERR_LOGDB_CORRUPT. Its replica
 *   then only votes, until the replica is replaced.
 */

import type { Env, Logger } from "../../shared/env/env.js";
import type { OpError } from "../../shared/errors.js";
import type { BytesInput } from "../../shared/input/input-bytes.js";
import type { UncommittedChangeBudget } from "../../shared/types/change-budget.js";
import type { SharedStoreResources } from "../../shared/types/storage.js";
import type { WatchedValue } from "../../shared/types/watched-value.js";

/** The result of one command. Keep it small. */
export interface Result {
  /** A safe integer, whose meaning the application chooses. */
  readonly value: number;
  /** More of the result, if a number is not enough. */
  readonly data?: Uint8Array;
}

/** One committed command. */
export interface SmEntry {
  /** The command's index in the log. Indexes increase from one command to the next, but may have gaps. */
  readonly index: number;
  /** The proposed bytes. They are valid only during the call, so copy what you keep. */
  readonly cmd: Uint8Array;
}

/** Receives the bytes of a snapshot. Await `write`: that is the backpressure. */
export interface SnapshotSink {
  /**
   * Writes the next bytes of the snapshot. You may reuse the buffer once the promise has resolved. The promise rejects
   * when the snapshot is canceled or the disk fails; do not catch that error.
   */
  write(bytes: Uint8Array): Promise<void>;
}

/** The bytes of a snapshot, in chunks of any size. */
export type SnapshotSource = AsyncIterable<Uint8Array>;

/** Adds files to the snapshot of an in-memory state machine, for state that it keeps in files. */
export interface SnapshotFiles {
  /**
   * Copies the file at `path`, which must not change until the promise resolves. `fileId` is unique within a snapshot;
   * `metadata` (at most 4 KiB) is returned with the file at recovery. Rejects with DL_ERR_INVALID_ARGUMENT or
   * DL_ERR_DISK_FULL.
   */
  addFile(fileId: number, path: string, metadata?: Uint8Array): Promise<void>;
}

/** A file from `SnapshotFiles`, at recovery. */
export interface SnapshotFileInfo {
  readonly fileId: number;
  /** Exists while `recoverFromSnapshot` runs. Copy or read the file, do not change it. */
  readonly path: string;
  readonly metadata: Uint8Array;
}

/** Says whether a routing key belongs to the shard. A string and its UTF-8 bytes are the same key. */
export type KeyFilter = (key: string | Uint8Array) => boolean;

/**
 * A replicated state machine in memory. It starts empty and is rebuilt from snapshot and log. No update runs while it
 * saves a snapshot.
 *
 * @example
 * ```ts
 * // counter.ts
 * import { text } from "node:stream/consumers";
 * import type { SmEntry, SnapshotSink, SnapshotSource, StateMachine } from "drumline";
 *
 * // Counts the bytes of all commands.
 * export class Counter implements StateMachine {
 *   bytes = 0;
 *   update({ cmd }: SmEntry) {
 *     return { value: (this.bytes += cmd.length) };
 *   }
 *   lookup() {
 *     return `${this.bytes}`;
 *   }
 *   saveSnapshot(sink: SnapshotSink) {
 *     return sink.write(Buffer.from(`${this.bytes}`));
 *   }
 *   async recoverFromSnapshot(source: SnapshotSource) {
 *     this.bytes = Number(await text(source));
 *   }
 *   close() {}
 * }
 * ```
 */
export interface StateMachine {
  /** Applies one command, in log order. Must be deterministic. An error thrown here fences the replica. */
  update(entry: SmEntry): Result | Promise<Result>;
  /**
   * Optional: applies several commands, in log order, and returns one result for each. Useful if a batch is cheaper, as
   * with one transaction per call. If it exists, `update` is not called. Batch boundaries may differ between replicas.
   */
  updateBatch?(entries: readonly SmEntry[]): readonly Result[] | Promise<readonly Result[]>;
  /** @internal */
  readonly partialUpdate?: PartialBatchUpdater;
  /**
   * Answers a query of `syncRead`, `readLocalNode` or `staleRead`. Must not change state. The application chooses the
   * types of query and answer (through gRPC: bytes). Errors are thrown to the caller.
   */
  lookup(query: unknown): unknown;
  /**
   * Writes the whole state to `sink`. Must yield to the event loop at least every 10 ms (await the sink, or a timer).
   */
  saveSnapshot(sink: SnapshotSink, signal: AbortSignal, files: SnapshotFiles): Promise<void>;
  /**
   * Replaces the whole state by the snapshot's. `files` are the files added when the snapshot was saved, in ascending
   * order of id, with verified checksums.
   */
  recoverFromSnapshot(source: SnapshotSource, signal: AbortSignal, files: readonly SnapshotFileInfo[]): Promise<void>;
  /** Last call, once: releases all resources. */
  close(): void | Promise<void>;
  /**
   * Returns a hash of the whole state as a string. Replicas that have applied the same entries must return the same
   * hash. If it returns a promise, the promise must resolve to the hash of the state at the time of the call.
   *
   * The host calls it often, for reports and state checks. So keep the hash up to date as you apply commands. Otherwise
   * each call has to read the whole state.
   */
  getHash?(): string | Promise<string>;
  /**
   * The size of the state in bytes, which `drumline shard list` shows and `maxBytes` limits. The host may call it for
   * each write, so keep a count. Default: the size of the last snapshot, or of the directory of an on-disk state machine.
   */
  getSizeBytes?(): number;
  /**
   * True if the command adds no data, so that a shard at its `maxBytes` still accepts it. It is called before the
   * command enters the log, and must change nothing. Default: such a shard accepts no command.
   */
  isDeletion?(cmd: Uint8Array): boolean;
  /**
   * The one key on which the answer to a query depends, or undefined if there is no such key. With `changedKeys`, it lets a
   * watch sleep until a command changes that key. Default: a watch runs its query again after every command.
   */
  keyOfQuery?(query: unknown): string | undefined | Promise<string | undefined>;
  /**
   * The keys that a command has changed, or undefined if it may have changed any. A key that is missing leaves its
   * watches stale. It is called after the whole batch, and only while a watch sleeps, so it must depend only on its
   * arguments.
   */
  changedKeys?(cmd: Uint8Array, result: Result): readonly string[] | undefined;
  /**
   * Lets the shard be split. Drops the data of every routing key for which `keeps` returns false. Both new shards begin with
   * the whole state, and call this before they serve. It must be deterministic. It is called again after a crash, so it may
   * find its work partly done. Nothing else runs meanwhile. An error aborts the split.
   */
  retain?(keeps: KeyFilter, signal: AbortSignal): void | Promise<void>;
  /**
   * Only for state machines that run outside of the host's thread. Resolves when the state machine is lost through no
   * fault of its own, for example because another state machine crashed their shared thread. Its replica is then
   * restarted with a new state machine, from snapshot and log.
   */
  readonly lost?: Promise<void>;
}

/** The method that tells a built-in state machine that its shard is sealed (seal.ts). @internal */
export const ON_SEALED: unique symbol = Symbol.for("drumline.onSealed");

/** A state machine in memory that saves snapshots while updates continue. */
export interface ConcurrentStateMachine {
  /** Returns one result per entry, in order. */
  update(entries: readonly SmEntry[]): readonly Result[] | Promise<readonly Result[]>;
  /** As in StateMachine. May be called while a snapshot is saved. */
  lookup(query: unknown): unknown;
  /** Captures the state that `saveSnapshot` will write. Never runs during an update; must be quick. */
  prepareSnapshot(): unknown;
  /** Writes the prepared state while updates continue. Stops when the signal aborts. */
  saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal, files: SnapshotFiles): Promise<void>;
  /** Replaces the whole state by the snapshot's. Nothing else runs meanwhile. */
  recoverFromSnapshot(source: SnapshotSource, signal: AbortSignal, files: readonly SnapshotFileInfo[]): Promise<void>;
  /**
   * The number of snapshot bytes that the state machine restores in about a millisecond. It gets the snapshot in pieces
   * of at most this size. Default: it gets whole blocks.
   * @internal
   */
  readonly pieceBytes?: number;
  /** True if it keeps no view of those pieces. They then share a buffer, which saves full collections. @internal */
  readonly copiesPieces?: boolean;
  /** Called once, when the replica has applied its shard's seal, or has restored a snapshot with it. @internal */
  [ON_SEALED]?(): void;
  /** @internal */
  readonly partialUpdate?: PartialBatchUpdater;
  /** Last call, once: releases all resources. */
  close(): void | Promise<void>;
  /** As in StateMachine. */
  getHash?(): string | Promise<string>;
  /** As in StateMachine. */
  getSizeBytes?(): number;
  /** As in StateMachine. */
  isDeletion?(cmd: Uint8Array): boolean;
  /** As in StateMachine. */
  keyOfQuery?(query: unknown): string | undefined | Promise<string | undefined>;
  /** As in StateMachine. */
  changedKeys?(cmd: Uint8Array, result: Result): readonly string[] | undefined;
  /** As in StateMachine. */
  retain?(keeps: KeyFilter, signal: AbortSignal): void | Promise<void>;
  /** As in StateMachine. */
  readonly lost?: Promise<void>;
}

/**
 * A state machine that keeps its own state on disk, together with the index of the last entry in that state. The
 * contract is that of Dragonboat's IOnDiskStateMachine, with client sessions. Entries that the state machine already
 * contains are never given to it again, so the log needs no full snapshots: a full one is made only for a replica that
 * lacks entries, or for an export.
 *
 * The state machine guarantees:
 * - The state and the index of its last entry become durable together, atomically. A crash may lose the updates since
 *   the last `sync`, but only from the end, never one in the middle.
 * - A crash during `recoverFromSnapshot` may leave any state, as long as the next `open` returns an index below that of
 *   the snapshot (0, or the old index): the state machine is then recovered again.
 *
 * The host guarantees: at most one `update`, one `sync` and one `saveSnapshot` run at a time. `update` may run during
 * the other two. Nothing runs during `open`, `recoverFromSnapshot`, `retain` and `close`, and no `lookup` before `open`.
 */
export interface OnDiskStateMachine {
  /** First call, once. Returns the index of the last entry in the durable state, 0 if there is none. */
  open(signal: AbortSignal): Promise<number>;
  /**
   * Returns one result per entry, in order. May leave durability to `sync`. On a full disk it must fail with ENOSPC,
   * EDQUOT or DL_ERR_DISK_FULL. The state machine is then closed and a new one is opened, which repeats until there is
   * space.
   */
  update(entries: readonly SmEntry[]): readonly Result[] | Promise<readonly Result[]>;
  /** As in StateMachine. May run during `update`, `sync` and `saveSnapshot`. */
  lookup(query: unknown): unknown;
  /** Resolves when everything updated before the call is durable. A rejection fences the replica. */
  sync(): Promise<void>;
  /** Captures the state that `saveSnapshot` will write. Never runs during an update; must be quick. */
  prepareSnapshot(): unknown;
  /**
   * Writes the prepared state and the index of its last entry. The host calls it after every `prepareSnapshot`, even if
   * the snapshot is no longer needed, so `signal` may already have aborted.
   */
  saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal): Promise<void>;
  /** Replaces the whole state and the index by the snapshot's. Need not be durable: `sync` follows. */
  recoverFromSnapshot(source: SnapshotSource, signal: AbortSignal): Promise<void>;
  /** Last call, once, even when `open` failed: releases all resources. Need not make anything durable. */
  close(): void | Promise<void>;
  /**
   * Checks the state machine's files, for a scrub and for the weekly check. Throws an OpError with the code
   * DL_ERR_LOGDB_CORRUPT if they are damaged; the replica is then replaced. Any other error means that the check could not
   * finish. Updates, reads and snapshots continue meanwhile, so do not block the event loop. Stop when `signal` aborts,
   * because `recoverFromSnapshot` and `close` wait for this call.
   */
  verifyData?(signal: AbortSignal): void | Promise<void>;
  /** As in StateMachine. May be called at any index. */
  getHash?(): string | Promise<string>;
  /** As in StateMachine. */
  getSizeBytes?(): number;
  /** As in StateMachine. */
  isDeletion?(cmd: Uint8Array): boolean;
  /** As in StateMachine. */
  keyOfQuery?(query: unknown): string | undefined | Promise<string | undefined>;
  /** As in StateMachine. */
  changedKeys?(cmd: Uint8Array, result: Result): readonly string[] | undefined;
  /** As in StateMachine. It must leave the index of the last entry as it is. Need not be durable: `sync` follows. */
  retain?(keeps: KeyFilter, signal: AbortSignal): void | Promise<void>;
  /** As in StateMachine. */
  readonly lost?: Promise<void>;
  /** As in ConcurrentStateMachine. @internal */
  readonly pieceBytes?: number;
  /** @internal */
  readonly partialUpdate?: PartialBatchUpdater;
  /** As in ConcurrentStateMachine. @internal */
  [ON_SEALED]?(): void;
  /** Passes the host's environment to a built-in state machine. Called before `open`. @internal */
  useHostEnv?(env: OnDiskStateMachineEnv): void;
  /** True while reads are likely to wait for the disk. Only then does the host ask for prefetches. @internal */
  readonly isPageCacheCold?: boolean;
  /**
   * Loads the data that `update` will need, on other threads. Returns undefined if there is nothing to wait for.
   * @internal
   */
  prefetchEntries?(entries: readonly SmEntry[]): Promise<unknown> | undefined;
  /** Like `prefetchEntries`, for the data that `lookup` will need. Never rejects. @internal */
  prefetchQuery?(query: unknown): Promise<unknown> | undefined;
  /**
   * True if the state machine was opened after a crash, and the checksums of its records have not been verified since.
   * The method with the symbol key `VERIFY_CHECKSUMS` verifies them. @internal
   */
  readonly awaitsDataCheck?: boolean;
  /**
   * Called after `open` on a state machine that has other ways of reading than `lookup`. If such a read finds damaged
   * data, the state machine must pass the error to `report`, and throw the error that `report` returns. @internal
   */
  reportDamageTo?(report: (error: OpError) => OpError): void;
}

/**
 * Lets a built-in state machine apply only the first entries of a batch, to bound its memory or its time.
 *
 * This is separate from the public update method, which must always apply the whole batch. An application may wrap that
 * public method. If the method stopped early, the wrapper would make up results for entries that were not applied.
 * @internal
 */
export interface PartialBatchUpdater {
  /**
   * The state machine's original `update` or `updateBatch` method. The host calls `apply` instead of that method only
   * while the state machine still has the original. If the application has replaced the method, for example with a
   * wrapper, the host calls the replacement and does not use `apply`.
   */
  readonly replaces: unknown;
  /**
   * Applies at least the first entry, and returns one result per applied entry. The host passes the remaining entries
   * again. `isOverBudget` returns true once the replica has used up its time for applying entries in this engine turn.
   */
  readonly apply: (
    entries: readonly SmEntry[],
    isOverBudget?: () => boolean,
  ) => readonly Result[] | Promise<readonly Result[]>;
}

/**
 * The environment that a host gives to built-in on-disk state machines. A host that provides this environment also
 * checks the data of those state machines after a crash. @internal
 */
export interface OnDiskStateMachineEnv extends Pick<Env, "logger" | "now"> {
  readonly changes?: UncommittedChangeBudget;
  readonly shared?: SharedStoreResources;
}

/** The disk space of an on-disk state machine. */
export interface MachinePlace {
  /** The state machine's own directory. It exists, and is removed with the replica's data. */
  readonly dataDir: string;
}

/**
 * Creates the empty state machine of one replica. Called once per start, before anything is read. May return a promise,
 * as `workerMachine` does. Errors are thrown to the caller that starts the replica.
 */
export type StateMachineFactory = (shardId: number, replicaId: number) => StateMachine | Promise<StateMachine>;
/** As StateMachineFactory, for a state machine that saves snapshots during updates. */
export type ConcurrentStateMachineFactory = (
  shardId: number,
  replicaId: number,
) => ConcurrentStateMachine | Promise<ConcurrentStateMachine>;
/** As StateMachineFactory, for a state machine that keeps its state in `place`. Read that state in `open`, not here. */
export type OnDiskStateMachineFactory = (
  shardId: number,
  replicaId: number,
  place: MachinePlace,
) => OnDiskStateMachine | Promise<OnDiskStateMachine>;

/** Options of the calls of a `LeaderContext`. */
export interface LeaderCallOptions {
  /** Time limit in milliseconds. Default 10,000. */
  readonly timeoutMs?: number;
  /** Cancels the call. A command that was already sent may still take effect. */
  readonly signal?: AbortSignal;
}

/** The argument of one call ("run") of an app's `whileLeader`. */
export interface LeaderContext {
  readonly shardId: number;
  /** The Raft term of this leadership. A later leader has a higher term, so use it to fence side effects. */
  readonly term: number;
  /** Aborts when the replica loses the leadership or stops, and when this run has thrown. */
  readonly signal: AbortSignal;
  /**
   * Proposes a command without a session, and resolves to its result. The command is appended to the log only in
   * `term`, never in a later term.
   *
   * Once this context's `signal` has aborted, `propose` rejects with DL_ERR_NOT_LEADER. A proposal that was in flight
   * at that moment may have an unknown outcome.
   */
  readonly propose: (command: BytesInput, options?: LeaderCallOptions) => Promise<Result>;
  /** A linearizable read. Once the signal has aborted, it rejects with DL_ERR_NOT_LEADER. */
  readonly read: (query: unknown, options?: LeaderCallOptions) => Promise<unknown>;
  /**
   * Yields the answer of a query now, and again whenever it changes, like `NodeHost.watch`. It lets an idle shard
   * quiesce. Once this context's `signal` has aborted, the loop throws DL_ERR_NOT_LEADER.
   */
  readonly watch: (query: unknown, options?: LeaderCallOptions) => AsyncIterable<WatchedValue<unknown>>;
  /** The host's logger, with the app, the shard and the term. */
  readonly logger: Logger;
}

/**
 * A function for tasks that only the leader of a shard performs. It is called when a replica has become the leader and
 * has applied all earlier entries. If it returns, it is not called again in that term. If it throws, the error is
 * logged, and it is called again after a backoff. It may briefly overlap with the call on a former leader.
 */
export type WhileLeader = (context: LeaderContext) => unknown;

/** The fields of an app that its replicas need. nodehost/host/app.ts has the public type. */
export type App =
  | {
      readonly name: string;
      readonly kind: "memory";
      readonly create: StateMachineFactory;
      readonly whileLeader?: WhileLeader;
    }
  | {
      readonly name: string;
      readonly kind: "concurrent";
      readonly create: ConcurrentStateMachineFactory;
      readonly whileLeader?: WhileLeader;
    }
  | {
      readonly name: string;
      readonly kind: "onDisk";
      readonly create: OnDiskStateMachineFactory;
      readonly whileLeader?: WhileLeader;
    };
