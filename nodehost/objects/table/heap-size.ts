/**
 * Estimates the memory of a decoded value. The encoded size is a poor guide: `[1, 2]` takes 6 bytes when encoded, and
 * 184 in the heap. The numbers in this file are for V8 with 8-byte pointers, and disk-table.integration.test.ts
 * compares them with the heap.
 */
import { isBytes } from "../../../shared/kinds.js";
import {
  hasNullPrototype,
  isArrayIndexKey,
  isMap,
  isPlain,
  isSet,
  keysOf,
  type PlainObject,
} from "../../../shared/objects/value-kinds.js";
import { heapPageGapBytesPerValue, type MemoryUse } from "../../../shared/types/heap.js";

const WORD = 8;
/** Header of a string, a bigint or a backing store. */
const HEADER = 16;
/**
 * Estimated bytes for a number that is not a small integer. V8 usually boxes such a number in 16 bytes, but needs no
 * box in some arrays of numbers, so the estimate is a little lower.
 */
const BOX = 12;
const ARRAY = 32;
/** An array that grows reserves half its length again, plus this many elements. */
const SPARE_ELEMENTS = 16;
/**
 * The base size of an object in bytes, which includes space for `INLINE_FIELDS` fields. With more than `FAST_FIELDS`
 * fields, the object becomes a hash table.
 */
const OBJECT = 56;
const INLINE_FIELDS = 4;
const FAST_FIELDS = 19;
const HASH_TABLE = 64;
const HASH_ENTRY = 24;
/** The size of the hidden class that V8 creates for a property name that other objects do not have. */
const HIDDEN_CLASS = 120;
/**
 * V8 stores integer keys densely, as in an array, if the first key is below `DENSE_FIRST` and the last is below
 * `DENSE_LAST`. This holds even if there are very few keys.
 */
const DENSE_FIRST = 1_024;
const DENSE_LAST = 5_000;
const COLLECTION = 72;
const MAP_ENTRY = 28;
const SET_ENTRY = 20;
const BYTES = 200;
/** A Uint8Array that is longer than this keeps its bytes outside of the heap. */
const INNER_BYTES_MAX = 64;
const DATE = 112;
const KNOWN_NAMES_MAX = 4_096;
const KNOWN_NAME_CHARS_MAX = 64;
const TWO_BYTES = /[\u0100-\uffff]/;

/**
 * The running totals of one measurement. The heap bytes are not included, because the measuring functions return them.
 */
interface Tally {
  readonly names: Set<string>;
  gapBytes: number;
  outsideBytes: number;
}

/**
 * Estimates the memory that values keep alive, not counting the pointers to them. Each value must be a tree, as
 * `decodeValue` returns it.
 *
 * V8 stores a field name once for all objects that have the field, so each name counts only once. `names` remembers the
 * names that were counted, so pass the same set for values that are kept together. This function keeps the set small.
 */
export function estimateMemoryUse(values: readonly unknown[], names: Set<string>): MemoryUse {
  const tally = { names, gapBytes: 0, outsideBytes: 0 };
  const heapBytes = sumOf(values, tally);
  return { heapBytes, gapBytes: tally.gapBytes, outsideBytes: tally.outsideBytes };
}

function heapSizeOf(value: unknown, tally: Tally): number {
  switch (typeof value) {
    case "string":
      return inOnePiece(stringSize(value), tally);
    case "number":
      return (value | 0) === value ? 0 : BOX;
    case "bigint":
      return HEADER + WORD * Math.ceil(value.toString(16).length / 16);
    case "object":
      return value === null ? 0 : objectSize(value, tally);
    default:
      return 0;
  }
}

function inOnePiece(bytes: number, tally: Tally): number {
  tally.gapBytes += heapPageGapBytesPerValue(bytes);
  return bytes;
}

/** The heap bytes of a string's characters. V8 uses two bytes for each, unless all of them are in Latin-1. */
export function characterBytesOf(text: string): number {
  return TWO_BYTES.test(text) ? 2 * text.length : text.length;
}

function stringSize(text: string): number {
  return HEADER + WORD * Math.ceil(characterBytesOf(text) / WORD);
}

function objectSize(value: object, tally: Tally): number {
  if (Array.isArray(value)) return ARRAY + inOnePiece(elementsSize(value.length), tally) + sumOf(value, tally);
  if (isPlain(value)) return recordSize(value, tally);
  if (isBytes(value)) {
    if (value.length <= INNER_BYTES_MAX) return BYTES + value.length;
    tally.outsideBytes += value.length;
    return BYTES;
  }
  if (isSet(value)) return COLLECTION + SET_ENTRY * capacityFor(value.size) + sumOf(value, tally);
  if (!isMap(value)) return DATE;
  return COLLECTION + MAP_ENTRY * capacityFor(value.size) + sumOf(value.keys(), tally) + sumOf(value.values(), tally);
}

function sumOf(values: Iterable<unknown>, tally: Tally): number {
  let bytes = 0;
  for (const value of values) bytes += heapSizeOf(value, tally);
  return bytes;
}

function elementsSize(length: number): number {
  return length === 0 ? 0 : HEADER + WORD * (SPARE_ELEMENTS + length + (length >> 2));
}

function capacityFor(count: number): number {
  return count <= 4 ? 4 : 2 ** (32 - Math.clz32(count - 1));
}

function hashTableSize(count: number): number {
  return HASH_TABLE + HASH_ENTRY * capacityFor(count + (count >> 1));
}

function recordSize(record: PlainObject, tally: Tally): number {
  const { names } = tally;
  const keys = keysOf(record);
  // Integer keys come first, in rising order.
  let indexes = 0;
  while (indexes < keys.length && isArrayIndexKey(keys[indexes] ?? "")) indexes += 1;
  const fields = keys.length - indexes;
  const isHashed = fields > FAST_FIELDS || hasNullPrototype(record);
  let bytes = OBJECT;
  if (isHashed) bytes += hashTableSize(fields);
  else if (fields > INLINE_FIELDS) bytes += HEADER + WORD * (fields - INLINE_FIELDS + 1);
  if (indexes > 0) {
    const last = Number(keys[indexes - 1]);
    bytes += Number(keys[0]) < DENSE_FIRST && last < DENSE_LAST ? elementsSize(last + 1) : hashTableSize(indexes);
  }
  for (const [at, key] of keys.entries()) {
    bytes += heapSizeOf(record[key], tally);
    if (at < indexes || names.has(key)) continue;
    bytes += stringSize(key) + (isHashed ? WORD : HIDDEN_CLASS);
    if (names.size >= KNOWN_NAMES_MAX) names.clear();
    if (key.length <= KNOWN_NAME_CHARS_MAX) names.add(key);
  }
  return bytes;
}
