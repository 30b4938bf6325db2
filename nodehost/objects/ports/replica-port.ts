/**
 * The functions that objects need from their host. host-objects.ts provides these functions from a NodeHost, and
 * testing.ts provides them without a NodeHost.
 */

import { assert } from "../../../shared/assert.js";
import type { Env } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { OUTCOMES_PER_ENTRY_MAX } from "../../../shared/objects/operations.js";
import type { ObjectAnswer, ObjectCall, ObjectWatchOptions } from "../../../shared/objects/port.js";
import { ValueReader } from "../../../shared/objects/value.js";
import type { CallScheduler } from "../../../shared/scheduling/call-scheduler.js";
import type { JobDeadline } from "../../../shared/scheduling/shard-queue.js";
import { inFlightLimitError, type ShardWriteAdmission, SMALL_WRITE_BYTES_MAX } from "../../../shared/types/capacity.js";
import { FEATURE_LEVEL_MAX, PEER_FEATURE_LEVEL_MIN } from "../../../shared/types/features.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { ShardBudgetName } from "../../../shared/types/object-reports.js";
import type { CallLimiter } from "../../../shared/types/shard-limits.js";
import type { WatchedValue, WatchTrigger } from "../../../shared/types/watched-value.js";
import type { CallOptions, ReadOptions } from "../../api/options/call-options.js";
import type { RequestResult } from "../../engine/index.js";
import type { Result } from "../../rsm/state-machine.js";
import { EntryKind, encodeFeatureLevelEntry, readEntryKind } from "../state/formats/entry.js";
import { REFUSED_BY_FROZEN_SHARD_RESULT } from "../state/formats/split.js";
import type { BaseObjectMachine } from "../state/machine.js";

/** One shard's memory budgets. For each kind of data (`ShardBudgetName`), a budget limits how much the shard keeps. */
export interface ShardMemoryBudgets {
  /** The shard's current budget for this kind. It limits the size of the data itself, without heap overhead. */
  bytesMax(kind: ShardBudgetName): number;
  /** The fraction of the host's budget for this kind that is in use; 0 if this shard uses none of it. */
  hostFullness(kind: ShardBudgetName): number;
  /** The size of remembered idempotency keys above which the shard removes its oldest keys. */
  keyBytesMax(): number;
  /** Size of the effects that commands have started, and that are not applied yet. */
  readonly proposedBytes: number;
  /** Adds to `proposedBytes`. A negative `bytes` releases that many bytes. */
  propose(bytes: number): void;
}

/** Call options for the requests that a replica makes on its own behalf. The replica retries them after a timeout. */
export const INTERNAL_REQUEST_OPTIONS: { readonly timeoutMs: number } = { timeoutMs: 2_000 };

/** The default timeout of a call. */
export const DEFAULT_OBJECT_CALL_TIMEOUT_MS = 10_000;

/** Returns the deadline and the abort signal of a call that arrived at `arrivedMs`. */
export function jobDeadlineOf(
  { timeoutMs = DEFAULT_OBJECT_CALL_TIMEOUT_MS, signal }: CallOptions,
  arrivedMs: number,
): JobDeadline {
  return { deadlineMs: arrivedMs + timeoutMs, signal };
}

/** Finds and calls the other shards of a keyspace, for example to deliver the messages that objects `send`. */
export interface ObjectPeers {
  /**
   * Returns the shard that holds `key`, within the keyspace to which shard `from` belongs. Returns undefined while the
   * key's shard is not known.
   */
  shardOf(from: ShardId, key: string): ShardId | undefined;
  /** Passes the call to any host with a replica of its shard. */
  call(call: ObjectCall, options: CallOptions): Promise<ObjectAnswer>;
  /** A number that changes whenever `shardOf` may answer differently. Absent if shards never split. @internal */
  mapVersion?(): number;
  /** Like `shardOf`, for a shard `from` that has been split. Absent if shards never split. @internal */
  successorOf?(from: ShardId, key: string): ShardId | undefined;
  /** Watches a query on any host with a replica of the shard. Absent if shards never split. @internal */
  watch?(shardId: ShardId, query: Uint8Array, options: CallOptions): AsyncIterable<WatchedValue<unknown>>;
}

/** Gives the code that runs objects access to one local replica of an object shard, and to that replica's host. */
export interface ReplicaPort {
  readonly env: Pick<Env, "now" | "timers" | "logger">;
  readonly shardId: ShardId;
  readonly machine: BaseObjectMachine;
  readonly peers: ObjectPeers;
  readonly budgets: ShardMemoryBudgets;
  /** Whole milliseconds since 1970. */
  time(): number;
  /** The feature level that all replicas of the shard are known to support. It is at least 10. */
  level(): number;
  /**
   * Tells the host that the shard has reached a feature level, so that no older version of Drumline opens the data
   * directory.
   */
  keepLevel(level: number): void;
  /** False while the host's clock is unverified, because the host still waits to learn the time of the deployment. */
  knowsTime(): boolean;
  /** Throws an OpError if the state machine cannot be read, for example while it restores a snapshot. */
  checkReadable(): void;
  /**
   * Returns the leader and term, or undefined if no leader is known. Throws an OpError if the replica is not running,
   * for example because it has stopped, failed or been removed.
   */
  leader(): { readonly leaderId: number; readonly term: number } | undefined;
  /** True while `readPoint` waits for the successor of a failed leader. Undefined without a host. */
  awaitsSuccessor?(): boolean;
  /** True if the given replica was removed from the shard's membership, and so never runs again. */
  wasRemoved(replicaId: number): boolean;
  /**
   * The shard's lineage. It rises when the shard is recovered or restored, after which log indexes can repeat. The
   * child of a split starts at 0.
   */
  lineage(): number;
  /** The name of the shard's keyspace, if the host knows it. */
  keyspace?(): string | undefined;
  readonly capacity: ShardWriteAdmission;
  /** Returns undefined while the shard has no limits. Absent without a host. */
  limiter?(): CallLimiter | undefined;
  /**
   * Proposes an entry, and calls `settled` with the result. A replica that is short of space may accept only deletions.
   * Set `onlyDeletes` to get an entry accepted in that case, but only if the entry is known to add no data.
   */
  propose(entry: Uint8Array, timeoutMs: number, settled: (result: RequestResult) => void, onlyDeletes?: boolean): void;
  /**
   * Starts a background snapshot that replaces the older snapshot and the log. This method is absent if there is no
   * disk.
   */
  compact?(): void;
  /** Makes the host report to the masters now. Absent without a host. */
  report?(): void;
  /** Shares out the host's CPU time among its shards, in time slices. Undefined without a host, as in `TestObjects`. */
  readonly slices?: CallScheduler;
  /** Resolves when the next step of background work may run. Undefined without a host. */
  nextStep?(): Promise<void> | undefined;
  /**
   * Called with the `error` for a type or method that this host lacks. Rejects with the error that the caller should
   * get: for example a retryable one if another host has the method, as during a rolling deployment. The default is to
   * reject with `error` itself.
   */
  explainUnknown?(error: OpError): Promise<never>;
  /**
   * The barrier for a linearizable read: resolves when the state machine has applied every write that was acknowledged
   * before the call.
   */
  readPoint(options: ReadOptions): Promise<unknown>;
  /** Calls `query` once as a linearizable read and again after changes of the state, and yields each new answer. */
  watch(
    query: (machine: BaseObjectMachine) => Uint8Array,
    options: ObjectWatchOptions & { readonly trigger?: WatchTrigger; readonly isExempt?: boolean },
  ): AsyncIterable<WatchedValue<unknown>>;
}

/** The time that commands see. It never goes back within a shard. */
export function shardTime(replica: ReplicaPort): number {
  return Math.max(replica.time(), replica.machine.answers.timeMs);
}

/**
 * The error for a request that was interrupted because the shard froze for a split. The request has had no effect, and
 * its retry waits for the end of the split.
 */
export function shardFrozenError(): OpError {
  return new OpError("DL_ERR_SHARD_NOT_READY", "it is being split");
}

/**
 * The error for a request to a shard that was split, if the request is not forwarded to a child shard. No replica of
 * the split shard will ever answer the request.
 */
export function shardWasSplitError(shardId: ShardId): OpError {
  const what = `shard ${shardId} was split, and other shards have its objects: begin again`;
  return new OpError("DL_ERR_INVALID_OPERATION", what, { fields: { reason: "wasSplit" } });
}

/**
 * Returns the state machine's result for a proposal, or the error that says why there is none. If the error's outcome
 * is "unknown", the entry may still have been applied.
 */
export function appliedResultOrError({ result, error }: RequestResult): Result | OpError {
  if (result !== undefined && result.value <= OUTCOMES_PER_ENTRY_MAX) return result;
  if (result?.value === REFUSED_BY_FROZEN_SHARD_RESULT.value) return shardFrozenError();
  return error ?? new OpError("DL_ERR_INTERNAL", "the shard found a log entry malformed", { outcome: "unknown" });
}

/**
 * Proposes an entry, and resolves when it is applied. It first raises the shard's feature level as far as this host
 * may. Rejects a large entry, such as a page of an import, if it does not fit into the budget of in-flight writes.
 */
export async function commitEntry(
  replica: ReplicaPort,
  entry: Uint8Array,
  timeoutMs = INTERNAL_REQUEST_OPTIONS.timeoutMs,
): Promise<Result> {
  if (canRaiseFeatureLevel(replica)) await raiseFeatureLevel(replica, timeoutMs);
  if (entry.length > SMALL_WRITE_BYTES_MAX && !replica.capacity.hasRoom(entry.length)) throw inFlightLimitError();
  return await proposeAndWait(replica, entry, timeoutMs);
}

async function proposeAndWait(replica: ReplicaPort, entry: Uint8Array, timeoutMs: number): Promise<Result> {
  const result = appliedResultOrError(await new Promise((resolve) => replica.propose(entry, timeoutMs, resolve)));
  if (result instanceof OpError) throw result;
  return result;
}

export function canRaiseFeatureLevel(replica: ReplicaPort): boolean {
  const { level } = replica.machine;
  return level < FEATURE_LEVEL_MAX && level < replica.level();
}

/** Raises the shard's feature level as far as this host may. */
export async function raiseFeatureLevel(
  replica: ReplicaPort,
  timeoutMs = INTERNAL_REQUEST_OPTIONS.timeoutMs,
): Promise<void> {
  await proposeAndWait(replica, encodeFeatureLevelEntry(Math.min(replica.level(), FEATURE_LEVEL_MAX)), timeoutMs);
  // If the replica was restarted meanwhile, another state machine has applied the entry, and this one keeps its level.
  replica.checkReadable();
}

/**
 * Asserts that a shard below the floor gets no proposal except the raise. New shards and old data start below
 * that level, where the state machine would skip most entries of this version as malformed.
 */
export function assertProposable({ level }: BaseObjectMachine, entry: Uint8Array): void {
  assert(
    level >= PEER_FEATURE_LEVEL_MIN || readEntryKind(new ValueReader(entry)) === EntryKind.Level,
    "an object shard gets a proposal before its feature level was raised",
  );
}
