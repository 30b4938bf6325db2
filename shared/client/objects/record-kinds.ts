/**
 * The three kinds of records in an import: an object, separate rows of an object, and separate timers of an object.
 * Separate rows and timers come before the record of their object. A null, as databases return it, means that the field
 * is missing.
 */

import { copyError, errorDetailOf, isOpError } from "../../errors.js";
import { invalidArgument } from "../../input/arguments.js";
import { checkWholeNumber } from "../../objects/collection.js";
import { checkObjectKey } from "../../objects/define.js";
import { EXPORT_PAGE_LIMITS, type ObjectRecord } from "../../objects/operations.js";
import { describeWithoutContent } from "../../objects/order.js";

/**
 * What a record of an import contains: an object, only rows, or only timers. Rows and timers belong to an object whose
 * own record comes later.
 */
export type ImportRecordKind = "object" | "rows" | "timers";

const PARTS = ["timers", "collections", "separateRows", "separateTimers"];
/** The fields that each kind of imported record may have. */
export const IMPORT_RECORD_FIELDS: Readonly<Record<ImportRecordKind, readonly string[]>> = {
  object: [
    "type",
    "key",
    "state",
    "version",
    "deleted",
    "wakeAt",
    "wakeVersion",
    "wakeSeed",
    "expireAt",
    ...PARTS,
    "revision",
    "ifRevision",
  ],
  rows: ["type", "key", "collection", "rows"],
  timers: ["type", "key", "timers"],
};

/**
 * A function that warns about the imported record at `place`, such as "record 7". Each `text` is reported only once,
 * even if it applies to several records.
 */
export type RecordWarningHandler = (place: string, text: string) => void;

/** True unless the value is undefined or null. In imported records, both mean that the field is missing. */
export function isNonNullish(value: unknown): boolean {
  return value !== undefined && value !== null;
}

/**
 * Returns the kind of a record. It also checks the type and the key, so that `formatObjectName` works for the record.
 * Throws DL_ERR_INVALID_ARGUMENT.
 */
export function classifyImportRecord(record: ObjectRecord): ImportRecordKind {
  const { type, key, state, collection, rows, timers } = Object(record);
  checkObjectKey(key);
  if (typeof type !== "string") {
    throw invalidArgument(
      `the type of ${JSON.stringify(key)} is ${describeWithoutContent(type)}, expected the name given to defineObject`,
    );
  }
  if (isNonNullish(collection) || isNonNullish(rows)) return "rows";
  return Array.isArray(timers) && !isNonNullish(state) ? "timers" : "object";
}

/** Throws if the record has a field that the import would ignore, such as a misspelled `ifRevision`. */
export function checkRecordFields(record: ObjectRecord, kind: ImportRecordKind): void {
  const fields = IMPORT_RECORD_FIELDS[kind];
  for (const [name, value] of Object.entries(record)) {
    if (value === undefined || fields.includes(name)) continue;
    if (!Object.values(IMPORT_RECORD_FIELDS).some((known) => known.includes(name)))
      throw invalidArgument(`${JSON.stringify(name)} is unknown, expected ${fields.join(", ")}`);
    if (value !== null)
      throw invalidArgument(`${name} has no effect in a record with ${kind}: put it into the record with the state`);
  }
}

/** Names the object of a record by its type and key, such as `account "alice"`. */
export function formatObjectName({ type, key }: Pick<ObjectRecord, "type" | "key">): string {
  return `${type} ${JSON.stringify(key)}`;
}

/**
 * Divides rows or timers into pages. A page ends with the item that fills it, so `items` is read no further than the
 * pages that the caller takes.
 */
export function* splitIntoPages<T>(
  items: Iterable<T>,
  bytesOf: (item: T) => number,
  pageBytes = (): number => EXPORT_PAGE_LIMITS.bytes,
): Generator<T[]> {
  let page: T[] = [];
  let bytes = 0;
  for (const item of items) {
    page.push(item);
    bytes += bytesOf(item);
    if (bytes < pageBytes()) continue;
    yield page;
    page = [];
    bytes = 0;
  }
  if (page.length > 0) yield page;
}

/**
 * An object's record states how many of its rows or timers precede it in separate records. Throws if the import has
 * found a different number. `owner` names the collection or the object.
 */
export function checkSeparateCount(kind: "rows" | "timers", owner: string, given: unknown, found: number): void {
  const field = kind === "rows" ? "separateRows" : "separateTimers";
  const stated = checkWholeNumber(given, `${field} of ${owner}`);
  if (stated === found) return;
  const counts = `the export wrote ${stated} ${kind} of ${owner} in separate lines, but ${found} come before the object`;
  throw invalidArgument(`${counts}: keep all lines of an object in their order, or correct ${field} if this is meant`);
}

/** The error for rows or timers that are left at the end of the import, because no record of their object followed. */
export function orphanedRecordsError(kind: ImportRecordKind, what: string, place: string, hasCome: boolean): Error {
  const hint = hasCome ? ": move them before the record with its state" : "";
  return invalidArgument(`${place}: there are ${kind} of ${what}, but no record with its state after them${hint}`);
}

/** Prefixes the detail of an error with the record's location. */
export function withRecordLocation(error: unknown, place: string): unknown {
  if (!isOpError(error)) return error;
  const detail = errorDetailOf(error);
  return copyError(error, { detail: detail === "" ? place : `${place}: ${detail}` });
}
