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
import { BOOLEAN, OptionTable, rule } from "../input/option-table.js";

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

/**
 * Where `follow` begins, and when it ends. `After` is the type of the option `after`. The `follow` methods use `number
 * | string`, so that `after` accepts a cursor as well as a row's key.
 */
export interface FollowOptions<After = number> {
  /** The `cursor` or the key of the last row that the reader has received. Default 0, which starts at the first row. */
  readonly after?: After | undefined;
  /**
   * Begins with this many of the last rows, at most 10,000, instead of at `after`. With 0, only new rows are delivered.
   */
  readonly last?: number | undefined;
  /**
   * If true, the iteration ends when the object is removed or replaced. Default false: after a removal the iteration
   * keeps waiting, and fails if the object is created again.
   */
  readonly untilRemoved?: boolean | undefined;
  /** Aborting this signal ends the iteration without an error. */
  readonly signal?: AbortSignal | undefined;
}

/** The options of `follow`. */
export const FOLLOW_OPTIONS = new OptionTable<FollowOptions>(
  {
    after: rule("a whole number from 0, or the cursor of a row", (after) => positionOf(after) !== undefined),
    last: rule(`a whole number from 0 to ${FOLLOW_LAST_ROWS_MAX}`, (n) => isCount(n) && n <= FOLLOW_LAST_ROWS_MAX),
    untilRemoved: BOOLEAN,
    signal: rule("an AbortSignal", (signal) => signal instanceof AbortSignal),
  },
  { selects: true },
);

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

/** Returns the position at which `follow` starts, for options that have passed `FOLLOW_OPTIONS`. */
export function followStartPosition({ after, last, untilRemoved }: FollowOptions<number | string>): FollowPosition {
  if (last !== undefined && after !== undefined)
    throw invalidArgument("follow has both after and last, expected one of them");
  const position = positionOf(after) ?? { born: 0, after: 0 };
  return { ...position, ...(last !== undefined && { last }), ...(untilRemoved && { untilRemoved }) };
}

function positionOf(after: unknown): FollowPosition | undefined {
  if (isCount(after)) return { born: 0, after };
  return typeof after === "string" ? parseFollowCursor(after) : undefined;
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && Number(value) >= 0;
}
