/**
 * The connection of one page in a browser: reads its requests, keeps its limits, and calls the hosts in its user's
 * name.
 *
 * Invariants: the id of a call is derived from the caller, so no browser can name another user's call. The calls to one
 * object run one after the other, so their order survives retries. What a browser makes this process hold is bounded by
 * its limits.
 */

import { createHash } from "node:crypto";
import { setMaxListeners } from "node:events";
import type { Duplex } from "node:stream";
import type { WebSocket } from "ws";
import type { Failure } from "../browser/protocol.js";
import {
  Allowance,
  type CallRequest,
  type FollowRequest,
  type Reply,
  type Request,
  type WatchRequest,
} from "../browser/protocol.js";
import { canRetryOnAnotherHost } from "../client/hosts/retry.js";
import { detailOf, type ErrorCode, errorText, isOpError, OpError } from "../errors.js";
import { timeOfRefusal } from "../objects/deadline.js";
import type { Feeds } from "./feeds.js";
import { FrameWriter, frameOf } from "./frames.js";
import type { Monitor, PageStats } from "./monitor.js";
import { Outlet } from "./outlet.js";
import { checkOpen, PublicError, readRequest } from "./requests.js";
import type { Context } from "./route.js";
import type { Watches } from "./watches.js";

/** Close codes of RFC 6455. */
export const CLOSE = { stopping: 1001, policy: 1008, later: 1013 } as const;
/** Time that a browser gets to answer a close. */
const CLOSING_MS = 1_000;
/** The server lets a browser save up five times as much as the client does, because networks deliver in bursts. */
const BURST_SECONDS = 5;
/** A browser is cut off when another heartbeat is due, and it has not answered this many. */
const BEATS_MAX = 2;
/** A larger acknowledgment is padded, and counts for the rate. */
const ACKNOWLEDGMENT_BYTES_MAX = 256;

/** Closes a connection, whether the browser answers or not. */
export function closeSocket(
  webSocket: WebSocket,
  { code, reason }: { readonly code: number; readonly reason: string },
  { timers }: Context["env"],
): void {
  if (webSocket.readyState === webSocket.CLOSED) return;
  const timer = timers.after(CLOSING_MS, () => webSocket.terminate());
  webSocket.on("error", () => {}).once("close", () => timer.cancel());
  webSocket.close(code, reason);
}

type ConnectionContext = Context & { readonly feeds: Feeds; readonly watches: Watches };

export class Connection {
  readonly caller: string;
  readonly #context: ConnectionContext;
  readonly #webSocket: WebSocket;
  readonly #socket: Duplex;
  readonly #frames: FrameWriter;
  readonly #allowance: Allowance;
  readonly #ending = new AbortController();
  readonly #outlets = new Map<number, Outlet>();
  /** The last open call to each object. */
  readonly #lastCalls = new Map<string, Promise<void>>();
  #openCalls = 0;
  /** Tokens of the heartbeats without an answer. They are random, so a browser must read to answer. */
  readonly #beats: number[] = [];

  constructor(context: ConnectionContext, caller: string, webSocket: WebSocket, socket: Duplex) {
    const { settings, env, route } = context;
    const { heartbeatMs } = settings;
    const { messageBytes, messagesPerSecond, openCalls } = settings.limits;
    this.caller = caller;
    this.#context = context;
    this.#webSocket = webSocket;
    this.#socket = socket;
    this.#frames = new FrameWriter(socket, env.timers, () => webSocket.readyState === webSocket.OPEN);
    this.#allowance = new Allowance(messagesPerSecond, BURST_SECONDS, env.now());
    setMaxListeners(0, this.signal);
    const heartbeat = env.timers.every(heartbeatMs, () => this.#beat());
    this.signal.addEventListener("abort", () => {
      heartbeat.cancel();
      for (const id of this.#outlets.keys()) this.#stop(id);
    });
    webSocket.on("message", (data: Buffer, isBinary) => this.#onMessage(data, isBinary));
    for (const event of ["ping", "pong"]) webSocket.on(event, () => this.#spend(0));
    webSocket.on("error", (error: NodeJS.ErrnoException) => {
      const isLarge = error.code === "WS_ERR_UNSUPPORTED_MESSAGE_LENGTH";
      this.cutOff(isLarge ? "messageBytes" : "malformed", error.message);
    });
    webSocket.on("close", () => this.#ending.abort());
    socket.on("drain", () => {
      for (const outlet of this.#outlets.values()) outlet.wake();
    });
    this.send({
      kind: "welcome",
      takesDates: true,
      caller,
      timeMs: route.time(),
      heartbeatMs,
      messageBytes,
      messagesPerSecond,
      openCalls,
      hasFollowOptions: true,
    });
  }

  /** Aborts when the connection ends. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  get isCongested(): boolean {
    return this.#socket.writableNeedDrain;
  }

  send(reply: Reply): void {
    if (!this.signal.aborted) this.sendFrame(frameOf(reply));
  }

  sendFrame(frame: Uint8Array): void {
    if (this.signal.aborted) return;
    const { unreadBytes } = this.#context.settings.limits;
    // What waits already counts, and not this reply, so that an answer of any size can be sent.
    if (this.#webSocket.bufferedAmount > unreadBytes)
      this.cutOff("unreadBytes", `over ${unreadBytes} bytes are unread`);
    else this.#frames.write(frame);
  }

  /** Makes each watch and `follow` pass `authorize` again. */
  authorizeAgain(): void {
    for (const outlet of this.#outlets.values()) outlet.authorizeAgain?.();
  }

  close(code: number, reason: string): void {
    if (this.signal.aborted) return;
    this.#ending.abort();
    this.#frames.flush();
    closeSocket(this.#webSocket, { code, reason }, this.#context.env);
  }

  /** `reason` goes to the browser, and has at most 123 bytes. */
  cutOff(kind: keyof PageStats["cutOff"], reason: string): void {
    if (this.signal.aborted) return;
    const { monitor } = this.#context;
    monitor.stats.cutOff[kind] += 1;
    this.close(CLOSE.policy, reason.slice(0, 120));
    // These two happen to every application.
    if (kind === "login" || kind === "silent") return;
    this.#webSocket.pause();
    monitor.warn(`a page was cut off: ${kind}`, { caller: this.caller, reason });
  }

  #beat(): void {
    if (this.#beats.length === BEATS_MAX) {
      this.cutOff("silent", "the page does not answer heartbeats");
      return;
    }
    const { env, route } = this.#context;
    const token = env.random.int(2 ** 32);
    this.#beats.push(token);
    this.send({ kind: "beat", token, timeMs: route.time() });
  }

  #onMessage(data: Buffer, isBinary: boolean): void {
    if (this.signal.aborted) return;
    let request: Request;
    try {
      if (!isBinary) throw new Error("a message of a page is text");
      request = readRequest(data);
    } catch (error) {
      this.cutOff("malformed", errorText(error));
      return;
    }
    if ((this.#acknowledges(request) && data.length < ACKNOWLEDGMENT_BYTES_MAX) || !this.#spend(data.length)) return;
    if (request.kind === "call") this.#queue(request);
    else if (request.kind === "stop") this.#stop(request.id);
    else if (request.kind === "watch" || request.kind === "follow") void this.#subscribe(request);
  }

  /** True for a message that the server has caused, which does not count for the rate. */
  #acknowledges(request: Request): boolean {
    if (request.kind === "taken") return this.#outlets.get(request.id)?.onTaken(request.bytes) === true;
    return request.kind === "beat" && this.#beats.splice(0, this.#beats.indexOf(request.token) + 1).length > 0;
  }

  /** Returns false if the browser was cut off. */
  #spend(bytes: number): boolean {
    const { env, settings } = this.#context;
    const isAllowed = this.#allowance.waitMs(env.now()) === 0;
    if (isAllowed) this.#allowance.spend(bytes);
    else this.cutOff("messagesPerSecond", `over ${settings.limits.messagesPerSecond} messages per second`);
    return isAllowed;
  }

  #queue(request: CallRequest): void {
    const { settings, monitor, env } = this.#context;
    if (this.#openCalls === settings.limits.openCalls) {
      this.cutOff("openCalls", `over ${this.#openCalls} calls are open`);
      return;
    }
    this.#openCalls += 1;
    monitor.stats.calls += 1;
    const object = `${request.type} ${request.key}`;
    const endMs = env.now() + request.timeoutMs;
    const call = (this.#lastCalls.get(object) ?? Promise.resolve()).then(async () => {
      const reply = await this.#call(request, Math.ceil(endMs - env.now()));
      this.#openCalls -= 1;
      if (this.#lastCalls.get(object) === call) this.#lastCalls.delete(object);
      if (reply !== undefined) this.send(reply);
    });
    this.#lastCalls.set(object, call);
  }

  /** Never rejects. Undefined if the connection has ended. */
  async #call(request: CallRequest, timeoutMs: number): Promise<Reply | undefined> {
    const { settings, route, monitor } = this.#context;
    const { caller, signal } = this;
    const { id, page, latestMs, confirmed } = request;
    try {
      signal.throwIfAborted();
      checkOpen(settings.types, request);
      if (timeoutMs <= 0)
        throw new PublicError("DL_ERR_TIMEOUT", "the call timed out while it waited for earlier calls to its object", {
          outcome: "rejected",
        });
      const client = createHash("sha256")
        .update(JSON.stringify(["page", caller, page]))
        .digest("base64url");
      const callId = { client, number: id, latestMs, confirmed };
      const { value, refusal } = await route.as(caller).call(request, callId, { timeoutMs, signal });
      return { kind: "answer", id, value, refusal };
    } catch (error) {
      return signal.aborted ? undefined : failureOf(error, request, caller, monitor);
    }
  }

  async #subscribe(request: WatchRequest | FollowRequest): Promise<void> {
    const { settings, monitor, feeds, watches } = this.#context;
    const { caller } = this;
    const { id, type, key, name } = request;
    if (this.#outlets.has(id)) {
      this.cutOff("malformed", `the id ${id} is in use`);
      return;
    }
    const outlet = new Outlet(id, this);
    this.#outlets.set(id, outlet);
    monitor.stats.watches += 1;
    try {
      const max = settings.limits.watches;
      if (this.#outlets.size > max) throw new PublicError("DL_ERR_SYSTEM_BUSY", `this page has ${max} watches open`);
      checkOpen(settings.types, request);
      if (request.kind === "watch") await watches.serve(caller, request, outlet);
      else {
        const { born, after, last, untilRemoved, hasExisted } = request;
        const position = { born, after, last, untilRemoved, hasExisted };
        await feeds.serve({ type, key, collection: name }, { caller, position, outlet });
        if (outlet.isOpen) this.#stop(id);
      }
    } catch (error) {
      if (!outlet.isOpen) return;
      this.#stop(id);
      this.send(failureOf(error, request, caller, monitor));
    }
  }

  #stop(id: number): void {
    this.#outlets.get(id)?.close();
    if (this.#outlets.delete(id)) this.#context.monitor.stats.watches -= 1;
  }
}

/** Errors that a browser causes by itself, and that need no operator. */
const OF_BROWSERS: readonly ErrorCode[] = ["DL_ERR_NOT_AUTHORIZED", "DL_ERR_CALL_EXPIRED", "DL_ERR_CALL_ID_REUSED"];

/**
 * Counts the error, logs it unless the browser is at fault, and returns the reply. A browser gets the text of only a
 * few errors. All others may hold exceptions of the application, addresses of hosts or names of certificates.
 */
function failureOf(
  thrown: unknown,
  request: CallRequest | WatchRequest | FollowRequest,
  caller: string,
  monitor: Monitor,
): Failure {
  const error = isOpError(thrown) ? thrown : new OpError("DL_ERR_INTERNAL", errorText(thrown));
  const { code, outcome } = error;
  const { id, kind, type, key, name } = request;
  const isTold = error instanceof PublicError || error.reason === "schemaMismatch" || code === "DL_ERR_OBJECT_REPLACED";
  const timeMs = kind === "call" ? timeOfRefusal(error, request) : undefined;
  monitor.stats.failures[code] = (monitor.stats.failures[code] ?? 0) + 1;
  if (!isTold && timeMs === undefined && !OF_BROWSERS.includes(code)) {
    monitor.warn(`a ${kind} of a page failed with ${code}`, { caller, type, key, name, error: error.message });
  }
  const isPassing = !isTold && (error.retryable || canRetryOnAnotherHost(error)) && code !== "DL_ERR_PERMISSION_DENIED";
  return { kind: "failure", id, code, detail: isTold ? detailOf(error) : undefined, outcome, timeMs, isPassing };
}
