/**
 * What the server knows about the link to one browser client: whether the client is still there, and how many bytes are
 * in flight. The buffers of the kernel and of proxies hide both, so the server asks the client. A beat is a mark in the
 * stream, and its answer proves that the client has read everything before it. Tokens are random, so a client must read
 * to answer.
 */
import type { Context } from "./route.js";

/** A client is silent when another heartbeat is due, and this many heartbeats have passed without an answer. */
const HEARTBEATS_MAX = 2;
/** A client that sends this much between two heartbeats is not silent: its answers wait behind a large call. */
const UPLOAD_BYTES = 4 * 1024;
/** A beat is sent after every this many bytes. */
const MARK_BYTES = 16 * 1024;
/** More than `MARK_BYTES`, so that a full window always holds a beat, whose answer opens it again. */
const WINDOW_BYTES_MIN = 32 * 1024;
const WINDOW_BYTES_MAX = 4 * 1024 * 1024;
/** The window grows by what the link has delivered in about this time. An answer waits as long behind other bytes. */
const WINDOW_MS = 1_000;
/**
 * Far more unanswered beats than a full window has. The limit bounds the memory for a client that sends, but never
 * reads.
 */
const MARKS_MAX = 1_024;

export class ClientLink {
  readonly #env: Pick<Context["env"], "now" | "random">;
  readonly #sendBeat: (token: number) => void;
  /** The beats without an answer, each with the bytes that were sent before it. */
  readonly #marks: { readonly token: number; readonly sent: number }[] = [];
  #sent = 0;
  #marked = 0;
  #delivered = 0;
  /** Recently delivered bytes at the time `#recentMs`. The sum decays exponentially, with `WINDOW_MS` as time constant. */
  #recent = 0;
  #recentMs = 0;
  #heartbeats = 0;
  /** Bytes received since the last heartbeat. */
  #received = 0;

  constructor(env: Pick<Context["env"], "now" | "random">, sendBeat: (token: number) => void) {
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

  /** Returns false for a token that no unanswered beat has. */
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

  /** Returns false if the client is silent. */
  countHeartbeat(): boolean {
    if (this.#received >= UPLOAD_BYTES) this.#heartbeats = 0;
    this.#received = 0;
    return this.#heartbeats++ < HEARTBEATS_MAX && this.#marks.length < MARKS_MAX;
  }

  #recentAt(nowMs: number): number {
    return this.#recent * Math.exp((this.#recentMs - nowMs) / WINDOW_MS);
  }
}
