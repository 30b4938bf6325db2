/**
 * A sorted map for small values. It packs several entries into each "page": a string with one character per byte, in
 * the ordinary heap. Changing a value replaces the value's page.
 *
 * A `Map` would instead hold two strings for each entry, the key and the value. Every garbage collection would visit
 * these strings, and loading the entries would require hashing every key.
 *
 *   page   entries in the order of their names, at least one
 *   entry  name, 0, u16 length of the value, value
 *   name   the escaped key: each UTF-16 code unit that is not printable ASCII is written as three other characters
 *
 * Invariants:
 * - Names sort as their keys do, and contain no 0. So pages, compared as strings, sort as their first keys do.
 * - A page is always created from bytes, never by slicing or joining strings. V8 keeps the whole source of a sliced
 *   string alive, and may give a joined string two bytes per character.
 */
import { type KeyRange, SortedKeys } from "../../../shared/sorted-keys.js";

/**
 * The maximum size of a page. It is small, because each change leaves the old page as garbage in V8's old generation.
 */
const PAGE_BYTES = 1_024;
const ENTRY_BYTES_MAX = PAGE_BYTES / 2;
/** The number of bytes between an entry's name and its value: the 0 that ends the name, and the u16 value length. */
const HEAD_BYTES = 3;
/**
 * V8 copies a string slice that is shorter than this. A longer slice only points into its source, so a key that is
 * sliced from a page would keep the whole page alive.
 */
const SLICED_CHARS = 13;
const ESCAPED = /[^ -~]/g;
const ESCAPE = /[^ -~]{3}/g;

/** One key with its value, decoded from a page. */
export interface PackedMapEntry {
  readonly key: string;
  readonly value: Uint8Array;
}

/** The position at which a key's entry is stored, or would be inserted. */
interface Position {
  readonly key: string;
  readonly name: string;
  readonly page: string;
  readonly at: number;
}

/** A sorted map from string keys to small byte values. Its entries are packed into strings, called pages. */
export class PackedSortedMap {
  readonly #pages = new SortedKeys();
  /** Scratch space for a page plus one entry. */
  #buffer: Buffer | undefined;
  /** The length of the page that `append` is filling in the buffer. */
  #appended = 0;
  /** An upper bound for the names (escaped keys) of all entries. */
  #highest: string | undefined;
  /**
   * The result of the last search, cached until any page changes. A write first reads the key that it then sets, so the
   * `get` and the `set` share one search.
   */
  #found: Position | undefined;

  /** True if the entry is small enough for a page. Other entries must not be set. */
  static fits(key: string, valueBytes: number): boolean {
    const keyBytesMax = ENTRY_BYTES_MAX - HEAD_BYTES - valueBytes;
    return 3 * key.length <= keyBytesMax || nameOf(key).length <= keyBytesMax;
  }

  /** Returns the value of a key. The bytes are valid only until the next call of any method. */
  get(key: string): Uint8Array | undefined {
    const { name, page, at } = this.#find(key);
    if (!hasAt(page, at, name)) return undefined;
    const buffer = this.#scratch();
    return buffer.subarray(0, buffer.write(page.slice(at + name.length + HEAD_BYTES, endOf(page, at)), "latin1"));
  }

  /** Returns the length of a key's value, or undefined if the key is absent. */
  lengthOf(key: string): number | undefined {
    const { name, page, at } = this.#find(key);
    return hasAt(page, at, name) ? endOf(page, at) - at - name.length - HEAD_BYTES : undefined;
  }

  set(key: string, value: Uint8Array): void {
    const { name, page, at } = this.#find(key);
    const rest = hasAt(page, at, name) ? endOf(page, at) : at;
    const end = at + name.length + HEAD_BYTES + value.length;
    const buffer = this.#scratch();
    buffer.copyWithin(end, rest, buffer.write(page, "latin1"));
    writeEntry(buffer, at, name, value);
    this.#replace(page, end + page.length - rest);
    if (this.#highest === undefined || name > this.#highest) this.#highest = name;
  }

  /**
   * Like `set`, but much faster, for keys in ascending order. Returns false and does nothing unless the key is greater
   * than every key that was ever set.
   */
  append(key: string, value: Uint8Array): boolean {
    const name = nameOf(key);
    if (this.#highest !== undefined && name <= this.#highest) return false;
    if (this.#appended + name.length + HEAD_BYTES + value.length > PAGE_BYTES) this.#endAppending();
    this.#appended = writeEntry(this.#scratch(), this.#appended, name, value);
    this.#highest = name;
    return true;
  }

  delete(key: string): void {
    const { name, page, at } = this.#find(key);
    if (!hasAt(page, at, name)) return;
    const [buffer, rest] = [this.#scratch(), endOf(page, at)];
    buffer.copyWithin(at, rest, buffer.write(page, "latin1"));
    this.#replace(page, at + page.length - rest);
  }

  /** Yields the keys in the range. The pages must not change during the iteration. */
  *keys({ from = "", to, reverse = false }: KeyRange): Generator<string> {
    const range = { from: this.#pageOf(nameOf(from)), to: to === undefined ? undefined : nameOf(to), reverse };
    for (const page of this.#pages.within(range)) {
      const keys = entriesOf(page, this.#scratch()).map(({ key }) => key);
      for (const key of reverse ? keys.reverse() : keys) if (key >= from && (to === undefined || key < to)) yield key;
    }
  }

  /**
   * Returns a point-in-time view of the entries, in key order and page by page. The values of a page are valid only
   * until the iterator advances.
   */
  view(): Iterable<readonly PackedMapEntry[]> {
    this.#endAppending();
    const pages = this.#pages.toArray();
    return {
      *[Symbol.iterator]() {
        const buffer = Buffer.allocUnsafe(PAGE_BYTES);
        for (const page of pages) yield entriesOf(page, buffer);
      },
    };
  }

  #scratch(): Buffer {
    this.#buffer ??= Buffer.allocUnsafeSlow(PAGE_BYTES + ENTRY_BYTES_MAX);
    return this.#buffer;
  }

  #endAppending(): void {
    if (this.#appended > 0) this.#replace("", this.#appended);
    this.#appended = 0;
  }

  #find(key: string): Position {
    this.#endAppending();
    if (this.#found?.key === key) return this.#found;
    const name = nameOf(key);
    const page = this.#pageOf(name);
    this.#found = { key, name, page, at: placeOf(name, page) };
    return this.#found;
  }

  /**
   * Returns the page that contains the name, or the page into which the name would be inserted; an empty string if
   * there are no pages.
   *
   * Pages are compared as whole strings. A page that begins with the name "a" reads "a\0…", which sorts after "a", so a
   * search for the last page up to "a" would miss it. The search therefore uses "a\u0001".
   */
  #pageOf(name: string): string {
    this.#endAppending();
    return this.#pages.floor(`${name}\u0001`) ?? "";
  }

  /**
   * Replaces the page `old` with the first `length` bytes of the scratch buffer, and splits it if it is too large. If
   * `old` is "", this only adds a page.
   */
  #replace(old: string, length: number): void {
    this.#found = undefined;
    const buffer = this.#scratch();
    if (old !== "" && length > 0 && length <= PAGE_BYTES) {
      this.#pages.replace(old, buffer.toString("latin1", 0, length));
      return;
    }
    if (old !== "") this.#pages.delete(old);
    const middle = length > PAGE_BYTES ? middleOf(buffer.toString("latin1", 0, length)) : 0;
    if (middle > 0) this.#pages.add(buffer.toString("latin1", 0, middle));
    if (length > middle) this.#pages.add(buffer.toString("latin1", middle, length));
  }
}

function nameOf(key: string): string {
  return isPrintable(key) ? key : key.replace(ESCAPED, escapeUnit);
}

/**
 * True if the string has only printable ASCII. A loop is faster than a regular expression for keys of the usual length.
 */
function isPrintable(text: string): boolean {
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit < 0x20 || unit > 0x7e) return false;
  }
  return true;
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

/** Writes an entry into the buffer at the offset `at`, and returns the offset after it. */
function writeEntry(buffer: Buffer, at: number, name: string, value: Uint8Array): number {
  const head = at + name.length;
  for (let i = 0; i < name.length; i++) buffer[at + i] = name.charCodeAt(i);
  buffer[head] = 0;
  buffer[head + 1] = value.length & 0xff;
  buffer[head + 2] = value.length >> 8;
  buffer.set(value, head + HEAD_BYTES);
  return head + HEAD_BYTES + value.length;
}

/** Returns the offset of the 0 that ends an entry's name. The entry begins at the offset `at`. */
function headOf(page: string, at: number): number {
  let head = at;
  while (page.charCodeAt(head) !== 0) head += 1;
  return head;
}

function endOf(page: string, at: number): number {
  const head = headOf(page, at);
  return head + HEAD_BYTES + page.charCodeAt(head + 1) + (page.charCodeAt(head + 2) << 8);
}

/**
 * Compares the name of the entry at the offset `at` with `name`. The result is negative if the entry's name is lower.
 */
function compareAt(page: string, at: number, name: string): number {
  for (let i = 0; i < name.length; i++) {
    const difference = page.charCodeAt(at + i) - name.charCodeAt(i);
    if (difference !== 0) return difference;
  }
  return page.charCodeAt(at + name.length);
}

function hasAt(page: string, at: number, name: string): boolean {
  return at < page.length && compareAt(page, at, name) === 0;
}

/** Returns the offset of the first entry whose name is at least `name`, or the page's length if there is none. */
function placeOf(name: string, page: string): number {
  let at = 0;
  while (at < page.length && compareAt(page, at, name) < 0) at = endOf(page, at);
  return at;
}

/**
 * Returns the offset at which to split an overfull page, so that both parts fit into a page. `entries` must exceed the
 * page size by less than one entry.
 */
function middleOf(entries: string): number {
  let at = 0;
  while (at < entries.length / 3) at = endOf(entries, at);
  return at;
}

/** Decodes a page. The returned values are views of `buffer`. */
function entriesOf(page: string, buffer: Buffer): PackedMapEntry[] {
  const entries: PackedMapEntry[] = [];
  const { buffer: memory, byteOffset } = buffer;
  buffer.write(page, "latin1");
  for (let at = 0; at < page.length; ) {
    const head = headOf(page, at);
    const end = endOf(page, head);
    const name = head - at < SLICED_CHARS ? page.slice(at, head) : buffer.toString("latin1", at, head);
    const value = new Uint8Array(memory, byteOffset + head + HEAD_BYTES, end - head - HEAD_BYTES);
    entries.push({ key: isPrintable(name) ? name : name.replace(ESCAPE, unescapeUnit), value });
    at = end;
  }
  return entries;
}
