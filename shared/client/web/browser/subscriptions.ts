/**
 * The watches and `follow` loops of a browser client. Each is reopened after a lost connection or a transient failure,
 * under a new id, so that late replies to the old id are dropped.
 *
 * Invariant: the request of a `follow` always has the position of the last rows that arrived, so no row is lost or
 * repeated when the request is sent again.
 *
 * Flow control: a browser cannot stop reading from a WebSocket. So the client reports what the application's loop has
 * consumed, and the server limits what it sends accordingly.
 */
import type { OpError } from "../../../errors.js";
import { type FollowPosition, formatFollowCursor, rowWithCursor } from "../../../objects/cursor.js";
import type { ObjectWatch } from "../../../objects/definition.js";
import { FollowPositions } from "../../../objects/follow-positions.js";
import { type GatewayLink, jittered } from "./gateway-link.js";
import { type FollowPositionEmitter, ON_FOLLOW_POSITION } from "./internals.js";
import {
  type Answer,
  type FailureReply,
  type FollowRequest,
  type FollowRowsReply,
  SUBSCRIPTION_ACK_BYTES_MIN,
  type WatchRequest,
} from "./protocol.js";
import { decodeAnswerOrThrow, errorFromFailureReply, oversizedRequestError } from "./replies.js";
import { decodeBrowserValue, decodeBrowserValueZeroCopy, encodeBrowserValue } from "./values.js";

const RETRY_MS = 1_000;

type Wanted = Omit<WatchRequest, "id"> | Omit<FollowRequest, "id">;

interface Subscription {
  wanted: Wanted;
  /** The id of the request; 0 while the server does not have the subscription. */
  id: number;
  /** Replies that the application's loop has not read yet. A watch keeps only the newest answer. */
  inbox: (Answer | FollowRowsReply)[];
  /** Bytes that were consumed, and are not reported to the server yet. */
  taken: number;
  /**
   * Why the subscription has ended. With "left", the application's loop ends immediately. With "removed" or an error,
   * the loop first reads its inbox, and then ends or throws.
   */
  end: "left" | "removed" | OpError | undefined;
  retry: ReturnType<typeof setTimeout> | undefined;
  wake: () => void;
}

/** The open watches and `follow` loops of one browser client. It reopens them after a lost connection. */
export class BrowserSubscriptions {
  readonly #link: GatewayLink;
  readonly #nextId: () => number;
  readonly #all = new Set<Subscription>();
  readonly #byId = new Map<number, Subscription>();
  readonly #positions = new FollowPositions();
  #toOpen = new Set<Subscription>();
  #toStop: number[] = [];
  #end: Subscription["end"];

  constructor(link: GatewayLink, nextId: () => number) {
    this.#link = link;
    this.#nextId = nextId;
  }

  /** Returns the iterator of a watch or `follow`. Nothing is sent until the application asks for the first value. */
  open(wanted: Wanted, signal: AbortSignal | undefined): ObjectWatch<unknown> {
    const subscription: Subscription = {
      wanted,
      id: 0,
      inbox: [],
      taken: 0,
      end: undefined,
      retry: undefined,
      wake() {},
    };
    const values = this.#read(subscription, signal, (cursor) => watch[ON_FOLLOW_POSITION]?.(cursor));
    const watch: ObjectWatch<unknown> & FollowPositionEmitter = {
      next: () => values.next(),
      // End the subscription first. Otherwise a generator that is waiting for a reply would handle `return` only after
      // the reply arrives.
      return: () => {
        this.#finish(subscription, "left");
        return values.return(undefined);
      },
      [Symbol.asyncIterator]: () => watch,
    };
    return watch;
  }

  async *#read(
    subscription: Subscription,
    signal: AbortSignal | undefined,
    onPosition: (cursor: string) => void,
  ): AsyncGenerator<unknown> {
    const leave = (): void => this.#finish(subscription, "left");
    const hasLeft = (): boolean => subscription.end === "left";
    const { wanted } = subscription;
    const id = JSON.stringify([wanted.type, wanted.key, wanted.name]);
    if (wanted.kind === "follow") this.#positions.complete(id, wanted);
    subscription.end = signal?.aborted === true ? "left" : this.#end;
    signal?.addEventListener("abort", leave);
    if (subscription.end === undefined) {
      this.#all.add(subscription);
      this.#toOpen.add(subscription);
      this.#link.flush();
    }
    try {
      for (let last: Answer | undefined; !hasLeft();) {
        const reply = subscription.inbox.shift();
        if (reply?.kind === "rows") {
          const position = { born: reply.born, after: reply.upTo };
          if (reply.object !== "removed") this.#positions.remember(id, position);
          for (const [key, value] of decodeBrowserValueZeroCopy(reply.value) as [number, Uint8Array][]) {
            if (hasLeft()) break;
            position.after = key;
            yield rowWithCursor(reply.born, key, decodeBrowserValue(value));
          }
          if (!hasLeft()) onPosition(formatFollowCursor(reply.born, reply.upTo));
          this.#take(subscription, reply);
        } else if (reply !== undefined) {
          if (!isSame(reply, last)) yield decodeAnswerOrThrow(reply);
          last = reply;
        } else if (typeof subscription.end === "object") throw subscription.end;
        else if (subscription.end === "removed") return;
        else await new Promise<void>((resolve) => Object.assign(subscription, { wake: resolve }));
      }
    } finally {
      signal?.removeEventListener("abort", leave);
      leave();
    }
  }

  /**
   * Returns the next request to send. `stop` requests come first, because the server limits the number of open watches,
   * and each `stop` frees a slot.
   */
  next(): Uint8Array | undefined {
    const stopped = this.#toStop.shift();
    if (stopped !== undefined) return encodeBrowserValue({ kind: "stop", id: stopped });
    for (const subscription of this.#toOpen) {
      this.#toOpen.delete(subscription);
      const id = this.#nextId();
      const bytes = encodeBrowserValue({ ...subscription.wanted, id });
      const error = oversizedRequestError(bytes, this.#link.welcome);
      if (error === undefined) {
        this.#byId.set(id, Object.assign(subscription, { id, taken: 0 }));
        return bytes;
      }
      this.#finish(subscription, error);
    }
    return undefined;
  }

  onReply(reply: Answer | FollowRowsReply | FailureReply): void {
    const subscription = this.#byId.get(reply.id);
    if (subscription === undefined) return;
    if (reply.kind === "answer") {
      subscription.inbox = [reply];
      this.#take(subscription, reply);
    } else if (reply.kind === "rows") {
      subscription.inbox.push(reply);
      const { born, upTo: after, object } = reply;
      subscription.wanted = {
        ...subscription.wanted,
        kind: "follow",
        born,
        after,
        ...(object && { hasExisted: true }),
      };
      delete (subscription.wanted as FollowPosition).last;
      if (object === "removed") this.#finish(subscription, object);
    } else {
      this.#forget(subscription);
      if (!reply.isPassing) this.#finish(subscription, errorFromFailureReply(reply, "rejected"));
      else {
        subscription.retry = setTimeout(() => {
          this.#toOpen.add(subscription);
          this.#link.flush();
        }, jittered(RETRY_MS));
      }
    }
    subscription.wake();
  }

  /** Queues all subscriptions to be opened again. It is called when a new connection begins. */
  repeatAll(): void {
    for (const subscription of this.#all) this.#forget(subscription);
    this.#toOpen = new Set(this.#all);
    this.#toStop = [];
  }

  /** Ends all loops, including those that begin later. */
  endAll(end: "left" | OpError): void {
    this.#end = end;
    for (const subscription of this.#all) this.#finish(subscription, end);
  }

  /** Lets loops begin again after `endAll`. */
  resume(): void {
    this.#end = undefined;
  }

  #take(subscription: Subscription, { id, value }: Answer | FollowRowsReply): void {
    if (id !== subscription.id) return;
    subscription.taken += value.length;
    if (subscription.taken < SUBSCRIPTION_ACK_BYTES_MIN) return;
    this.#link.acknowledge({ kind: "taken", id, bytes: subscription.taken });
    subscription.taken = 0;
  }

  #forget(subscription: Subscription): void {
    clearTimeout(subscription.retry);
    this.#byId.delete(subscription.id);
    this.#toOpen.delete(subscription);
    subscription.id = 0;
  }

  #finish(subscription: Subscription, end: NonNullable<Subscription["end"]>): void {
    const { id } = subscription;
    subscription.end = end;
    this.#all.delete(subscription);
    this.#forget(subscription);
    subscription.wake();
    if (id === 0) return;
    this.#toStop.push(id);
    this.#link.flush();
  }
}

/**
 * True if an answer equals the previous answer. A reopened watch begins with the current answer, which the application
 * may already have received.
 */
function isSame({ refusal, value }: Answer, last: Answer | undefined): boolean {
  if (last === undefined || refusal !== last.refusal || value.length !== last.value.length) return false;
  return value.every((byte, i) => byte === last.value[i]);
}
