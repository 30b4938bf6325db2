/**
 * The messages between a browser client and the web server. Each message is one binary WebSocket message that holds one
 * encoded value (shared/objects/value.ts). Arguments, answers and rows are encoded separately and nested in that value,
 * and the server passes them on.
 *
 * Invariant: a browser client may stay open while the server is upgraded. A change that an older client or server would
 * misread needs another `WEBSOCKET_SUBPROTOCOL`. Both sides ignore fields that they do not know.
 */
import type { Outcome } from "../../../errors.js";
import type { FollowPosition } from "../../../objects/cursor.js";

/** The subprotocol of the WebSocket. */
export const WEBSOCKET_SUBPROTOCOL = "drumline.1";
/** The close code for a client that is not logged in. After every other code, the client reconnects. */
export const CLOSE_CODE_NOT_LOGGED_IN = 4401;
/**
 * The longest timeout of a call. Hosts keep a stored answer until the call's deadline, and reject a deadline that is
 * too far ahead. So this timeout plus `LATE_ATTEMPT_GRACE_MS` must stay below the longest time for which hosts keep an
 * answer.
 */
export const BROWSER_CALL_TIMEOUT_MAX_MS = 240_000;
/** Hosts still accept an attempt of a call for this long after the browser client has stopped waiting for it. */
export const LATE_ATTEMPT_GRACE_MS = 30_000;
/**
 * The server pauses a watch or `follow` once it has sent this many bytes that the client has not reported as consumed
 * with a `taken` message.
 */
export const SUBSCRIPTION_WINDOW_BYTES = 1024 * 1024;
/** A client reports consumed bytes in portions of at least this size. */
export const SUBSCRIPTION_ACK_BYTES_MIN = 64 * 1024;
/** For the rate limit, a message counts once more for each full `COUNTED_BYTES` of its size. */
const COUNTED_BYTES = 16 * 1024;

/** A command or query of one object. */
export interface ObjectMethodInvocation {
  readonly type: string;
  readonly key: string;
  readonly name: string;
  readonly args: Uint8Array;
}

/**
 * A request to run a command or query. `page` identifies the browser client. Together with `id`, `latestMs` and
 * `confirmed`, it becomes the call id by which the hosts recognize a retry (`CallId` in shared/objects/port.ts).
 */
export interface CallRequest extends ObjectMethodInvocation {
  readonly kind: "call";
  readonly id: number;
  readonly page: string;
  readonly latestMs: number;
  readonly confirmed: number;
  readonly timeoutMs: number;
}

/** A browser client's request to watch a query. */
export interface WatchRequest extends ObjectMethodInvocation {
  readonly kind: "watch";
  readonly id: number;
}

/** A request to follow a collection. `name` is the name of the collection. */
export interface FollowRequest extends Omit<ObjectMethodInvocation, "args">, Readonly<FollowPosition> {
  readonly kind: "follow";
  readonly id: number;
}

/**
 * A message from a browser client to the server. The client answers each heartbeat (`beat`) with the same token. A
 * `ping` asks the server for a heartbeat. A client sends its first `ping` right after the `WelcomeMessage`. That `ping`
 * tells the server that the client can read `ReplyPart` messages.
 */
export type BrowserRequest =
  | CallRequest
  | WatchRequest
  | FollowRequest
  | { readonly kind: "ping" }
  | { readonly kind: "stop"; readonly id: number }
  | { readonly kind: "taken"; readonly id: number; readonly bytes: number }
  | { readonly kind: "beat"; readonly token: number };

/**
 * The server's first message. It has the limits that the client must enforce on itself, and the current time on the
 * hosts.
 */
export interface WelcomeMessage {
  readonly kind: "welcome";
  readonly caller: string;
  readonly timeMs: number;
  readonly heartbeatMs: number;
  readonly messageBytes: number;
  readonly messagesPerSecond: number;
  readonly openCalls: number;
}

/**
 * The server's message with the answer of a call or a watch. If `refusal` is set, the object has thrown a `Refusal`,
 * and `value` is the data of that `Refusal`.
 */
export interface Answer {
  readonly kind: "answer";
  readonly id: number;
  readonly value: Uint8Array;
  readonly refusal: string | undefined;
}

/**
 * A reply to `follow`. It has all rows after the reader's position, up to the key `upTo`. `value` is the encoded list
 * of these rows, and each row is a pair [key, encoded value]. `born` identifies the collection (see `FollowPosition`).
 * A server answers each `follow` that it accepts, even if the list is empty.
 */
export interface FollowRowsReply {
  readonly kind: "rows";
  readonly id: number;
  readonly value: Uint8Array;
  readonly born: number;
  readonly upTo: number;
  /**
   * Set only for a reader with `untilRemoved`: "exists" when the reader first sees the object, and "removed" when the
   * object was removed, even if it has been created again since. A reply with "removed" is the reader's last reply.
   */
  readonly object?: "exists" | "removed";
}

/** The server's message that a call, watch or `follow` has failed, and so has ended. */
export interface FailureReply {
  readonly kind: "failure";
  readonly id: number;
  readonly code: string;
  readonly detail: string | undefined;
  readonly outcome: Outcome;
  /** The shard's current time, if the shard has rejected the call because of its deadline `latestMs`. */
  readonly timeMs: number | undefined;
  /** True if the failure is temporary, as during an election. The client then reopens the watch or `follow`. */
  readonly isPassing: boolean;
}

/**
 * A piece of a large encoded reply. A browser delivers only whole messages. Without parts, a client would receive
 * nothing while a large reply arrives, and could not tell a slow link from a dead link. `lane` identifies the server's
 * send queue (gateway/reply-sender.ts). The parts of one lane arrive in order, and other messages may come between them.
 */
export interface ReplyPart {
  readonly kind: "part";
  readonly lane: number;
  /** The offset of `value` in the reply, whose total size is `bytes`. */
  readonly at: number;
  readonly bytes: number;
  readonly value: Uint8Array;
}

/** A message from the server to a browser client. */
export type Reply =
  | WelcomeMessage
  | Answer
  | FollowRowsReply
  | FailureReply
  | ReplyPart
  | { readonly kind: "beat"; readonly token: number; readonly timeMs: number };

/**
 * A token bucket for the messages of a browser client. Client and server each keep one. The client's bucket is smaller,
 * so the client slows down before the server would disconnect it for its rate.
 */
export class MessageTokenBucket {
  readonly #perMs: number;
  readonly #capacity: number;
  #left: number;
  #atMs: number;

  /** The bucket's capacity is `perSecond * seconds` messages. */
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

  /** Counts a message. A large one can make the balance negative. */
  spend(bytes: number): void {
    this.#left -= 1 + extraRateLimitCost(bytes);
  }
}

/** Returns how many additional messages a message of this size counts as for the rate limit. */
export function extraRateLimitCost(bytes: number): number {
  return Math.floor(bytes / COUNTED_BYTES);
}
