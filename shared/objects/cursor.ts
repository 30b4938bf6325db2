/**
 * The position of a reader of `follow`, and its text form, the cursor. Browser clients load this file too.
 *
 * Invariant: a cursor is the id of the row's server-sent event, which hosts of all versions must read. `follow` delivers
 * only rows with integer keys, so its `after` never takes a string as a key.
 */
import { invalid } from "../input/arguments.js";

/** Maximum of the option `last`. */
export const LAST_ROWS_MAX = 10_000;

/** A reader's position. */
export interface Position {
  /**
   * Identifies this incarnation of the object: the `born` of its collection. 0 until the reader has seen a collection.
   */
  born: number;
  after: number;
  /** Number of rows before the end at which the reader begins. Undefined once a host has resolved that to a key. */
  last?: number | undefined;
  readonly untilRemoved?: boolean | undefined;
  /** The reader has seen the object, which may have had no row yet. */
  hasExisted?: boolean | undefined;
}

export const FOLLOW_OPTIONS: readonly string[] = ["after", "last", "untilRemoved", "signal"];

export function cursorOf(born: number, key: number): string {
  return `${born}-${key}`;
}

/** Undefined if the text is not a cursor. */
export function readCursor(text: string): Position | undefined {
  const [, born = NaN, after = NaN] = /^(\d{1,16})-(\d{1,16})$/.exec(text)?.map(Number) ?? [];
  return isCount(born) && isCount(after) ? { born, after } : undefined;
}

/** The cursor is not enumerable, so a row compares and serializes as its key and value. */
export function rowOf(born: number, key: number, value: unknown): { key: number; value: unknown; cursor: string } {
  const row = { key, value, cursor: cursorOf(born, key) };
  return Object.defineProperty(row, "cursor", { enumerable: false });
}

/** Checks the values of the options of `follow`. Throws DL_ERR_INVALID_ARGUMENT. */
export function startOf({ after, last, untilRemoved, signal }: Readonly<Record<string, unknown>>): Position {
  const key = after === undefined ? 0 : after;
  const position = isCount(key) ? { born: 0, after: key } : typeof key === "string" ? readCursor(key) : undefined;
  if (position === undefined) throw wrong("after", after, "a whole number from 0, or the cursor of a row");
  if (last !== undefined && !(isCount(last) && last <= LAST_ROWS_MAX)) {
    throw wrong("last", last, `a whole number from 0 to ${LAST_ROWS_MAX}`);
  }
  if (last !== undefined && after !== undefined) throw invalid("follow has both after and last, expected one of them");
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
  return invalid(`${name} of follow is ${shown}, expected ${expected}`);
}
