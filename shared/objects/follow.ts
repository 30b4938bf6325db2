/**
 * Implements `follow`: watches the last key of a collection, and fetches the rows up to that key in pages. The position
 * is kept by the client and not by a host. So no row is lost or repeated, even if the connection is lost or the watch
 * skips values.
 */

import { OpError } from "../errors.js";
import type { WatchedValue } from "../types/watched-value.js";
import type { CollectionDefinition, Row } from "./collection.js";
import {
  FOLLOW_OPTIONS,
  type FollowOptions,
  type FollowPosition,
  followStartPosition,
  rowWithCursor,
} from "./cursor.js";
import { checkObjectKey, type ObjectDefinition, type ObjectWatch } from "./define.js";
import type { FollowPositions } from "./follow-positions.js";
import { toAbortableWatch, unwrapAnswer } from "./handle.js";
import type { Message } from "./message.js";
import { SHARD_OPERATION_TYPE } from "./port.js";
import { decodeValue, encodeValue } from "./value.js";
import { decodeWatchAnswer } from "./watch-codec.js";

type DefinitionsOf<Definition> =
  Definition extends ObjectDefinition<object, unknown, unknown, unknown, infer Collections> ? Collections : never;

/** The names of a definition's collections. */
export type CollectionName<Definition> =
  unknown extends DefinitionsOf<Definition> ? string : keyof DefinitionsOf<Definition> & string;

/** A row together with a cursor, from which `follow` can resume. */
export interface CursorRow<Value = unknown> extends Row<Value, number> {
  /**
   * Pass the cursor as `after` to continue after this row. Unlike the row's key, the cursor also lets the reader detect
   * that the object was removed and created again. The property is not enumerable, so copies of the row lack it.
   */
  readonly cursor: string;
}

/** A row that `follow` delivers. */
export type FollowedRow<Definition, Name> = Name extends keyof DefinitionsOf<Definition>
  ? DefinitionsOf<Definition>[Name] extends CollectionDefinition<infer Value>
    ? CursorRow<Value>
    : never
  : CursorRow;

export type { FollowOptions };

/** Identifies the collection that is followed: the object's type and key, and the collection's name. */
export interface FollowedCollection {
  readonly type: string;
  readonly key: string;
  readonly collection: string;
}

/** Describes the current end of a collection. `follow` watches this value to learn about new rows. */
export interface CollectionTail {
  readonly exists: boolean;
  /** Log index at which the collection got its first row; 0 if it never had one. */
  readonly born: number;
  /** The last key that `append` has used. */
  readonly last: number;
  /**
   * Identifies the object state on which `authorize` was evaluated, so that a change of that state can be detected.
   * Only a web server gets this field, and only if `authorize` reads the state.
   */
  readonly stamp?: string;
}

/**
 * The users who share one `follow` stream of a web server, grouped by stamp. A stamp identifies the object state on
 * which a user was last authorized (see `CollectionTail`). The key "" means no stamp.
 */
export type UsersByLastAuthorizedState = ReadonlyMap<string, readonly string[]>;

/** Maximum number of users in the `readers` of one request. A host calls `authorize` for all of them in one step. */
export const FOLLOW_USERS_PER_REQUEST_MAX = 1_000;

/** Asks for the rows after the key `after`. If `last` is set, asks instead for that number of rows from the end. */
export interface FollowPageRequest extends FollowedCollection {
  readonly after: number;
  readonly last?: number | undefined;
  /**
   * The users for whom a web server requests this page. `authorize` is called for these users instead of for the
   * caller. It is skipped for users whose stamp is still current. The request fails only if none of the users is
   * allowed.
   */
  readonly readers?: UsersByLastAuthorizedState;
}

/** A shard's answer to a `FollowPageRequest`: some rows, and the current end of the collection. */
export interface FollowedPage extends CollectionTail {
  /** The users in the request's `readers` whom `authorize` has refused, and who must not get this page. */
  readonly refused?: readonly string[];
  readonly rows: readonly (readonly [key: number, value: Uint8Array])[];
  /** The page has all rows after the key `after`, up to the key `upTo`. */
  readonly after?: number;
  readonly upTo: number;
}

/** Sends the requests of `follow` to the hosts. */
export interface FollowTransport {
  page(request: FollowPageRequest, signal: AbortSignal): Promise<FollowedPage>;
  /** Watches a query, and yields its answers until the signal aborts. */
  watch(query: Message, signal: AbortSignal): AsyncIterable<WatchedValue<unknown>>;
}

/** The position at which a `follow` reader starts, with the signal that stops the reader. */
export type FollowPositionWithSignal = FollowPosition & { readonly signal?: AbortSignal | undefined };

/**
 * Validates the options of `follow`, and returns the start position. A caller that handles further options passes its
 * own `table`. Throws DL_ERR_INVALID_ARGUMENT.
 */
export function parseFollowOptions(options: unknown = {}, table = FOLLOW_OPTIONS): FollowPositionWithSignal {
  table.check("follow", options);
  const given = options as FollowOptions;
  return { ...followStartPosition(given), signal: given.signal };
}

/** Optional callbacks and helpers of `followCollection`. */
export interface FollowHooks {
  /** Where the earlier loops of the same client have stopped. */
  readonly positions?: FollowPositions;
  /** Called when a host has accepted the `follow` request, and again whenever the end of the collection changes. */
  readonly onTail?: () => void;
  /** Called before the loop ends because of `untilRemoved`. */
  readonly onRemoved?: () => void;
  /** Once this callback returns true, errors are no longer thrown: an error just ends the iteration. */
  readonly hasEnded?: () => boolean;
}

/** Returns the query that is watched in order to learn the end (`CollectionTail`) of a collection. */
export function tailQueryOf(followed: FollowedCollection): Message {
  return { type: SHARD_OPERATION_TYPE, key: followed.key, name: "follow", args: encodeValue(followed, "follow") };
}

/** Yields the rows of a collection from `position` on, and keeps `position` up to date. */
export function followCollection(
  transport: FollowTransport,
  followed: FollowedCollection,
  position: FollowPositionWithSignal,
  { positions, onTail, onRemoved, hasEnded }: FollowHooks = {},
): ObjectWatch<CursorRow> {
  checkObjectKey(followed.key);
  const id = JSON.stringify([followed.type, followed.key, followed.collection]);
  const onAccepted = (): void => {
    positions?.remember(id, position);
    onTail?.();
  };
  /** Yields the rows. Its return value is true if it stopped because the object was removed. */
  async function* read(signal: AbortSignal): AsyncGenerator<CursorRow, boolean> {
    positions?.complete(id, position);
    if (position.last !== undefined) {
      const page = await fetchFollowPage(transport, followed, position, signal);
      if (page === undefined) return true;
      onAccepted();
      yield* rowsOf(page, position, signal);
    }
    // Only the first value of a watch is a linearizable read. Later values may be older than the last page that was
    // fetched, so `adopt` gets `isPresent: true` only for the first value.
    let isFirst = true;
    for await (const { value, index } of transport.watch(tailQueryOf(followed), signal)) {
      let tail = unwrapAnswer(decodeWatchAnswer(value, index)) as CollectionTail;
      if (!adopt(tail, position, followed, isFirst)) return true;
      isFirst = false;
      onAccepted();
      while (position.after < tail.last && !signal.aborted) {
        const page = await fetchFollowPage(transport, followed, position, signal);
        if (page === undefined) return true;
        tail = page;
        yield* rowsOf(page, position, signal);
      }
    }
    return false;
  }
  return toAbortableWatch(async function* (left) {
    const signal = position.signal === undefined ? left : AbortSignal.any([position.signal, left]);
    try {
      if (!signal.aborted && (yield* read(signal))) onRemoved?.();
    } catch (error) {
      if (!signal.aborted && hasEnded?.() !== true) throw error;
    }
  });
}

function* rowsOf(
  { born, rows, upTo }: FollowedPage,
  position: FollowPosition,
  signal: AbortSignal,
): Generator<CursorRow> {
  for (const [key, bytes] of rows) {
    if (signal.aborted) return;
    position.after = key;
    yield rowWithCursor(born, key, decodeValue(bytes));
  }
  position.after = Math.max(position.after, upTo);
}

/** Fetches the next page of rows for a reader. Returns undefined if the reader must stop because of `untilRemoved`. */
export async function fetchFollowPage(
  transport: Pick<FollowTransport, "page">,
  followed: FollowedCollection,
  position: FollowPosition,
  signal: AbortSignal,
): Promise<FollowedPage | undefined> {
  const { after, last } = position;
  const from = last === undefined ? { after } : { after: Number.MAX_SAFE_INTEGER, last };
  const page = await transport.page({ ...followed, ...from }, signal);
  if (last !== undefined) {
    position.after = page.after ?? page.last;
    position.last = undefined;
  }
  return adopt(page, position, followed, true) ? page : undefined;
}

/**
 * Checks that `tail` belongs to the same collection as the reader's position, and throws DL_ERR_OBJECT_REPLACED if it
 * does not. Records the collection's identity in the position. Returns false if the reader must stop because of
 * `untilRemoved`. `isPresent` is true if `tail` is at least as recent as everything that the reader has received.
 */
function adopt(
  tail: CollectionTail,
  position: FollowPosition,
  { type, key, collection }: FollowedCollection,
  isPresent: boolean,
): boolean {
  const { born, after, untilRemoved, hasExisted } = position;
  const isReplaced = born !== 0 && tail.exists && tail.born !== born;
  const isGone = !tail.exists && (hasExisted === true || born !== 0 || after > 0);
  if (untilRemoved === true && (isReplaced || isGone)) return false;
  const what = `${type} ${JSON.stringify(key)}`;
  if (isReplaced) {
    throw new OpError("DL_ERR_OBJECT_REPLACED", `${what} was removed and created again: follow it from its first row`);
  }
  // A reader that is past the collection's last key must start over. This happens if the shard was restored from a
  // backup. Apart from that, the last key decreases only if the object was removed or replaced.
  if (after > tail.last && (born === 0 || (isPresent && tail.exists))) {
    const reason = `${collection} of ${what} ends at row ${tail.last}, before ${after}`;
    throw new OpError("DL_ERR_OBJECT_REPLACED", `${reason}: follow it from its first row`);
  }
  position.born ||= tail.born;
  position.hasExisted ||= tail.exists;
  return true;
}
