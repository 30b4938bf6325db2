/**
 * Sends the calls of one caller to one host. Proposals, reads and calls to objects share a call stream
 * (call-stream.ts), and everything else is a separate gRPC call. Calls are never retried here.
 *
 * Invariant: a call that was certainly not sent fails with the outcome `rejected`.
 */
import { Metadata } from "@grpc/grpc-js";
import { isOpError, OpError } from "../../errors.js";
import { LIMITS } from "../../limits.js";
import { isPackableCall } from "../../objects/call-block.js";
import type { ObjectCall } from "../../objects/port.js";
import { isSafeUint, type ShardId } from "../../types/ids.js";
import { callPayloadBytes, errorWithOutcome, type Method, NODE_HOST_SERVICE } from "../../wire/index.js";
import { CallStream } from "./call-stream.js";
import { type AttemptState, decideAttemptAction } from "./fate.js";
import { LatestValue } from "./latest-value.js";
import type { MonitoredHostConnection } from "./monitored-connection.js";
import {
  type CallTimeLimits,
  innerRequestOf,
  type ObjectAnswerWithLeader,
  objectAnswerWithLeaderFromWire,
  objectCallToWire,
  type RepeatableCall,
  type Settler,
  type StreamCallAnswer,
  type StreamCallRequest,
  settleWith,
} from "./open-calls.js";
import { ANSWER_GRACE_MS, DEFAULT_TIMEOUT_MS, HOST_CONNECT_TIMEOUT_MS, OPEN_CALL_POLL_MS } from "./timing.js";

/**
 * Proposals and reads above this size are sent as separate gRPC calls, because they would delay the calls behind them
 * in the call stream. Calls to objects have no separate gRPC method, so they use the stream at any size.
 */
export const STREAMED_BYTES_MAX = 256 * 1024;

/** Sends one caller's calls to one host, on a call stream or as separate gRPC calls. It never retries. */
export class HostCallSender {
  readonly address: string;
  readonly connection: MonitoredHostConnection;
  readonly #metadata: Metadata;
  /** Carries proposals and reads. */
  #stream: CallStream | undefined;
  #opening: Promise<CallStream> | undefined;

  /** `metadata` is sent with every call. */
  constructor(connection: MonitoredHostConnection, metadata = new Metadata()) {
    this.address = connection.address;
    this.connection = connection;
    this.#metadata = metadata;
  }

  /**
   * Sends a proposal, a read or another call that the call stream can carry. The answer has the same field as the
   * question: for example, `{ read }` is answered with `{ read }`. A `{ forward }` is answered with the field of the
   * call that it contains. Mutates `question`.
   */
  async ask(shardId: ShardId, question: StreamCallRequest, limit: CallTimeLimits): Promise<StreamCallAnswer> {
    return await this.askFor(shardId, question, limit, unchanged);
  }

  /**
   * Like `ask`, but passes the answer through `convert` without allocating a second promise. Throws
   * DL_ERR_INVALID_ARGUMENT.
   */
  askFor<T>(
    shardId: ShardId,
    question: StreamCallRequest,
    limit: CallTimeLimits,
    convert: (answer: StreamCallAnswer) => T,
  ): Promise<T> {
    // Check the id here, because the wire format would silently alter an invalid one, and the call would reach another
    // shard.
    checkUint("shardId", shardId);
    const bytes = callPayloadBytes(question);
    const objectCall = question.objectCall ?? question.forward?.objectCall;
    // No host accepts arguments of this size, and a message beyond gRPC's size limit would end the stream with all its
    // other calls.
    if (objectCall && bytes > LIMITS.commandBytesMax) {
      const what = `${bytes} bytes of arguments of ${objectCall.name}`;
      return Promise.reject(new OpError("DL_ERR_PAYLOAD_TOO_BIG", `${what}, at most ${LIMITS.objectArgumentBytesMax}`));
    }
    const isSeparate = bytes > STREAMED_BYTES_MAX && !objectCall;
    const sendSeparately = isSeparate
      ? (leftMs: number, limitMs: number) => this.#askUnary(question, limit, leftMs, limitMs)
      : undefined;
    const transport = { convert, sendSeparately };
    if (this.#stream?.isEnded === false) return this.#stream.ask(shardId, question, limit, transport);
    return this.#openStream(limit).then((stream) => stream.ask(shardId, question, limit, transport));
  }

  /**
   * If a new call would be rejected for overload, returns a promise that rejects (see `CallStream.rejection`).
   * Otherwise returns undefined. A call to a silent host is not rejected here, because its caller tries another host.
   */
  rejection(shardId: ShardId, timeoutMs: number): Promise<never> | undefined {
    return this.connection.liveness.isSilent() ? undefined : this.#stream?.rejection(shardId, timeoutMs);
  }

  /** See `CallStream.noteShed`. */
  noteShed(shardId: ShardId, count: number): void {
    this.#stream?.noteShed(shardId, count);
  }

  /**
   * Sends a call to an object, in a batch with other calls if `isPackableCall` allows it. Throws
   * DL_ERR_INVALID_ARGUMENT.
   */
  askObject(call: ObjectCall, limit: CallTimeLimits, settler: Settler<ObjectAnswerWithLeader>): void {
    const { shardId } = call;
    const stream = this.#stream;
    checkUint("shardId", shardId);
    if (!isPackableCall(call))
      settleWith(
        settler,
        this.askFor(shardId, { objectCall: objectCallToWire(call, limit) }, limit, objectAnswerWithLeaderFromWire),
      );
    else if (stream?.isEnded === false) stream.askPacked(call, limit, settler);
    else {
      this.#openStream(limit).then(
        (opened) => opened.askPacked(call, limit, settler),
        (error: unknown) => settler.reject(error),
      );
    }
  }

  /**
   * Opens the call stream, or throws with the outcome `rejected`. If `limit` expires first, the attempt to connect
   * continues in the background.
   */
  async prepare(limit: CallTimeLimits): Promise<void> {
    if (this.#stream?.isEnded !== false) await this.#openStream(limit);
  }

  /**
   * Sends a request that is too large for the call stream as a unary gRPC call. `leftMs` is the timeout that the host
   * gets, and `limitMs` is how long the attempt may make no progress.
   */
  async #askUnary(
    question: StreamCallRequest,
    given: CallTimeLimits,
    leftMs: number,
    limitMs: number,
  ): Promise<StreamCallAnswer> {
    const limit = { ...given, timeoutMs: Math.min(limitMs, leftMs + ANSWER_GRACE_MS) };
    innerRequestOf(question).timeoutMs = leftMs;
    const { propose, proposeBatch, read } = question;
    if (propose) return { propose: await this.call(NODE_HOST_SERVICE.propose, propose, limit) };
    if (proposeBatch) return { proposeBatch: await this.call(NODE_HOST_SERVICE.proposeBatch, proposeBatch, limit) };
    if (read) return { read: await this.call(NODE_HOST_SERVICE.read, read, limit) };
    throw new OpError("DL_ERR_INTERNAL", "this call needs a call stream", { outcome: "rejected" });
  }

  /** Makes a separate gRPC call. */
  async call<Request, Reply>(
    method: Method<Request, unknown, never, Reply, false>,
    request: Request,
    limit: CallTimeLimits,
  ): Promise<Reply> {
    const { connection } = this;
    const ready = connection.ready(limit.timeoutMs);
    // A frozen host never completes the handshake, so a repeatable call moves on as soon as the host is silent.
    await (limit.parent === undefined || connection.isConnected ? ready : this.#awaitUnsent(ready, limit));
    const metadata = this.#metadata.clone();
    const send = (given: CallTimeLimits) => connection.channel.call(method, request, { ...given, metadata });
    const answer = limit.parent === undefined ? send(limit) : this.#attempt(limit, send);
    const reply = await (connection.leavesSilent ? connection.awaiting(answer) : answer);
    connection.liveness.onHeard();
    return reply;
  }

  /**
   * Makes one attempt of a repeatable call as a separate gRPC call. A gRPC deadline cannot be extended, so it is set to
   * the deadline of the whole call. The attempt is canceled earlier if the call moves to another host.
   */
  async #attempt<Reply>(limit: CallTimeLimits, send: (limit: CallTimeLimits) => Promise<Reply>): Promise<Reply> {
    const late = new AbortController();
    const abort = (): void => late.abort();
    const { signal, parent } = limit;
    const endMs = parent?.endMs ?? 0;
    if (signal?.aborted === true) abort();
    signal?.addEventListener("abort", abort);
    const clear = this.#supervise(limit, true, abort);
    try {
      return await send({
        timeoutMs: Math.max(limit.timeoutMs, endMs - this.connection.env.now()),
        signal: late.signal,
      });
    } catch (error) {
      throw late.signal.aborted && signal?.aborted !== true ? new OpError("DL_ERR_TIMEOUT") : error;
    } finally {
      clear();
      signal?.removeEventListener("abort", abort);
    }
  }

  /**
   * Monitors an attempt that is not on the call stream, and calls `giveUp` when the call must move to another host or
   * fail. Returns the function that stops the monitoring.
   */
  #supervise({ timeoutMs: limitMs, parent }: CallTimeLimits, isSent: boolean, giveUp: () => void): () => void {
    const { liveness, env } = this.connection;
    const startedMs = env.now();
    const endMs = Math.max(parent?.endMs ?? 0, startedMs + limitMs);
    const check = (): void => {
      const nowMs = env.now();
      const attempt: AttemptState = { isSent, startedMs, limitMs, endMs, holdUntilMs: parent?.holdUntilMs ?? endMs };
      const fate = decideAttemptAction(attempt, liveness.state, liveness.trafficMs, nowMs);
      if (fate === "hold") parent?.onHeld();
      if (fate === "move" && isSent) parent?.onAbandoned();
      if (fate === "move" || fate === "fail") giveUp();
      else timer = env.timers.after(Math.min(OPEN_CALL_POLL_MS, endMs - nowMs), check);
    };
    // If the caller can use other hosts, check as soon as this host could be silent, so that the call can move early.
    // Otherwise there is nothing to decide before the time limit.
    let timer = env.timers.after(this.connection.leavesSilent ? Math.min(limitMs, ANSWER_GRACE_MS) : limitMs, check);
    return () => timer.cancel();
  }

  /**
   * Calls a server-streaming method, and yields its replies. Ends when `signal` aborts. Leaving the loop cancels the
   * call. Throws DL_ERR_CLOSED when the connection is closed.
   */
  async *follow<Request, Reply>(
    method: Method<Request, unknown, never, Reply, true>,
    request: Request,
    signal?: AbortSignal,
  ): AsyncGenerator<Reply> {
    const { connection } = this;
    await connection.ready(DEFAULT_TIMEOUT_MS);
    const stop = new AbortController();
    const leave = (): void => stop.abort();
    if (signal?.aborted === true || connection.isClosed) leave();
    signal?.addEventListener("abort", leave, { once: true });
    connection.streams.add(stop);
    try {
      yield* connection.channel.stream(method, request, { metadata: this.#metadata.clone(), signal: stop.signal });
    } finally {
      connection.streams.delete(stop);
      signal?.removeEventListener("abort", leave);
    }
    if (signal?.aborted !== true) connection.throwIfClosed();
  }

  /**
   * Like `follow`, but reads the replies as fast as they come, and yields only the newest one. So a slow reader never
   * gets an old reply while there is a newer one. `timeoutMs` limits the time until the first reply. With
   * `leavesSilent` it throws a SilentHostError if the host falls silent after the first reply.
   */
  async *newest<Request, Reply>(
    method: Method<Request, unknown, never, Reply, true>,
    request: Request,
    limit: CallTimeLimits,
    leavesSilent = false,
  ): AsyncGenerator<Reply> {
    const { connection } = this;
    const { signal } = limit;
    const stop = new AbortController();
    const leave = (): void => stop.abort();
    signal?.addEventListener("abort", leave, { once: true });
    if (signal?.aborted === true) leave();
    const replies = new LatestValue<Reply>();
    const giveUp = (): void =>
      replies.end(new OpError("DL_ERR_TIMEOUT", `no answer of ${this.address}`, { outcome: "rejected" }));
    const clearLimit = this.#supervise(limit, true, giveUp);
    let isAnswered = false;
    const release = connection.liveness.add({
      isPatient: true,
      isWaiting: () => leavesSilent && !stop.signal.aborted,
      onSilent: () => {
        if (leavesSilent && isAnswered) replies.end(connection.silence());
      },
    });
    const read = async (): Promise<void> => {
      for await (const reply of this.follow(method, request, stop.signal)) {
        clearLimit();
        isAnswered = true;
        connection.liveness.onHeard();
        replies.put(reply);
      }
    };
    read()
      .finally(release)
      .then(
        () => replies.end(),
        (error: unknown) => replies.end(error),
      );
    try {
      yield* replies.read();
    } finally {
      clearLimit();
      signal?.removeEventListener("abort", leave);
      leave();
    }
  }

  /** Measures the round trip time to the host, in milliseconds. */
  async ping(options?: ClientCallOptions): Promise<number> {
    const limit = createCallTimeLimits(options?.timeoutMs ?? DEFAULT_TIMEOUT_MS, options?.signal);
    await this.connection.ready(limit.timeoutMs);
    const startMs = this.connection.env.now();
    await this.call(NODE_HOST_SERVICE.ping, {}, limit);
    return this.connection.env.now() - startMs;
  }

  /** Closes the connection. Open calls end with outcome `unknown`. */
  close(): void {
    this.#stream?.close();
    this.connection.close();
  }

  /**
   * Opens the call stream. Concurrent callers share one attempt to connect, and each caller waits until its own `limit`
   * expires.
   */
  #openStream(limit: CallTimeLimits): Promise<CallStream> {
    if (limit.signal?.aborted === true) return Promise.reject(new OpError("DL_ERR_ABORTED"));
    this.#opening ??= this.#newStream().finally(() => {
      this.#opening = undefined;
    });
    return this.#awaitUnsent(this.#opening, limit);
  }

  /** Waits for a step that precedes the sending of a call. Rejects without an effect if the call must move or fail. */
  #awaitUnsent<T>(opening: Promise<T>, limit: CallTimeLimits): Promise<T> {
    const { signal } = limit;
    return new Promise((resolve, reject) => {
      const release = (): void => {
        clearLimit();
        signal?.removeEventListener("abort", giveUp);
      };
      const giveUp = (): void => {
        release();
        reject(signal?.aborted === true ? new OpError("DL_ERR_ABORTED") : this.#silence());
      };
      const clearLimit = this.#supervise(limit, false, giveUp);
      signal?.addEventListener("abort", giveUp);
      void opening.then(resolve, reject).then(release);
    });
  }

  #silence(): OpError {
    return this.connection.isConnected
      ? new OpError("DL_ERR_TIMEOUT", "the host does not answer", { outcome: "rejected" })
      : new OpError("DL_ERR_UNREACHABLE", this.address, { outcome: "rejected" });
  }

  async #newStream(): Promise<CallStream> {
    const { connection } = this;
    await connection.ready(HOST_CONNECT_TIMEOUT_MS);
    try {
      const stream = await CallStream.open(connection, this.#metadata.clone());
      if (connection.isClosed) stream.close();
      this.#stream = stream;
      return stream;
    } catch (error) {
      if (!isOpError(error)) throw error;
      // No call has been sent yet.
      throw errorWithOutcome(error, "rejected");
    }
  }
}

function unchanged(answer: StreamCallAnswer): StreamCallAnswer {
  return answer;
}

/** Timeout and cancellation of one call. */
export interface ClientCallOptions {
  /** Time limit in milliseconds. Default 10,000. */
  readonly timeoutMs?: number;
  /** Cancels the call. A command that was already sent may still take effect. */
  readonly signal?: AbortSignal;
}

/**
 * The key of an internal call option. A call that is safe to repeat consists of attempts on single hosts, and this
 * option links an attempt to that whole call (`CallTimeLimits.parent`). The key is a symbol, so that applications
 * cannot pass it.
 */
export const PARENT_CALL_OPTION_KEY = Symbol("parent");

/** The options of a call that may be one attempt of a repeatable call. */
export interface AttemptOptions extends ClientCallOptions {
  readonly [PARENT_CALL_OPTION_KEY]?: RepeatableCall | undefined;
}

/**
 * Returns the time limits of one call to one host, as `createCallTimeLimits` does. If the call is one attempt of a
 * repeatable call, the result also refers to that whole call.
 */
export function createAttemptTimeLimits(timeoutMs: number, options: AttemptOptions | undefined): CallTimeLimits {
  return createCallTimeLimits(timeoutMs, options?.signal, options?.[PARENT_CALL_OPTION_KEY]);
}

/**
 * Returns the time limits of a call that the host ends after `timeoutMs`. The client waits `ANSWER_GRACE_MS` longer, so
 * that the host's error can arrive.
 */
export function createCallTimeLimits(timeoutMs: number, signal?: AbortSignal, parent?: RepeatableCall): CallTimeLimits {
  if (!(timeoutMs > 0)) throw new OpError("DL_ERR_INVALID_ARGUMENT", `timeoutMs is ${timeoutMs}, expected above 0`);
  const limitMs = timeoutMs + ANSWER_GRACE_MS;
  return signal === undefined
    ? { timeoutMs: limitMs, hostMs: timeoutMs, parent }
    : { timeoutMs: limitMs, hostMs: timeoutMs, parent, signal };
}

/** Throws DL_ERR_INVALID_ARGUMENT for a number that the wire format cannot carry, or that is below `least`. */
export function checkUint(name: string, value: number, least = 0): void {
  if (isSafeUint(value) && value >= least) return;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `${name} is ${String(value)}, expected an integer from ${least}`);
}
