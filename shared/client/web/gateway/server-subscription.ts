/**
 * An outlet is the server's end of one watch or `follow` of a browser. It does the flow control: it tracks whether the
 * browser can receive more.
 */
import {
  type Answer,
  type FollowRowsReply,
  SUBSCRIPTION_ACK_BYTES_MIN,
  SUBSCRIPTION_WINDOW_BYTES,
} from "../browser/protocol.js";
import { encodeReplyFrame } from "./frame-writer.js";

/** The part of a browser's connection through which a `ServerSubscription` sends its replies. */
export interface SubscriptionConnection {
  /** True while bytes wait in this process because the network does not take them. */
  readonly isCongested: boolean;
  sendFrame(frame: Uint8Array): void;
}

/** The server's end of one watch or `follow`. Variables of this type are named `outlet`. */
export class ServerSubscription {
  readonly id: number;
  /**
   * Call this function to stop the replies until `authorize` has passed again. It is set for a watch, and for a
   * `follow` that has joined a shared feed (feeds.ts). It is undefined while a `follow` reads individually, because
   * each of those reads calls `authorize` anyway.
   */
  authorizeAgain: (() => void) | undefined;
  readonly #wire: SubscriptionConnection;
  readonly #ending = new AbortController();
  /** Bytes that the browser has not reported as consumed. */
  #untaken = 0;
  #wake: (() => void) | undefined;

  constructor(id: number, wire: SubscriptionConnection) {
    this.id = id;
    this.#wire = wire;
  }

  /** Aborts when the subscription ends, as when the browser unsubscribes or disconnects. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  get isOpen(): boolean {
    return !this.#ending.signal.aborted;
  }

  /** True while nothing should be sent. */
  get isBlocked(): boolean {
    return this.isOpen && (this.#untaken >= SUBSCRIPTION_WINDOW_BYTES || this.#wire.isCongested);
  }

  /** Sends a reply. `frame` is the encoded reply, if the caller has encoded it already. */
  send(reply: Answer | FollowRowsReply, frame?: Uint8Array): void {
    if (!this.isOpen) return;
    this.#untaken += reply.value.length;
    this.#wire.sendFrame(frame ?? encodeReplyFrame(reply));
  }

  /**
   * Records that the browser has consumed this many bytes. Returns false for a number that a correct client would not
   * report.
   */
  onTaken(bytes: number): boolean {
    if (bytes < SUBSCRIPTION_ACK_BYTES_MIN || bytes > this.#untaken) return false;
    this.#untaken -= bytes;
    this.wake();
    return true;
  }

  /** Resolves at the next call of `wake`. Only one caller may wait at a time. */
  changed(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  wake(): void {
    this.#wake?.();
    this.#wake = undefined;
  }

  close(): void {
    this.#ending.abort();
    this.wake();
  }
}
