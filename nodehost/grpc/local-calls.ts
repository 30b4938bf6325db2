/**
 * Proposals, reads and sessions of gRPC clients, both as separate calls and within a call stream. The methods take
 * decoded requests, and return replies that are not yet encoded.
 */

import type { Metadata } from "@grpc/grpc-js";
import { APPLIES_COMMAND_BATCHES } from "../../shared/codec/command-batch.js";
import type { Env } from "../../shared/env/env.js";
import { createOncePerMinuteLogLimiter } from "../../shared/env/log-rate-limiter.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import { inputToBytes } from "../../shared/input/input-bytes.js";
import { isBytes, isError } from "../../shared/kinds.js";
import { LIMITS } from "../../shared/limits.js";
import type { MemoryLimitedQueryExecutor } from "../../shared/objects/port.js";
import type { CallMemoryAccount } from "../../shared/wire/call-memory.js";
import type { Received, Sent } from "../../shared/wire/index.js";
import type { HostCalls } from "../api/host-calls.js";
import type { CallOptions } from "../api/options/call-options.js";
import { resolveCallTimeoutMs } from "../api/options/options.js";
import { Session } from "../api/requests/session.js";
import type { RegistryFeed } from "../background/registry-feed.js";
import { type RequestResult, requestErrorOf } from "../engine/index.js";
import type { Result } from "../rsm/index.js";
import { holdsObjects, type ObjectService, throwIfObjectShard } from "./object-service.js";

const NOTHING = new Uint8Array(0);
/** The value of CONSISTENCY_STALE in the proto definition. */
const CONSISTENCY_STALE = 2;

/**
 * The context of a gRPC call: its abort signal, metadata and memory accounting. Calls in a call stream have no signal.
 * They are limited by their timeout, and their answers are dropped if the client is gone.
 */
export interface GrpcCallContext {
  readonly signal?: AbortSignal;
  /** Metadata of the gRPC call, or of the whole call stream. */
  readonly metadata: Metadata;
  readonly bytes: Pick<CallMemoryAccount, "lookUp" | "nextTurn" | "setAnswer" | "sibling">;
}

/** Serves the proposals, reads, watches and sessions of gRPC clients with this host's replicas. */
export class LocalCalls {
  readonly #host: HostCalls;
  readonly #registry: RegistryFeed;
  readonly #env: Env;
  readonly #objects: ObjectService;
  readonly #mayLog: (kind: string) => boolean;

  constructor(host: HostCalls, registry: RegistryFeed, env: Env, objects: ObjectService) {
    this.#objects = objects;
    this.#host = host;
    this.#registry = registry;
    this.#env = env;
    this.#mayLog = createOncePerMinuteLogLimiter(env.now);
  }

  async propose(request: Received.ProposeRequest, limit: GrpcCallContext): Promise<Sent.ProposeReply> {
    const { shardId, timeoutMs, command, atCommit } = request;
    throwIfObjectShard(this.#host, shardId);
    const session = sessionFromWire(request.session) ?? this.#host.getNoOPSession(shardId);
    if (session.shardId !== shardId) {
      const what = `session of shard ${session.shardId}, proposal to shard ${shardId}`;
      throw new OpError("DL_ERR_INVALID_SESSION", what);
    }
    // `atCommit` asks for an answer as soon as the command is committed. Honor it only if there is no session: the
    // session check can still reject a committed command when it is applied.
    const notifyCommit = atCommit && session.isNoOp;
    const options = toRemoteCallOptions(timeoutMs, limit);
    const state = this.#host.propose(session, command, notifyCommit ? { notifyCommit, ...options } : options);
    const outcome = await (notifyCommit ? state.committed : state.completed);
    const { result, index } = outcome.code === "committed" ? outcome : throwUnlessCompleted(outcome);
    const leader = this.#registry.leaderOf(shardId);
    const { value, data } = resultToWire(result ?? { value: 0 }, index);
    return { value, data, index, leaderReplicaId: leader?.replicaId ?? 0, leaderTerm: leader?.term ?? 0 };
  }

  async proposeBatch(
    request: Received.ProposeBatchRequest,
    limit: Pick<GrpcCallContext, "signal">,
  ): Promise<Sent.ProposeBatchReply> {
    const { commands, timeoutMs } = request;
    const session = this.#host.getNoOPSession(request.shardId);
    throwIfObjectShard(this.#host, session.shardId);
    const state = this.#host.proposeBatch(session, commands, toRemoteCallOptions(timeoutMs, limit));
    const { results, index } = throwUnlessCompleted(await state.completed);
    // Only the index of the last entry is known.
    return { results: (results ?? []).map((r, i, all) => resultToWire(r, i === all.length - 1 ? index : 0)) };
  }

  async read(request: Received.ReadRequest, limit: GrpcCallContext): Promise<Sent.ReadReply> {
    const { shardId, query, consistency, timeoutMs, maxAgeMs } = request;
    const options = { maxAgeMs, anyReplica: true, ...toRemoteCallOptions(timeoutMs, limit) };
    const cold = this.#host.prefetchQuery(shardId, query);
    if (cold !== undefined) await cold;
    const state = consistency === CONSISTENCY_STALE ? undefined : this.#host.readIndexFor(shardId, query, options);
    if (state !== undefined) throwUnlessCompleted(await state.completed);
    const deadlineMs = state?.deadlineMs ?? this.#env.now() + resolveCallTimeoutMs(options);
    try {
      const { data, found } = foundToWire(await this.#lookUp(shardId, query, deadlineMs, limit));
      return { data, found, applied: this.#host.appliedIndex(shardId) };
    } catch (error) {
      throw this.#lookupError(shardId, error);
    }
  }

  #lookUp(shardId: number, query: Uint8Array, deadlineMs: number, { bytes, signal }: GrpcCallContext): unknown {
    const host = this.#host;
    // Most queries need not wait for memory or behind other queries, so they skip the queue and its promises.
    if (bytes.nextTurn === undefined && host.mayLookUpNow(shardId))
      return bytes.lookUp(() => host.staleRead(shardId, query));
    return host.lookupInTurn(shardId, query, { deadlineMs, signal }, (find) => bytes.lookUp(find));
  }

  /**
   * Starts a watch. It ends with an error, or when the signal of `limit` aborts. The iterator keeps no reference to a
   * reply that it has returned, so the reply's memory can be freed.
   */
  watch(request: Received.WatchRequest, limit: GrpcCallContext): AsyncIterator<Sent.WatchReply> {
    const { shardId, query, afterIndex, timeoutMs } = request;
    const lookUp: MemoryLimitedQueryExecutor = (find) => limit.bytes.lookUp(find);
    const options = { ...toRemoteCallOptions(timeoutMs, limit), after: afterIndex, lookUp };
    const watch = holdsObjects(this.#host, shardId)
      ? this.#objects.watch(shardId, query, options, limit.metadata)
      : this.#host.watch(shardId, query, options);
    const values = watch[Symbol.asyncIterator]();
    const leave = async (): Promise<IteratorReturnResult<undefined>> => {
      await values.return?.();
      return { done: true, value: undefined };
    };
    const next = async (): Promise<IteratorResult<Sent.WatchReply>> => {
      try {
        const step = await values.next();
        return step.done === true ? step : { value: { ...foundToWire(step.value.value), index: step.value.index } };
      } catch (error) {
        await leave();
        throw this.#lookupError(shardId, error);
      }
    };
    return { next, return: leave };
  }

  async openSession(request: Received.OpenSessionRequest, limit: GrpcCallContext): Promise<Sent.Session> {
    const { shardId, forBatches } = request;
    if (forBatches && this.#host.machineOf(shardId) !== undefined && !this.#appliesBatches(shardId)) return {};
    const session = await this.#host.syncGetSession(shardId, toRemoteCallOptions(request.timeoutMs, limit));
    const { clientId, seriesId, respondedTo } = session;
    return { shardId, clientId, seriesId, respondedTo, appliesBatches: forBatches && this.#appliesBatches(shardId) };
  }

  #appliesBatches(shardId: number): boolean {
    return APPLIES_COMMAND_BATCHES in (this.#host.machineOf(shardId) ?? {});
  }

  async closeSession(request: Received.CloseSessionRequest, limit: GrpcCallContext): Promise<Sent.CloseSessionReply> {
    const session = sessionFromWire(request.session);
    if (session === undefined) throw new OpError("DL_ERR_INVALID_SESSION", "no session is given");
    await this.#host.syncCloseSession(session, toRemoteCallOptions(request.timeoutMs, limit));
    return {};
  }

  /** Converts an error of the application's `lookup` to an OpError for the caller, and logs its stack. */
  #lookupError(shardId: number, error: unknown): OpError {
    if (isOpError(error)) return error;
    const text = errorText(error);
    if (this.#mayLog(`${shardId}`)) {
      const stack = isError(error) ? (error.stack ?? text) : text;
      this.#env.logger.error({ shardId, error: stack }, "the application's lookup threw");
    }
    return new OpError("DL_ERR_APP_FAILED", `shard ${shardId}: ${text}`, { cause: error });
  }
}

/** Builds the host's `CallOptions` for a call of a remote client, from its timeout and abort signal. */
export function toRemoteCallOptions(timeoutMs: number, { signal }: Pick<GrpcCallContext, "signal">): CallOptions {
  const isRemote = true;
  if (signal === undefined) return timeoutMs ? { timeoutMs, isRemote } : { isRemote };
  return timeoutMs ? { timeoutMs, signal, isRemote } : { signal, isRemote };
}

/**
 * Returns the result of a request that has completed, and throws the matching error if the request has not completed.
 */
export function throwUnlessCompleted(outcome: RequestResult): RequestResult {
  if (outcome.code !== "completed") throw requestErrorOf(outcome);
  return outcome;
}

function foundToWire(answer: unknown): Sent.ReadReply {
  if (answer === undefined || answer === null) return { data: NOTHING, found: false };
  if (isBytes(answer) || typeof answer === "string") {
    return { data: inputToBytes(answer, "what the app's lookup answers"), found: true };
  }
  const what = `the app's lookup returned a value of type ${typeof answer}`;
  throw new OpError("DL_ERR_INVALID_OPERATION", `${what}, but over gRPC it must return bytes, a string, or nothing`);
}

function resultToWire(result: Result, index: number): Sent.ProposeReply {
  return { value: result.value, data: result.data ?? NOTHING, index };
}

/** Undefined if the request has no session or no client id. */
function sessionFromWire(wire: Received.Session | null): Session | undefined {
  if (wire === null || wire.clientId === "") return undefined;
  const { clientId, shardId, seriesId, respondedTo } = wire;
  return Session.resumeWithin({ clientId, shardId, seriesId, respondedTo }, LIMITS.sessionResultsMax);
}
