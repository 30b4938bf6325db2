/**
 * The watches and `follow` loops of a page. Each is opened again after a lost connection or a passing failure, under a
 * new id, so that late replies to the old one are dropped.
 *
 * Invariant: the request of a `follow` always has the position of the last rows that arrived, so no row is lost or
 * repeated. A browser cannot stop reading from a WebSocket, so the server sends only as much as the loop has taken.
 */
import { OpError } from "../../errors.js";
import { cursorOf, type Position, rowOf } from "../../objects/cursor.js";
import type { ObjectWatch } from "../../objects/definition.js";
import { ON_POSITION, type PositionListener } from "./internals.js";
import { jittered, type Link } from "./link.js";
import {
  type Answer,
  type Failure,
  type FollowRequest,
  type Rows,
  TAKEN_BYTES,
  type WatchRequest,
  type Welcome,
} from "./protocol.js";
import { errorOf, excessOf, returnedBy, unreadableOf } from "./replies.js";
import { decode, decodeEnvelope, encode } from "./values.js";

const RETRY_MS = 1_000;

type Wanted = Omit<WatchRequest, "id"> | Omit<FollowRequest, "id">;

interface Subscription {
  wanted: Wanted;
  /** 0 while the server does not have it. */
  id: number;
  /** Replies that the page's loop has not read yet. A watch keeps only the newest answer. */
  inbox: (Answer | Rows)[];
  /** Bytes that are taken and not reported yet. */
  taken: number;
  /** The loop ends at once if it has left. Otherwise it ends, or throws this error, when its inbox is empty. */
  end: "left" | "removed" | OpError | undefined;
  retry: ReturnType<typeof setTimeout> | undefined;
  wake: () => void;
}

export class Subscriptions {
  readonly #link: Link;
  readonly #nextId: () => number;
  readonly #all = new Set<Subscription>();
  readonly #byId = new Map<number, Subscription>();
  #toOpen = new Set<Subscription>();
  #toStop: number[] = [];
  #end: Subscription["end"];

  constructor(link: Link, nextId: () => number) {
    this.#link = link;
    this.#nextId = nextId;
  }

  /** Nothing is sent until the loop asks for its first value. */
  open(wanted: Wanted, signal: AbortSignal | undefined): ObjectWatch<unknown> {
    const one: Subscription = { wanted, id: 0, inbox: [], taken: 0, end: undefined, retry: undefined, wake() {} };
    const values = this.#read(one, signal, (cursor) => watch[ON_POSITION]?.(cursor));
    const watch: ObjectWatch<unknown> & PositionListener = {
      next: () => values.next(),
      // A generator that waits for a reply would not handle `return` until that arrives.
      return: () => {
        this.#finish(one, "left");
        return values.return(undefined);
      },
      [Symbol.asyncIterator]: () => watch,
    };
    return watch;
  }

  async *#read(
    one: Subscription,
    signal: AbortSignal | undefined,
    onPosition: (cursor: string) => void,
  ): AsyncGenerator<unknown> {
    const leave = (): void => this.#finish(one, "left");
    const hasLeft = (): boolean => one.end === "left";
    one.end = signal?.aborted === true ? "left" : this.#end;
    signal?.addEventListener("abort", leave);
    if (one.end === undefined) {
      this.#all.add(one);
      this.#toOpen.add(one);
      this.#link.flush();
    }
    try {
      for (let last: Answer | undefined; !hasLeft(); ) {
        const reply = one.inbox.shift();
        if (reply?.kind === "rows") {
          for (const [key, value] of decodeEnvelope(reply.value) as [number, Uint8Array][]) {
            if (!hasLeft()) yield rowOf(reply.born, key, decode(value));
          }
          if (!hasLeft()) onPosition(cursorOf(reply.born, reply.upTo));
          this.#take(one, reply);
        } else if (reply !== undefined) {
          if (!isSame(reply, last)) yield returnedBy(reply);
          last = reply;
        } else if (typeof one.end === "object") throw one.end;
        else if (one.end === "removed") return;
        else await new Promise<void>((resolve) => Object.assign(one, { wake: resolve }));
      }
    } finally {
      signal?.removeEventListener("abort", leave);
      leave();
    }
  }

  /** The next request. Stops come first, because they make room on the server. */
  next(): Uint8Array | undefined {
    const stopped = this.#toStop.shift();
    if (stopped !== undefined) return encode({ kind: "stop", id: stopped });
    for (const one of this.#toOpen) {
      this.#toOpen.delete(one);
      const id = this.#nextId();
      const bytes = encode({ ...one.wanted, id });
      const { welcome } = this.#link;
      const error =
        excessOf(bytes, welcome) ??
        ("args" in one.wanted ? unreadableOf(one.wanted.args, welcome) : lackOf(one.wanted, welcome));
      if (error === undefined) {
        this.#byId.set(id, Object.assign(one, { id, taken: 0 }));
        return bytes;
      }
      this.#finish(one, error);
    }
    return undefined;
  }

  onReply(reply: Answer | Rows | Failure): void {
    const one = this.#byId.get(reply.id);
    if (one === undefined) return;
    if (reply.kind === "answer") {
      one.inbox = [reply];
      this.#take(one, reply);
    } else if (reply.kind === "rows") {
      one.inbox.push(reply);
      const { born, upTo: after, object } = reply;
      one.wanted = { ...one.wanted, kind: "follow", born, after, ...(object && { hasExisted: true }) };
      delete (one.wanted as Position).last;
      if (object === "removed") this.#finish(one, object);
    } else {
      this.#forget(one);
      if (!reply.isPassing) this.#finish(one, errorOf(reply, "rejected"));
      else {
        one.retry = setTimeout(() => {
          this.#toOpen.add(one);
          this.#link.flush();
        }, jittered(RETRY_MS));
      }
    }
    one.wake();
  }

  /** Begins a new connection. */
  repeatAll(): void {
    for (const one of this.#all) this.#forget(one);
    this.#toOpen = new Set(this.#all);
    this.#toStop = [];
  }

  /** Ends all loops, also those that begin later. */
  endAll(end: "left" | OpError): void {
    this.#end = end;
    for (const one of this.#all) this.#finish(one, end);
  }

  /** Lets loops begin again after `endAll`. */
  resume(): void {
    this.#end = undefined;
  }

  #take(one: Subscription, { id, value }: Answer | Rows): void {
    if (id !== one.id) return;
    one.taken += value.length;
    if (one.taken < TAKEN_BYTES) return;
    this.#link.acknowledge({ kind: "taken", id, bytes: one.taken });
    one.taken = 0;
  }

  #forget(one: Subscription): void {
    clearTimeout(one.retry);
    this.#byId.delete(one.id);
    this.#toOpen.delete(one);
    one.id = 0;
  }

  #finish(one: Subscription, end: NonNullable<Subscription["end"]>): void {
    const { id } = one;
    one.end = end;
    this.#all.delete(one);
    this.#forget(one);
    one.wake();
    if (id === 0) return;
    this.#toStop.push(id);
    this.#link.flush();
  }
}

/** The error for options that the server would ignore. */
function lackOf(wanted: Wanted, welcome: Welcome | undefined): OpError | undefined {
  if (welcome?.hasFollowOptions || !("last" in wanted || "untilRemoved" in wanted)) return undefined;
  return new OpError("DL_ERR_VERSION", "last and untilRemoved of follow need a web server with Drumline 0.4");
}

/** A watch that is opened again begins with the present answer, which the loop may have already. */
function isSame({ refusal, value }: Answer, last: Answer | undefined): boolean {
  if (last === undefined || refusal !== last.refusal || value.length !== last.value.length) return false;
  return value.every((byte, i) => byte === last.value[i]);
}
