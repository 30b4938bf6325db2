/**
 * The encoding of one object, in its table and in a snapshot.
 *
 *   object      text type, text key, body
 *   body        varint revision, varint version, varint size, state; then refs, if the object has any
 *   refs        varint count, collections
 *               varint count, each the text of an index entry
 *               varint incarnation, left out if it is 0 and no base version follows
 *               varint base version, left out if it is 0
 *   collection  text name; varints `id`, `born`, `size` and `last` (see `CollectionMetadata`)
 */
import { crc32 } from "node:zlib";
import { MalformedError } from "../../../../shared/codec/bytes.js";
import { mix32 } from "../../../../shared/codec/mix.js";
import { isSurelyCanonicalState } from "../../../../shared/objects/canonical.js";
import {
  type PlainObjectOrArray,
  readStateRoot,
  skipStateRoot,
  ValueReader,
  ValueWriter,
} from "../../../../shared/objects/value.js";
import { estimateMemoryUse } from "../../table/heap-size.js";
import type { ObjectCodec } from "../../table/object-table.js";
import type { RawEntry } from "../../table/page.js";
import { latin1Of, type TableEntry, type ValueCodec } from "../../table/port.js";

/** A state up to this size stays encoded until it is used. A larger state gains little from staying encoded. */
const LAZY_BYTES_MAX = 4_096;

/**
 * An encoded state. Bytes are faster, but keep a whole chunk of Node's buffer pool alive. So an object that may stay in
 * memory has a string with one character per byte.
 */
export type EncodedState = Uint8Array | string;

type Content = PlainObjectOrArray | EncodedState;

type Head = Pick<StoredObject, "type" | "key" | "revision" | "version" | "size">;

/**
 * One object at one revision. Never changed, apart from the cached hash and the form of its state (encoded or decoded).
 *
 * This is a class, because V8 "pretenures" object literals: once most objects from one literal have survived a garbage
 * collection, V8 creates all later ones directly in the old generation. Loading many objects would trigger that. Each
 * revision would then keep its state alive until a full collection, even after a newer revision has replaced it.
 */
export class StoredObject {
  readonly type: string;
  readonly key: string;
  /** The decoded state. Until `state` is first read, this field may instead hold the encoded state. */
  content: Content;
  readonly revision: number;
  /** Version of the definition that wrote the state. */
  readonly version: number;
  /** Upper bound of the encoded state, in bytes. */
  readonly size: number;
  /**
   * References to the object's collections, index entries and incarnation. Undefined if the object has none of these,
   * which is always the case below feature level 3.
   */
  readonly refs: ObjectRowRefs | undefined;
  hash: number | undefined;

  constructor(head: Head, content: Content, refs?: ObjectRowRefs) {
    this.type = head.type;
    this.key = head.key;
    this.content = content;
    this.revision = head.revision;
    this.version = head.version;
    this.size = head.size;
    this.refs = refs;
  }

  get state(): PlainObjectOrArray {
    if (isEncoded(this.content)) this.content = readStateRoot(readerOf(this.content));
    return this.content;
  }
}

export function isEncoded(content: Content): content is EncodedState {
  return typeof content === "string" || content instanceof Uint8Array;
}

export function bytesOfState(encoded: EncodedState): Uint8Array {
  return typeof encoded === "string" ? Buffer.from(encoded, "latin1") : encoded;
}

function readerOf(encoded: EncodedState): ValueReader {
  return new ValueReader(bytesOfState(encoded));
}

/**
 * References to the rows that belong to an object. With them, a replica can remove those rows without running the
 * application's code.
 */
export interface ObjectRowRefs {
  readonly collections: readonly CollectionMetadata[];
  /**
   * The keys of the object's index entries. In the table of rows, each such key ends with the object's key. That suffix
   * is left out here.
   */
  readonly entries: readonly string[];
  /**
   * The id under which the object's timers, effects and replies are stored; 0 until it needs one. An object that is
   * removed and created again gets a new id, so it receives nothing that was meant for the removed object.
   */
  readonly incarnation: number;
  /**
   * The type version to assume for the object's rows and tasks that store no version themselves (see
   * `fallbackTypeVersionOf`). The value 0 stands for the object's current version. The field stays 0 until the object's
   * version changes at feature level 4 or later.
   */
  readonly baseVersion: number;
}

/** What an object stores about one of its collections. The rows themselves are in the table of rows. */
export interface CollectionMetadata {
  readonly name: string;
  /** The keys of the collection's rows begin with this id. `clear` assigns a new id. */
  readonly id: number;
  /** The log index of the collection's first change. */
  readonly born: number;
  /** Number of rows. */
  readonly size: number;
  /**
   * The highest number that was used as a key, rounded down, and at least 0. `append` continues above it. Keys above
   * `Number.MAX_SAFE_INTEGER` do not count.
   */
  readonly last: number;
}

/**
 * Returns the type version to assume if one of the object's rows or tasks stores no version itself. This is the version
 * that the object had when it got its first row or task, or when its shard reached feature level 4.
 */
export function fallbackTypeVersionOf(stored: StoredObject): number {
  return stored.refs?.baseVersion || stored.version;
}

export function collectionMetadataOf(stored: StoredObject | undefined, name: string): CollectionMetadata | undefined {
  return stored?.refs?.collections.find((head) => head.name === name);
}

export function writeObject(w: ValueWriter, stored: StoredObject): ValueWriter {
  return writeBody(w.text(stored.type).text(stored.key), stored);
}

function writeBody(w: ValueWriter, { revision, version, size, content, refs }: StoredObject): ValueWriter {
  w.varint(revision).varint(version).varint(size);
  if (typeof content === "string") w.rawLatin1(content);
  else if (isEncoded(content)) w.raw(content);
  else w.exact(content);
  if (refs === undefined) return w;
  w.varint(refs.collections.length);
  for (const head of refs.collections) {
    w.text(head.name).varint(head.id).varint(head.born).varint(head.size).varint(head.last);
  }
  w.varint(refs.entries.length);
  for (const entry of refs.entries) w.text(entry);
  if (refs.baseVersion !== 0) return w.varint(refs.incarnation).varint(refs.baseVersion);
  return refs.incarnation === 0 ? w : w.varint(refs.incarnation);
}

/**
 * Reads an object, which must be the rest of the input. `shared` interns the type name, so that objects share one
 * string.
 */
export function readObject(r: ValueReader, shared: (type: string) => string): StoredObject {
  return readBody(r, shared(r.text()), r.text());
}

/**
 * Validates the objects of a snapshot like `readObject`, but decodes neither their keys nor their states. Its fields
 * describe the object that was read last: `prefix` is its type, and `value` its encoded body. Consecutive objects share
 * one string for their type.
 */
export class EncodedObjectReader implements TableEntry<Uint8Array>, RawEntry {
  prefix = "";
  bytes: Buffer = Buffer.alloc(0);
  keyStart = 0;
  valueStart = 0;
  end = 0;
  /** The decoded object would take at least this much of the heap. */
  leastHeapBytes = 0;
  #r = new ValueReader(this.bytes);
  /** The offset of the key's length. */
  #keyAt = 0;
  /** Reading `buffer` is a call into the V8 runtime, which `subarray` would make for every object. */
  #memory = this.bytes.buffer;
  #memoryOffset = 0;

  /** Reads the object that lies in `bytes` from `start` to `end`. Throws MalformedError. */
  read(bytes: Buffer, start: number, end: number): this {
    if (bytes !== this.bytes) {
      this.bytes = bytes;
      this.#r = new ValueReader(bytes);
      this.#memory = bytes.buffer;
      this.#memoryOffset = bytes.byteOffset;
    }
    const r = this.#r;
    r.seek(start);
    if (!r.skips(this.prefix)) this.prefix = r.text();
    this.#keyAt = r.offset;
    this.keyStart = r.skipBlob();
    this.valueStart = r.offset;
    this.end = end;
    for (let numbers = 3; numbers > 0; numbers--) r.varint();
    const stateBytes = skipStateRoot(r);
    const refsBytes = end - r.offset;
    if (refsBytes < 0) throw new MalformedError("an object in a snapshot is longer than its frame");
    if (refsBytes > 0) {
      const refs = new ValueReader(bytes.subarray(r.offset, end));
      readObjectRowRefs(refs);
      refs.end();
    }
    this.leastHeapBytes = STORED_BYTES + stateBytes + refsBytes;
    return this;
  }

  get key(): string {
    this.#r.seek(this.#keyAt);
    return this.#r.text();
  }

  get value(): Uint8Array {
    return new Uint8Array(this.#memory, this.#memoryOffset + this.valueStart, this.end - this.valueStart);
  }
}

/** Hashes an object from the bytes that `writeObject` has written. */
export function hashOfObject(content: Uint8Array): number {
  return mix32(crc32(content));
}

/** If `shared` is given, it must be the input of `r`, and the object may keep a view of it. */
function readBody(r: ValueReader, type: string, key: string, shared?: Uint8Array): StoredObject {
  const head = { type, key, revision: r.varint(), version: r.varint(), size: r.varint() };
  const content = head.size <= LAZY_BYTES_MAX ? readEncodedState(r, shared) : readStateRoot(r);
  return new StoredObject(head, content, r.isAtEnd ? undefined : readObjectRowRefs(r));
}

/**
 * Returns a state from an import or a log entry as the `content` of a `StoredObject`, without decoding it. Returns
 * undefined if the caller must decode the state, because it is large, or may not be valid and canonical.
 */
export function encodedContentOf(state: Uint8Array): string | undefined {
  return state.length <= LAZY_BYTES_MAX && isSurelyCanonicalState(state) ? latin1Of(state) : undefined;
}

function readEncodedState(r: ValueReader, shared: Uint8Array | undefined): EncodedState {
  const start = r.offset;
  skipStateRoot(r);
  return shared?.subarray(start, r.offset) ?? r.latin1Since(start);
}

/** Reads an object's `ObjectRowRefs`, which must be the rest of the input. */
export function readObjectRowRefs(r: ValueReader): ObjectRowRefs {
  const [collections, entries] = [r.items(readHead), r.items(() => r.text())];
  return { collections, entries, incarnation: r.isAtEnd ? 0 : r.varint(), baseVersion: r.isAtEnd ? 0 : r.varint() };
}

function readHead(r: ValueReader): CollectionMetadata {
  return { name: r.text(), id: r.varint(), born: r.varint(), size: r.varint(), last: r.varint() };
}

/** The heap size of a `StoredObject` itself: three words of V8 header and eight fields, at 8 bytes each. */
const STORED_BYTES = 88;

/**
 * Returns the functions with which a table encodes, hashes and measures objects. A hash is calculated on demand, and at
 * most once per revision.
 */
export function createObjectCodec(): ObjectCodec<StoredObject> {
  const [w, name] = [new ValueWriter(), new ValueWriter()];
  const names = new Set<string>();
  return {
    hash: (_type, _key, stored) => (stored.hash ??= hashOfObject(writeObject(w.begin("state"), stored).since(0))),
    hashEncoded: (type, key, body) => mix32(crc32(body, crc32(name.begin("key").text(type).text(key).since(0)))),
    encode: (stored) => writeBody(w.begin("state"), stored).since(0),
    decode: (type, key, bytes, mayKeep) => readBody(new ValueReader(bytes), type, key, mayKeep && bytes),
    sizeOf: ({ size, refs }) => size + (refs?.entries.reduce((sum, { length }) => sum + length, 0) ?? 0),
    leastHeapOf: ({ content }) => (isEncoded(content) ? STORED_BYTES + skipStateRoot(readerOf(content)) : 0),
    // Destructuring `state` decodes it, which is intended. Otherwise the state would be decoded on its first use, and
    // the object would become larger than the cache has counted.
    memoryOf({ key, state, refs }) {
      const { heapBytes, gapBytes, outsideBytes } = estimateMemoryUse([key, state, refs], names);
      return { heapBytes: STORED_BYTES + heapBytes, gapBytes, outsideBytes };
    },
  };
}

/**
 * The functions with which a table encodes, hashes and measures rows. A row's value is a string with one character per
 * byte, because a string costs less memory than an array.
 */
export const ROW_CODEC: ValueCodec<string> = {
  hash: (prefix, key, value) => mix32(crc32(value, crc32(`${prefix} ${key.length} ${key}`))),
  encode: bytesOfRow,
  decode: (_prefix, _key, bytes) => latin1Of(bytes),
  sizeOf: ({ length }) => length,
  memoryOf: ({ length }) => ({ heapBytes: length, gapBytes: 0, outsideBytes: 0 }),
};

export { latin1Of };

/** Converts a row's value, a string with one character per byte, to bytes. */
export function bytesOfRow(value: string): Uint8Array {
  return Buffer.from(value, "latin1");
}

/**
 * Marks a row that stores the type version that wrote it. Such a row begins with this character, the version in decimal
 * digits, and a space. No encoded value begins like that.
 *
 * Most rows store no version, because they have their object's base version (`fallbackTypeVersionOf`). From feature
 * level 4 on, a row with any other version gets the mark.
 */
const MARK = "\u00ff";

/** Prefixes a row with the version that wrote it, unless the row already has a version. */
export function withRowVersion(row: string, version: number): string {
  return row.startsWith(MARK) ? row : `${MARK}${version} ${row}`;
}

/** Returns the encoded value of a stored row, without its version prefix. */
export function valueOfRow(row: string): string {
  return row.startsWith(MARK) ? row.slice(row.indexOf(" ") + 1) : row;
}

export function versionOfRow(row: string, baseVersion: number): number {
  return row.startsWith(MARK) ? Number.parseInt(row.slice(1), 10) : baseVersion;
}
