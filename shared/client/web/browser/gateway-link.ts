/**
 * The WebSocket of a browser client. It reconnects with backoff, detects a silent server, and obeys the server's rate
 * limit. It buffers no messages: when it may send, it asks its `GatewayLinkDelegate` for the next message, so a lost
 * connection leaves no stale messages behind.
 */

import { invalidArgument } from "../../../input/arguments.js";
import { backoffMs } from "../../../retries/backoff.js";
import {
  type BrowserRequest,
  CLOSE_CODE_NOT_LOGGED_IN,
  MessageTokenBucket,
  type Reply,
  type ReplyPart,
  WEBSOCKET_SUBPROTOCOL,
  type WelcomeMessage,
} from "./protocol.js";
import { decodeBrowserValueZeroCopy, encodeBrowserValue } from "./values.js";

/**
 * The state of a browser client's connection:
 * - `connecting`: before the first connection, and after a lost one. Calls wait.
 * - `open`: the client is connected.
 * - `refused`: the server does not know the user. This state lasts until `reconnect`.
 * - `closed`: the application has called `close`, which is final.
 */
export type ConnectionState = "connecting" | "open" | "refused" | "closed";

/** The part of a WebSocket that the client uses. */
export interface Socket {
  /** The client sets it to "arraybuffer". */
  binaryType: string;
  /** Sends one binary message. */
  send(data: never): void;
  /** Begins to close the connection. */
  close(): void;
  /** The client listens for `message`, `close` and `error`. */
  addEventListener(type: never, listener: never): void;
}

/** The class `WebSocket` of browsers, or one like it. */
export type SocketClass = new (url: string, protocol: string) => Socket;

/** Where a browser client connects: a URL, or a function that returns one for each attempt and may be asynchronous. */
export type Address = string | URL | (() => string | URL | PromiseLike<string | URL>);

/** The client that owns a `GatewayLink`. It supplies the address and the requests, and receives the replies. */
export interface GatewayLinkDelegate {
  readonly address: Address;
  readonly WebSocket: SocketClass | undefined;
  /** The next request, if there is one. */
  next(): Uint8Array | undefined;
  onWelcome(welcome: WelcomeMessage): void;
  onReply(reply: Exclude<Reply, { kind: "welcome" | "beat" | "part" }>): void;
  /** The state or the reason has changed. */
  onChange(): void;
}

/** The globals of a browser that the client uses. Node may lack them. */
interface Browser {
  readonly location?: { readonly href: string };
  readonly WebSocket?: SocketClass;
  readonly document?: { readonly hidden: boolean };
  addEventListener?(type: string, listener: () => void): void;
  removeEventListener?(type: string, listener: () => void): void;
}

const BACKOFF_MS = 250;
const BACKOFF_MAX_MS = 10_000;
/**
 * Only a connection that has lasted this long resets the backoff. Otherwise the client would never back off from a
 * server that closes each connection immediately.
 */
const STABLE_MS = 5_000;
/**
 * The time limit for the server's first message, the `WelcomeMessage`. It is longer than the time that the server
 * allows the application's `authenticate` function. An asynchronous address function has the same time limit.
 */
const WELCOME_MS = 15_000;
/** After a probe (see `#probe`), the connection counts as lost unless some message arrives within this time. */
const PROBE_MS = 4_000;
/**
 * After these events the network may have changed, so the link is probed. `visibilitychange` is fired at the document,
 * but bubbles up to the global listener.
 */
const PROBE_EVENTS = ["online", "visibilitychange"];
/** The connection counts as lost after this many heartbeat intervals without any message. */
const SILENT_BEATS = 2.5;
/** If the wall clock and the monotonic clock drift apart by more than this, the machine has been asleep. */
const SLEPT_MS = 5_000;

type Timer = ReturnType<typeof setTimeout>;

/** Randomizes a pause, so that the clients of a restarted server do not all reconnect at the same moment. */
export function jittered(ms: number): number {
  return ms * (0.5 + Math.random());
}

/** A browser client's connection to the web server, across all reconnects. */
export class GatewayLink {
  state: ConnectionState = "connecting";
  /** Why the last connection or attempt has ended. */
  reason = "";
  /**
   * True if the client runs outside a browser and cannot connect, as in server-side rendering. An idle link does
   * nothing.
   */
  readonly isIdle: boolean = true;
  /** The server's `WelcomeMessage` on the current connection, or on the last connection. */
  welcome: WelcomeMessage | undefined;
  readonly #user: GatewayLinkDelegate;
  /**
   * The buffers in which large replies are assembled while they arrive in parts. Each of the server's send queues has
   * its own buffer. The key is the `lane` of `ReplyPart` (protocol.ts), which identifies the queue.
   */
  readonly #wholes = new Map<number, Uint8Array>();
  /**
   * Identifies the current attempt to connect, if the address function is asynchronous. A URL that the function returns
   * late, for an earlier attempt, is ignored.
   */
  #asking: object | undefined;
  #socket: Socket | undefined;
  #allowance: MessageTokenBucket | undefined;
  /** The timer for the next attempt to connect, or for the deadline by which the next message must arrive. */
  #timer: Timer | undefined;
  #pacing: Timer | undefined;
  #failures = 0;
  #isProbing = false;
  /** True if the previous attempt was refused. */
  #wasRefused = false;
  #openedMs = 0;
  #timeOffsetMs = 0;
  #wallOffsetMs = 0;

  /** Throws if the URL is not valid. */
  constructor(user: GatewayLinkDelegate) {
    const mayRender = !((globalThis as Browser).location || user.WebSocket);
    this.#user = user;
    try {
      this.isIdle = !this.#connect(mayRender);
    } catch (error) {
      if (!mayRender) throw error;
    }
    if (this.isIdle) this.reason = "outside a page, connect needs an absolute URL and the option WebSocket";
    else this.#listen("add");
  }

  /** An estimate of the hosts' current time. It does not depend on this machine's wall clock, which may be wrong. */
  get timeMs(): number {
    return performance.now() + this.#timeOffsetMs;
  }

  /** Sends requests for as long as the rate allows. */
  flush(): void {
    // Reconnect if the computer has been asleep. The connection is then probably dead, and `timeMs`, the estimate of
    // the hosts' time, is behind. A call would get its deadline from that stale time, and the deadline may have passed
    // when the call is sent again.
    const hasSlept = Math.abs(Date.now() - performance.now() - this.#wallOffsetMs) > SLEPT_MS;
    if (hasSlept && this.#allowance !== undefined) this.#onLost("the clock has jumped");
    while (this.#allowance !== undefined && this.#pacing === undefined) {
      const waitMs = this.#allowance.waitMs(performance.now());
      if (waitMs > 0) {
        this.#pacing = setTimeout(() => {
          this.#pacing = undefined;
          this.flush();
        }, waitMs);
        return;
      }
      const bytes = this.#user.next();
      if (bytes === undefined) return;
      this.#allowance.spend(bytes.length);
      this.#socket?.send(bytes as never);
    }
  }

  /** Sends an acknowledgment immediately. Acknowledgments do not count towards the rate limit. */
  acknowledge(request: BrowserRequest): void {
    if (this.state === "open") this.#socket?.send(encodeBrowserValue(request) as never);
  }

  end(state: "refused" | "closed", reason = ""): void {
    if (this.state === "refused" || this.state === "closed") return;
    this.#listen("remove");
    this.#drop();
    this.#enter(state, reason);
  }

  reconnect(): void {
    if (this.isIdle) return;
    this.#listen("add");
    this.#drop();
    this.#failures = 0;
    this.#enter("connecting", "");
    this.#retry();
  }

  #listen(how: "add" | "remove"): void {
    for (const type of PROBE_EVENTS) (globalThis as Browser)[`${how}EventListener`]?.(type, this.#probe);
  }

  /**
   * Checks the connection after the network may have changed: pings the server, or reconnects if there is no
   * connection.
   */
  readonly #probe = (event?: { readonly type: string }): void => {
    if (event?.type !== "online" && (globalThis as Browser).document?.hidden) return;
    this.#failures = 0;
    if (!(this.#socket || this.#asking)) this.#retry();
    else if (!this.#isProbing) {
      this.#expectWithin(PROBE_MS);
      this.#isProbing = true;
      this.#ping();
      this.flush();
    }
  };

  #ping(): void {
    if (this.welcome === undefined) return;
    this.#allowance?.spend(0);
    this.acknowledge({ kind: "ping" });
  }

  readonly #retry = (): void => {
    try {
      this.#connect(false);
    } catch (error) {
      this.#onLost(String(error));
    }
  };

  /**
   * Starts an attempt to connect, and returns false if it makes none.
   *
   * `mayRender` is true if the client may be running in server-side rendering. In that case, no attempt is made if the
   * address function is asynchronous. Such a function may fetch a token, and the rendering server would call it again
   * with every retry.
   */
  #connect(mayRender: boolean): boolean {
    const { address } = this.#user;
    const url = typeof address === "function" ? address() : address;
    if (!isPromise(url)) {
      this.#open(url);
      return true;
    }
    // Identify this attempt by the new promise `asking`. The promise `url` would not do, because the address function
    // may return the same promise for several attempts.
    const asking: Promise<unknown> = Promise.resolve(url)
      .then((answer) => asking === this.#asking && this.#open(answer))
      .catch((error) => asking === this.#asking && this.#onLost(String(error)));
    if (mayRender) return false;
    this.#asking = asking;
    this.#expectWithin(WELCOME_MS);
    return true;
  }

  #open(url: string | URL): void {
    const { WebSocket = (globalThis as Browser).WebSocket, address } = this.#user;
    if (WebSocket === undefined) throw invalidArgument("this runtime has no WebSocket: set the option WebSocket");
    const socket = new WebSocket(socketUrlOf(url), WEBSOCKET_SUBPROTOCOL);
    const on = <Event>(type: string, listener: (event: Event) => void): void => {
      socket.addEventListener(type as never, ((event: Event) => socket === this.#socket && listener(event)) as never);
    };
    this.#socket = socket;
    socket.binaryType = "arraybuffer";
    on("message", ({ data }: { data: ArrayBuffer }) => this.#onMessage(new Uint8Array(data)));
    // Not every WebSocket implementation reports `close` after `error`. In browsers, the error has no message.
    on("error", ({ message }: { message?: string }) => this.#onLost(message || "the connection failed"));
    on("close", ({ code, reason }: { code: number; reason: string }) => {
      const isRefused = code === CLOSE_CODE_NOT_LOGGED_IN;
      if (isRefused && (this.#wasRefused || typeof address !== "function")) this.end("refused", reason);
      else {
        this.#onLost(reason || "the connection was lost");
        this.#wasRefused = isRefused;
      }
    });
    this.#expectWithin(WELCOME_MS);
  }

  #onMessage(bytes: Uint8Array): void {
    const reply = decodeBrowserValueZeroCopy(bytes) as Reply;
    if (reply.kind === "welcome" || reply.kind === "beat") {
      this.#timeOffsetMs = reply.timeMs - performance.now();
      this.#wallOffsetMs = Date.now() - performance.now();
    }
    if (reply.kind === "welcome") this.welcome = reply;
    this.#expectWithin(SILENT_BEATS * (this.welcome?.heartbeatMs ?? WELCOME_MS));
    if (reply.kind === "welcome") {
      this.#openedMs = performance.now();
      this.#allowance = new MessageTokenBucket(reply.messagesPerSecond, 1, this.#openedMs);
      this.#user.onWelcome(reply);
      this.#enter("open", "");
      this.#ping();
    } else if (reply.kind === "beat") this.acknowledge({ kind: "beat", token: reply.token });
    else if (reply.kind === "part") this.#onPart(reply);
    else this.#user.onReply(reply);
    this.flush();
  }

  #onPart({ lane, at, bytes, value }: ReplyPart): void {
    const whole = this.#wholes.get(lane) ?? new Uint8Array(bytes);
    whole.set(value, at);
    this.#wholes.set(lane, whole);
    if (at + value.length < bytes) return;
    this.#wholes.delete(lane);
    this.#onMessage(whole);
  }

  #expectWithin(ms: number): void {
    clearTimeout(this.#timer);
    this.#isProbing = false;
    this.#timer = setTimeout(() => this.#onLost(`the ${this.#socket ? "server" : "address function"} is silent`), ms);
  }

  #onLost(reason: string): void {
    if (this.state === "open" && performance.now() - this.#openedMs > STABLE_MS) this.#failures = 0;
    this.#drop();
    this.#timer = setTimeout(this.#retry, jittered(backoffMs(BACKOFF_MS, BACKOFF_MAX_MS, this.#failures++)));
    this.#enter("connecting", reason);
  }

  #drop(): void {
    const socket = this.#socket;
    clearTimeout(this.#timer);
    clearTimeout(this.#pacing);
    this.#wholes.clear();
    this.#wasRefused = false;
    this.#asking = undefined;
    this.#socket = undefined;
    this.#allowance = undefined;
    this.#pacing = undefined;
    socket?.close();
  }

  #enter(state: ConnectionState, reason: string): void {
    if (state === this.state && reason === this.reason) return;
    this.state = state;
    this.reason = reason;
    this.#user.onChange();
  }
}

function isPromise(value: unknown): value is PromiseLike<unknown> {
  return Object(value).then !== undefined;
}

function socketUrlOf(url: string | URL): string {
  try {
    return new URL(url, (globalThis as Browser).location?.href).href.replace(/^http/, "ws").replace(/#.*/, "");
  } catch {
    throw invalidArgument(`"${url}" is not a URL: outside a page it must be absolute`);
  }
}
