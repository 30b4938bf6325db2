/**
 * Declares a stored record once, and derives its type, its writer and its reader from that declaration:
 *
 *   export const Lease = record({ hostId: text, untilMs: u64, shardIds: list(u64) });
 *   export type Lease = Infer<typeof Lease>;
 *
 * Invariant: fields are stored in the order of their declaration, without names or tags. Adding, removing or moving a
 * field therefore changes the format. Formats on hot paths, such as Raft messages, use ByteWriter and ByteReader directly.
 */
import { type ByteReader, type ByteWriter, MalformedError } from "./bytes.js";

/** The encoding of one type. `version` is the version of the surrounding format. */
export interface Codec<T> {
  write(w: ByteWriter, value: T, version: number): void;
  /** Throws only MalformedError. */
  read(r: ByteReader, version: number): T;
}

/** The type that a codec encodes. */
export type Infer<C extends Codec<unknown>> = ReturnType<C["read"]>;

/** Maximum length of every list. */
export const LIST_ITEMS_MAX = 4096;

export const u32: Codec<number> = { write: (w, value) => w.u32(value), read: (r) => r.u32() };
export const u64: Codec<number> = { write: (w, value) => w.u64(value), read: (r) => r.u64() };
export const bool: Codec<boolean> = { write: (w, value) => w.u8(value ? 1 : 0), read: (r) => r.bool() };
export const text: Codec<string> = { write: (w, value) => w.text(value), read: (r) => r.text() };

/** A value that takes no bytes. */
export function constant<const T>(value: T): Codec<T> {
  return { write: () => {}, read: () => value };
}

/** One of `words`, stored as its index in one byte. New words must be appended. */
export function oneOf<const T extends string>(words: readonly T[]): Codec<T> {
  return {
    write: (w, word) => w.u8(words.indexOf(word)),
    read(r) {
      const at = r.u8();
      const word = words[at];
      if (word === undefined) throw new MalformedError(`word ${at} of ${words.length}`);
      return word;
    },
  };
}

/** The number of items as a u32, and then the items. */
export function list<T>(item: Codec<T>): Codec<readonly T[]> {
  return {
    write(w, items, version) {
      w.u32(items.length);
      for (const one of items) item.write(w, one, version);
    },
    read(r, version) {
      const count = r.u32();
      if (count > LIST_ITEMS_MAX) throw new MalformedError(`list of ${count} items, at most ${LIST_ITEMS_MAX}`);
      const items: T[] = [];
      for (let i = 0; i < count; i++) items.push(item.read(r, version));
      return items;
    },
  };
}

/** A key and its value, for the entries of a map. */
export function pair<K, V>(key: Codec<K>, value: Codec<V>): Codec<readonly [K, V]> {
  return {
    write(w, entry, version) {
      key.write(w, entry[0], version);
      value.write(w, entry[1], version);
    },
    read: (r, version) => [key.read(r, version), value.read(r, version)],
  };
}

/** One byte that says whether there is a value, and then the value. */
export function orUndefined<T>(codec: Codec<T>): Codec<T | undefined> {
  return {
    write(w, value, version) {
      w.u8(value === undefined ? 0 : 1);
      if (value !== undefined) codec.write(w, value, version);
    },
    read: (r, version) => (r.bool() ? codec.read(r, version) : undefined),
  };
}

/** A type that is stored in the form of another one. */
export function converted<Stored, T>(
  codec: Codec<Stored>,
  decode: (stored: Stored) => T,
  encode: (value: T) => Stored,
): Codec<T> {
  return {
    write: (w, value, version) => codec.write(w, encode(value), version),
    read: (r, version) => decode(codec.read(r, version)),
  };
}

/** An optional field of a record. If it is read as undefined, the record does not get the key. */
export interface Optional<T> extends Codec<T | undefined> {
  readonly isOptional: true;
}

export function optional<T>(codec: Codec<T | undefined>): Optional<T> {
  return { ...codec, isOptional: true };
}

/** An optional field that a later version of the format has added. The writer must choose that version if the field is set. */
export function sinceVersion<T>(first: number, codec: Codec<T>): Optional<T> {
  return optional({
    write: (w, value, version) => value !== undefined && codec.write(w, value, version),
    read: (r, version) => (version >= first ? codec.read(r, version) : undefined),
  });
}

/** An optional field that is not among the record's bytes, because it is stored elsewhere. */
export function storedApart<T>(): Optional<T> {
  return optional<T>(constant(undefined));
}

/** Codecs by name: the fields of a record, or the kinds of a union. */
type Codecs = Readonly<Record<string, Codec<unknown>>>;

type RecordOf<F extends Codecs> = {
  readonly [K in keyof F as F[K] extends Optional<unknown> ? never : K]: Infer<F[K]>;
} & {
  readonly [K in keyof F as F[K] extends Optional<unknown> ? K : never]?: F[K] extends Optional<infer T> ? T : never;
};

export interface RecordCodec<F extends Codecs> extends Codec<RecordOf<F>> {
  /** Lets another record extend this one: `record({ ...Lease.fields, reason: text })`. */
  readonly fields: F;
}

/** The fields, one after the other. */
export function record<F extends Codecs>(fields: F): RecordCodec<F> {
  const entries = Object.entries(fields).map(([key, codec]) => ({ key, codec, isOptional: "isOptional" in codec }));
  return {
    fields,
    write(w, value: Readonly<Record<string, unknown>>, version) {
      for (const { key, codec } of entries) codec.write(w, value[key], version);
    },
    read(r, version) {
      const value: Record<string, unknown> = {};
      for (const { key, codec, isOptional } of entries) {
        const field = codec.read(r, version);
        if (field !== undefined || !isOptional) value[key] = field;
      }
      return value as RecordOf<F>;
    },
  };
}

/** The union of the records in a table. Each has its key in the table as the field `kind`. */
export type InferKinds<Table extends Codecs> = {
  [K in keyof Table]: { readonly kind: K } & Infer<Table[K]>;
}[keyof Table];

/** True if the table declares the value's kind. */
export function isKindOf<Table extends Codecs>(
  table: Table,
  value: { readonly kind: PropertyKey },
): value is InferKinds<Table> {
  return Object.hasOwn(table, value.kind);
}
