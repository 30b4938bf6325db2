/**
 * The layout of one page of a `PackedSortedMap`: some entries in the order of their keys, followed by their offsets.
 *
 *   page   entries; then for each entry the u16 offset of its end
 *   entry  name, 0, value
 *   name   the escaped key: each UTF-16 code unit that is not printable ASCII is written as three other bytes
 *
 * The last offset is also where the offsets begin, so it tells the number of entries. A page without entries has no
 * bytes. Pages exist only in memory, so their layout may change between releases.
 *
 * Invariant: names sort as their keys do, and contain no 0.
 */
import type { Block, BlockPool } from "../../../shared/env/block-pool.js";
import type { ValueWriter } from "../../../shared/objects/value.js";
import { latin1Of } from "./port.js";

const OFFSET_BYTES = 2;
/** The bytes that an entry takes besides its name and value. */
export const ENTRY_OVERHEAD_BYTES = 1 + OFFSET_BYTES;
/** Works on any Uint8Array, and unlike `set` needs no view of the source range. */
const copy: Buffer["copy"] = Buffer.prototype.copy;
const ESCAPED = /[^ -~]/g;
const ESCAPE = /[^ -~]{3}/g;

/** The bytes of a page, in a block of the pool or in an ordinary buffer. */
export type Page = Readonly<Pick<Block, "slab" | "start" | "length">>;

/** The entries of a page from the index `from` up to, but without, the index `to`. */
export interface EntryRange {
  readonly page: Page;
  readonly from: number;
  readonly to: number;
}

/** An entry within a chunk of a snapshot: its key in UTF-8 from `keyStart`, and its value from `valueStart` to `end`. */
export interface RawEntry {
  readonly bytes: Uint8Array;
  readonly keyStart: number;
  readonly valueStart: number;
  readonly end: number;
}

export function entryCountOf({ slab, start, length }: Page): number {
  return length === 0 ? 0 : (length - readU16(slab, start + length - OFFSET_BYTES)) / OFFSET_BYTES;
}

export function allEntriesOf(page: Page): EntryRange {
  return { page, from: 0, to: entryCountOf(page) };
}

/** Returns the offset in the slab at which an entry begins. That is also where the previous entry ends. */
export function entryStartOf({ slab, start, length }: Page, index: number): number {
  if (index === 0) return start;
  const offsets = start + readU16(slab, start + length - OFFSET_BYTES);
  return start + readU16(slab, offsets + (index - 1) * OFFSET_BYTES);
}

/** Returns the index of the first entry whose name is at least `name`, or the number of entries if there is none. */
export function searchPage(page: Page, name: string): number {
  let low = 0;
  let high = entryCountOf(page);
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareName(page, middle, name) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Compares an entry's name with `name`. The result is negative if the entry's name is lower. */
export function compareName(page: Page, index: number, name: string): number {
  const { slab } = page;
  const at = entryStartOf(page, index);
  for (let i = 0; i < name.length; i++) {
    const difference = (slab[at + i] as number) - name.charCodeAt(i);
    if (difference !== 0) return difference;
  }
  return slab[at + name.length] as number;
}

export function keyAt(page: Page, index: number): string {
  return keyOfName(nameAt(page, index));
}

export function nameAt(page: Page, index: number): string {
  return nameFrom(page.slab, entryStartOf(page, index));
}

function nameFrom(slab: Uint8Array, at: number): string {
  return copyOfBytes(slab, at, nameEndOf(slab, at)).toString("latin1");
}

/** A loop would be slower, because each access to resizable memory checks its current length. */
export function copyOfBytes(slab: Uint8Array, from: number, to: number): Buffer {
  const bytes = Buffer.allocUnsafe(to - from);
  copy.call(slab, bytes, 0, from, to);
  return bytes;
}

/** Returns the offset of the 0 that ends the name of the entry at the offset `at`. */
function nameEndOf(slab: Uint8Array, at: number): number {
  let end = at;
  while ((slab[end] as number) > 0) end += 1;
  return end;
}

/** Returns a new page that has the entries of all ranges, which must be in ascending order. */
export function joinEntries(pool: BlockPool, ranges: readonly EntryRange[]): Block {
  let [entryBytes, count] = [0, 0];
  for (const { page, from, to } of ranges) {
    entryBytes += entryStartOf(page, to) - entryStartOf(page, from);
    count += to - from;
  }
  const joined = pool.allocate(entryBytes + count * OFFSET_BYTES);
  let [written, offsetAt] = [0, joined.start + entryBytes];
  for (const { page, from, to } of ranges) {
    const first = entryStartOf(page, from);
    for (let index = from; index < to; index++, offsetAt += OFFSET_BYTES)
      writeU16(joined.slab, offsetAt, written + entryStartOf(page, index + 1) - first);
    written += copy.call(page.slab, joined.slab, joined.start + written, first, entryStartOf(page, to));
  }
  return joined;
}

/**
 * Moves everything after an entry by `growth` bytes, so that its value can change its length. The page's `length` must
 * include the growth already.
 */
export function moveEntryEnd({ slab, start, length }: Page, index: number, growth: number): void {
  const end = entryStartOf({ slab, start, length: length - growth }, index + 1);
  slab.copyWithin(end + growth, end, start + length - growth);
  const offsets = start + readU16(slab, start + length - OFFSET_BYTES) + growth;
  for (let at = offsets + index * OFFSET_BYTES; at < start + length; at += OFFSET_BYTES)
    writeU16(slab, at, readU16(slab, at) + growth);
}

/** Builds a page from entries in ascending order, in an ordinary buffer. */
export class PageWriter {
  readonly #bytes: Buffer;
  readonly #ends: number[] = [];
  #end = 0;

  constructor(pageBytesMax: number) {
    this.#bytes = Buffer.allocUnsafe(pageBytesMax);
  }

  hasCapacity(name: string, value: Uint8Array): boolean {
    return this.#end + this.#ends.length * OFFSET_BYTES + entryBytesOf(name, value) <= this.#bytes.length;
  }

  add(name: string, value: Uint8Array): this {
    const [bytes, at] = [this.#bytes, this.#end];
    for (let i = 0; i < name.length; i++) bytes[at + i] = name.charCodeAt(i);
    bytes[at + name.length] = 0;
    bytes.set(value, at + name.length + 1);
    this.#end = at + name.length + 1 + value.length;
    this.#ends.push(this.#end);
    return this;
  }

  /**
   * Like `add`, but creates no string and no view. Returns false and adds nothing unless the entry fits, and its key is
   * printable ASCII and above that of a previous entry.
   */
  addRaw({ bytes: source, keyStart, valueStart, end }: RawEntry): boolean {
    const [bytes, at, count] = [this.#bytes, this.#end, this.#ends.length];
    if (count === 0 || at + count * OFFSET_BYTES + end - keyStart + ENTRY_OVERHEAD_BYTES > bytes.length) return false;
    const previous = count === 1 ? 0 : (this.#ends[count - 2] as number);
    const nameLength = valueStart - keyStart;
    let order = 0;
    for (let i = 0; i < nameLength; i++) {
      const byte = source[keyStart + i] as number;
      if (!isPrintableUnit(byte)) return false;
      bytes[at + i] = byte;
      order ||= byte - (bytes[previous + i] as number);
    }
    if (order <= 0) return false;
    bytes[at + nameLength] = 0;
    this.#end = at + nameLength + 1 + copy.call(source, bytes, at + nameLength + 1, valueStart, end);
    this.#ends.push(this.#end);
    return true;
  }

  /** Returns the key of the last entry. */
  lastKey(): string {
    return keyOfName(nameFrom(this.#bytes, this.#ends.at(-2) ?? 0));
  }

  addRange({ page, from, to }: EntryRange): this {
    const first = entryStartOf(page, from);
    for (let index = from; index < to; index++) this.#ends.push(this.#end + entryStartOf(page, index + 1) - first);
    this.#end += copy.call(page.slab, this.#bytes, this.#end, first, entryStartOf(page, to));
    return this;
  }

  /** Returns the page, and begins a new one in the same buffer. So the page is valid only until the next `add`. */
  finish(): Page {
    let length = this.#end;
    for (const end of this.#ends) {
      writeU16(this.#bytes, length, end);
      length += OFFSET_BYTES;
    }
    this.#ends.length = 0;
    this.#end = 0;
    return { slab: this.#bytes, start: 0, length };
  }
}

/** Reads the entries of a page in order. The page must lie in an ordinary buffer, because blocks move. */
export class PageReader {
  /** Equals `hashOfName` of the current entry's name. */
  hash = 0;
  readonly #page: Page;
  readonly #count: number;
  /** Slicing all keys from one string is much faster than a native call for each. */
  #text: string | undefined;
  /** Reading `buffer` is a call into the V8 runtime, which `subarray` would make for every value. */
  readonly #memory: ArrayBufferLike;
  readonly #memoryOffset: number;
  #index = 0;
  #start = 0;
  #valueAt = 0;
  #end: number;
  #isEscaped = false;

  constructor(page: Page) {
    this.#page = page;
    this.#count = entryCountOf(page);
    this.#memory = page.slab.buffer;
    this.#memoryOffset = page.slab.byteOffset;
    this.#end = page.start;
  }

  /** Moves to the next entry, or at first to the first one. Returns false if there is none. */
  next(): boolean {
    if (this.#index === this.#count) return false;
    const { slab } = this.#page;
    let [at, hash, bits] = [this.#end, 0, 0];
    for (let byte = slab[at] as number; byte !== 0; byte = slab[++at] as number) {
      hash = addToHash(hash, byte);
      bits |= byte;
    }
    this.hash = hash;
    // Only escapes have bytes above 0x7f, and each escape has some.
    this.#isEscaped = bits > 0x7f;
    this.#start = this.#end;
    this.#valueAt = at + 1;
    this.#index += 1;
    this.#end = entryStartOf(this.#page, this.#index);
    return true;
  }

  /** The key of the current entry. It may be a slice that keeps a string of the whole page alive. */
  get key(): string {
    this.#text ??= latin1Of(this.#page.slab.subarray(0, this.#page.start + this.#page.length));
    return keyOfName(this.#text.slice(this.#start, this.#valueAt - 1));
  }

  /** Writes the key as `w.text` does, and then the value. For an ordinary key, this creates no string and no view. */
  writeTo(w: ValueWriter): void {
    const [{ slab }, nameEnd] = [this.#page, this.#valueAt - 1];
    if (this.#isEscaped) w.text(this.key);
    else w.varint(nameEnd - this.#start).rawRange(slab, this.#start, nameEnd);
    w.rawRange(slab, this.#valueAt, this.#end);
  }

  /** Returns a view of the current entry's value. */
  value(): Uint8Array {
    return new Uint8Array(this.#memory, this.#memoryOffset + this.#valueAt, this.#end - this.#valueAt);
  }
}

export function entryBytesOf(name: string, value: Uint8Array): number {
  return name.length + value.length + ENTRY_OVERHEAD_BYTES;
}

function readU16(bytes: Uint8Array, at: number): number {
  return (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
}

function writeU16(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value & 0xff;
  bytes[at + 1] = value >> 8;
}

export function nameOfKey(key: string): string {
  return isPrintable(key) ? key : key.replace(ESCAPED, escapeUnit);
}

/** Returns a hash that is a small integer, which a `Set` finds quickly. */
export function hashOfName(name: string): number {
  let hash = 0;
  for (let i = 0; i < name.length; i++) hash = addToHash(hash, name.charCodeAt(i));
  return hash;
}

function addToHash(hash: number, byte: number): number {
  return (Math.imul(hash, 131) + byte) & 0x3fff_ffff;
}

/** Equals `nameOfKey(key).length`, without building the name. */
export function nameBytesOf(key: string): number {
  let bytes = key.length;
  for (let i = 0; i < key.length; i++) if (!isPrintableUnit(key.charCodeAt(i))) bytes += 2;
  return bytes;
}

export function keyOfName(name: string): string {
  return isPrintable(name) ? name : name.replace(ESCAPE, unescapeUnit);
}

/**
 * True if the string has only printable ASCII. A loop is faster than a regular expression for keys of the usual length.
 */
function isPrintable(text: string): boolean {
  for (let i = 0; i < text.length; i++) if (!isPrintableUnit(text.charCodeAt(i))) return false;
  return true;
}

function isPrintableUnit(unit: number): boolean {
  return unit >= 0x20 && unit <= 0x7e;
}

/**
 * Escapes a code unit as three characters, in a way that keeps the sort order. The first character sorts below
 * printable ASCII if the code unit does, and above printable ASCII otherwise.
 */
function escapeUnit(character: string): string {
  const unit = character.charCodeAt(0);
  return String.fromCharCode(unit < 0x20 ? 4 : 0x80 | (unit >> 14), 0x80 | ((unit >> 7) & 0x7f), 0x80 | (unit & 0x7f));
}

function unescapeUnit(text: string): string {
  return String.fromCharCode(
    ((text.charCodeAt(0) & 3) << 14) | ((text.charCodeAt(1) & 0x7f) << 7) | (text.charCodeAt(2) & 0x7f),
  );
}
