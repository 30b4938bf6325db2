/**
 * The client's side of a call stream. Calls made in the same turn of the event loop leave in one message. CallQueue
 * limits how many calls the host has at a time.
 *
 * Invariants: a call that was not sent has no effect and ends `rejected`. A call that was sent and not answered ends
 * `unknown`, unless the host says that it did not accept it.
 */
import { performance } from "node:perf_hooks";
import type { ClientDuplexStream, Metadata, ServiceError } from "@grpc/grpc-js";
import { OpError } from "../../errors.js";
import type { ShardId } from "../../types/ids.js";
import {
  type AnswerSent,
  bytesOf,
  CALLS,
  type CallSent,
  type CallsReplySent,
  type CallsRequestSent,
  errorFromWire,
  errorWithOutcome,
  opErrorOf,
  weightOf,
} from "../../wire/index.js";
import { CallQueue, type QueuedCall } from "./call-queue.js";
import type { Connection } from "./connection.js";

/** Content of a call. The stream reduces its timeout by the time that it waits in the client. */
export type Question = Omit<CallSent, "id">;

export interface CallLimit {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

/** The refusal of a call that would wait too long in this client. */
export class BacklogError extends OpError {
  constructor() {
    super("DL_ERR_SYSTEM_BUSY", "more calls wait in this client than it can send within their timeout");
  }
}

/** The timeout of a call that the host has not answered, not even with a timeout of its own. */
export class SilenceError extends OpError {
  readonly #call: { readonly isAnswered: boolean };

  constructor(call: { readonly isAnswered: boolean }) {
    super("DL_ERR_TIMEOUT");
    this.#call = call;
  }

  /** True once the answer has arrived after all. Then the host, or this process, was only slow. */
  get isAnswered(): boolean {
    return this.#call.isAnswered;
  }
}

/** How often timeouts are checked. */
const TICK_MS = 50;
/** Streams without calls end after this time, because they would keep the process alive. */
const IDLE_MS = 1_000;
/** Maximum size of the commands in one message. More of them go into the next message. */
const MESSAGE_BYTES = 1024 * 1024;

/**
 * A class, not a literal: when many calls wait, V8 would allocate all objects of that literal in the old generation,
 * also those of refused calls.
 */
class Waiting implements QueuedCall {
  readonly shardId: ShardId;
  readonly question: Question;
  readonly bytes: number;
  weight: number;
  readonly askedMs = performance.now();
  readonly timeoutMs: number;
  /** The client's own time limit, a little longer than the `timeoutMs` of the host. */
  readonly limitMs: number;
  readonly end: (result: AnswerSent | OpError) => void;
  /** Removes the listener from the caller's signal. */
  release: (() => void) | undefined;
  isSent = false;
  isSettled = false;
  isAnswered = false;
  ahead = 0;
  /** Data of a large answer that arrives in parts. */
  parts: Uint8Array[] | undefined;

  constructor(shardId: ShardId, question: Question, limitMs: number, end: Waiting["end"]) {
    this.shardId = shardId;
    this.question = question;
    this.bytes = bytesOf(question);
    this.weight = weightOf(question);
    this.timeoutMs = requestOf(question).timeoutMs ?? limitMs;
    this.limitMs = limitMs;
    this.end = end;
  }
}

type Duplex = ClientDuplexStream<CallsRequestSent, CallsReplySent>;

export class CallStream {
  readonly #duplex: Duplex;
  readonly #connection: Connection;
  readonly #release: () => void;
  readonly #queue = new CallQueue<Waiting>(
    (call) => this.#send(call),
    (call) => this.#refuse(call),
  );
  /** Calls that are sent and not answered, by id. */
  #open = new Map<number, Waiting>();
  readonly #timer: NodeJS.Timeout;
  #outgoing: Waiting[] = [];
  #outgoingBytes = 0;
  #isScheduled = false;
  #lastId = 0;
  #refused: Waiting[] = [];
  /** Time of the last reply. Until the first one the stream is not idle. */
  #usedMs = Number.POSITIVE_INFINITY;
  #isEnded = false;

  private constructor(duplex: Duplex, connection: Connection) {
    this.#duplex = duplex;
    this.#connection = connection;
    this.#release = connection.liveness.add({
      isWaiting: () => this.#open.size > 0 || this.#usedMs === Number.POSITIVE_INFINITY,
      onSilent: () => {
        if (connection.leavesSilent) this.#rejectWaiting(connection.silence());
      },
    });
    this.#timer = setInterval(() => this.#tick(), TICK_MS).unref();
  }

  /**
   * Resolves when the host has granted the first window; no call is sent before. Rejects with DL_ERR_NOT_IMPLEMENTED if
   * the host is of version 0.1.
   */
  static open(connection: Connection, metadata: Metadata): Promise<CallStream> {
    const { path, requestSerialize, responseDeserialize } = CALLS;
    const duplex = connection.client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, metadata);
    const stream = new CallStream(duplex, connection);
    return new Promise((resolve, reject) => {
      const end = (reason: OpError): void => {
        reject(reason);
        stream.#end(reason);
      };
      duplex.on("data", (reply: CallsReplySent) => {
        stream.#take(reply);
        resolve(stream);
      });
      duplex.on("error", (error: ServiceError) => end(opErrorOf(error)));
      duplex.on("end", () => end(new OpError("DL_ERR_UNREACHABLE", "the host ended the stream")));
    });
  }

  /** True if the stream accepts no more calls. Later calls need another stream. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Sends a call. Rejects with an OpError whose `outcome` says whether the call had an effect. */
  ask<T>(
    shardId: ShardId,
    question: Question,
    { timeoutMs, signal }: CallLimit,
    convert: (answer: AnswerSent) => T,
  ): Promise<T> {
    if (this.#isEnded) return Promise.reject(notSent("the connection ended"));
    if (signal?.aborted === true) return Promise.reject(new OpError("DL_ERR_ABORTED"));
    return new Promise((resolve, reject) => {
      const call = new Waiting(shardId, question, timeoutMs, (result) =>
        result instanceof OpError ? reject(result) : resolve(convert(result)),
      );
      if (signal !== undefined) cancelWith(call, signal);
      this.#queue.add(call);
    });
  }

  /** Closes the stream. Calls that are sent and not answered end `unknown`. */
  close(): void {
    this.#duplex.cancel();
    this.#end(new OpError("DL_ERR_CANCELED", "the client was closed"));
  }

  #send(call: Waiting): void {
    this.#lastId += 1;
    this.#open.set(this.#lastId, call);
    call.isSent = true;
    this.#outgoing.push(call);
    this.#outgoingBytes += call.bytes;
    if (this.#outgoingBytes >= MESSAGE_BYTES) this.#flush();
    else this.#schedule();
  }

  /** Refuses at the end of the turn. Otherwise a caller that retries at once would keep all answers from arriving. */
  #refuse(call: Waiting): void {
    this.#refused.push(call);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#flush();
      if (this.#refused.length === 0) return;
      // Shared, because creating an error costs more than a whole call.
      const error = this.#backlogError();
      for (const call of this.#refused) settle(call, error);
      this.#refused = [];
    });
  }

  /** The calls that a silent host leaves unanswered fill its window, however few the client makes. */
  #backlogError(): OpError {
    return this.#connection.silence() ?? new BacklogError();
  }

  #flush(): void {
    if (this.#outgoing.length === 0 || this.#isEnded) return;
    const nowMs = performance.now();
    const firstId = this.#lastId - this.#outgoing.length + 1;
    this.#duplex.write({ calls: this.#outgoing.map((call, i) => toWire(call, firstId + i, nowMs)) });
    this.#outgoing = [];
    this.#outgoingBytes = 0;
  }

  #take({ answers, windowCalls, windowBytes, goingAway, lastId }: CallsReplySent): void {
    const nowMs = performance.now();
    this.#usedMs = nowMs;
    this.#connection.liveness.onHeard();
    for (const answer of answers ?? []) this.#onAnswer(answer);
    if (goingAway === true) this.#leave(lastId ?? 0);
    else this.#queue.grant(windowCalls ?? 0, windowBytes ?? 0, nowMs);
  }

  #onAnswer(answer: AnswerSent): void {
    const id = answer.id ?? 0;
    const call = this.#open.get(id);
    if (call === undefined) return;
    const { read, error } = answer;
    if (answer.more === true) call.parts ??= [];
    if (read?.data) call.parts?.push(read.data);
    if (answer.more === true) return;
    this.#open.delete(id);
    // A forwarder that names a silent host does not answer for it.
    call.isAnswered = !call.question.forward || error?.code !== "DL_ERR_UNREACHABLE";
    this.#queue.answered(call);
    if (error) settle(call, errorFromWire(error));
    else if (call.parts === undefined) settle(call, answer);
    else settle(call, { ...answer, read: { ...read, data: Buffer.concat(call.parts) } });
  }

  /** The host is closing: it still answers the calls up to `lastId`, and did not accept the later ones. */
  #leave(lastId: number): void {
    this.#isEnded = true;
    for (const [id, call] of this.#open) {
      if (id <= lastId) continue;
      this.#open.delete(id);
      settle(call, notSent("the host is closing"));
    }
    this.#rejectWaiting();
  }

  #end(reason: OpError): void {
    clearInterval(this.#timer);
    this.#release();
    this.#isEnded = true;
    const unknown = errorWithOutcome(reason, "unknown");
    for (const call of this.#open.values()) settle(call, unknown);
    this.#open.clear();
    this.#rejectWaiting();
  }

  #rejectWaiting(error = notSent("the connection ended")): void {
    for (const call of this.#queue.drain()) settle(call, error);
  }

  #tick(): void {
    // V8 links each outgrown table of a Map to the next one. Once a table is in the old generation, that chain keeps
    // answered calls alive until a full garbage collection. A new Map ends the chain.
    this.#open = new Map(this.#open);
    const nowMs = performance.now();
    for (const call of this.#open.values()) {
      if (!call.isSettled && call.askedMs + call.limitMs <= nowMs) settle(call, new SilenceError(call));
    }
    this.#queue.advance(nowMs);
    // The queue only looks at its first calls, which may have longer timeouts than those behind them.
    let late: OpError | undefined;
    this.#queue.forEachWaiting((call) => {
      if (call.isSettled || call.askedMs + call.timeoutMs > nowMs) return;
      late ??= this.#backlogError();
      settle(call, late);
    });
    const isIdle = this.#open.size === 0 && this.#queue.waiting === 0;
    if (isIdle && !this.#isEnded && nowMs - this.#usedMs >= IDLE_MS) {
      this.#isEnded = true;
      this.#duplex.end();
    }
  }
}

function settle(call: Waiting, result: AnswerSent | OpError): void {
  if (call.isSettled) return;
  call.isSettled = true;
  call.release?.();
  call.end(result);
}

function cancelWith(call: Waiting, signal: AbortSignal): void {
  const abort = (): void => settle(call, new OpError(call.isSent ? "DL_ERR_CANCELED" : "DL_ERR_ABORTED"));
  signal.addEventListener("abort", abort);
  call.release = () => signal.removeEventListener("abort", abort);
}

function requestOf(question: Question): { timeoutMs?: number | null } {
  if (question.forward) return question.forward.objectCall ?? question.forward.objectList ?? {};
  return question.propose ?? question.read ?? question.proposeBatch ?? question.objectCall ?? question.objectList ?? {};
}

/** Reduces the timeout by the time that the call has waited here. The host then stops when the caller stops waiting. */
function toWire({ question, askedMs, timeoutMs }: Waiting, id: number, nowMs: number): CallSent {
  requestOf(question).timeoutMs = Math.max(1, timeoutMs - Math.floor(nowMs - askedMs));
  // No copy: in Node 20 each `{ ...question, id }` has a hidden class of its own, which slows down all its readers.
  const call: CallSent = question;
  call.id = id;
  return call;
}

function notSent(why: string): OpError {
  return new OpError("DL_ERR_UNREACHABLE", why, { outcome: "rejected" });
}
