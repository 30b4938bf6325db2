/**
 * Serves `follow` to browsers. In this file a page is a page of rows, and a reader is one `follow` of one browser.
 *
 * A reader first reads individually, in its user's name, so that `authorize` checks that user. When the reader has
 * reached the end of the collection, it joins the collection's feed. A feed is a shared read that fetches each new row
 * once for all its readers. A reader that cannot keep up leaves the feed and reads individually again. So a slow reader
 * delays nobody, and no rows are kept for it.
 *
 * If `authorize` uses the object's state, each page has a `stamp`: a random id of the state on which the host called
 * `authorize`. The feed then lists its readers' users in each request. A reader gets a page only if the host has
 * authorized the reader's user on that state.
 *
 * Invariants:
 * - A reader gets rows from a feed only after an individual read, and only rows appended since then.
 * - A reader's position is never before the feed's position, so the reader misses no row.
 * - A reader and a feed each stay with the keyspace of their first page, and a reader joins only a feed of its own
 *   shard. So a reader never gets rows of a keyspace that has replaced its own.
 * - A feed never tells a reader that its object was replaced, or that its user is refused. The feed only removes the
 *   reader, which then finds out through an individual read.
 */

import { pause } from "../../../env/env.js";
import { hasErrorCode, OpError } from "../../../errors.js";
import type { FollowPosition } from "../../../objects/cursor.js";
import {
  type CollectionTail,
  FOLLOW_USERS_PER_REQUEST_MAX,
  type FollowedCollection,
  type FollowedPage,
  fetchFollowPage,
  tailQueryOf,
  type UsersByLastAuthorizedState,
} from "../../../objects/follow.js";
import { unwrapAnswer } from "../../../objects/handle.js";
import { encodeValue } from "../../../objects/value.js";
import { decodeWatchAnswer } from "../../../objects/watch-codec.js";
import type { FollowRowsReply } from "../browser/protocol.js";
import { encodeReplyFrame } from "./frame-writer.js";
import type { GatewayContext } from "./route.js";
import type { ServerSubscription } from "./server-subscription.js";

/**
 * If an object is removed or created between the feed's read and a reader's individual read, the two disagree about the
 * object, and the reader cannot join the feed. The reader then pauses for this long before it reads again, so that both
 * have time to see the change.
 */
const CATCH_UP_MS = 250;

/**
 * If sending rows to all sockets takes longer than this, the feed then pauses for as long as the sending took, up to
 * `PAUSE_MAX_MS`.
 */
const SLOW_BROADCAST_MS = 5;
const PAUSE_MAX_MS = 250;

/** One `follow` of one browser client. `caller` is the client's user. */
export interface CollectionSubscriber {
  readonly caller: string;
  readonly position: FollowPosition;
  readonly outlet: ServerSubscription;
  /** Id of the state on which `authorize` last allowed the caller. */
  stamp?: string | undefined;
}

/** Serves `follow` requests. It keeps one feed, a read that is shared by many readers, for each followed collection. */
export class GatewayCollectionFollows {
  readonly #context: GatewayContext;
  readonly #feeds = new Map<string, Feed>();

  constructor(context: GatewayContext) {
    this.#context = context;
  }

  /**
   * Sends the rows of a collection to one reader. Resolves when the browser has unsubscribed or disconnected, or when a
   * reader with `untilRemoved` was told of the removal.
   */
  async serve(followed: FollowedCollection, reader: CollectionSubscriber): Promise<void> {
    const { env, route: unpinned } = this.#context;
    const shardOf = unpinned.pin?.();
    const route = { ...unpinned, as: (user: string) => unpinned.as(user, shardOf) };
    const { caller, position, outlet } = reader;
    for (let isFirst = true; outlet.isOpen; isFirst = false) {
      while (outlet.isBlocked) await outlet.changed();
      const { born, hasExisted } = position;
      const page = await fetchFollowPage(route.as(caller), followed, position, outlet.signal);
      while (outlet.isBlocked) await outlet.changed();
      if (page === undefined) {
        const value = encodeValue([], "rows");
        outlet.send({ kind: "rows", id: outlet.id, value, born, upTo: position.after, object: "removed" });
        return;
      }
      reader.stamp = page.stamp;
      // A reply is sent even without rows in these cases:
      // - `born` has changed, or the object has appeared for a reader with `untilRemoved`. Both facts are part of the
      //   position from which the browser resumes after a lost connection.
      // - It is the first reply. It tells the browser the position that the option `last` resolved to. If a React
      //   hook's earlier attempt was refused, it also tells the hook that access is now allowed.
      const appears = position.untilRemoved === true && page.exists && hasExisted !== true;
      if (isFirst || page.rows.length > 0 || born !== position.born || appears) {
        const reply = advance(reader, page, encodeValue(page.rows, "rows"));
        outlet.send(appears ? { ...reply, object: "exists" } : reply);
      }
      position.after = Math.max(position.after, page.upTo);
      const name = JSON.stringify([followed.type, followed.key, followed.collection, await shardOf?.(followed.key)]);
      if (position.after < page.last || !outlet.isOpen) continue;
      const onEnd = () => this.#feeds.delete(name);
      const feed = this.#feeds.get(name) ?? new Feed({ ...this.#context, route }, followed, page, onEnd);
      this.#feeds.set(name, feed);
      const missesRemoval = position.untilRemoved === true && feed.exists !== page.exists;
      if (missesRemoval || (feed.born !== 0 && feed.born !== page.born))
        await pause(env.timers, CATCH_UP_MS, outlet.signal);
      else if (position.after >= feed.after) await feed.join(reader);
    }
  }
}

/** Advances the reader's position past the page, and returns the reply with these rows. */
function advance(
  { position, outlet }: CollectionSubscriber,
  { born, upTo }: FollowedPage,
  value: Uint8Array,
): FollowRowsReply {
  position.born ||= born;
  position.after = Math.max(position.after, upTo);
  return { kind: "rows", id: outlet.id, value, born: position.born, upTo: position.after };
}

/** A page, and the readers for which it was requested. */
interface Delivery {
  readonly page: FollowedPage;
  readonly readers: readonly CollectionSubscriber[];
}

function isRefused(error: unknown): boolean {
  return hasErrorCode(error, "DL_ERR_NOT_AUTHORIZED");
}

function namesOf(readers: readonly CollectionSubscriber[]): UsersByLastAuthorizedState {
  const names = new Map<string, Set<string>>();
  for (const { caller, stamp = "" } of readers) names.set(stamp, (names.get(stamp) ?? new Set<string>()).add(caller));
  return new Map([...names].map(([stamp, callers]) => [stamp, [...callers]]));
}

/**
 * The shared read of one collection. It has one watch on the hosts for the end of the collection, fetches newly
 * appended rows, and sends them to all its readers. The feed starts when its first reader joins, and ends when its last
 * reader leaves.
 */
class Feed implements FollowPosition {
  born: number;
  after: number;
  exists: boolean;
  readonly #context: GatewayContext;
  readonly #followed: FollowedCollection;
  /** Maps each reader to the function that takes the reader out of the feed. */
  readonly #readers = new Map<CollectionSubscriber, (error?: OpError) => void>();
  readonly #ending = new AbortController();

  constructor(
    context: GatewayContext,
    followed: FollowedCollection,
    { exists, born, last }: CollectionTail,
    onEnd: () => void,
  ) {
    this.#context = context;
    this.#followed = followed;
    this.born = born;
    this.after = last;
    this.exists = exists;
    this.#ending.signal.addEventListener("abort", onEnd);
  }

  /**
   * Adds a reader to the feed. Resolves when the reader has unsubscribed or disconnected, or must read individually
   * again. Rejects if the browser should subscribe again later.
   */
  join(reader: CollectionSubscriber): Promise<void> {
    const { outlet } = reader;
    return new Promise((resolve, reject) => {
      const leave = (): void => release();
      const release = (error?: OpError): void => {
        outlet.signal.removeEventListener("abort", leave);
        outlet.authorizeAgain = undefined;
        this.#readers.delete(reader);
        if (this.#readers.size === 0) this.#ending.abort();
        if (error === undefined) resolve();
        else reject(error);
      };
      outlet.signal.addEventListener("abort", leave);
      outlet.authorizeAgain = leave;
      this.#readers.set(reader, release);
      if (this.#readers.size === 1) void this.#run();
    });
  }

  async #run(): Promise<void> {
    const { stats } = this.#context.monitor;
    let failure: OpError | undefined;
    stats.upstreams += 1;
    try {
      await this.#read();
    } catch (error) {
      // The shared read runs in the name of one reader's user, and the error may concern only that user. So give the
      // readers a retryable error instead. Each reader gets its own error when it asks again.
      // After a replacement they must not subscribe again, because they would resume in the replacing keyspace.
      if (!hasErrorCode(error, "DL_ERR_OBJECT_REPLACED"))
        failure = new OpError("DL_ERR_SHARD_NOT_READY", `the shared read of a collection failed: ${error}`);
    }
    stats.upstreams -= 1;
    for (const release of this.#readers.values()) release(failure);
  }

  /**
   * Watches the collection in the name of one of the readers, and switches to another reader if that user is refused.
   * Returns when the collection is gone or replaced, or no reader is left.
   */
  async #read(): Promise<void> {
    for (let [first] = this.#readers.keys(); first !== undefined; [first] = this.#readers.keys()) {
      const { caller } = first;
      try {
        return await this.#watchAs(caller);
      } catch (error) {
        if (!isRefused(error)) throw error;
        this.#release([...this.#readers.keys()].filter((reader) => reader.caller === caller));
        // Other readers may have lost their permission too. One read finds them all, whereas trying the watch in each
        // reader's name would take a round trip for each.
        if (!(await this.#readNext())) return;
      }
    }
  }

  async #watchAs(caller: string): Promise<void> {
    const query = tailQueryOf(this.#followed);
    for await (const { value, index } of this.#context.route.as(caller).watch(query, this.#ending.signal)) {
      const tail = unwrapAnswer(decodeWatchAnswer(value, index)) as CollectionTail;
      if (!this.#adopt(tail)) return;
      // If the object's state has changed since a reader was authorized, read a page even if there is no new row. The
      // reader may have lost its permission, and must then be told.
      let isDue = tail.stamp !== undefined && [...this.#readers.keys()].some(({ stamp }) => stamp !== tail.stamp);
      for (; isDue || this.after < tail.last; isDue = false) if (!(await this.#readNext())) return;
    }
    throw new OpError("DL_ERR_CLOSED");
  }

  /** Delivers the next page to the readers. False if the collection is gone or replaced, or no reader is left. */
  async #readNext(): Promise<boolean> {
    const readers = [...this.#readers.keys()];
    const isNamed = readers.some(({ stamp }) => stamp !== undefined);
    const size = isNamed ? FOLLOW_USERS_PER_REQUEST_MAX : readers.length;
    const groups: CollectionSubscriber[][] = [];
    for (let at = 0; at < readers.length; at += size) groups.push(readers.slice(at, at + size));
    const read = await Promise.all(groups.map((group) => this.#pageFor(group, isNamed)));
    const deliveries = read.filter((delivery) => delivery !== undefined);
    if (!deliveries.every(({ page }) => this.#adopt(page))) return false;
    await this.#broadcast(deliveries);
    return this.#readers.size > 0;
  }

  /**
   * Reads the next page for a group of readers. Readers that the host refuses are removed from the feed. Resolves to
   * undefined if the host refuses the whole read. With `isNamed`, the request lists the readers' users, so that the
   * host authorizes each of them.
   */
  async #pageFor(group: readonly CollectionSubscriber[], isNamed: boolean): Promise<Delivery | undefined> {
    const caller = group[0]?.caller ?? "";
    const request = { ...this.#followed, after: this.after, ...(isNamed && { readers: namesOf(group) }) };
    let page: FollowedPage;
    try {
      page = await this.#context.route.as(caller).page(request, this.#ending.signal);
    } catch (error) {
      if (!isRefused(error)) throw error;
      this.#release(isNamed ? group : group.filter((reader) => reader.caller === caller));
      return undefined;
    }
    const { stamp, refused } = page;
    // If the page has no `refused` list, the host has not called `authorize` for each reader's user. That is normal if
    // `authorize` ignores the state. But if the request listed readers, or `authorize` has only just begun to use the
    // state, the check was necessary. All readers of the group must then leave the feed and read individually.
    const isUnchecked = refused === undefined && (isNamed || stamp !== undefined);
    const names = new Set(refused);
    this.#release(isUnchecked ? group : group.filter((reader) => names.has(reader.caller)));
    for (const reader of group) if (this.#readers.has(reader)) reader.stamp = stamp;
    return { page, readers: group };
  }

  #release(readers: readonly CollectionSubscriber[]): void {
    for (const reader of readers) this.#readers.get(reader)?.();
  }

  /**
   * Returns false if the feed's collection was removed or replaced. The argument is the collection's current state. Its
   * `born` identifies the collection, and changes if the object is removed and created again.
   *
   * While the feed has seen no row, its own `born` is 0, so there is nothing to compare. The feed then adopts the given
   * `born`, returns true, and removes the readers that are out of date:
   * - readers whose position is in an earlier collection, from before the object was replaced
   * - readers with `untilRemoved` that have not yet seen that the object was created or removed
   */
  #adopt({ exists, born }: CollectionTail): boolean {
    if (this.born !== 0) return born === this.born;
    this.born = born;
    this.exists = exists;
    for (const [{ position }, release] of this.#readers) {
      if (exists && position.born !== 0 && position.born !== born) release();
      else if (position.untilRemoved === true && exists !== (position.hasExisted === true)) release();
    }
    return true;
  }

  /**
   * Sends the pages to their readers. If the sending was slow, the feed then pauses, so that a feed with many readers
   * takes at most half of the web server's time. Rows that are appended during the pause are sent together, which costs
   * the server and the browsers hardly more than sending one row.
   */
  async #broadcast(deliveries: readonly Delivery[]): Promise<void> {
    const { now, timers } = this.#context.env;
    const beganMs = now();
    const from = this.after;
    for (const delivery of deliveries) this.#deliver(delivery, from);
    if (deliveries.length > 0) this.after = Math.min(...deliveries.map(({ page }) => page.upTo));
    // Readers that have joined during this read may be at an earlier position. Move the feed's position back to the
    // earliest reader, so that the next page covers them too.
    for (const { position } of this.#readers.keys()) this.after = Math.min(this.after, position.after);
    // Yield to the event loop. The WebSocket frames are written before this promise resolves, so `tookMs` includes the
    // time of writing them.
    await new Promise<void>((resolve) => void timers.soon(resolve));
    const tookMs = now() - beganMs;
    if (tookMs > SLOW_BROADCAST_MS) await pause(timers, Math.min(tookMs, PAUSE_MAX_MS), this.#ending.signal);
  }

  #deliver({ page, readers }: Delivery, from: number): void {
    const all = encodeValue(page.rows, "rows");
    /**
     * Encoded replies, by the id of the `follow`. A reply contains that id, but browsers that run the same code choose
     * the same id, so they can share one encoded frame.
     */
    const frames = new Map<number, Uint8Array>();
    // A page without a `stamp` means that `authorize` ignores the state. So readers that joined during this read need
    // no new check, and may get the page too.
    for (const reader of page.stamp === undefined ? this.#readers.keys() : readers) {
      const release = this.#readers.get(reader);
      if (release === undefined || reader.stamp !== page.stamp) continue;
      const { outlet, position } = reader;
      const { after } = position;
      if (after >= page.upTo) continue;
      if (outlet.isBlocked) release();
      else if (after === from && (position.born || page.born) === page.born) {
        const reply = advance(reader, page, all);
        if (!frames.has(reply.id)) frames.set(reply.id, encodeReplyFrame(reply));
        outlet.send(reply, frames.get(reply.id));
      } else {
        const rows = page.rows.filter(([key]) => key > after);
        outlet.send(advance(reader, page, encodeValue(rows, "rows")));
      }
    }
  }
}
