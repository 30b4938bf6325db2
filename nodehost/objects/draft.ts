/**
 * A draft is what a command changes: it looks like the state and behaves like it, but records changes instead of
 * making them. `changes` returns them as bytes, and `applyChanges` makes the next state from the previous one and these
 * bytes, on every replica. States themselves are never changed, so a snapshot or the next command may go on using one.
 *
 *   changes   operations, then u8 0. A part is named by its position among the keys of the old object, or by its index
 *             in the array: set (u8 1): varint position, value · delete (2): varint position · into (3): varint
 *             position, changes of the part · add (4): text key, value · order (5, first in an array): the runs of the
 *             new array, then u8 0: copied (u8 1): varint start, varint count · new (u8 2): value
 *
 * Map, Set and Uint8Array are copied when a command reads them, and written as a whole if they have changed.
 */
import { MalformedError } from "../../shared/codec/bytes.js";
import { decodeValue, encodeValue, isPlain, type Plain, type Tree, ValueReader, type ValueWriter } from "./value.js";

const Op = { End: 0, Set: 1, Delete: 2, Into: 3, Add: 4, Order: 5 } as const;
const Run = { End: 0, Copy: 1, Value: 2 } as const;

/** How far the elements of an array may have moved between two changes, to be found again. */
const WINDOW = 16;

export class Draft {
  readonly #writable: boolean;
  /** All parts that the command has seen, but the root, by their originals and by their proxies. */
  readonly #parts = new Map<unknown, Part>();
  /** Copies of Map, Set and Uint8Array, by their originals. */
  #copies: Map<object, unknown> | undefined;
  /** Objects that the command made and put into the state. */
  #fresh: Set<unknown> | undefined;
  readonly #root: Part;
  #open = true;

  /** With `writable` false every change throws a TypeError. */
  constructor(state: Tree, writable: boolean) {
    this.#writable = writable;
    this.#root = new Part(this, state);
  }

  get state(): Tree {
    return this.#root.proxy;
  }

  /** Later changes throw a TypeError. */
  close(): void {
    this.#open = false;
  }

  /** Closes the draft and returns its changes; undefined if there were none. */
  changes(writer: ValueWriter): Uint8Array | undefined {
    this.close();
    return this.#write(writer, this.#root) ? writer.take() : undefined;
  }

  /** @internal */
  checkWrite(): void {
    if (!this.#writable) throw new TypeError("a query cannot change the state");
    if (!this.#open) throw new TypeError("the command has ended, so it cannot change the state");
  }

  #part(original: Tree): Part {
    let part = this.#parts.get(original);
    if (part === undefined) {
      part = new Part(this, original);
      this.#parts.set(original, part);
      this.#parts.set(part.proxy, part);
    }
    return part;
  }

  /** @internal What the command gets for a part of the state. */
  shown(value: object): unknown {
    if (this.#fresh?.has(value) === true || this.#parts.get(value)?.proxy === value) return value;
    if (Array.isArray(value) || isPlain(value)) return this.#part(value).proxy;
    this.#copies ??= new Map();
    let copy = this.#copies.get(value);
    if (copy === undefined) {
      copy = decodeValue(encodeValue(value, "state"));
      this.#copies.set(value, copy);
    }
    return copy;
  }

  /** @internal The command put this value into the state. */
  put(value: unknown): void {
    if (typeof value !== "object" || value === null || this.#parts.has(value)) return;
    this.#fresh ??= new Set();
    this.#fresh.add(value);
  }

  /** An old value with the changes within it. */
  #current(value: unknown): unknown {
    if (typeof value !== "object" || value === null) return value;
    return this.#parts.get(value)?.proxy ?? this.#copies?.get(value) ?? value;
  }

  /** True if both are the same part of the state, apart from changes within it. */
  #same(value: unknown, original: unknown): boolean {
    if (Object.is(value, original)) return true;
    const part = typeof value === "object" ? this.#parts.get(value) : undefined;
    return part !== undefined && part.original === original;
  }

  /** Writes the changes of a part. Returns false, and writes nothing, if there are none. */
  #write(writer: ValueWriter, part: Part): boolean {
    const { original, copy, read } = part;
    const start = writer.length;
    writer.enter();
    if (Array.isArray(original)) {
      if (copy !== undefined) this.#writeArray(writer, original, copy as unknown[]);
      else for (const key of read ?? []) this.#into(writer, Number(key), original[Number(key)]);
    } else if (copy !== undefined) this.#writeObject(writer, original, copy as Plain);
    else if (read !== undefined) {
      const keys = Object.keys(original);
      for (const key of read) this.#into(writer.at(key), keys.indexOf(key), original[key]);
    }
    writer.leave();
    if (writer.length === start) return false;
    writer.u8(Op.End);
    return true;
  }

  #writeObject(writer: ValueWriter, original: Plain, copy: Plain): void {
    const keys = Object.keys(original);
    let kept = 0;
    for (let position = 0; position < keys.length; position++) {
      const key = keys[position] ?? "";
      if (!Object.hasOwn(copy, key)) {
        writer.u8(Op.Delete).varint(position);
        continue;
      }
      kept += 1;
      const value = copy[key];
      writer.at(key);
      if (this.#same(value, original[key])) this.#into(writer, position, original[key]);
      else writer.u8(Op.Set).varint(position).value(value);
    }
    const now = Object.keys(copy);
    if (now.length === kept) return;
    for (const key of now) if (!Object.hasOwn(original, key)) writer.at(key).u8(Op.Add).key(key).value(copy[key]);
  }

  /** Writes the changes within one value, which stays where it is. */
  #into(writer: ValueWriter, position: number, original: unknown): void {
    if (typeof original !== "object" || original === null) return;
    const start = writer.length;
    const copy = this.#copies?.get(original);
    if (copy !== undefined) {
      const before = encodeValue(original, "state");
      const valueStart = writer.u8(Op.Set).varint(position).length;
      if (Buffer.compare(writer.value(copy).since(valueStart), before) === 0) writer.cut(start);
      return;
    }
    const part = this.#parts.get(original);
    if (part === undefined) return;
    writer.u8(Op.Into).varint(position);
    if (!this.#write(writer, part)) writer.cut(start);
  }

  /** Describes the new array as runs of the old one and new values, then writes the changes within old elements. */
  #writeArray(writer: ValueWriter, original: readonly unknown[], copy: readonly unknown[]): void {
    const sources = this.#sources(original, copy);
    if (copy.length !== original.length || sources.some((source, i) => source !== i)) {
      writer.u8(Op.Order);
      for (let i = 0; i < copy.length; i++) {
        const start = sources[i] ?? -1;
        if (start === -1) {
          writer.at(i).u8(Run.Value).value(this.#current(copy[i]));
          continue;
        }
        let count = 1;
        while (sources[i + 1] === start + count) {
          count += 1;
          i += 1;
        }
        writer.u8(Run.Copy).varint(start).varint(count);
      }
      writer.u8(Run.End);
    }
    for (const [index, source] of sources.entries()) {
      if (source !== -1) this.#into(writer.at(index), index, original[source]);
    }
  }

  /**
   * For each element of the new array its index in the old one; -1 if it is new, or has moved far. The indexes rise, so
   * a state never grows by more than the size of its changes.
   */
  #sources(original: readonly unknown[], copy: readonly unknown[]): number[] {
    const moved = original.length - copy.length;
    let tail = Math.min(original.length, copy.length);
    for (let i = 1; i <= tail; i++) if (!this.#same(copy.at(-i), original.at(-i))) tail = i - 1;
    const sources: number[] = [];
    let next = 0;
    for (let i = 0; i < copy.length; i++) {
      const source = i < copy.length - tail ? this.#find(copy[i], original, next, original.length - tail) : i + moved;
      sources.push(source);
      if (source !== -1) next = source + 1;
    }
    return sources;
  }

  /** Index of the value in the old array, from `next` on and near it; -1 if there is none. */
  #find(value: unknown, original: readonly unknown[], next: number, end: number): number {
    for (let i = next; i < Math.min(end, next + WINDOW); i++) if (this.#same(value, original[i])) return i;
    return -1;
  }
}

/** One object or array of the state, as the command sees it. */
class Part implements ProxyHandler<Tree> {
  readonly original: Tree;
  readonly proxy: Tree;
  /** Made before the first change. Its untouched values are those of `original`. */
  copy: Tree | undefined;
  /** Keys whose values the command has read, and so may have modified in place. */
  read: Set<string> | undefined;
  readonly #draft: Draft;

  constructor(draft: Draft, original: Tree) {
    this.#draft = draft;
    this.original = original;
    this.proxy = new Proxy(original, this);
  }

  #changed(): Tree {
    this.#draft.checkWrite();
    this.copy ??= Array.isArray(this.original) ? this.original.slice() : { ...this.original };
    return this.copy;
  }

  get(_: Tree, key: string | symbol): unknown {
    const from = this.copy ?? this.original;
    const value: unknown = Reflect.get(from, key);
    if (typeof value === "function" && Array.isArray(from)) return this.#quick(key) ?? value;
    if (typeof value !== "object" || value === null || typeof key === "symbol" || !Object.hasOwn(from, key))
      return value;
    if (this.copy === undefined) {
      this.read ??= new Set();
      this.read.add(key);
    }
    return this.#draft.shown(value);
  }

  /** Fast `shift`, `unshift` and `splice`, which bypass the proxy's traps: a queue in a state may be long. */
  #quick(key: string | symbol): unknown {
    const shown = (value: unknown): unknown =>
      typeof value === "object" && value !== null ? this.#draft.shown(value) : value;
    const list = (): unknown[] => this.#changed() as unknown[];
    if (key === "shift") return () => shown(list().shift());
    if (key !== "unshift" && key !== "splice") return undefined;
    return (...args: unknown[]) => {
      for (const value of key === "splice" ? args.slice(2) : args) this.#draft.put(value);
      const result: unknown = Reflect.apply(Array.prototype[key], list(), args);
      return Array.isArray(result) ? result.map(shown) : result;
    };
  }

  set(_: Tree, key: string | symbol, value: unknown): boolean {
    if (typeof key === "symbol" || key === "__proto__") throw new TypeError(`${String(key)} cannot be part of a state`);
    this.#draft.put(value);
    return Reflect.set(this.#changed(), key, value);
  }

  deleteProperty(_: Tree, key: string | symbol): boolean {
    return Reflect.deleteProperty(this.#changed(), key);
  }

  has(_: Tree, key: string | symbol): boolean {
    return Reflect.has(this.copy ?? this.original, key);
  }

  ownKeys(): (string | symbol)[] {
    return Reflect.ownKeys(this.copy ?? this.original);
  }

  getOwnPropertyDescriptor(target: Tree, key: string | symbol): PropertyDescriptor | undefined {
    const found = Reflect.getOwnPropertyDescriptor(this.copy ?? this.original, key);
    return found === undefined ? undefined : { ...found, value: this.get(target, key) };
  }

  defineProperty(): boolean {
    throw new TypeError("a state has plain properties only: assign the value");
  }

  setPrototypeOf(): boolean {
    throw new TypeError("a state has plain objects only");
  }

  preventExtensions(): boolean {
    throw new TypeError("a state cannot be frozen");
  }
}

/** Returns the next state. Throws MalformedError, also if the changes do not fit the state. */
export function applyChanges(state: Tree, bytes: Uint8Array): Tree {
  const reader = new ValueReader(bytes);
  const next = readChanges(state, reader);
  reader.end();
  return next;
}

/** Like `applyChanges`, but reads the changes from where the reader is. */
export function readChanges(tree: unknown, reader: ValueReader): Tree {
  if (Array.isArray(tree)) return changedArray(tree, reader);
  if (!isPlain(tree)) throw new MalformedError("changes of a value that has no parts");
  const next: Plain = { ...tree };
  const keys = Object.keys(tree);
  for (let op = reader.u8(); op !== Op.End; op = reader.u8()) {
    const key = op === Op.Add ? reader.key() : keys[reader.varint()];
    if (key === undefined) throw new MalformedError("a change of a part that does not exist");
    if (op === Op.Set || op === Op.Add) next[key] = reader.value();
    else if (op === Op.Delete) delete next[key];
    else if (op === Op.Into) next[key] = readChanges(next[key], reader);
    else throw new MalformedError(`change ${op} of ${key}`);
  }
  return next;
}

function changedArray(list: readonly unknown[], reader: ValueReader): unknown[] {
  let op = reader.u8();
  const next = op === Op.Order ? reordered(list, reader) : list.slice();
  if (op === Op.Order) op = reader.u8();
  for (; op !== Op.End; op = reader.u8()) {
    const index = reader.varint();
    if (index >= next.length) throw new MalformedError(`a change of element ${index} of ${next.length}`);
    if (op === Op.Set) next[index] = reader.value();
    else if (op === Op.Into) next[index] = readChanges(next[index], reader);
    else throw new MalformedError(`change ${op} of an array`);
  }
  return next;
}

function reordered(list: readonly unknown[], reader: ValueReader): unknown[] {
  const next: unknown[] = [];
  for (let run = reader.u8(); run !== Run.End; run = reader.u8()) {
    if (run === Run.Value) next.push(reader.value());
    else if (run === Run.Copy) {
      const start = reader.varint();
      const end = start + reader.varint();
      if (end > list.length) throw new MalformedError(`elements up to ${end} of ${list.length}`);
      for (let i = start; i < end; i++) next.push(list[i]);
    } else throw new MalformedError(`run ${run} of an array`);
  }
  return next;
}
