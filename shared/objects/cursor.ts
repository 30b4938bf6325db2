/**
 * The position of a client that follows a collection (`follow`), and its string form, the cursor. Browser clients load
 * this file too.
 *
 * The option `after` of `follow` takes a row's key or a cursor. The two cannot be confused: `follow` delivers only rows
 * with integer keys, so a string is always a cursor.
 *
 * Invariant: hosts of all versions must be able to parse a cursor, because it is also the id of the row's server-sent
 * event.
 */
import { invalidArgument } from "../input/arguments.js";

/** The maximum value of `follow`'s option `last`. The reader begins `last` rows before the end of the collection. */
export const FOLLOW_LAST_ROWS_MAX = 10_000;

/** The position of a `follow` reader in a collection. */
export interface FollowPosition {
  /**
   * Identifies the collection, so that a reader notices when the object was removed and created again. It is the log
   * index of the collection's first change, or 0 until the reader has seen a collection.
   */
  born: number;
  after: number;
  /** The reader begins this many rows before the end. Undefined once a host has resolved this number to a key. */
  last?: number | undefined;
  readonly untilRemoved?: boolean | undefined;
  /** True if the reader has seen that the object exists, even if the object had no row yet. */
  hasExisted?: boolean | undefined;
}

/** The names of the options of `follow`. */
export const FOLLOW_OPTION_NAMES: readonly string[] = ["after", "last", "untilRemoved", "signal"];

/** Formats the cursor of the row with this key. `born` identifies the collection; see `FollowPosition`. */
export function formatFollowCursor(born: number, key: number): string {
  return `${born}-${key}`;
}

/** Parses a cursor. Returns undefined if the string is not a valid cursor. */
export function parseFollowCursor(text: string): FollowPosition | undefined {
  const [, born = NaN, after = NaN] = /^(\d{1,16})-(\d{1,16})$/.exec(text)?.map(Number) ?? [];
  return isCount(born) && isCount(after) ? { born, after } : undefined;
}

/**
 * Creates the row that `follow` yields. Its `cursor` is not enumerable, so the row compares and serializes as just its
 * key and value.
 */
export function rowWithCursor(
  born: number,
  key: number,
  value: unknown,
): { key: number; value: unknown; cursor: string } {
  const row = { key, value, cursor: formatFollowCursor(born, key) };
  return Object.defineProperty(row, "cursor", { enumerable: false });
}

/** Validates the options of `follow`, and returns the position at which to start. Throws DL_ERR_INVALID_ARGUMENT. */
export function parseFollowStartPosition({
  after,
  last,
  untilRemoved,
  signal,
}: Readonly<Record<string, unknown>>): FollowPosition {
  const key = after === undefined ? 0 : after;
  const position = isCount(key)
    ? { born: 0, after: key }
    : typeof key === "string"
      ? parseFollowCursor(key)
      : undefined;
  if (position === undefined) throw wrong("after", after, "a whole number from 0, or the cursor of a row");
  if (last !== undefined && !(isCount(last) && last <= FOLLOW_LAST_ROWS_MAX)) {
    throw wrong("last", last, `a whole number from 0 to ${FOLLOW_LAST_ROWS_MAX}`);
  }
  if (last !== undefined && after !== undefined)
    throw invalidArgument("follow has both after and last, expected one of them");
  if (untilRemoved !== undefined && typeof untilRemoved !== "boolean") {
    throw wrong("untilRemoved", untilRemoved, "true or false");
  }
  if (signal !== undefined && !(signal instanceof AbortSignal)) throw wrong("signal", signal, "an AbortSignal");
  return { ...position, ...(last !== undefined && { last }), ...(untilRemoved && { untilRemoved }) };
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && Number(value) >= 0;
}

function wrong(name: string, value: unknown, expected: string): Error {
  const shown = typeof value === "number" || value === null ? value : `of type ${typeof value}`;
  return invalidArgument(`${name} of follow is ${shown}, expected ${expected}`);
}
