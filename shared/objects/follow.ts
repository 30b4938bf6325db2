/**
 * `follow`: watches the last key of a collection, and fetches the rows up to it in pages. The position is kept here and
 * not on a host, so a lost connection or a watch that skips values costs no row and repeats none.
 */

import { OpError } from "../errors.js";
import type { WatchedValue } from "../types/watched-value.js";
import { type CollectionDefinition, countOf, optionsOf, type Row } from "./collection.js";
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

/** A row that `follow` delivers. */
export type FollowedRow<Definition, Name> = Name extends keyof DefinitionsOf<Definition>
  ? DefinitionsOf<Definition>[Name] extends CollectionDefinition<infer Value>
    ? Row<Value, number>
    : never
  : Row<unknown, number>;

/** Where `follow` begins. */
export interface FollowOptions {
  /** Key of the last row that the reader has. Default 0: it begins with the first row. */
  readonly after?: number | undefined;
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
}

export interface FollowedPage extends Tail {
  readonly rows: readonly (readonly [key: number, value: Uint8Array])[];
  /** The page has all rows up to this key. */
  readonly upTo: number;
}

/** A reader's position. `born` is 0 until it has seen the collection. */
export interface Position {
  born: number;
  after: number;
}

export interface FollowTransport {
  page(request: Followed & { readonly after: number }, signal: AbortSignal): Promise<FollowedPage>;
  /** Ends when the signal aborts. */
  watch(query: Message, signal: AbortSignal): AsyncIterable<WatchedValue<unknown>>;
}

/** Throws DL_ERR_INVALID_ARGUMENT. */
export function positionOf(options: unknown = {}): Position {
  const { after = 0 } = optionsOf(options, "follow", ["after"]);
  return { born: 0, after: countOf(after, "after of follow") };
}

export interface FollowHooks {
  /** Called when a host has accepted the reader, and after each change. */
  readonly onTail?: () => void;
  /** Once this is true, an error only ends the loop. */
  readonly hasEnded?: () => boolean;
}

/** The query whose answers are the `Tail` of a collection. */
export function tailQueryOf(followed: Followed): Message {
  return { type: OPERATION_TYPE, key: followed.key, name: "follow", args: encodeValue(followed, "follow") };
}

/** `position` is kept up to date. */
export function followIn(
  transport: FollowTransport,
  followed: Followed,
  position: Position,
  { onTail, hasEnded }: FollowHooks = {},
): ObjectWatch<Row<unknown, number>> {
  checkKey(followed.key);
  const query = tailQueryOf(followed);
  return stoppable(async function* (signal) {
    try {
      for await (const { value, index } of transport.watch(query, signal)) {
        let tail = adopt(returnedBy(decodeWatchAnswer(value, index)) as Tail, position, followed);
        onTail?.();
        while (position.after < tail.last && !signal.aborted) {
          const page = await transport.page({ ...followed, after: position.after }, signal);
          tail = adopt(page, position, followed);
          for (const [key, bytes] of page.rows) yield { key, value: decodeValue(bytes) };
          position.after = Math.max(position.after, page.upTo);
        }
      }
    } catch (error) {
      if (!signal.aborted && hasEnded?.() !== true) throw error;
    }
  });
}

/** Throws unless the collection is still the one in which the reader has its position. */
export function adopt(tail: Tail, position: Position, { type, key, collection }: Followed): Tail {
  const what = `${type} ${JSON.stringify(key)}`;
  if (position.born !== 0) {
    if (!tail.exists || tail.born === position.born) return tail;
    throw new OpError("DL_ERR_OBJECT_REPLACED", `${what} was removed and created again: follow it from its first row`);
  }
  if (position.after > tail.last) {
    const reason = `${collection} of ${what} ends at row ${tail.last}, before ${position.after}`;
    throw new OpError("DL_ERR_OBJECT_REPLACED", `${reason}: follow it from its first row`);
  }
  position.born = tail.born;
  return tail;
}
