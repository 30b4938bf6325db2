/**
 * The messages between a page and the web server. Each is one binary WebSocket message that holds one encoded value
 * (shared/objects/value.ts). Arguments, answers and rows are encoded values inside it, which the server passes on.
 *
 * Invariant: a page may stay open while the server is upgraded. A change that an older page or server would misread
 * needs another `PROTOCOL`. Both sides ignore fields that they do not know.
 */
import type { Outcome } from "../../errors.js";
import type { Position } from "../../objects/cursor.js";

/** The subprotocol of the WebSocket. */
export const PROTOCOL = "drumline.1";
/** Closes the connection of a page without a login. After every other code the page connects again. */
export const CLOSE_NOT_LOGGED_IN = 4401;
/** The longest time limit of a call. With `LATE_MS` it stays below the time for which hosts keep an answer. */
export const TIMEOUT_MAX_MS = 240_000;
/** Time after the page has stopped waiting in which hosts still accept an attempt. */
export const LATE_MS = 30_000;
/** A watch or `follow` pauses when the page has not reported this many of its bytes as taken. */
export const WINDOW_BYTES = 1024 * 1024;
/** A page reports taken bytes in portions of at least this size. */
export const TAKEN_BYTES = 64 * 1024;
/** For the rate, a message counts once more for each full `COUNTED_BYTES` of its size. */
const COUNTED_BYTES = 16 * 1024;

/** A command or query of one object. */
export interface Invocation {
  readonly type: string;
  readonly key: string;
  readonly name: string;
  readonly args: Uint8Array;
}

/** `page`, `id`, `latestMs` and `confirmed` become the call id for the hosts (shared/objects/port.ts). */
export interface CallRequest extends Invocation {
  readonly kind: "call";
  readonly id: number;
  readonly page: string;
  readonly latestMs: number;
  readonly confirmed: number;
  readonly timeoutMs: number;
}

export interface WatchRequest extends Invocation {
  readonly kind: "watch";
  readonly id: number;
}

/** `name` is the collection. */
export interface FollowRequest extends Omit<Invocation, "args">, Readonly<Position> {
  readonly kind: "follow";
  readonly id: number;
}

/**
 * A message from a page to the server. The page answers each `beat` with the same token. A `ping` asks for a `beat`. A
 * page sends its first one right after the welcome, and so tells the server that it reads parts.
 */
export type Request =
  | CallRequest
  | WatchRequest
  | FollowRequest
  | { readonly kind: "ping" }
  | { readonly kind: "stop"; readonly id: number }
  | { readonly kind: "taken"; readonly id: number; readonly bytes: number }
  | { readonly kind: "beat"; readonly token: number };

/** The first message of the server. It has the limits that a page keeps by itself, and the time of the hosts. */
export interface Welcome {
  readonly kind: "welcome";
  readonly caller: string;
  readonly timeMs: number;
  readonly heartbeatMs: number;
  readonly messageBytes: number;
  readonly messagesPerSecond: number;
  readonly openCalls: number;
  /** The server obeys `last` and `untilRemoved` of `follow`. Servers before 0.4 would ignore them. */
  readonly hasFollowOptions?: true;
  /** A server of version 0.3 lacks it, and cuts the connection off for a Date in arguments. */
  readonly takesDates?: true;
  /** A server of version 0.3 lacks it, and cuts the connection off for a `ping`. */
  readonly takesPings?: true;
}

/** The answer of a call or a watch. With `refusal`, `value` is the data of the refusal. */
export interface Answer {
  readonly kind: "answer";
  readonly id: number;
  readonly value: Uint8Array;
  readonly refusal: string | undefined;
}

/**
 * All rows after the reader's position up to the key `upTo`, as an encoded list of key and encoded value. From version
 * 0.5 on, a server answers each `follow` that it accepts, even if the list is empty.
 */
export interface Rows {
  readonly kind: "rows";
  readonly id: number;
  readonly value: Uint8Array;
  readonly born: number;
  readonly upTo: number;
  /** For a reader with `untilRemoved`. A removal is its last reply. */
  readonly object?: "exists" | "removed";
}

/** Ends a call, watch or `follow`. */
export interface Failure {
  readonly kind: "failure";
  readonly id: number;
  readonly code: string;
  readonly detail: string | undefined;
  readonly outcome: Outcome;
  /** The time of the shard, if it refused the call's `latestMs`. */
  readonly timeMs: number | undefined;
  /** The failure is temporary, such as an election, so the client opens a watch or `follow` again. */
  readonly isPassing: boolean;
}

/**
 * A piece of a large encoded reply. A browser shows only whole messages, so without parts a page could not tell a slow
 * line from a dead one. The parts of one lane come in their order, and other messages may come between them.
 */
export interface Part {
  readonly kind: "part";
  readonly lane: number;
  /** Offset of `value` in the reply, which has `bytes` in all. */
  readonly at: number;
  readonly bytes: number;
  readonly value: Uint8Array;
}

/** A message from the server to a page. */
export type Reply =
  | Welcome
  | Answer
  | Rows
  | Failure
  | Part
  | { readonly kind: "beat"; readonly token: number; readonly timeMs: number };

/** A token bucket for the messages of a page. The page's bucket is smaller than the server's, so the page is never cut off. */
export class Allowance {
  readonly #perMs: number;
  readonly #capacity: number;
  #left: number;
  #atMs: number;

  /** The bucket holds the messages of at most `seconds`. */
  constructor(perSecond: number, seconds: number, nowMs: number) {
    this.#perMs = perSecond / 1000;
    this.#capacity = perSecond * seconds;
    this.#left = this.#capacity;
    this.#atMs = nowMs;
  }

  /** Time until the next message may be sent; 0 if it may be sent now. */
  waitMs(nowMs: number): number {
    this.#left = Math.min(this.#capacity, this.#left + (nowMs - this.#atMs) * this.#perMs);
    this.#atMs = nowMs;
    return Math.max(0, (1 - this.#left) / this.#perMs);
  }

  /** Counts a message. A large one leaves a debt. */
  spend(bytes: number): void {
    this.#left -= 1 + extraMessagesOf(bytes);
  }
}

/** The number of further messages for which a large message counts. */
export function extraMessagesOf(bytes: number): number {
  return Math.floor(bytes / COUNTED_BYTES);
}
