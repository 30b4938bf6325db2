/**
 * `follow`: watches the last key of a collection, and fetches the rows up to it in pages. The position is kept here and
 * not on a host, so a lost connection or a watch that skips values neither loses nor repeats a row.
 */

import { OpError } from "../errors.js";
import type { WatchedValue } from "../types/watched-value.js";
import { type CollectionDefinition, optionsOf, type Row } from "./collection.js";
import { FOLLOW_OPTIONS, type Position, rowOf, startOf } from "./cursor.js";
import { checkKey, type ObjectDefinition, type ObjectWatch } from "./define.js";
import { returnedBy, stoppable } from "./handle.js";
import type { Message } from "./message.js";
import { OPERATION_TYPE } from "./port.js";
import { decodeValue, encodeValue } from "./value.js";
import { decodeWatchAnswer } from "./watch-codec.js";

type DefinitionsOf<Definition> =
  Definition extends ObjectDefinition<object, unknown, unknown, unknown, infer Collections> ? Collections : never;

/** The names of a definition's collections. */
export type CollectionName<Definition> =
  unknown extends DefinitionsOf<Definition> ? string : keyof DefinitionsOf<Definition> & string;

/** A row with its place in the collection. */
export interface CursorRow<Value = unknown> extends Row<Value, number> {
  /**
   * Pass it as `after` to continue after this row. Unlike the key, it identifies the incarnation of the object, so the
   * reader learns if the object was removed and created again. It is not enumerable, so copies of the row lack it.
   */
  readonly cursor: string;
}

/** A row that `follow` delivers. */
export type FollowedRow<Definition, Name> = Name extends keyof DefinitionsOf<Definition>
  ? DefinitionsOf<Definition>[Name] extends CollectionDefinition<infer Value>
    ? CursorRow<Value>
    : never
  : CursorRow;

/** Where `follow` begins, and when it ends. `follow` takes `number | string` as `After`, which includes cursors. */
export interface FollowOptions<After = number> {
  /** The `cursor` or the key of the last row that the reader has. Default 0: it begins with the first row. */
  readonly after?: After | undefined;
  /**
   * Begins with this many of the last rows, at most 10,000, instead of at `after`. With 0, only new rows are delivered.
   */
  readonly last?: number | undefined;
  /** Ends the loop when the object is removed or replaced. Default false: it waits, and fails for a new object. */
  readonly untilRemoved?: boolean | undefined;
  /** Ends the loop, without an error. */
  readonly signal?: AbortSignal | undefined;
}

/** One collection of one object. */
export interface Followed {
  readonly type: string;
  readonly key: string;
  readonly collection: string;
}

/** The end of a collection. */
export interface Tail {
  readonly exists: boolean;
  /** Log index at which the collection got its first row; 0 if it never had one. */
  readonly born: number;
  /** The last key that `append` has used. */
  readonly last: number;
  /**
   * Identifies the state on which `authorize` was evaluated. Only a web server gets it, and only if `authorize` uses
   * the state.
   */
  readonly stamp?: string;
}

/**
 * The users of a shared stream, grouped by the stamp of the state on which they were last authorized. "" means no
 * stamp.
 */
export type Readers = ReadonlyMap<string, readonly string[]>;

/** Maximum number of readers in one request. A host asks `authorize` for all of them in one step. */
export const PAGE_READERS_MAX = 1_000;

/** Asks for the rows after the key `after`, or, with `last`, for the rows from that many before the end. */
export interface PageRequest extends Followed {
  readonly after: number;
  readonly last?: number | undefined;
  /**
   * `authorize` is asked for these readers instead of the caller. The request fails only if no reader is allowed.
   * Hosts before 0.4 ignore the field.
   */
  readonly readers?: Readers;
  /**
   * Set in a web server's watch of the tail. It promises that the server sends `readers` whenever it has seen a
   * `stamp`. Servers before 0.4 do not.
   */
  readonly namesReaders?: true;
}

export interface FollowedPage extends Tail {
  /** The `readers` who must not get the page. */
  readonly refused?: readonly string[];
  readonly rows: readonly (readonly [key: number, value: Uint8Array])[];
  /** The page has all rows after the key `after`, up to the key `upTo`. Hosts before 0.4 leave `after` out. */
  readonly after?: number;
  readonly upTo: number;
}

export interface FollowTransport {
  page(request: PageRequest, signal: AbortSignal): Promise<FollowedPage>;
  /** Ends when the signal aborts. */
  watch(query: Message, signal: AbortSignal): AsyncIterable<WatchedValue<unknown>>;
}

/** The first position of a reader, with the signal that ends it. */
export type Start = Position & { readonly signal?: AbortSignal | undefined };

/**
 * Validates the options of `follow`, and returns the start position. `others` lists further options that the caller
 * handles. Throws DL_ERR_INVALID_ARGUMENT.
 */
export function positionOf(options: unknown = {}, others: readonly string[] = []): Start {
  const given = optionsOf(options, "follow", [...FOLLOW_OPTIONS, ...others]);
  return { ...startOf(given), signal: (given as FollowOptions).signal };
}

export interface FollowHooks {
  /** Called when a host has accepted the reader, and after each change. */
  readonly onTail?: () => void;
  /** Called before the loop ends because of `untilRemoved`. */
  readonly onRemoved?: () => void;
  /** Once this is true, an error only ends the loop. */
  readonly hasEnded?: () => boolean;
}

/** The query whose answers are the `Tail` of a collection. */
export function tailQueryOf(followed: Followed & Pick<PageRequest, "namesReaders">): Message {
  return { type: OPERATION_TYPE, key: followed.key, name: "follow", args: encodeValue(followed, "follow") };
}

/** Yields the rows of a collection from `position` on, and keeps `position` up to date. */
export function followIn(
  transport: FollowTransport,
  followed: Followed,
  position: Start,
  { onTail, onRemoved, hasEnded }: FollowHooks = {},
): ObjectWatch<CursorRow> {
  checkKey(followed.key);
  /** Returns true if it stopped because the object was removed. */
  async function* read(signal: AbortSignal): AsyncGenerator<CursorRow, boolean> {
    if (position.last !== undefined) {
      const page = await pageAt(transport, followed, position, signal);
      if (page === undefined) return true;
      onTail?.();
      yield* rowsOf(page, position, signal);
    }
    // Only the first value of a watch is a linearizable read. Later ones may be older than the last page.
    let isFirst = true;
    for await (const { value, index } of transport.watch(tailQueryOf(followed), signal)) {
      let tail = returnedBy(decodeWatchAnswer(value, index)) as Tail;
      if (!adopt(tail, position, followed, isFirst)) return true;
      isFirst = false;
      onTail?.();
      while (position.after < tail.last && !signal.aborted) {
        const page = await pageAt(transport, followed, position, signal);
        if (page === undefined) return true;
        tail = page;
        yield* rowsOf(page, position, signal);
      }
    }
    return false;
  }
  return stoppable(async function* (left) {
    const signal = position.signal === undefined ? left : AbortSignal.any([position.signal, left]);
    try {
      if (!signal.aborted && (yield* read(signal))) onRemoved?.();
    } catch (error) {
      if (!signal.aborted && hasEnded?.() !== true) throw error;
    }
  });
}

function* rowsOf({ born, rows, upTo }: FollowedPage, position: Position, signal: AbortSignal): Generator<CursorRow> {
  for (const [key, bytes] of rows) if (!signal.aborted) yield rowOf(born, key, decodeValue(bytes));
  position.after = Math.max(position.after, upTo);
}

/** Reads the next rows of a reader. Undefined if it ends here because of `untilRemoved`. */
export async function pageAt(
  transport: Pick<FollowTransport, "page">,
  followed: Followed,
  position: Position,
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
 * Throws unless the collection is still the one in which the reader has its position. Returns false if the reader ends
 * here because of `untilRemoved`. `isPresent` means that the tail is not older than anything that the reader has.
 */
function adopt(tail: Tail, position: Position, { type, key, collection }: Followed, isPresent: boolean): boolean {
  const { born, after, untilRemoved, hasExisted } = position;
  const isReplaced = born !== 0 && tail.exists && tail.born !== born;
  const isGone = !tail.exists && (hasExisted === true || born !== 0 || after > 0);
  if (untilRemoved === true && (isReplaced || isGone)) return false;
  const what = `${type} ${JSON.stringify(key)}`;
  if (isReplaced) {
    throw new OpError("DL_ERR_OBJECT_REPLACED", `${what} was removed and created again: follow it from its first row`);
  }
  // Within one incarnation of the object, the tail moves backwards only if the shard was restored from a backup.
  if (after > tail.last && (born === 0 || (isPresent && tail.exists))) {
    const reason = `${collection} of ${what} ends at row ${tail.last}, before ${after}`;
    throw new OpError("DL_ERR_OBJECT_REPLACED", `${reason}: follow it from its first row`);
  }
  position.born ||= tail.born;
  position.hasExisted ||= tail.exists;
  return true;
}
