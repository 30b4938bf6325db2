/**
 * Enforces the limits of one shard on its local replica.
 *
 * Invariants: a limit only rejects a call before it reaches the log or the state machine. It never changes what an
 * entry does, and it is no shortage of the host (../capacity/), so it moves no leader and no replica.
 */

import { APPLIES_COMMAND_BATCHES, decodeCommandBatch } from "../../../shared/codec/command-batch.js";
import { shareOfLimits } from "../../../shared/codec/limit-shares.js";
import type { Env } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { byteSizeText } from "../../../shared/text/size-text.js";
import { type DeletionAwareStateMachine, IS_DELETE_ONLY_COMMAND } from "../../../shared/types/capacity.js";
import { AWAITS_RESTORE_TEXT } from "../../../shared/types/deployment.js";
import type { ReplicaId, ShardId, TimeMs } from "../../../shared/types/ids.js";
import {
  type AssignedLimits,
  type CallLimiter,
  type LimitErrorCode,
  PASSES_SIZE_LIMIT,
  type ShardLimits,
} from "../../../shared/types/shard-limits.js";
import type { StateMachine } from "../../rsm/state-machine.js";
import type { ReplicaStateMachine } from "../../rsm/types.js";
import type { RequestState } from "../requests/requests.js";
import { limitedSizeOf, statedSizeOf } from "../snapshots/shard-size.js";
import type { Snapshotter } from "../snapshots/snapshotter.js";
import { CallRate } from "./call-rate.js";

/** The size of a shard on disk is read at most once in this time, because reading it takes a call of LMDB. */
const DISK_SIZE_CACHE_MS = 2;
/** What a write in flight counts besides its command: about the overhead of a pair in `kv`. */
const WRITE_OVERHEAD_BYTES = 200;
/**
 * A size that lags behind the state is refreshed only after this part of `maxBytes` was written, unless the shard is
 * full. A pause follows, of `pauseFactor` times the duration of the refresh, and at least `pauseMs`.
 */
const REFRESH = { part: 1 / 8, pauseFactor: 4, pauseMs: 500 };

interface CommandClassifier extends DeletionAwareStateMachine, Pick<StateMachine, "isDeletion"> {
  [PASSES_SIZE_LIMIT]?(entry: Uint8Array): boolean;
}

/** The parts of a replica that its limits need. See `Replica` in replica.ts for the meaning of each field. */
export interface LimitedReplica {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly working: boolean;
  readonly isRestoring: boolean;
  readonly rsm: Pick<ReplicaStateMachine, "machine" | "onDisk" | "enqueuedBytes" | "backlog" | "sync">;
  readonly snapshotter: Pick<Snapshotter, "newest" | "request" | "isSending">;
}

/** What the limiters of a host share. */
export interface ShardLimiterDeps extends Pick<Env, "now"> {
  /** The size of an on-disk state machine's directory; 0 if it is not known yet. */
  directoryBytesOf(replica: LimitedReplica): number;
  onRejected(shardId: ShardId, error: OpError): void;
}

/** Decides which calls the limits of a shard allow on this host. */
export class ShardLimiter implements CallLimiter {
  readonly #replica: LimitedReplica;
  readonly #deps: ShardLimiterDeps;
  #isShare = false;
  #awaitsRestore = false;
  #limits: ShardLimits = {};
  rate: CallRate | undefined;
  isKeyspaceDeleted = false;
  /** The errors are reused, because a rejection must cost far less than the call. */
  readonly #errors = new Map<LimitErrorCode, OpError>();
  /** Size of the writes that this host has accepted, and that have no result yet. */
  #flightBytes = 0;
  #sizeBytes = 0;
  #sizeExpiresMs: TimeMs = Number.NEGATIVE_INFINITY;
  /** The value of `rsm.enqueuedBytes` that the last refresh of the size has covered. */
  #refreshedBytes = 0;
  #nextRefreshMs: TimeMs = Number.NEGATIVE_INFINITY;

  constructor(replica: LimitedReplica, deps: ShardLimiterDeps) {
    this.#replica = replica;
    this.#deps = deps;
  }

  assign(assigned: AssignedLimits): void {
    this.#limits = shareOfLimits(assigned);
    this.#isShare = assigned.slots > 0;
    this.isKeyspaceDeleted = assigned.isKeyspaceDeleted === true;
    this.#awaitsRestore = assigned.awaitsRestore === true;
    this.#errors.clear();
    const perSecond = this.#limits.maxCallsPerSecond;
    if (perSecond === this.rate?.perSecond) return;
    this.rate = perSecond === undefined ? undefined : new CallRate(perSecond, this.#deps.now());
  }

  /** True if `access` forbids all calls. */
  get isClosed(): boolean {
    return this.#limits.access === "none";
  }

  checkAccess(isWrite: boolean): OpError | undefined {
    const { access } = this.#limits;
    return access === "none" || (access === "read-only" && isWrite) ? this.#reject("DL_ERR_ACCESS_LIMIT") : undefined;
  }

  /** Returns the error that `admit` would return for these calls, but counts nothing. */
  check(isWrite: boolean, calls = 1): OpError | undefined {
    const refusal = this.checkAccess(isWrite);
    if (refusal !== undefined || this.rate?.has(calls, this.#deps.now()) !== false) return refusal;
    return this.#reject("DL_ERR_RATE_LIMIT");
  }

  admit(isWrite: boolean): OpError | undefined {
    const refusal = this.check(isWrite);
    if (refusal === undefined) this.rate?.take(1);
    return refusal;
  }

  refund(calls: number): void {
    this.rate?.take(-calls);
  }

  /** Checks a caller's proposal against all limits, and counts it unless it is rejected. */
  admitProposal(request: RequestState, commands: readonly Uint8Array[]): OpError | undefined {
    const { rate } = this;
    const calls = rate === undefined ? 0 : this.#callsIn(commands);
    // A `proposeBatch` above the burst would never pass. It passes when the bucket is full, and later calls pay for it.
    const needed = commands.length > 1 ? Math.min(calls, rate?.burst ?? 0) : calls;
    const refusal = this.check(true, needed) ?? this.admitSize(request, commands);
    if (refusal !== undefined || rate === undefined) return refusal;
    rate.take(calls);
    // A client repeats a proposal that found no leader, and must not pay for each attempt.
    request.onSettled(({ error }) => {
      if (error?.outcome === "rejected") rate.take(-calls);
    });
    return undefined;
  }

  /** Checks a proposal against `maxBytes`. An accepted proposal counts as data until it has a result. */
  admitSize(request: RequestState, commands: readonly Uint8Array[]): OpError | undefined {
    if (this.#limits.maxBytes === undefined || request.onlyDeletes) return undefined;
    const calls = this.#callsIn(commands);
    const bytes = commands.reduce((sum, { length }) => sum + length, WRITE_OVERHEAD_BYTES * calls);
    // Only a single write may cross the limit. A `KvClient` sends the writes of a rejected batch one by one.
    if (this.isFull(calls > 1 ? bytes : 0))
      return commands.every((command) => this.#passesWhenFull(command)) ? undefined : this.sizeError();
    this.#flightBytes += bytes;
    request.onSettled(() => {
      this.#flightBytes -= bytes;
    });
    return undefined;
  }

  /** True if the shard accepts only deletions, or would do so with `moreBytes`. */
  isFull(moreBytes = 0): boolean {
    const { maxBytes } = this.#limits;
    return maxBytes !== undefined && this.#size() + this.#flightBytes + moreBytes >= maxBytes;
  }

  sizeError(): OpError {
    return this.#reject("DL_ERR_SIZE_LIMIT");
  }

  /**
   * Brings the size up to date if it lags behind the state and may have crossed the limit. The size on disk changes
   * only with a sync, and the size of a custom state machine that states none only with a snapshot. A full shard gets
   * too few writes to cause either, so it would otherwise stay full after deletions.
   */
  refreshSize(): void {
    const { maxBytes } = this.#limits;
    const { rsm, snapshotter, working, isRestoring } = this.#replica;
    const { now } = this.#deps;
    const writtenBytes = rsm.enqueuedBytes - this.#refreshedBytes;
    if (maxBytes === undefined || writtenBytes === 0 || now() < this.#nextRefreshMs || !working || isRestoring) return;
    if (rsm.machine === undefined) return;
    if (!rsm.onDisk && (statedSizeOf(rsm.machine) !== undefined || snapshotter.isSending)) return;
    const freeBytes = maxBytes - this.#size();
    if (freeBytes > 0 && writtenBytes < Math.max(freeBytes, REFRESH.part * maxBytes)) return;
    const startMs = now();
    // Entries that wait to be applied are not covered, so they need another refresh.
    const coveredBytes = rsm.enqueuedBytes - Math.sign(rsm.backlog);
    this.#nextRefreshMs = Number.POSITIVE_INFINITY;
    const end = (hasSucceeded: boolean): void => {
      if (hasSucceeded) this.#refreshedBytes = coveredBytes;
      this.#nextRefreshMs = now() + Math.max(REFRESH.pauseMs, REFRESH.pauseFactor * (now() - startMs));
    };
    // The regular syncs and snapshots report a lasting failure.
    (rsm.onDisk ? rsm.sync() : snapshotter.request({})).then(
      () => end(true),
      (error: unknown) => end(error instanceof OpError && error.code === "DL_ERR_NO_SNAPSHOT"),
    );
  }

  #size(): number {
    const { rsm, snapshotter, working, isRestoring } = this.#replica;
    if (!working || isRestoring) return this.#sizeBytes;
    if (!rsm.onDisk) this.#sizeBytes = limitedSizeOf(rsm.machine) ?? snapshotter.newest?.sizeBytes ?? 0;
    else if (this.#deps.now() >= this.#sizeExpiresMs) {
      this.#sizeBytes = limitedSizeOf(rsm.machine) ?? this.#deps.directoryBytesOf(this.#replica);
      this.#sizeExpiresMs = this.#deps.now() + DISK_SIZE_CACHE_MS;
    }
    return this.#sizeBytes;
  }

  /** A `KvClient` packs many writes into one command. */
  #callsIn(commands: readonly Uint8Array[]): number {
    const { machine } = this.#replica.rsm;
    if (machine === undefined || !(APPLIES_COMMAND_BATCHES in machine)) return commands.length;
    return commands.reduce((sum, command) => sum + (decodeCommandBatch(command)?.length || 1), 0);
  }

  #passesWhenFull(command: Uint8Array): boolean {
    const machine: CommandClassifier = this.#replica.rsm.machine ?? {};
    try {
      if (machine[PASSES_SIZE_LIMIT]?.(command) === true) return true;
      return (machine[IS_DELETE_ONLY_COMMAND]?.(command) ?? machine.isDeletion?.(command)) === true;
    } catch {
      // The command is a caller's input, which the application's code may fail to parse.
      return false;
    }
  }

  #reject(code: LimitErrorCode): OpError {
    const error = this.#errors.getOrInsertComputed(code, () => new OpError(code, this.#describe(code)));
    this.#deps.onRejected(this.#replica.shardId, error);
    return error;
  }

  #describe(code: LimitErrorCode): string {
    if (this.#awaitsRestore) return AWAITS_RESTORE_TEXT;
    const { maxBytes = 0, maxCallsPerSecond = 0, access } = this.#limits;
    const shard = `shard ${this.#replica.shardId}`;
    if (code === "DL_ERR_ACCESS_LIMIT")
      return `${this.#isShare ? "the keyspace of " : ""}${shard} has access ${access}`;
    const share = this.#isShare ? ", its share of the keyspace's limit" : "";
    return code === "DL_ERR_SIZE_LIMIT"
      ? `${shard} has maxBytes ${byteSizeText(maxBytes)}${share}: delete data, or raise the limit`
      : `${shard} has maxCallsPerSecond ${Number(maxCallsPerSecond.toFixed(3))}${share}: call less often, or raise the limit`;
  }
}
