/**
 * The unanswered calls on a call stream (call-stream.ts). They are either single calls or blocks. A block is a batch of
 * object calls for one shard.
 */

import { defined } from "../../assert.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { isOpError, OpError } from "../../errors.js";
import { LIMITS } from "../../limits.js";
import { CallPacker, canShareCallBlock } from "../../objects/call-block.js";
import type { ObjectAnswer, ObjectCall } from "../../objects/port.js";
import type { ReplicaId, ShardId, Term } from "../../types/ids.js";
import { callPayloadBytes, openCallSlotsOf, type Received, type Sent } from "../../wire/index.js";
import { BATCH_DELAY_MAX_MS } from "./batching-policy.js";
import { type AttemptState, NEVER_TIMESTAMP_MS } from "./fate.js";
import type { QueuedCall } from "./shard-call-queue.js";

/**
 * The longest timeout that a host is given for a repeatable call. The client may abandon the attempt and try another
 * host. This limit bounds how long a stuck replica then keeps the abandoned attempt.
 */
const HOST_TIMEOUT_MAX_MS = 600_000;
/**
 * All calls in a block (a batch of object calls) get the earliest of their deadlines, so joining a block can shorten a
 * call's timeout. It may be shortened by this fraction: for example, by about 200 ms for a timeout of 10 s.
 */
const BLOCK_SHARE = 0.02;

/**
 * The request message of a call, without its id. The call stream shortens the request's timeout by the time that the
 * call has waited in the client.
 */
export type StreamCallRequest = Omit<Sent.Call, "id">;
/** The answer to a `StreamCallRequest`. An answer that came by a separate gRPC call has only the field of its kind. */
export type StreamCallAnswer = Partial<Received.Answer>;

/** The timeouts and the abort signal of one call to one host. */
export interface CallTimeLimits {
  readonly timeoutMs: number;
  /** The timeout that is sent to the host, if it is shorter than the client's `timeoutMs`. */
  readonly hostMs?: number;
  readonly signal?: AbortSignal;
  /**
   * The whole call to which this attempt belongs. It is set only if the call is safe to repeat, and it changes the
   * meaning of the timeouts:
   * - `timeoutMs` and `hostMs` limit only how long the attempt may go without progress.
   * - The timeout that is sent to the host is the remaining time of the whole call, up to `HOST_TIMEOUT_MAX_MS`. As an
   *   exception, a host that only forwards the call is sent the time limit of this one attempt.
   */
  readonly parent?: RepeatableCall | undefined;
}

/**
 * A call that is safe to repeat on another host. Each attempt (one try on one host) uses this interface to read the
 * time limits of the whole call, and to report what happens to the attempt.
 */
export interface RepeatableCall extends Pick<AttemptState, "endMs" | "holdUntilMs"> {
  /** The time that the call had left when the current attempt began. */
  readonly remainingMs: number;
  /**
   * True if an earlier attempt of the call has failed. The client's queue then does not reject the call on arrival (see
   * `QueuedCall.isRetry`). False again once an overload error has made the current pass over the hosts the call's last.
   */
  readonly isRetry?: boolean;
  /** How long the current attempt may make no progress, if that is longer than its own limit. It may change meanwhile. */
  readonly stallMs?: number;
  /**
   * Reports that the current attempt stays on an unresponsive host instead of moving to another host. The attempt
   * itself may be what blocks that host.
   */
  onHeld(): void;
  /** Reports that the client gives up the current attempt, which was sent but not answered. */
  onAbandoned(): void;
  /** Reports that an attempt was answered after the call had moved to another host. */
  onLateAnswer(answer: unknown): void;
}

/**
 * Receives the result of a call, like the `resolve` and `reject` functions of a promise. A caller that implements this
 * interface saves the allocation of a promise.
 */
export interface Settler<T> {
  /** The repeatable call to which the attempt belongs; see `CallTimeLimits.parent`. */
  readonly parent?: RepeatableCall;
  resolve(value: T): void;
  reject(error: unknown): void;
}

/** Passes the result or the error of `promise` to `settler`. */
export function settleWith<T>(settler: Settler<T>, promise: Promise<T>): void {
  promise.then(
    (value) => settler.resolve(value),
    (error: unknown) => settler.reject(error),
  );
}

/** The leader of a shard and its term, as a host has reported them in an answer. */
export interface KnownLeader {
  readonly replicaId: ReplicaId;
  readonly term: Term;
}

/** The answer of an object, with the shard's leader if the host knows one. */
export interface ObjectAnswerWithLeader extends ObjectAnswer {
  readonly leader?: KnownLeader;
}

/**
 * The state of one call on a call stream, from when it is queued until it is answered.
 *
 * This is a class and not an object literal because of V8's pretenuring: if the objects of one literal tend to live
 * long, V8 allocates all its later objects in the old generation. Calls live long when many of them wait. With a
 * literal, even calls that are rejected immediately would then be allocated in the old generation.
 */
export class OpenCall<Content = unknown, Result = never> implements QueuedCall, AttemptState {
  readonly shardId: ShardId;
  readonly content: Content;
  readonly settler: Settler<Result>;
  key: string | undefined;
  bytes = 0;
  weight = 1;
  /** Set when the call joins the queue. */
  askedMs = Number.NaN;
  startedMs = Number.NaN;
  /**
   * When the call was written to the stream. A call in a batch does not set this field, and uses
   * `ObjectCallBatch.sentMs` instead.
   */
  sentMs = 0;
  timeoutMs = 0;
  /** The time limit of the attempt. */
  attemptMs: number;
  /** `attemptMs` plus a grace period for the host's answer to arrive. */
  readonly #withGraceMs: number;
  /** The latest time at which the call is known to have been advancing in the host's queue. */
  progressMs = NEVER_TIMESTAMP_MS;
  readonly parent: RepeatableCall | undefined;
  /** How the call is sent and its answer is converted. Undefined for a call in a block. */
  transport: UnbatchedCallHandlers | undefined;
  /** Removes the listener from the caller's signal. */
  release: (() => void) | undefined;
  isSent = false;
  isSettled = false;
  isAnswered = false;
  isAbandoned = false;
  /**
   * The error with which the host reported that the call had no effect. Set if that error arrived after the client had
   * given up.
   */
  lateRejection: OpError | undefined = undefined;
  /** True if the host only forwards the call to another host. */
  isForwarded = false;
  ahead = 0;
  /** Data of a large answer that arrives in parts. */
  parts: Uint8Array[] | undefined;

  constructor(shardId: ShardId, content: Content, settler: Settler<Result>, limit: CallTimeLimits) {
    this.shardId = shardId;
    this.content = content;
    this.settler = settler;
    this.attemptMs = limit.hostMs ?? limit.timeoutMs;
    this.#withGraceMs = limit.timeoutMs;
    this.parent = limit.parent;
  }

  get isRepeatable(): boolean {
    return this.parent !== undefined;
  }

  get isRetry(): boolean {
    return this.parent?.isRetry === true;
  }

  get isSeparate(): boolean {
    return this.transport?.sendSeparately !== undefined;
  }

  /**
   * True if the host is sent a longer timeout than the limit of this one attempt. The host needs the caller's whole
   * timeout to decide whether its backlog is too long for the call.
   *
   * The exception is a host that only forwards the call, which gets just the attempt's limit. The client cannot see
   * whether the target host is silent, so the forwarding host must end the attempt in time.
   */
  #outlastsAttempt(): boolean {
    return this.attemptMs < this.timeoutMs && !this.isForwarded;
  }

  get limitMs(): number {
    return this.#outlastsAttempt() ? Math.max(this.attemptMs, this.parent?.stallMs ?? 0) : this.#withGraceMs;
  }

  get endMs(): number {
    // Compare before subtracting: for a call without a time limit both are Infinity, and their difference is NaN.
    const graceMs = this.isSent && this.#withGraceMs > this.attemptMs ? this.#withGraceMs - this.attemptMs : 0;
    return this.askedMs + this.timeoutMs + graceMs;
  }

  get holdUntilMs(): number {
    return this.parent?.holdUntilMs ?? Number.POSITIVE_INFINITY;
  }

  /**
   * The deadline that the host gets. The wait in the client's queue counts against the timeout of the whole call, but
   * not against the limit of one attempt.
   */
  get hostEndMs(): number {
    const hostMs = this.#outlastsAttempt() ? Math.max(this.attemptMs, HOST_TIMEOUT_MAX_MS) : this.attemptMs;
    return Math.min(this.startedMs + hostMs, this.askedMs + this.timeoutMs);
  }

  onQueued(env: Pick<ClientEnv, "now">): void {
    const { parent } = this;
    // Derive the current time from the parent call, which has just read the clock. Reading the clock is a noticeable
    // part of the cost of a call.
    this.askedMs =
      parent !== undefined && Number.isFinite(parent.endMs) ? parent.endMs - parent.remainingMs : env.now();
    this.startedMs = this.askedMs;
    this.timeoutMs = parent === undefined ? this.attemptMs : parent.remainingMs;
  }

  resolve(result: Result): void {
    if (this.#end()) this.settler.resolve(result);
    else this.parent?.onLateAnswer(result);
  }

  reject(error: unknown): void {
    if (this.#end()) this.settler.reject(error);
    else if (this.isAnswered && isOpError(error) && error.outcome === "rejected") this.lateRejection ??= error;
  }

  cancelWith(signal: AbortSignal): void {
    const abort = (): void => this.reject(new OpError(this.isSent ? "DL_ERR_CANCELED" : "DL_ERR_ABORTED"));
    signal.addEventListener("abort", abort);
    this.release = () => signal.removeEventListener("abort", abort);
  }

  /** Returns the timeout to send to the host, so that the host stops when the client stops waiting. */
  leftMs(nowMs: number): number {
    return wireTimeoutOf(this.hostEndMs, nowMs);
  }

  #end(): boolean {
    if (this.isSettled) return false;
    this.isSettled = true;
    this.release?.();
    return true;
  }
}

/** Returns the time until `endMs`, but at least 1 ms, because on the wire a timeout of 0 means the default timeout. */
function wireTimeoutOf(endMs: number, nowMs: number): number {
  return Math.max(1, Math.round(endMs - nowMs));
}

/** How an `UnbatchedCall` converts its answer, and how it is sent if it is too large for the call stream. */
export interface UnbatchedCallHandlers<T = unknown> {
  readonly convert: (answer: StreamCallAnswer) => T;
  /**
   * Set for a call that is too large for the stream. Such a call waits in the same queue as the others, and is then
   * sent by this function.
   */
  readonly sendSeparately?: ((timeoutMs: number, limitMs: number) => Promise<StreamCallAnswer>) | undefined;
}

/** A call that is sent as its own request, and not in an `ObjectCallBatch`. */
export type UnbatchedCall = OpenCall<StreamCallRequest, unknown>;
/** An object call that is sent in an `ObjectCallBatch`, a batch of calls to the same shard. */
export type BatchedObjectCall = OpenCall<ObjectCall, ObjectAnswerWithLeader>;

export function createUnbatchedCall(
  shardId: ShardId,
  question: StreamCallRequest,
  settler: Settler<unknown>,
  limit: CallTimeLimits,
): UnbatchedCall {
  const call = new OpenCall(shardId, question, settler, limit);
  call.attemptMs = innerRequestOf(question).timeoutMs ?? limit.timeoutMs;
  call.isForwarded = Boolean(question.forward);
  call.key = question.objectCall?.key ?? undefined;
  call.bytes = callPayloadBytes(question);
  call.weight = openCallSlotsOf(question);
  return call;
}

/** True if the call is sent in an `ObjectCallBatch`, a batch of object calls to one shard. */
export function isBatchedObjectCall(call: UnbatchedCall | BatchedObjectCall): call is BatchedObjectCall {
  return "key" in call.content;
}

/** Returns the nested message that has the call's timeout, such as its proposal or its read. */
export function innerRequestOf(question: StreamCallRequest): Pick<Sent.ProposeRequest, "timeoutMs"> {
  if (question.forward) return question.forward.objectCall ?? question.forward.objectList ?? {};
  return question.propose ?? question.read ?? question.proposeBatch ?? question.objectCall ?? question.objectList ?? {};
}

/** Returns the request message of a call that is sent individually, with its id and its remaining timeout. */
export function unbatchedCallToWire(call: UnbatchedCall, id: number, nowMs: number): Sent.Call {
  call.sentMs = nowMs;
  innerRequestOf(call.content).timeoutMs = call.leftMs(nowMs);
  // Mutate the request instead of copying it, because this runs for every call.
  const sent: Sent.Call = call.content;
  sent.id = id;
  return sent;
}

/**
 * A batch of object calls for one shard, which share one request id on the call stream. The format is in
 * shared/objects/call-block.ts.
 */
export class ObjectCallBatch {
  readonly shardId: ShardId;
  /** The calls, indexed by their position in the block. An answered call is replaced by undefined. */
  readonly calls: (BatchedObjectCall | undefined)[] = [];
  /** When the block was sent. */
  sentMs = 0;
  #open = 0;
  /** The earliest of the calls' deadlines. The whole block gets this deadline. */
  #earliestMs = Number.POSITIVE_INFINITY;
  /** The latest of the calls' deadlines. */
  #latestMs = Number.NEGATIVE_INFINITY;
  /** Undefined once the block has been sent. */
  #packing: { readonly first: BatchedObjectCall; readonly packer: CallPacker } | undefined;

  constructor(first: BatchedObjectCall) {
    this.shardId = first.shardId;
    this.#packing = { first, packer: new CallPacker() };
    this.add(first);
  }

  get isAnswered(): boolean {
    return this.#open === 0;
  }

  /**
   * Adds the call to the block. Returns false if the call needs a new block: this block is sent or full, the call's
   * deadline is too far from the others, or the call differs in a field that the block sends once for all calls, such
   * as the caller.
   */
  add(call: BatchedObjectCall): boolean {
    if (this.#packing === undefined || this.calls.length === LIMITS.blockCallsMax) return false;
    const { first, packer } = this.#packing;
    const { hostEndMs } = call;
    const earliestMs = Math.min(this.#earliestMs, hostEndMs);
    const latestMs = Math.max(this.#latestMs, hostEndMs);
    const toleranceMs = Math.max(BATCH_DELAY_MAX_MS, BLOCK_SHARE * (earliestMs - call.startedMs));
    if (latestMs - earliestMs > toleranceMs || !canShareCallBlock(call.content, first.content)) return false;
    this.#earliestMs = earliestMs;
    this.#latestMs = latestMs;
    packer.add(call.content);
    this.calls.push(call);
    this.#open += 1;
    return true;
  }

  /** Encodes the block for sending. No more calls can be added afterwards. */
  toWire(id: number, nowMs: number): Sent.Call {
    const { first, packer } = defined(this.#packing, "a block is sent once");
    this.#packing = undefined;
    this.sentMs = nowMs;
    const { shardId, id: callId, caller = null, needsSchema = null } = first.content;
    const objectBlock = {
      shardId,
      timeoutMs: wireTimeoutOf(this.#earliestMs, nowMs),
      caller,
      needsSchema,
      client: callId?.client ?? null,
      confirmed: packer.confirmed,
      count: this.calls.length,
      calls: packer.finish(),
    };
    return { id, objectBlock };
  }

  /**
   * Removes and returns the call that the host has answered. Undefined if there is no unanswered call at this position.
   */
  take(position: number): BatchedObjectCall | undefined {
    const call = this.calls[position];
    if (call === undefined) return undefined;
    this.calls[position] = undefined;
    this.#open -= 1;
    return call;
  }
}

/** Builds the request for an object call that is sent individually, and not in a block. */
export function objectCallToWire(call: ObjectCall, limit: CallTimeLimits): Sent.ObjectCallRequest {
  const { shardId, type, key, name, args, id: callId = null, caller = null, needsSchema = null } = call;
  const isFromServer = call.isFromServer ?? null;
  const timeoutMs = limit.hostMs ?? limit.timeoutMs;
  return { shardId, type, key, name, args, callId, caller, needsSchema, isFromServer, timeoutMs };
}

export function knownLeaderFromWire(
  reply: Received.ObjectCallReply | Received.ObjectBlockReply,
): KnownLeader | undefined {
  return reply.leaderReplicaId ? { replicaId: reply.leaderReplicaId, term: reply.leaderTerm } : undefined;
}

export function createObjectAnswerWithLeader(
  value: Uint8Array,
  refusal: string,
  index: number,
  leader: KnownLeader | undefined,
): ObjectAnswerWithLeader {
  const reply = leader === undefined ? { value, index } : { value, index, leader };
  return refusal === "" ? reply : { refusal, ...reply };
}

/** Decodes the reply to an object call that was answered individually, and not in a block. */
export function objectAnswerWithLeaderFromWire({ objectCall: reply }: StreamCallAnswer): ObjectAnswerWithLeader {
  if (!reply) return createObjectAnswerWithLeader(NOTHING, "", 0, undefined);
  return createObjectAnswerWithLeader(
    copyToNewBuffer(reply.value),
    reply.refusal,
    reply.index,
    knownLeaderFromWire(reply),
  );
}

const NOTHING = Buffer.alloc(0);

/**
 * Returns a copy of `bytes`. The original may be a view into a message with many answers, and would keep that whole
 * message in memory.
 */
export function copyToNewBuffer(bytes: Uint8Array | null | undefined): Buffer {
  if (!bytes?.length) return NOTHING;
  const copy = Buffer.allocUnsafe(bytes.length);
  copy.set(bytes);
  return copy;
}
