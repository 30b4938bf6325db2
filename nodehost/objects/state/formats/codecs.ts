/**
 * Declares a stored record of an object shard once, and derives its type, its writer and its reader:
 *
 *   export const Lease = record({ id: text, untilMs: varint, shardIds: list(varint) });
 *   export type Lease = Infer<typeof Lease>;
 *
 * This is the counterpart of shared/codec/record.ts for ValueWriter and ValueReader, which encode numbers and lengths as
 * varints. Outcomes and other formats on hot paths use those classes directly.
 *
 * Invariant: fields are stored in the order of their declaration, without names or tags. Adding, removing or moving a
 * field therefore changes the format.
 */
import type { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";

/** The encoding of one type. */
export interface ValueCodec<T> {
  write(w: ValueWriter, value: T): ValueWriter;
  /** Throws only MalformedError. */
  read(r: ValueReader): T;
}

/** The type that a codec encodes. */
export type Infer<C extends ValueCodec<unknown>> = ReturnType<C["read"]>;

export const u8: ValueCodec<number> = { write: (w, value) => w.u8(value), read: (r) => r.u8() };
export const varint: ValueCodec<number> = { write: (w, value) => w.varint(value), read: (r) => r.varint() };
export const bool: ValueCodec<boolean> = { write: (w, value) => w.u8(Number(value)), read: (r) => r.u8() === 1 };
export const text: ValueCodec<string> = { write: (w, value) => w.text(value), read: (r) => r.text() };
/** The bytes that are read are a view into the input. */
export const blob: ValueCodec<Uint8Array> = { write: (w, value) => w.blob(value), read: (r) => r.blob() };
export const texts = list(text);

/** The number of items as a varint, and then the items. */
export function list<T>(item: ValueCodec<T>): ValueCodec<readonly T[]> {
  return {
    write(w, items) {
      w.varint(items.length);
      for (const one of items) item.write(w, one);
      return w;
    },
    read: (r) => r.items(item.read),
  };
}

/** The number of entries as a varint, and then each key with its value. */
export function map<K, V>(key: ValueCodec<K>, value: ValueCodec<V>): ValueCodec<ReadonlyMap<K, V>> {
  return {
    write(w, entries) {
      w.varint(entries.size);
      for (const entry of entries) value.write(key.write(w, entry[0]), entry[1]);
      return w;
    },
    read: (r) => new Map(r.items(() => [key.read(r), value.read(r)])),
  };
}

/** One byte that says whether there is a value, and then the value. */
export function orUndefined<T>(codec: ValueCodec<T>): ValueCodec<T | undefined> {
  return {
    write: (w, value) => (value === undefined ? w.u8(0) : codec.write(w.u8(1), value)),
    read: (r) => (r.u8() === 1 ? codec.read(r) : undefined),
  };
}

/** The fields, one after the other. */
export function record<T extends object>(fields: { [K in keyof T]: ValueCodec<T[K]> }): ValueCodec<Readonly<T>> {
  const keys = Object.keys(fields) as (keyof T)[];
  return {
    write(w, value) {
      for (const key of keys) fields[key].write(w, value[key]);
      return w;
    },
    read(r) {
      const value = {} as T;
      for (const key of keys) value[key] = fields[key].read(r);
      return value;
    },
  };
}
