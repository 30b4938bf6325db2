/**
 * An ordered table, in which the state machine of an object shard keeps values of one kind. Each key belongs to a named
 * prefix. The keys under one prefix are ordered as JavaScript compares strings. table.integration.test.ts tests the
 * implementations of this interface.
 *
 * Invariant: values are never changed in place, so a point-in-time view of a table may share the table's values.
 */
import type { KeyRange } from "../../../shared/objects/order.js";
import type { ValueWriter } from "../../../shared/objects/value.js";
import type { StepScheduler } from "../../../shared/scheduling/sliced.js";
import type { MemoryUse } from "../../../shared/types/heap.js";

/** One value of a table, with its prefix and key. */
export interface TableEntry<Value> {
  readonly prefix: string;
  readonly key: string;
  readonly value: Value;
}

/**
 * A point-in-time view of a table's entries, in any order, with encoded values. Each value is valid only until the
 * iterator advances. A view can be read only once.
 */
export interface TableView extends Iterable<TableEntry<Uint8Array>> {
  readonly length: number;
  /**
   * Reads the view in bulk, which is faster than iterating. Each step writes some entries as `writeEntryFrame` does.
   * Between two steps, the caller may empty the writer.
   */
  writeFrames?(w: ValueWriter): Iterable<void>;
  /** Releases the view. Must be called exactly once. */
  close(): void;
}

/** An ordered key-value table, in memory or on disk, in which each key belongs to a named prefix. */
export interface Table<Value> {
  /** If set, `set` and `delete` call this first. */
  beforeChange: ((prefix: string, key: string) => void) | undefined;
  get(prefix: string, key: string): Value | undefined;
  /** Returns true if the key is new. */
  set(prefix: string, key: string, value: Value): boolean;
  /** Returns true if the key existed. */
  delete(prefix: string, key: string): boolean;
  /** Returns the first `limit` keys of the range, in descending order if `range.reverse` is set. */
  keys(prefix: string, range: KeyRange, limit: number): string[];
  /** The number of keys under each prefix that has any. */
  counts(): Map<string, number>;
  /**
   * Returns a promise that resolves once `get` can read this key without waiting for the disk. Returns undefined if the
   * key is probably in memory already.
   */
  prefetch(prefix: string, key: string): Promise<void> | undefined;
  /** Returns a point-in-time view of the table, which later changes do not affect. */
  view(): TableView;
  /** The sum of the hashes of all entries at the time of the call, as a 32-bit integer. */
  hash(nextStep?: StepScheduler): Promise<number>;
}

/** Tells a table how to hash, encode and measure its values. */
export interface ValueCodec<Value> {
  hash(prefix: string, key: string, value: Value): number;
  /** Encodes a value. The returned bytes are valid only until the next call. */
  encode(value: Value): Uint8Array;
  decode(prefix: string, key: string, bytes: Uint8Array): Value;
  /** Estimate of the encoded size, which grows when the value does. */
  sizeOf(value: Value): number;
  /** Estimate of the memory of a decoded value. It may take as long as decoding does. */
  memoryOf(value: Value): MemoryUse;
}

/** Writes an entry as the frame that an object has in a snapshot. */
export function writeEntryFrame(w: ValueWriter, { prefix, key, value }: TableEntry<Uint8Array>): void {
  const start = w.beginFrame();
  w.text(prefix).text(key).raw(value).endFrame(start);
}

/** Roughly estimates the heap that a value takes once decoded, for when `memoryOf` would cost too much. */
export function estimateDecodedHeapBytes(encodedBytes: number): number {
  return 4 * encodedBytes;
}

/** Converts bytes to a string with one character per byte, which costs less memory than an array. */
export function latin1Of(bytes: Uint8Array): string {
  return (Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)).toString(
    "latin1",
  );
}
