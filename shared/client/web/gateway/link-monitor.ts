/**
 * Tracks the link to one browser client: whether the client is still there, and how many bytes are in flight. The
 * buffers of the kernel and of proxies hide both facts, so the server inserts `beat` messages into the stream. It sends
 * a beat at each heartbeat interval, after every `MARK_BYTES`, and in reply to a `ping`.
 *
 * The client echoes the token of each beat, which proves that the client has read everything before that beat. Tokens
 * are random, so a client cannot answer a beat without reading it.
 */
import type { GatewayContext } from "./route.js";

/** A client counts as silent if it has left this many heartbeats unanswered when the next heartbeat is due. */
const HEARTBEATS_MAX = 2;
/**
 * A client that sends this many bytes between two heartbeats does not count as silent. It is uploading a large call,
 * and its answers to the heartbeats wait behind that call.
 */
const UPLOAD_BYTES = 4 * 1024;
/** A `beat` message, which the client must acknowledge, is sent each time this many bytes have been sent. */
const MARK_BYTES = 16 * 1024;
/**
 * The minimum size of the window, which is the limit on unacknowledged bytes. It is above `MARK_BYTES`, so that a full
 * window always contains a `beat` message, whose acknowledgment frees space in the window.
 */
const WINDOW_BYTES_MIN = 32 * 1024;
const WINDOW_BYTES_MAX = 4 * 1024 * 1024;
/**
 * The window (the limit on unacknowledged bytes) is `WINDOW_BYTES_MIN` plus the bytes that the link has delivered in
 * about the last `WINDOW_MS`. It is capped at `WINDOW_BYTES_MAX`.
 *
 * The window determines how long the answer to a call waits behind the bytes that are already in flight. If the window
 * is full and below the cap, that wait is about `WINDOW_MS`, plus the time to deliver `WINDOW_BYTES_MIN`.
 */
const WINDOW_MS = 1_000;
/**
 * A client with this many unacknowledged beats is disconnected. The limit bounds the memory that the server uses for a
 * client that sends, but never reads. A client that is merely slow stays far below the limit: even the largest window
 * holds only 256 beats, one per `MARK_BYTES`.
 */
const MARKS_MAX = 1_024;

/** Tracks whether one browser client still responds, and how many bytes are in flight to it. */
export class LinkMonitor {
  readonly #env: Pick<GatewayContext["env"], "now" | "random">;
  readonly #sendBeat: (token: number) => void;
  /**
   * The `beat` messages that the client has not acknowledged yet. `sent` is the total number of bytes that were sent
   * before the beat. The acknowledgment of the beat shows that these bytes were delivered.
   */
  readonly #marks: { readonly token: number; readonly sent: number }[] = [];
  #sent = 0;
  #marked = 0;
  #delivered = 0;
  /**
   * The sum of recently delivered bytes, as of the time `#recentMs`. The sum decays exponentially, with `WINDOW_MS` as
   * the time constant.
   */
  #recent = 0;
  #recentMs = 0;
  #heartbeats = 0;
  /** Bytes received since the last heartbeat. */
  #received = 0;

  constructor(env: Pick<GatewayContext["env"], "now" | "random">, sendBeat: (token: number) => void) {
    this.#env = env;
    this.#sendBeat = sendBeat;
  }

  /** The number of bytes that may be in flight. */
  get windowBytes(): number {
    return Math.min(WINDOW_BYTES_MAX, WINDOW_BYTES_MIN + this.#recentAt(this.#env.now()));
  }

  get isFull(): boolean {
    const bytes = this.#sent - this.#delivered;
    return bytes >= WINDOW_BYTES_MIN && bytes >= this.windowBytes;
  }

  get awaitsAnswer(): boolean {
    return this.#marks.length > 0;
  }

  beat(): void {
    const token = this.#env.random.int(2 ** 32);
    this.#marked = this.#sent;
    this.#marks.push({ token, sent: this.#sent });
    this.#sendBeat(token);
  }

  onSent(bytes: number): void {
    this.#sent += bytes;
    if (this.#sent - this.#marked >= MARK_BYTES) this.beat();
  }

  onReceived(bytes: number): void {
    this.#received += bytes;
  }

  /**
   * Records that the client has acknowledged the beat with this token, and so everything before it. Returns false if no
   * unacknowledged beat has the token.
   */
  onAnswer(token: number): boolean {
    const mark = this.#marks.splice(0, this.#marks.findIndex((one) => one.token === token) + 1).at(-1);
    if (mark === undefined) return false;
    const nowMs = this.#env.now();
    this.#recent = this.#recentAt(nowMs) + mark.sent - this.#delivered;
    this.#recentMs = nowMs;
    this.#delivered = mark.sent;
    this.#heartbeats = 0;
    return true;
  }

  /** Counts a heartbeat interval. Returns false if the client has stopped responding and must be disconnected. */
  countHeartbeat(): boolean {
    if (this.#received >= UPLOAD_BYTES) this.#heartbeats = 0;
    this.#received = 0;
    return this.#heartbeats++ < HEARTBEATS_MAX && this.#marks.length < MARKS_MAX;
  }

  #recentAt(nowMs: number): number {
    return this.#recent * Math.exp((this.#recentMs - nowMs) / WINDOW_MS);
  }
}
