/**
 * The WebSocket of a page: connects again with backoff, notices silence, and keeps the server's rate. It holds no
 * messages. When it may send, it asks for the next one, so nothing stale is left over from a lost connection.
 */

import { backoffMs } from "../codec/backoff.js";
import { Allowance, CLOSE_NOT_LOGGED_IN, PROTOCOL, type Reply, type Request, type Welcome } from "./protocol.js";
import { decodeEnvelope, encode } from "./values.js";

/**
 * `connecting`: before the first connection, and after a lost one; calls wait. `refused`: the server does not know the
 * user. `closed`: the page called `close`. The last two are final.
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

export interface LinkUser {
  url(): string;
  readonly WebSocket: SocketClass;
  /** The next request, if there is one. */
  next(): Uint8Array | undefined;
  onWelcome(welcome: Welcome): void;
  onReply(reply: Exclude<Reply, { kind: "welcome" | "beat" }>): void;
  onState(state: ConnectionState, reason: string): void;
}

/** The globals of a browser that the client uses. Node may lack them. */
export interface Browser {
  readonly location?: { readonly href: string };
  readonly WebSocket?: SocketClass;
  addEventListener?(type: "online", listener: () => void): void;
  removeEventListener?(type: "online", listener: () => void): void;
}

const BACKOFF_MS = 250;
const BACKOFF_MAX_MS = 10_000;
/** Only a connection that has lasted this long resets the backoff, because a server may end each one at once. */
const STABLE_MS = 5_000;
/** Longer than the server waits for `authenticate`. */
const WELCOME_MS = 15_000;
/** Intervals of the heartbeat without any message after which the connection counts as lost. */
const SILENT_BEATS = 2.5;
/** If the two clocks of this machine move apart by more than this, it has slept. */
const SLEPT_MS = 5_000;

type Timer = ReturnType<typeof setTimeout>;

/** Varies a pause, so that the pages of a restarted server do not come back at the same moment. */
export function jittered(ms: number): number {
  return ms * (0.5 + Math.random());
}

export class Link {
  state: ConnectionState = "connecting";
  /** Of the present connection, or of the last one. */
  welcome: Welcome | undefined;
  readonly #user: LinkUser;
  #socket: Socket | undefined;
  #allowance: Allowance | undefined;
  /** Waits for the next attempt, or for a message. */
  #timer: Timer | undefined;
  #pacing: Timer | undefined;
  #failures = 0;
  #openedMs = 0;
  #timeOffsetMs = 0;
  #wallOffsetMs = 0;

  /** Throws if the URL is not valid. */
  constructor(user: LinkUser) {
    this.#user = user;
    this.#connect();
    (globalThis as Browser).addEventListener?.("online", this.#retry);
  }

  /** The time of the hosts. It does not depend on the date of this machine, which may be wrong. */
  get timeMs(): number {
    return performance.now() + this.#timeOffsetMs;
  }

  /** Sends requests for as long as the rate allows. */
  flush(): void {
    // After a sleep the connection is probably dead, and `timeMs` is behind: a call would be too late when it is
    // repeated.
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

  /** Sends what the server has asked for, which does not count for the rate. */
  acknowledge(request: Request): void {
    if (this.state === "open") this.#socket?.send(encode(request) as never);
  }

  end(state: "refused" | "closed", reason = ""): void {
    if (this.state === "refused" || this.state === "closed") return;
    (globalThis as Browser).removeEventListener?.("online", this.#retry);
    this.#drop();
    this.#enter(state, reason);
  }

  readonly #retry = (): void => {
    if (this.#socket !== undefined) return;
    try {
      this.#connect();
    } catch (error) {
      this.#onLost(String(error));
    }
  };

  #connect(): void {
    const socket = new this.#user.WebSocket(this.#user.url(), PROTOCOL);
    const on = <Event>(type: string, listener: (event: Event) => void): void => {
      socket.addEventListener(type as never, ((event: Event) => socket === this.#socket && listener(event)) as never);
    };
    this.#socket = socket;
    socket.binaryType = "arraybuffer";
    on("message", ({ data }: { data: ArrayBuffer }) => this.#onMessage(decodeEnvelope(new Uint8Array(data)) as Reply));
    // Not every implementation reports `close` after `error`.
    on("error", () => this.#onLost("the connection failed"));
    on("close", ({ code, reason }: { code: number; reason: string }) => {
      if (code === CLOSE_NOT_LOGGED_IN) this.end("refused", reason);
      else this.#onLost(reason || "the connection was lost");
    });
    this.#expectWithin(WELCOME_MS);
  }

  #onMessage(reply: Reply): void {
    if (reply.kind === "welcome" || reply.kind === "beat") {
      this.#timeOffsetMs = reply.timeMs - performance.now();
      this.#wallOffsetMs = Date.now() - performance.now();
    }
    if (reply.kind === "welcome") this.welcome = reply;
    this.#expectWithin(SILENT_BEATS * (this.welcome?.heartbeatMs ?? WELCOME_MS));
    if (reply.kind === "welcome") {
      this.#openedMs = performance.now();
      this.#allowance = new Allowance(reply.messagesPerSecond, 1, this.#openedMs);
      this.#user.onWelcome(reply);
      this.#enter("open", "");
    } else if (reply.kind === "beat") this.acknowledge({ kind: "beat", token: reply.token });
    else this.#user.onReply(reply);
    this.flush();
  }

  #expectWithin(ms: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#onLost("the server is silent"), ms);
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
    this.#socket = undefined;
    this.#allowance = undefined;
    this.#pacing = undefined;
    socket?.close();
  }

  #enter(state: ConnectionState, reason: string): void {
    if (state === this.state) return;
    this.state = state;
    this.#user.onState(state, reason);
  }
}
