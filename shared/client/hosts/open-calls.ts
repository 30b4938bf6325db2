/** The calls of a call stream until they are answered: single ones, and blocks of calls of objects. */

import { defined } from "../../assert.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { isOpError, OpError } from "../../errors.js";
import { LIMITS } from "../../limits.js";
import { CallPacker, sharesHeader } from "../../objects/call-block.js";
import type { ObjectAnswer, ObjectCall } from "../../objects/port.js";
import type { ReplicaId, ShardId, Term } from "../../types/ids.js";
import { type AnswerSent, bytesOf, type CallSent, weightOf } from "../../wire/index.js";
import type { QueuedCall } from "./call-lane.js";
import { type AttemptState, NEVER } from "./fate.js";
import { GATHER_MAX_MS } from "./gathering.js";

/** The longest timeout that a repeatable call gives a host. It bounds how long a stuck replica keeps an abandoned attempt. */
const HOST_TIMEOUT_MAX_MS = 600_000;
/** The share of its timeout that a call gives up in order to join a block. */
const BLOCK_SHARE = 0.02;

/** The request of a call. The stream reduces its timeout by the time that it waits in the client. */
export type Question = Omit<CallSent, "id">;

export interface CallLimit {
  readonly timeoutMs: number;
  /** The time that the host gets, if that is less. */
  readonly hostMs?: number;
  readonly signal?: AbortSignal;
  /**
   * Set for an attempt that is safe to repeat. The timeouts above then limit only the time without progress, and the host
   * gets all the time that the call has left.
   */
  readonly parent?: RepeatableCall | undefined;
}

/** The call to which an attempt belongs. */
export interface RepeatableCall extends Pick<AttemptState, "endMs" | "holdUntilMs"> {
  /** The time that the call had left when the current attempt began. */
  readonly remainingMs: number;
  /** See `QueuedCall.isRetry`. */
  readonly isRetry?: boolean;
  /** The current attempt stays on a host that it may have blocked. */
  onHeld(): void;
  /** The current attempt was sent, and is given up without an answer. */
  onAbandoned(): void;
  /** An attempt was answered after the call had moved to another host. */
  onLateAnswer(answer: unknown): void;
}

/** Receives the result of a call, like the functions of a promise. Using an existing object saves that promise. */
export interface Settler<T> {
  /** See `CallLimit.parent`. */
  readonly parent?: RepeatableCall;
  resolve(value: T): void;
  reject(error: unknown): void;
}

export function settleWith<T>(settler: Settler<T>, promise: Promise<T>): void {
  promise.then(
    (value) => settler.resolve(value),
    (error: unknown) => settler.reject(error),
  );
}

export interface KnownLeader {
  readonly replicaId: ReplicaId;
  readonly term: Term;
}

/** The answer of an object, with the shard's leader if the host knows one. */
export interface ObjectReply extends ObjectAnswer {
  readonly leader?: KnownLeader;
}

/**
 * A class, not a literal: when many calls wait, V8 would allocate all objects of that literal in the old generation,
 * even for rejected calls.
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
  /** When its message was written; set only for a single call. */
  sentMs = 0;
  timeoutMs = 0;
  /** The time limit of the attempt. */
  attemptMs: number;
  /** `attemptMs`, and some time for the host's answer to arrive. */
  readonly #withGraceMs: number;
  /** Until when the call is known to have waited for its turn on the host. */
  progressMs = NEVER;
  readonly parent: RepeatableCall | undefined;
  /** Set for a single call. */
  transport: SingleTransport | undefined;
  /** Removes the listener from the caller's signal. */
  release: (() => void) | undefined;
  isSent = false;
  isSettled = false;
  isAnswered = false;
  isAbandoned = false;
  /** The host's answer that the call had no effect, if it came after the client had given up. */
  lateRejection: OpError | undefined = undefined;
  /** The host only passes the call to another host. */
  isForwarded = false;
  ahead = 0;
  /** Data of a large answer that arrives in parts. */
  parts: Uint8Array[] | undefined;

  constructor(shardId: ShardId, content: Content, settler: Settler<Result>, limit: CallLimit) {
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
   * True if the host gets more time than the attempt has, because it must judge its backlog by the caller's timeout. A
   * forwarder gets the attempt's limit, because only the forwarder can see that the other host is silent.
   */
  get #outlastsAttempt(): boolean {
    return this.attemptMs < this.timeoutMs && !this.isForwarded;
  }

  get limitMs(): number {
    return this.#outlastsAttempt ? this.attemptMs : this.#withGraceMs;
  }

  get endMs(): number {
    // The condition also covers a call without a time limit, for which the difference is not a number.
    const graceMs = this.isSent && this.#withGraceMs > this.attemptMs ? this.#withGraceMs - this.attemptMs : 0;
    return this.askedMs + this.timeoutMs + graceMs;
  }

  get holdUntilMs(): number {
    return this.parent?.holdUntilMs ?? Number.POSITIVE_INFINITY;
  }

  /** The wait in the queue counts against the timeout of the call, but not against the limit of one attempt. */
  get hostEndMs(): number {
    const hostMs = this.#outlastsAttempt ? Math.max(this.attemptMs, HOST_TIMEOUT_MAX_MS) : this.attemptMs;
    return Math.min(this.startedMs + hostMs, this.askedMs + this.timeoutMs);
  }

  onQueued(env: Pick<ClientEnv, "now">): void {
    const { parent } = this;
    // The parent has just read the clock, which is a noticeable part of the cost of a call.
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

  /** The timeout that is sent, so that the host stops when the client stops waiting. */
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

/** On the wire, a timeout of 0 means the default. */
function wireTimeoutOf(endMs: number, nowMs: number): number {
  return Math.max(1, Math.round(endMs - nowMs));
}

export interface SingleTransport<T = unknown> {
  readonly convert: (answer: AnswerSent) => T;
  /** Set for a call that is too large for the stream. It waits in the same queue, and then calls this function. */
  readonly sendSeparately?: ((timeoutMs: number, limitMs: number) => Promise<AnswerSent>) | undefined;
}

export type SingleCall = OpenCall<Question, unknown>;
export type PackedCall = OpenCall<ObjectCall, ObjectReply>;

export function singleCall(
  shardId: ShardId,
  question: Question,
  settler: Settler<unknown>,
  limit: CallLimit,
): SingleCall {
  const call = new OpenCall(shardId, question, settler, limit);
  call.attemptMs = requestOf(question).timeoutMs ?? limit.timeoutMs;
  call.isForwarded = Boolean(question.forward);
  call.key = question.objectCall?.key ?? undefined;
  call.bytes = bytesOf(question);
  call.weight = weightOf(question);
  return call;
}

export function isPacked(call: SingleCall | PackedCall): call is PackedCall {
  return "key" in call.content;
}

export function requestOf(question: Question): { timeoutMs?: number | null } {
  if (question.forward) return question.forward.objectCall ?? question.forward.objectList ?? {};
  return question.propose ?? question.read ?? question.proposeBatch ?? question.objectCall ?? question.objectList ?? {};
}

export function singleToWire(call: SingleCall, id: number, nowMs: number): CallSent {
  call.sentMs = nowMs;
  requestOf(call.content).timeoutMs = call.leftMs(nowMs);
  // No copy: in Node 20 each `{ ...question, id }` has a hidden class of its own, which slows down all its readers.
  const sent: CallSent = call.content;
  sent.id = id;
  return sent;
}

/** Calls of objects for one shard that have one id on the stream (shared/objects/call-block.ts). */
export class CallBlock {
  readonly shardId: ShardId;
  /** By position. An answered call leaves a gap. */
  readonly calls: (PackedCall | undefined)[] = [];
  /** When the block was sent. */
  sentMs = 0;
  #open = 0;
  /** The range of the calls' deadlines. The whole block gets the earliest one. */
  #earliestMs = Number.POSITIVE_INFINITY;
  #latestMs = Number.NEGATIVE_INFINITY;
  /** Undefined once the block has been sent. */
  #packing: { readonly first: PackedCall; readonly packer: CallPacker } | undefined;

  constructor(first: PackedCall) {
    this.shardId = first.shardId;
    this.#packing = { first, packer: new CallPacker() };
    this.add(first);
  }

  get isAnswered(): boolean {
    return this.#open === 0;
  }

  /** Returns false if the call needs a block of its own. */
  add(call: PackedCall): boolean {
    if (this.#packing === undefined || this.calls.length === LIMITS.blockCallsMax) return false;
    const { first, packer } = this.#packing;
    const { hostEndMs } = call;
    const earliestMs = Math.min(this.#earliestMs, hostEndMs);
    const latestMs = Math.max(this.#latestMs, hostEndMs);
    const toleranceMs = Math.max(GATHER_MAX_MS, BLOCK_SHARE * (earliestMs - call.startedMs));
    if (latestMs - earliestMs > toleranceMs || !sharesHeader(call.content, first.content)) return false;
    this.#earliestMs = earliestMs;
    this.#latestMs = latestMs;
    packer.add(call.content);
    this.calls.push(call);
    this.#open += 1;
    return true;
  }

  /** The block takes no more calls after this. */
  toWire(id: number, nowMs: number): CallSent {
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

  /** Removes the call that the host has answered. Undefined if there is no open one at this position. */
  take(position: number): PackedCall | undefined {
    const call = this.calls[position];
    if (call === undefined) return undefined;
    this.calls[position] = undefined;
    this.#open -= 1;
    return call;
  }
}

/** The call of an object as a message of its own. */
export function objectCallOf(call: ObjectCall, limit: CallLimit): NonNullable<Question["objectCall"]> {
  const { shardId, type, key, name, args, id: callId = null, caller = null, needsSchema = null } = call;
  const isFromServer = call.isFromServer ?? null;
  const timeoutMs = limit.hostMs ?? limit.timeoutMs;
  return { shardId, type, key, name, args, callId, caller, needsSchema, isFromServer, timeoutMs };
}

type LeaderOnWire = { readonly leaderReplicaId?: number | null; readonly leaderTerm?: number | null };

export function leaderOf({ leaderReplicaId, leaderTerm }: LeaderOnWire): KnownLeader | undefined {
  return leaderReplicaId ? { replicaId: leaderReplicaId, term: leaderTerm ?? 0 } : undefined;
}

export function replyOf(
  value: Uint8Array,
  refusal: string,
  index: number,
  leader: KnownLeader | undefined,
): ObjectReply {
  const reply = leader === undefined ? { value, index } : { value, index, leader };
  return refusal === "" ? reply : { refusal, ...reply };
}

/** The reply to a call of an object that has come in a message of its own. */
export function objectReplyOf({ objectCall: reply }: AnswerSent): ObjectReply {
  return replyOf(ownBytes(reply?.value), reply?.refusal ?? "", reply?.index ?? 0, leaderOf(reply ?? {}));
}

const NOTHING = Buffer.alloc(0);

/** Returns a copy. `bytes` may be part of a message with many answers, and would keep all of it in memory. */
export function ownBytes(bytes: Uint8Array | null | undefined): Buffer {
  if (!bytes?.length) return NOTHING;
  const copy = Buffer.allocUnsafe(bytes.length);
  copy.set(bytes);
  return copy;
}
