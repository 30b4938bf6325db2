/**
 * Encodes the values of replicated objects as bytes: states, arguments, answers, and the data of refusals. Equal values
 * give equal bytes, so replicas can be compared. Values are trees: a part that occurs twice is written twice.
 *
 * A value is a u8 tag (`ValueTag`), followed by content that depends on the tag:
 *
 *   number      f64
 *   integer     varint of its magnitude
 *   text        varint length, UTF-8
 *   text16      varint length, UTF-16; used for text with half of a surrogate pair
 *   bytes       varint length, bytes; the length of a Buffer is padded (see below)
 *   bigint      its hexadecimal digits, as text
 *   array, set  varint count, then the values
 *   object      varint count, then for each property its name (text without a tag) and its value
 *   dictionary  the same content as an object; a dictionary is an object without a prototype
 *   map         varint count, then for each entry its key and its value
 *   hole        no content; occurs only as an element of an array
 *   date        its milliseconds since 1970, as an integer with its own tag
 *
 * Dictionaries and holes are written only with the option `exact`. Otherwise a dictionary is written as an object, and
 * a hole as undefined.
 *
 * The varint of a Buffer's length ends with a needless zero byte: 0x82 0x00 instead of 0x02. A reader that knows no
 * Buffer, such as a browser or version 0.11, reads the same length and returns a Uint8Array. So one encoded answer
 * serves all clients, which a tag of its own would not.
 */
import { isAscii } from "node:buffer";
import { MalformedError } from "../codec/bytes.js";
import { EMPTY_LIST } from "../collections/lazy-list.js";
import type { OpError } from "../errors.js";
import { invalidArgument } from "../input/arguments.js";
import { isBytes } from "../kinds.js";
import {
  epochMsOfDate,
  findEncodingLoss,
  formatPropertyPath,
  hasNullPrototype,
  isDate,
  isMap,
  isPlain,
  isSet,
  keysOf,
  type PlainObject,
  type PlainObjectOrArray,
} from "./value-kinds.js";

export { isPlain, type PlainObject, type PlainObjectOrArray };

/** The first byte of an encoded value, which tells its kind. */
export const ValueTag = {
  Undefined: 0,
  Null: 1,
  False: 2,
  True: 3,
  Number: 4,
  Integer: 5,
  NegativeInteger: 6,
  Text: 7,
  Text16: 8,
  Bytes: 9,
  BigInt: 10,
  NegativeBigInt: 11,
  Array: 12,
  Object: 13,
  Map: 14,
  Set: 15,
  Dictionary: 16,
  Hole: 17,
  Date: 18,
} as const;

/** Maximum nesting of a value. It also stops the encoding of a cyclic value. */
export const VALUE_DEPTH_MAX = 100;
/** Up to this length, a JavaScript loop writes a string faster than a native call does. */
const SHORT_TEXT = 40;
/** Up to this length, JavaScript code reads a string faster than a native call does. */
const SHORT_READ = 8;
/** Up to this length, a JavaScript loop copies bytes faster than a native call does. */
const SHORT_COPY = 32;
/** Up to this length, a JavaScript loop compares bytes faster than a native call does. */
const SHORT_COMPARE = 128;
/**
 * The default initial size of a writer's buffer. Small buffers come from Node's buffer pool, and a larger initial size
 * would use up that pool sooner.
 */
const FIRST_BYTES = 256;
/** The initial buffer size that `encodeWith` uses. It is smaller than the default, because most arguments are small. */
const SMALL_BYTES = 64;

/** Minimum heap sizes in V8, in bytes: of a string's header, of an object or array, and of each of its elements. */
const MIN_HEAP_BYTES = { header: 16, container: 24, part: 8 };

/**
 * Maximum size of an encoded value, far above all size limits of objects. It stops the encoding of a huge sparse array,
 * or of a value that references the same parts many times.
 */
const VALUE_BYTES_MAX = 64 * 1024 * 1024;
const ALLOWED =
  "use plain objects, arrays, strings, finite numbers, booleans, null, bigint, Date, Uint8Array, Map or Set";

/** How a value is written. */
export interface ValueEncoding {
  /** If true, objects without a prototype (dictionaries) and holes in arrays are preserved. */
  readonly exact: boolean;
  /**
   * Decides what happens if the encoding would lose a part of a value, such as a getter. If true, the value is
   * rejected. If false, such parts are omitted, except that an enumerable getter is stored as its current value. This
   * option does not apply to the parts that `exact` covers.
   */
  readonly strict: boolean;
  /**
   * Unwraps the proxies of a state that a command or query is using. `contentOf` returns the current content of an
   * object. Calling it is faster than reading the object through its proxy.
   */
  readonly draft: { contentOf(value: object): object } | undefined;
}

/** The encoding for arguments, answers and messages. */
export const PORTABLE_ENCODING: ValueEncoding = { exact: false, strict: false, draft: undefined };
/** The encoding for stored states. */
export const EXACT_ENCODING: ValueEncoding = { exact: true, strict: false, draft: undefined };

/**
 * Encodes a state, an argument or an answer in the binary format of objects. `what` names the value in error messages.
 * Throws DL_ERR_INVALID_ARGUMENT with the path of a part that cannot be stored.
 */
export function encodeValue(value: unknown, what: string): Uint8Array {
  return encodeWith(value, what, PORTABLE_ENCODING);
}

/** Like `encodeValue`, with a given encoding. */
export function encodeWith(value: unknown, what: string, encoding: ValueEncoding): Uint8Array {
  return new ValueWriter(VALUE_BYTES_MAX, SMALL_BYTES).begin(what, encoding).value(value).finish();
}

/**
 * Returns a deep copy of a state or of a part of it. Use it instead of `structuredClone`, which fails because the state
 * consists of proxies and views. Throws DL_ERR_INVALID_ARGUMENT for values that a state cannot contain.
 */
export function copyValue<Value>(value: Value): Value {
  return decodeValue(encodeWith(value, "the value to copy", EXACT_ENCODING)) as Value;
}

/** Decodes what `encodeValue` has encoded. Throws MalformedError for other bytes. */
export function decodeValue(bytes: Uint8Array): unknown {
  const reader = new ValueReader(bytes);
  const value = reader.value();
  reader.end();
  return value;
}

/**
 * Throws DL_ERR_INVALID_ARGUMENT unless the value can be the root of a state: a plain object or an array. Its nested
 * parts are checked later, when it is encoded.
 */
export function checkStateRoot(state: unknown, what: string): PlainObjectOrArray {
  if (isPlain(state) || Array.isArray(state)) return state;
  throw invalidArgument(`${what} must be a plain object or an array`);
}

/** Reads a state. Throws MalformedError. */
export function readStateRoot(reader: ValueReader): PlainObjectOrArray {
  const value = reader.value();
  if (isPlain(value) || Array.isArray(value)) return value;
  throw new MalformedError("a state is not a plain object or an array");
}

/**
 * Like `readStateRoot`, but skips the state instead of building it. Returns a lower bound for its heap size when decoded.
 */
export function skipStateRoot(reader: ValueReader): number {
  const start = reader.offset;
  const tag = reader.u8();
  if (tag !== ValueTag.Object && tag !== ValueTag.Dictionary && tag !== ValueTag.Array)
    throw new MalformedError("a state is not a plain object or an array");
  reader.seek(start);
  return reader.skipValue();
}

/** Encodes the values of objects, and the varints, strings and byte arrays around them, into a growing buffer. */
export class ValueWriter {
  #bytes: Buffer;
  #length = 0;
  #depth = 0;
  #what = "";
  #encoding = PORTABLE_ENCODING;
  readonly #bytesMax: number;
  /** The keys that lead from the outermost value to the value being written. */
  readonly #path: unknown[] = new Array(2);
  /** The containers that the keys in `#path` belong to. */
  readonly #owners: object[] = new Array(2);

  /** Writing throws DL_ERR_INVALID_ARGUMENT instead of growing beyond `bytesMax`. */
  constructor(bytesMax = Number.POSITIVE_INFINITY, firstBytes = FIRST_BYTES) {
    this.#bytes = Buffer.allocUnsafe(firstBytes);
    this.#bytesMax = bytesMax;
  }

  /** Starts a new value. `what` names the value in error messages. */
  begin(what: string, encoding = PORTABLE_ENCODING): this {
    this.#what = what;
    this.#encoding = encoding;
    this.#length = 0;
    this.#depth = 0;
    return this;
  }

  /** The name that `begin` gave the value. */
  get what(): string {
    return this.#what;
  }

  get length(): number {
    return this.#length;
  }

  /** Removes everything after the first `length` bytes. */
  cut(length: number): void {
    this.#length = length;
  }

  /** Returns a view of the bytes written from the offset `start` on. The view is valid until the next write. */
  since(start: number): Uint8Array {
    return this.#bytes.subarray(start, this.#length);
  }

  /** True if exactly these bytes were written. */
  equals(other: Uint8Array): boolean {
    const [bytes, length] = [this.#bytes, this.#length];
    if (other.length !== length) return false;
    if (length > SHORT_COMPARE) return bytes.compare(other, 0, length, 0, length) === 0;
    for (let i = 0; i < length; i++) if (bytes[i] !== other[i]) return false;
    return true;
  }

  /** Everything written. The writer must not be used again. */
  finish(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** A copy of everything written, so that the writer can begin again. */
  take(): Uint8Array {
    const length = this.#length;
    const written = this.#bytes;
    const bytes = Buffer.allocUnsafe(length);
    if (length > SHORT_COPY) written.copy(bytes, 0, 0, length);
    else for (let i = 0; i < length; i++) bytes[i] = written[i] as number;
    return bytes;
  }

  /**
   * Reserves four bytes for a length prefix, and returns the offset to pass to `endFrame`, which fills in the length.
   */
  beginFrame(): number {
    this.#reserve(4);
    this.#length += 4;
    return this.#length;
  }

  endFrame(start: number): void {
    this.#bytes.writeUInt32LE(this.#length - start, start - 4);
  }

  /** Enters an object or array. Throws if it is nested deeper than `VALUE_DEPTH_MAX`. */
  enter(owner: object): void {
    if (this.#depth === VALUE_DEPTH_MAX) throw this.#refusal(`is nested deeper than ${VALUE_DEPTH_MAX} levels`);
    this.#owners[this.#depth] = owner;
    this.#depth += 1;
  }

  leave(): void {
    this.#depth -= 1;
  }

  /** Records the key of the part that is written next, so that an error message can show its path. */
  at(key: unknown): this {
    this.#path[this.#depth] = key;
    return this;
  }

  #reserve(extra: number): void {
    if (this.#length + extra > this.#bytes.length) this.#grow(this.#length + extra);
  }

  #grow(need: number): void {
    if (need > this.#bytesMax) throw this.#refusal(`makes the value larger than ${this.#bytesMax} bytes`);
    const next = Buffer.allocUnsafe(Math.max(need, this.#bytes.length * 2));
    this.#bytes.copy(next, 0, 0, this.#length);
    this.#bytes = next;
  }

  u8(value: number): this {
    this.#reserve(1);
    this.#bytes[this.#length++] = value;
    return this;
  }

  /** Writes a safe unsigned integer with seven bits per byte, starting with the lowest bits. */
  varint(value: number): this {
    this.#reserve(8);
    const bytes = this.#bytes;
    let at = this.#length;
    let rest = value;
    // This first loop handles values beyond 31 bits. `&` works for them too: it takes the lowest bits of any safe
    // integer, and costs far less than the remainder of a floating-point division.
    for (; rest > 0x7fff_ffff; rest = Math.floor(rest / 0x80)) bytes[at++] = (rest & 0x7f) | 0x80;
    for (; rest > 0x7f; rest >>>= 7) bytes[at++] = (rest & 0x7f) | 0x80;
    bytes[at] = rest;
    this.#length = at + 1;
    return this;
  }

  blob(value: Uint8Array): this {
    this.varint(value.length).#reserve(value.length);
    this.#put(value);
    return this;
  }

  /** Writes bytes without a length prefix. */
  raw(value: Uint8Array): this {
    this.#reserve(value.length);
    this.#put(value);
    return this;
  }

  /** Like `raw` of `bytes.subarray(from, to)`, without creating that view. */
  rawRange(bytes: Uint8Array, from: number, to: number): this {
    this.#reserve(to - from);
    const [target, shift] = [this.#bytes, this.#length - from];
    if (to - from > SHORT_COPY) target.copy.call(bytes, target, this.#length, from, to);
    else for (let i = from; i < to; i++) target[shift + i] = bytes[i] as number;
    this.#length = shift + to;
    return this;
  }

  /** Writes bytes without a length prefix. They are given as a string of characters up to U+00FF. */
  rawLatin1(value: string): this {
    this.#reserve(value.length);
    this.#length += this.#bytes.write(value, this.#length, "latin1");
    return this;
  }

  #put(value: Uint8Array): void {
    const { length } = value;
    const bytes = this.#bytes;
    const at = this.#length;
    if (length > SHORT_COPY) bytes.set(value, at);
    else for (let i = 0; i < length; i++) bytes[at + i] = value[i] as number;
    this.#length = at + length;
  }

  /** Writes the pieces as one byte array: their total length, and then their bytes. */
  blobs(pieces: readonly Uint8Array[]): this {
    let length = 0;
    for (const piece of pieces) length += piece.length;
    this.varint(length).#reserve(length);
    for (const piece of pieces) this.#put(piece);
    return this;
  }

  /** Writes a string as its length and its UTF-8. The string must not contain half of a surrogate pair. */
  text(value: string): this {
    if (value.length <= SHORT_TEXT && this.#ascii(value)) return this;
    const length = Buffer.byteLength(value);
    this.varint(length).#reserve(length);
    this.#length += this.#bytes.write(value, this.#length);
    return this;
  }

  #ascii(value: string): boolean {
    this.#reserve(value.length + 1);
    const bytes = this.#bytes;
    const at = this.#length;
    for (let i = 0; i < value.length; i++) {
      const code = value.charCodeAt(i);
      if (code > 0x7f) return false;
      bytes[at + 1 + i] = code;
    }
    bytes[at] = value.length;
    this.#length = at + 1 + value.length;
    return true;
  }

  /** Writes a stored state in the `EXACT_ENCODING`, whichever encoding the writer uses for other values. */
  exact(state: PlainObjectOrArray): this {
    const encoding = this.#encoding;
    this.#encoding = EXACT_ENCODING;
    this.value(state);
    this.#encoding = encoding;
    return this;
  }

  /** Writes one element of an array, or the tag for a hole. */
  element(list: readonly unknown[], index: number): this {
    const value = list[index];
    const isHole = value === undefined && this.#encoding.exact && !(index in list);
    return isHole ? this.u8(ValueTag.Hole) : this.at(index).value(value);
  }

  value(value: unknown): this {
    switch (typeof value) {
      case "undefined":
        return this.u8(ValueTag.Undefined);
      case "boolean":
        return this.u8(value ? ValueTag.True : ValueTag.False);
      case "number":
        return this.#number(value);
      case "string":
        if (value.isWellFormed()) return this.u8(ValueTag.Text).text(value);
        return this.u8(ValueTag.Text16).blob(Buffer.from(value, "utf16le"));
      case "bigint":
        return value < 0n
          ? this.u8(ValueTag.NegativeBigInt).text((-value).toString(16))
          : this.u8(ValueTag.BigInt).text(value.toString(16));
      case "object":
        return value === null ? this.u8(ValueTag.Null) : this.#object(value);
      default:
        throw this.#refusal(`is a ${typeof value}: ${ALLOWED}`);
    }
  }

  #number(value: number): this {
    if (Number.isSafeInteger(value) && !Object.is(value, -0)) {
      return value < 0 ? this.u8(ValueTag.NegativeInteger).varint(-value) : this.u8(ValueTag.Integer).varint(value);
    }
    if (!Number.isFinite(value)) throw this.#refusal(`is ${value}: ${ALLOWED}`);
    this.u8(ValueTag.Number).#reserve(8);
    this.#length = this.#bytes.writeDoubleLE(value, this.#length);
    return this;
  }

  #object(given: object): this {
    const { strict, draft } = this.#encoding;
    const value = draft === undefined ? given : draft.contentOf(given);
    if (strict) this.checkWhole(value);
    if (Array.isArray(value)) this.#array(value);
    else if (isPlain(value)) this.#record(value);
    else if (isBytes(value)) this.#byteArray(value);
    else if (isMap(value)) this.#map(value);
    else if (isSet(value)) this.#set(value);
    else if (isDate(value)) this.#date(epochMsOfDate(value));
    else throw this.#refusal(`is a ${value.constructor?.name ?? "special object"}: ${ALLOWED}`);
    return this;
  }

  #byteArray(value: Uint8Array): void {
    this.u8(ValueTag.Bytes).varint(value.length);
    if (Buffer.isBuffer(value)) {
      this.#length -= 1;
      this.u8((this.#bytes[this.#length] as number) | 0x80).u8(0);
    }
    this.raw(value);
  }

  #date(timeMs: number): void {
    if (Number.isNaN(timeMs)) throw this.#refusal("is an invalid Date: use a valid one, or null");
    this.u8(ValueTag.Date).#number(timeMs);
  }

  /** Throws if encoding `value`, which is about to be written, would lose part of it, such as a getter. */
  checkWhole(value: object): void {
    const loss = findEncodingLoss(value);
    if (loss !== undefined) throw this.#refusal(loss.reason, loss.key);
  }

  #array(list: readonly unknown[]): void {
    const { length } = list;
    this.u8(ValueTag.Array).varint(length).#reserve(length);
    this.enter(list);
    for (let index = 0; index < length; index++) this.element(list, index);
    this.leave();
  }

  #set(values: ReadonlySet<unknown>): void {
    this.u8(ValueTag.Set).varint(values.size).enter(values);
    let index = 0;
    for (const value of values) {
      this.at(index).value(value);
      index += 1;
    }
    this.leave();
  }

  #record(value: PlainObject): void {
    const keys = keysOf(value);
    const tag = this.#encoding.exact && hasNullPrototype(value) ? ValueTag.Dictionary : ValueTag.Object;
    this.u8(tag).varint(keys.length).enter(value);
    for (const key of keys) this.at(key).key(key).value(value[key]);
    this.leave();
  }

  /** Writes the name of a property. */
  key(key: string): this {
    if (key === "__proto__") throw this.#refusal("is a reserved name");
    if (!key.isWellFormed()) throw this.#refusal("has half of a surrogate pair in its name");
    return this.text(key);
  }

  #map(value: ReadonlyMap<unknown, unknown>): void {
    this.u8(ValueTag.Map).varint(value.size).enter(value);
    for (const [key, item] of value) this.at(key).value(key).value(item);
    this.leave();
  }

  /**
   * Builds the error for a part that cannot be encoded. It checks for a cycle first, because encoding a cycle fails as
   * "too deep" or "too large", which would hide the real cause.
   */
  #refusal(reason: string, key?: string | symbol): OpError {
    const path = this.#path.slice(1, this.#depth + 1);
    const owners = this.#owners.slice(0, this.#depth);
    const cycle = owners.findIndex((owner, depth) => owners.indexOf(owner) < depth);
    const place = formatPropertyPath(cycle !== -1 ? path.slice(0, cycle) : key === undefined ? path : [...path, key]);
    const text = cycle === -1 ? reason : "refers to a value that contains it, which is a cycle: store an id instead";
    // `#what` is followed by the path. If `#what` ends in "state", the two read as code: "state.items[2]". If it ends
    // in a method's name, the path would look like part of that name, so ": the value at " separates them.
    const gap = place === "" || this.#what.endsWith("state") ? "" : ": the value at ";
    return invalidArgument(`${this.#what}${gap}${place} ${text}`);
  }
}

/**
 * A cache of recently decoded property names, indexed by a hash of their length and their first and last byte. Most
 * objects of a type have the same names. Reusing the strings is faster, because V8 must look up each new string in its
 * string table before it can use it as a property name.
 */
const RECENT_KEYS: string[] = new Array(1024).fill("");

/** Decodes, in order, what a ValueWriter wrote. Throws MalformedError for invalid bytes. */
export class ValueReader {
  readonly #bytes: Buffer;
  #at = 0;
  #depth = 0;
  /** If false, a Buffer is read as a Uint8Array, as version 0.11 reads it. */
  keepsBuffers = true;

  constructor(bytes: Uint8Array) {
    this.#bytes = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  get offset(): number {
    return this.#at;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  seek(offset: number): void {
    if (offset > this.#bytes.length) throw new MalformedError(`offset ${offset} of a value is after its end`);
    this.#at = offset;
  }

  #take(count: number): number {
    const at = this.#at;
    if (count > this.#bytes.length - at) throw new MalformedError(`need ${count} bytes at ${at} of a value`);
    this.#at = at + count;
    return at;
  }

  u8(): number {
    const byte = this.#bytes[this.#at];
    if (byte === undefined) throw new MalformedError(`need 1 byte at ${this.#at} of a value`);
    this.#at += 1;
    return byte;
  }

  varint(): number {
    const byte = this.u8();
    return byte < 0x80 ? byte : this.#longVarint(byte & 0x7f);
  }

  #longVarint(lowest: number): number {
    let value = lowest;
    let scale = 0x80;
    let byte: number;
    do {
      byte = this.u8();
      value += (byte & 0x7f) * scale;
      scale *= 0x80;
    } while (byte >= 0x80);
    // This comparison also rejects NaN, which as a length would pass every later check. NaN arises from a long run of
    // 0x80 bytes: `scale` overflows to Infinity, and 0 * Infinity is NaN.
    if (value <= Number.MAX_SAFE_INTEGER) return value;
    throw new MalformedError("an integer in a value is overlong or above 2^53 - 1");
  }

  /** Reads an item count. Each item has at least one byte, so a count above the remaining bytes is malformed. */
  count(): number {
    const count = this.varint();
    if (count > this.#bytes.length - this.#at) throw new MalformedError(`${count} items in a value that ends before`);
    return count;
  }

  /** Reads a count, and then that many items. */
  items<T>(read: (reader: this) => T): T[] {
    const list: T[] = [];
    for (let left = this.count(); left > 0; left--) list.push(read(this));
    return list;
  }

  /** Like `items`, for a list that is never changed. Most such lists are empty, and all empty lists share one array. */
  list<T>(read: (reader: this) => T): readonly T[] {
    if (this.#bytes[this.#at] !== 0) return this.items(read);
    this.#at += 1;
    return EMPTY_LIST;
  }

  /** Reads a length-prefixed byte array, and returns it as a view into the input. */
  blob(): Uint8Array {
    const length = this.varint();
    const at = this.#take(length);
    return this.#bytes.subarray(at, at + length);
  }

  /** Returns a view of the input from the current offset to the offset `end`, without advancing. */
  peek(end: number): Uint8Array {
    return this.#bytes.subarray(this.#at, end);
  }

  /** Reads a length-prefixed byte array, and returns it as a string of characters up to U+00FF. */
  latin1(): string {
    const length = this.varint();
    const at = this.#take(length);
    return this.#latin1(at, length);
  }

  /** The bytes that were read since the offset `start`, as characters up to U+00FF. */
  latin1Since(start: number): string {
    return this.#latin1(start, this.#at - start);
  }

  #latin1(at: number, length: number): string {
    const b = this.#bytes;
    if (length === 0) return "";
    if (length > SHORT_READ || at + SHORT_READ > b.length) return b.toString("latin1", at, at + length);
    // Reading eight characters and slicing creates only two strings, whereas appending would create one per character.
    return eightCharacters(b, at).slice(0, length);
  }

  /**
   * If the next string equals `text`, skips it and returns true, without allocating a string. For a long or non-ASCII
   * `text`, it may return false although the strings are equal.
   */
  skips(text: string): boolean {
    const { length } = text;
    const bytes = this.#bytes;
    const at = this.#at;
    if (length > 0x7f || at + length >= bytes.length || bytes[at] !== length) return false;
    for (let i = 0; i < length; i++) {
      const code = text.charCodeAt(i);
      if (code > 0x7f || code !== bytes[at + 1 + i]) return false;
    }
    this.#at = at + 1 + length;
    return true;
  }

  text(): string {
    const length = this.varint();
    const at = this.#take(length);
    const bytes = this.#bytes;
    let isShortAscii = length <= SHORT_READ;
    for (let i = 0; isShortAscii && i < length; i++) isShortAscii = (bytes[at + i] as number) <= 0x7f;
    return isShortAscii ? this.#latin1(at, length) : bytes.toString("utf8", at, at + length);
  }

  value(): unknown {
    const tag = this.u8();
    switch (tag) {
      case ValueTag.Undefined:
        return undefined;
      case ValueTag.Null:
        return null;
      case ValueTag.False:
        return false;
      case ValueTag.True:
        return true;
      case ValueTag.Number:
        return this.#number();
      case ValueTag.Integer:
        return this.varint();
      case ValueTag.NegativeInteger:
        return -this.varint();
      case ValueTag.Text:
        return this.text();
      case ValueTag.Text16:
        return Buffer.from(this.blob()).toString("utf16le");
      case ValueTag.Bytes:
        return this.#byteArray();
      case ValueTag.BigInt:
        return this.#bigint();
      case ValueTag.NegativeBigInt:
        return -this.#bigint();
      case ValueTag.Date:
        return this.#date();
      default:
        return this.#container(tag);
    }
  }

  /** Skips a string or byte array, and returns the offset at which its content begins. */
  skipBlob(): number {
    const start = this.#at + 1;
    const length = this.#bytes[start - 1] ?? 0;
    if (length > 0x7f || start + length > this.#bytes.length) return this.#take(this.varint());
    this.#at = start + length;
    return start;
  }

  /**
   * Skips a value without building it, and throws for the same invalid input as the method `value`. Returns a lower
   * bound for the heap size of the decoded value.
   */
  skipValue(depth = 0): number {
    return this.#skipContent(this.u8(), depth);
  }

  #skipContent(tag: number, depth: number): number {
    if (tag === ValueTag.Text) return this.#skipText();
    if (tag === ValueTag.Text16) return MIN_HEAP_BYTES.header + this.blob().length;
    if (tag >= ValueTag.Array && tag <= ValueTag.Dictionary) return this.#skipContainer(tag, depth);
    if (tag === ValueTag.Integer) this.varint();
    else if (tag === ValueTag.Bytes) this.skipBlob();
    else {
      // All other kinds of values are small or rare, so they are simply decoded.
      this.#at -= 1;
      this.value();
    }
    return 0;
  }

  /**
   * Skips a string, and returns a lower bound for its heap size. The bound is half the UTF-8 length, because a
   * character such as "é" takes two bytes in UTF-8 but may take one in the heap. A long ASCII string counts with its
   * full length.
   */
  #skipText(): number {
    const start = this.skipBlob();
    const length = this.#at - start;
    const isLongAscii = length > 2 * MIN_HEAP_BYTES.header && isAscii(this.#bytes.subarray(start, this.#at));
    return MIN_HEAP_BYTES.header + (isLongAscii ? length : length >> 1);
  }

  #skipContainer(tag: number, depth: number): number {
    if (depth === VALUE_DEPTH_MAX) throw new MalformedError(`a value is nested deeper than ${VALUE_DEPTH_MAX} levels`);
    const isRecord = tag === ValueTag.Object || tag === ValueTag.Dictionary;
    const count = this.count();
    let bytes = MIN_HEAP_BYTES.container + MIN_HEAP_BYTES.part * count;
    for (let left = count; left > 0; left--) {
      const textBytes = tag === ValueTag.Map ? -1 : this.#skipShortText(isRecord);
      if (textBytes >= 0) {
        bytes += MIN_HEAP_BYTES.header + (textBytes >> 1);
        continue;
      }
      if (isRecord) this.#skipKey();
      else if (tag === ValueTag.Map) bytes += this.skipValue(depth + 1);
      // Integers are common too, and V8 does not inline the recursive call.
      const partTag = this.u8();
      if (partTag === ValueTag.Integer) this.varint();
      else if (partTag !== ValueTag.Hole || tag !== ValueTag.Array) bytes += this.#skipContent(partTag, depth + 1);
    }
    return bytes;
  }

  /**
   * A shortcut for the most common part of a container: a short string, after a short key if `hasKey` is set. Returns the
   * string's length. Returns -1 and skips nothing for any other part.
   */
  #skipShortText(hasKey: boolean): number {
    const bytes = this.#bytes;
    const keyLength = hasKey ? (bytes[this.#at] ?? 0) : -1;
    const tagAt = this.#at + 1 + keyLength;
    if (keyLength > 0x7f || keyLength === "__proto__".length || bytes[tagAt] !== ValueTag.Text) return -1;
    const length = bytes[tagAt + 1] ?? 0;
    if (length > 2 * MIN_HEAP_BYTES.header || tagAt + 2 + length > bytes.length) return -1;
    this.#at = tagAt + 2 + length;
    return length;
  }

  #skipKey(): void {
    const mayBeReserved = this.#bytes[this.#at] === "__proto__".length;
    if (mayBeReserved && this.skips("__proto__")) throw new MalformedError("a value has the key __proto__");
    this.skipBlob();
  }

  #byteArray(): Uint8Array {
    const start = this.#at;
    const view = this.blob();
    const lengthEnd = this.#at - view.length - 1;
    if (lengthEnd === start || this.#bytes[lengthEnd] !== 0 || !this.keepsBuffers) return new Uint8Array(view);
    // `Buffer.from` would use Node's pool, so a state would keep a whole slab alive, and `buffer` would show other data.
    const copy = Buffer.alloc(view.length);
    copy.set(view);
    return copy;
  }

  #number(): number {
    const value = this.#bytes.readDoubleLE(this.#take(8));
    if (!Number.isFinite(value)) throw new MalformedError("a number in a value is not finite");
    return value;
  }

  #date(): Date {
    const tag = this.u8();
    const sign = tag === ValueTag.Integer ? 1 : tag === ValueTag.NegativeInteger ? -1 : Number.NaN;
    const date = new Date(sign * this.varint());
    if (Number.isNaN(epochMsOfDate(date))) throw new MalformedError("a Date in a value is invalid");
    return date;
  }

  #bigint(): bigint {
    const digits = this.text();
    if (!/^[0-9a-f]+$/.test(digits)) throw new MalformedError("a bigint in a value has wrong digits");
    return BigInt(`0x${digits}`);
  }

  #container(tag: number): unknown {
    if (this.#depth === VALUE_DEPTH_MAX)
      throw new MalformedError(`a value is nested deeper than ${VALUE_DEPTH_MAX} levels`);
    this.#depth += 1;
    let value: unknown;
    if (tag === ValueTag.Object) value = this.#record({});
    else if (tag === ValueTag.Array) value = this.#array();
    else if (tag === ValueTag.Dictionary) value = this.#record(Object.create(null));
    else if (tag === ValueTag.Set) value = new Set(this.items(() => this.value()));
    else if (tag === ValueTag.Map) value = new Map(this.items(() => [this.value(), this.value()]));
    else throw new MalformedError(`tag ${tag} of a value is unknown`);
    this.#depth -= 1;
    return value;
  }

  #array(): unknown[] {
    const list: unknown[] = [];
    for (let left = this.count(); left > 0; left--) this.element(list);
    return list;
  }

  /** Reads one array element or hole, and appends it to `list`. */
  element(list: unknown[]): void {
    if (this.#bytes[this.#at] === ValueTag.Hole) {
      this.#at += 1;
      list.length += 1;
    } else list.push(this.value());
  }

  #record(record: PlainObject): PlainObject {
    for (let left = this.count(); left > 0; left--) {
      const key = this.key();
      record[key] = this.value();
    }
    return record;
  }

  key(): string {
    const bytes = this.#bytes;
    const at = this.#at;
    const length = bytes[at] ?? 0;
    const slot = (length + 7 * (bytes[at + 1] ?? 0) + 59 * (bytes[at + length] ?? 0)) % RECENT_KEYS.length;
    const recent = RECENT_KEYS[slot] ?? "";
    if (this.skips(recent)) return recent;
    const key = this.text();
    if (key === "__proto__") throw new MalformedError("a value has the key __proto__");
    if (length <= SHORT_TEXT) RECENT_KEYS[slot] = key;
    return key;
  }

  end(): void {
    const left = this.#bytes.length - this.#at;
    if (left > 0) throw new MalformedError(`${left} bytes after the end of a value`);
  }
}

function eightCharacters(b: Uint8Array, at: number): string {
  return String.fromCharCode(
    b[at] ?? 0,
    b[at + 1] ?? 0,
    b[at + 2] ?? 0,
    b[at + 3] ?? 0,
    b[at + 4] ?? 0,
    b[at + 5] ?? 0,
    b[at + 6] ?? 0,
    b[at + 7] ?? 0,
  );
}
