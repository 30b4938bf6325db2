/**
 * The connection of one browser client. The connection reads the client's requests, enforces the limits, and calls the
 * hosts in the name of the client's user.
 *
 * Invariants:
 * - The call id that the hosts get is derived from the user's name, so no browser can send the id of another user's
 *   call.
 * - The calls to one object run one after the other, so their order survives retries.
 * - The limits bound the memory that one client can make this process hold.
 */

import { createHash } from "node:crypto";
import { setMaxListeners } from "node:events";
import type { Duplex } from "node:stream";
import type { WebSocket } from "ws";
import { type ErrorCode, errorDetailOf, errorText, isOpError, OpError } from "../../../errors.js";
import { shardTimeMsFromDeadlineError } from "../../../objects/deadline.js";
import { canRetryOnAnotherHost } from "../../../retries/retry.js";
import { LIMIT_ERROR_CODES } from "../../../types/shard-limits.js";
import type { FailureReply } from "../browser/protocol.js";
import {
  type BrowserRequest,
  type CallRequest,
  type FollowRequest,
  MessageTokenBucket,
  type Reply,
  type WatchRequest,
} from "../browser/protocol.js";
import type { GatewayCollectionFollows } from "./feeds.js";
import { encodeReplyFrame, FrameWriter } from "./frame-writer.js";
import { LinkMonitor } from "./link-monitor.js";
import type { GatewayMonitor, PageStats } from "./monitor.js";
import { REPLY_PART_BYTES, ReplySender } from "./reply-sender.js";
import { checkExposedToBrowsers, decodeBrowserRequest, PublicError } from "./requests.js";
import type { GatewayContext } from "./route.js";
import { ServerSubscription } from "./server-subscription.js";
import type { GatewayWatches } from "./watches.js";

/** Close codes of RFC 6455. */
export const CLOSE_CODES = { stopping: 1001, policy: 1008, later: 1013 } as const;
/** Time that a browser gets to answer a close. */
const CLOSING_MS = 1_000;
/**
 * The server's token bucket holds this many seconds' worth of messages, whereas the client's holds one second's worth.
 * The server needs the margin because the network may deliver evenly sent messages in a burst.
 */
const BURST_SECONDS = 5;
/**
 * An acknowledgment is exempt from the rate limit if the server was waiting for it, and it is smaller than this. A
 * normal acknowledgment is never larger, so a larger one must have been padded by the client, and counts towards the
 * limit.
 */
const ACKNOWLEDGMENT_BYTES_MAX = 256;

/** Closes a connection, whether the browser answers or not. */
export function closeOrTerminateWebSocket(
  webSocket: WebSocket,
  { code, reason }: { readonly code: number; readonly reason: string },
  { timers }: GatewayContext["env"],
): void {
  if (webSocket.readyState === webSocket.CLOSED) return;
  const timer = timers.after(CLOSING_MS, () => webSocket.terminate());
  webSocket.on("error", () => {}).once("close", () => timer.cancel());
  webSocket.close(code, reason);
}

type ConnectionContext = GatewayContext & {
  readonly feeds: GatewayCollectionFollows;
  readonly watches: GatewayWatches;
};

/** The web server's end of one browser client's WebSocket. It serves the client's requests within its limits. */
export class BrowserConnection {
  readonly caller: string;
  readonly #context: ConnectionContext;
  readonly #webSocket: WebSocket;
  readonly #socket: Duplex;
  readonly #frames: FrameWriter;
  readonly #allowance: MessageTokenBucket;
  readonly #ending = new AbortController();
  readonly #outlets = new Map<number, ServerSubscription>();
  /** The most recent unanswered call to each object. The next call to that object waits for it. */
  readonly #lastCalls = new Map<string, Promise<void>>();
  #openCalls = 0;
  /** Total size of the failure replies that are queued in the sender for watches and `follow` loops. */
  #failureBytes = 0;
  readonly #link: LinkMonitor;
  /**
   * Queues and paces the replies. The client's first ping sets the field, because it shows that the client can read
   * replies in parts. Until then, each reply is sent immediately and in one piece.
   */
  #sender: ReplySender | undefined;
  /**
   * The tail of the queue of calls whose large answers were dropped to save memory (see `#repeat`). These calls are
   * repeated one after the other.
   */
  #lastRepeat: Promise<unknown> = Promise.resolve();

  constructor(context: ConnectionContext, caller: string, webSocket: WebSocket, socket: Duplex) {
    const { settings, env, route } = context;
    const { heartbeatMs } = settings;
    const { messageBytes, messagesPerSecond, openCalls } = settings.limits;
    this.caller = caller;
    this.#context = context;
    this.#webSocket = webSocket;
    this.#socket = socket;
    this.#frames = new FrameWriter(socket, env.timers, () => webSocket.readyState === webSocket.OPEN);
    this.#allowance = new MessageTokenBucket(messagesPerSecond, BURST_SECONDS, env.now());
    this.#link = new LinkMonitor(env, (token) =>
      this.#write(encodeReplyFrame({ kind: "beat", token, timeMs: route.time() })),
    );
    setMaxListeners(0, this.signal);
    const heartbeat = env.timers.every(heartbeatMs, () => this.#beat());
    this.signal.addEventListener("abort", () => {
      heartbeat.cancel();
      this.#sender?.close();
      for (const id of this.#outlets.keys()) this.#stop(id);
    });
    webSocket.on("message", (data: Buffer, isBinary) => this.#onMessage(data, isBinary));
    for (const event of ["ping", "pong"]) webSocket.on(event, () => this.#spend(0));
    webSocket.on("error", (error: NodeJS.ErrnoException) => {
      const isLarge = error.code === "WS_ERR_UNSUPPORTED_MESSAGE_LENGTH";
      this.cutOff(isLarge ? "messageBytes" : "malformed", error.message);
    });
    webSocket.on("close", () => this.#ending.abort());
    socket.on("data", ({ length }: Buffer) => this.#link.onReceived(length));
    socket.on("drain", () => this.#resumeSending());
    this.send({
      kind: "welcome",
      caller,
      timeMs: route.time(),
      heartbeatMs,
      messageBytes,
      messagesPerSecond,
      openCalls,
    });
  }

  /** Aborts when the connection ends. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  get isCongested(): boolean {
    return this.#sender?.isCongested ?? this.#socket.writableNeedDrain;
  }

  send(reply: Reply): void {
    if (!this.signal.aborted) this.sendFrame(encodeReplyFrame(reply));
  }

  sendFrame(frame: Uint8Array): void {
    if (this.#sender === undefined) this.#write(frame);
    else if (!this.signal.aborted) this.#sender.sendUpdate(frame);
  }

  /** Writes a frame immediately, ahead of the replies that wait in the sender. */
  #write(frame: Uint8Array): void {
    // Without a `ReplySender`, unread frames pile up in the socket's buffer, so check the buffer's size against the
    // limit. A `ReplySender` keeps that buffer small, which makes the check unnecessary.
    if (this.#isWithinLimit(this.#sender === undefined ? this.#webSocket.bufferedAmount : 0)) this.#frames.write(frame);
  }

  /**
   * Disconnects the client if more than `unreadBytes` are waiting for it, and returns true if it is still connected.
   * The reply that is about to be sent does not count, so an answer of any size can be sent.
   */
  #isWithinLimit(waitingBytes: number): boolean {
    const { unreadBytes } = this.#context.settings.limits;
    if (waitingBytes > unreadBytes) this.cutOff("unreadBytes", `over ${unreadBytes} bytes are unread`);
    return !this.signal.aborted;
  }

  /** Makes each watch and `follow` pass `authorize` again. */
  authorizeAgain(): void {
    for (const outlet of this.#outlets.values()) outlet.authorizeAgain?.();
  }

  close(code: number, reason: string): void {
    if (this.signal.aborted) return;
    this.#ending.abort();
    this.#frames.flush();
    closeOrTerminateWebSocket(this.#webSocket, { code, reason }, this.#context.env);
  }

  /**
   * Disconnects the client, and counts the cause under `kind`. `reason` is sent to the browser, and may have at most
   * 123 bytes.
   */
  cutOff(kind: keyof PageStats["cutOff"], reason: string): void {
    if (this.signal.aborted) return;
    const { monitor } = this.#context;
    monitor.stats.cutOff[kind] += 1;
    this.close(CLOSE_CODES.policy, reason.slice(0, 120));
    // An ended login and a silent client are normal, and need no warning.
    if (kind === "login" || kind === "silent") return;
    this.#webSocket.pause();
    monitor.warn(`a browser client was disconnected: ${kind}`, { caller: this.caller, reason });
  }

  #beat(): void {
    if (this.#link.countHeartbeat()) this.#link.beat();
    else this.cutOff("silent", "the page does not answer heartbeats");
  }

  #onMessage(data: Buffer, isBinary: boolean): void {
    if (this.signal.aborted) return;
    let request: BrowserRequest;
    try {
      if (!isBinary) throw new Error("a browser client sent a text message, expected binary");
      request = decodeBrowserRequest(data);
    } catch (error) {
      this.cutOff("malformed", errorText(error));
      return;
    }
    if ((this.#acknowledges(request) && data.length < ACKNOWLEDGMENT_BYTES_MAX) || !this.#spend(data.length)) return;
    if (request.kind === "call") this.#queue(request);
    else if (request.kind === "ping") this.#onPing();
    else if (request.kind === "stop") this.#stop(request.id);
    else if (request.kind === "watch" || request.kind === "follow") void this.#subscribe(request);
  }

  /**
   * Handles an acknowledgment (`taken` or `beat`). Returns true if the server expected the acknowledgment, which
   * exempts it from the rate limit.
   */
  #acknowledges(request: BrowserRequest): boolean {
    if (request.kind === "taken") return this.#outlets.get(request.id)?.onTaken(request.bytes) === true;
    if (request.kind !== "beat" || !this.#link.onAnswer(request.token)) return false;
    if (this.#sender !== undefined) this.#resumeSending();
    return true;
  }

  #onPing(): void {
    if (this.#sender === undefined) this.#sender = new ReplySender(this.#link, this.#frames, this.#socket);
    // The first ping only shows that the client can read replies in parts. Answer each later ping with a `beat`, unless
    // an earlier beat is still unacknowledged. The client acknowledges each beat on arrival, so that earlier beat had
    // not arrived when the client sent this ping. It will therefore serve as the reply.
    else if (!this.#link.awaitsAnswer) this.#link.beat();
  }

  /** Sends the waiting replies and wakes the paused watches and `follow` loops, when the link has capacity again. */
  #resumeSending(): void {
    this.#sender?.flush();
    if (this.isCongested) return;
    for (const outlet of this.#outlets.values()) outlet.wake();
    // The subscription that wakes first may fill the whole send window, and leave no space for the others. So move it
    // to the end, which makes the subscriptions take turns.
    const [first] = this.#outlets.values();
    if (first !== undefined && this.#outlets.delete(first.id)) this.#outlets.set(first.id, first);
  }

  /** Counts a message for the rate limit. Returns false if the client was disconnected. */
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
      if (!this.#answer(await this.#call(request, endMs), true)) await this.#repeat(request, endMs);
      if (this.#lastCalls.get(object) === call) this.#lastCalls.delete(object);
    });
    this.#lastCalls.set(object, call);
  }

  /**
   * Sends the reply to a call. Returns false if a large answer was dropped, because too many bytes wait for the client.
   */
  #answer(reply: Reply | undefined, mayDrop: boolean): boolean {
    if (reply === undefined || this.signal.aborted) return true;
    const onSent = (): void => {
      this.#openCalls -= 1;
    };
    const isLarge = reply.kind === "answer" && reply.value.length > REPLY_PART_BYTES;
    if (this.#sender === undefined) {
      onSent();
      this.send(reply);
    } else if (mayDrop && isLarge && this.#sender.answerBytes > this.#context.settings.limits.unreadBytes) return false;
    else this.#sender.sendAnswer(encodeReplyFrame(reply), onSent);
    return true;
  }

  /**
   * Repeats a call whose large answer was dropped, as soon as the waiting answers are within `unreadBytes` again.
   * Answers must sometimes be dropped to stay within that limit, because their size is not known before the call. A
   * repeated command keeps its call id, and so gets its stored answer instead of running again.
   */
  #repeat(request: CallRequest, endMs: number): Promise<unknown> {
    this.#lastRepeat = this.#lastRepeat.then(async () => {
      await this.#sender?.untilAnswersWithin(this.#context.settings.limits.unreadBytes);
      const reply = await this.#call(request, endMs);
      // The first attempt has already run, so a failure of the repeat must not have the outcome "rejected", which would
      // claim that the call had no effect.
      this.#answer(reply?.kind === "failure" ? { ...reply, outcome: "unknown", timeMs: undefined } : reply, false);
    });
    return this.#lastRepeat;
  }

  /**
   * Makes the call on the hosts, and resolves to the reply for the browser, or to undefined if the connection has
   * ended. Never rejects.
   */
  async #call(request: CallRequest, endMs: number): Promise<Reply | undefined> {
    const { settings, route, monitor, env } = this.#context;
    const timeoutMs = Math.ceil(endMs - env.now());
    const { caller, signal } = this;
    const { id, page, latestMs, confirmed } = request;
    try {
      signal.throwIfAborted();
      checkExposedToBrowsers(settings.types, request);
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
    const outlet = new ServerSubscription(id, this);
    this.#outlets.set(id, outlet);
    monitor.stats.watches += 1;
    try {
      const max = settings.limits.watches;
      if (this.#outlets.size > max) throw new PublicError("DL_ERR_SYSTEM_BUSY", `this page has ${max} watches open`);
      checkExposedToBrowsers(settings.types, request);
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
      const frame = encodeReplyFrame(failureOf(error, request, caller, monitor));
      // Watches and `follow` loops pause when the link is congested. Failure replies cannot pause, so they count
      // against the limit `unreadBytes`.
      if (this.#sender === undefined) this.#write(frame);
      else if (this.#isWithinLimit(this.#failureBytes)) {
        this.#failureBytes += frame.length;
        this.#sender.sendUpdate(frame, () => {
          this.#failureBytes -= frame.length;
        });
      }
    }
  }

  #stop(id: number): void {
    this.#outlets.get(id)?.close();
    if (this.#outlets.delete(id)) this.#context.monitor.stats.watches -= 1;
  }
}

/** Errors that a browser causes by itself, and that need no operator. Hosts log the rejections by a shard's limits. */
const CAUSED_BY_PAGES: readonly ErrorCode[] = [
  "DL_ERR_NOT_AUTHORIZED",
  "DL_ERR_CALL_EXPIRED",
  "DL_ERR_CALL_ID_REUSED",
  ...LIMIT_ERROR_CODES,
];

/**
 * Counts the error, logs it unless the browser is at fault, and returns the reply. For most errors, the reply omits the
 * error's text, because that text may contain exceptions of the application, host addresses or certificate names.
 */
function failureOf(
  thrown: unknown,
  request: CallRequest | WatchRequest | FollowRequest,
  caller: string,
  monitor: GatewayMonitor,
): FailureReply {
  const error = isOpError(thrown) ? thrown : new OpError("DL_ERR_INTERNAL", errorText(thrown));
  const { code, outcome } = error;
  const { id, kind, type, key, name } = request;
  const isPublic =
    error instanceof PublicError || error.reason === "schemaMismatch" || code === "DL_ERR_OBJECT_REPLACED";
  const timeMs = kind === "call" ? shardTimeMsFromDeadlineError(error, request) : undefined;
  monitor.stats.failures[code] = (monitor.stats.failures[code] ?? 0) + 1;
  if (!isPublic && timeMs === undefined && !CAUSED_BY_PAGES.includes(code)) {
    monitor.warn(`a ${kind} of a page failed with ${code}`, { caller, type, key, name, error: error.message });
  }
  const needsOperator = code === "DL_ERR_PERMISSION_DENIED" || error.reason === "tooNew";
  const isPassing = !isPublic && !needsOperator && (error.retryable || canRetryOnAnotherHost(error));
  return { kind: "failure", id, code, detail: isPublic ? errorDetailOf(error) : undefined, outcome, timeMs, isPassing };
}
