/**
 * An ordered table, in which the state machine of an object shard keeps values of one kind. Each key belongs to a named
 * prefix. The keys under one prefix are ordered as JavaScript compares strings. table.test.ts is the test suite of this
 * port.
 *
 * Invariant: values are never changed in place, so a view may share them with its table.
 */
import type { KeyRange } from "../../../shared/objects/order.js";

export interface Entry<Value> {
  readonly prefix: string;
  readonly key: string;
  readonly value: Value;
}

/** All entries of a table at one moment, in any order. */
export interface TableView<Value> extends Iterable<Entry<Value>> {
  readonly length: number;
  /** The same entries as `encode` gives them. Only a table that stores them like this has it. */
  encoded?(): Iterable<Entry<Uint8Array>>;
  /** Must be called once. */
  close(): void;
}

export interface Table<Value> {
  get(prefix: string, key: string): Value | undefined;
  /** Returns true if the key is new. */
  set(prefix: string, key: string, value: Value): boolean;
  /** Returns true if the key existed. */
  delete(prefix: string, key: string): boolean;
  /** The first `limit` keys of the range, in its direction. */
  keys(prefix: string, range: KeyRange, limit: number): string[];
  /** The number of keys under each prefix that has any. */
  counts(): Map<string, number>;
  /** Resolves when `get` of this key will not wait for the disk. Undefined if that is so already. */
  prefetch(prefix: string, key: string): Promise<void> | undefined;
  /** Later changes do not show in the view. */
  view(): TableView<Value>;
  /** The sum of the hashes of all entries at the time of the call, as a 32-bit integer. */
  hash(): Promise<number>;
}

/** Tells a table how to hash, encode and measure its values. */
export interface ValueKind<Value> {
  hash(prefix: string, key: string, value: Value): number;
  /** The bytes are valid until the next call. */
  encode(value: Value): Uint8Array;
  decode(prefix: string, key: string, bytes: Uint8Array): Value;
  /** Estimate of the encoded size, which grows when the value does. */
  sizeOf(value: Value): number;
  /** Set if `sizeOf` is the encoded size itself. */
  readonly isSizeExact?: true;
  /** Estimate of the memory of a decoded value. It may take as long as decoding does. */
  heapSizeOf(value: Value): number;
  /** The work of `hash` in bytes, for values whose hash is too costly to calculate at every change. */
  readonly hashCost?: (value: Value) => number;
}
