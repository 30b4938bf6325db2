/**
 * A command works on a draft of the state. The draft looks and behaves like the state, but records changes instead of
 * making them. `changes` returns the recorded changes as bytes. On every replica, `applyChanges` makes the next state
 * from the previous state and these bytes. States themselves are never changed, so a snapshot or the next command may
 * keep using a state.
 *
 * The changes are encoded as a list of operations, followed by u8 0. Each operation begins with its code as a u8. A
 * `position` names a part by its position among the keys of the old object, or by its index in the array.
 *
 *   1 set     varint position, value
 *   2 delete  varint position
 *   3 into    varint position, the changes of that part
 *   4 add     text key, value
 *   5 order   the runs of the new array, then u8 0. It is the first operation of an array. A run is either copied
 *             from the old array (u8 1, varint start, varint count) or new (u8 2, value).
 *
 * Map, Set, Date and Uint8Array are copied when a command reads them, and written as a whole if they have changed.
 *
 * Invariants:
 * - Either the next state equals what the same code would leave in a plain value, or the command fails with an error
 *   that names the path of the problem.
 * - The state is a tree, like the values that `decodeValue` returns: no part occurs in the state twice.
 * - The command never gets one of the state's own objects, only proxies and copies.
 */
import { MalformedError } from "../../../shared/codec/bytes.js";
import { EMPTY_LIST } from "../../../shared/lazy-list.js";
import {
  decodeValue,
  EXACT_ENCODING,
  encodeWith,
  isPlain,
  mayHoldDate,
  type PlainObject,
  type PlainObjectOrArray,
  ValueReader,
  ValueWriter,
} from "../../../shared/objects/value.js";
import { epochMsOfDate, findDates } from "../../../shared/objects/value-kinds.js";
import { DraftNode, type DraftNodeOwner, Mistake, shallowCopy } from "./draft-node.js";

/** The operation codes in the encoded changes of a state. The top of this file describes them. */
export const Op = { End: 0, Set: 1, Delete: 2, Into: 3, Add: 4, Order: 5 } as const;
const Run = { End: 0, Copy: 1, Value: 2 } as const;

/** The diff of an array searches this many elements ahead for a moved element, before it treats the element as new. */
const WINDOW = 16;

/** The copy that a command got of a Map, Set, Date or Uint8Array. */
interface Copy {
  readonly value: object;
  /** The encoded original. */
  readonly before: Uint8Array;
}

/**
 * A Date that was handed to read-only code. It is the code's copy of `parent[key]`, or is nested in that copy. `timeMs`
 * is the Date's original time, which `checkDates` compares later to detect a change.
 */
interface ReadDate {
  readonly date: Date;
  readonly timeMs: number;
  readonly parent: DraftNode;
  readonly key: string;
}

/**
 * One command's or query's view of an object's state. It hands out proxies that record changes without touching the
 * original, and can then encode those changes.
 */
export class Draft implements DraftNodeOwner {
  /**
   * All parts that the command has accessed, except the root. Each part is keyed both by its original and by its proxy.
   */
  #parts: Map<unknown, DraftNode> | undefined;
  /** The copies of Maps, Sets, Dates and Uint8Arrays that the command has received, keyed by their originals. */
  #copies: Map<object, Copy> | undefined;
  /** The Dates that were handed out, so that `checkDates` can detect a change. Used only by a read-only draft. */
  #dates: ReadDate[] | undefined;
  /** Objects that the command made and put into the state. */
  #fresh: Set<unknown> | undefined;
  readonly #root: DraftNode;
  /** The error message for an attempt to change the draft. Undefined while the draft is writable. */
  #closed: string | undefined;
  #isRemoved = false;

  /** If `writable` is false, every change throws a TypeError that names the `reader`. */
  constructor(state: PlainObjectOrArray, writable: boolean, reader = "a query") {
    this.#closed = writable ? undefined : `${reader} cannot change the state`;
    this.#root = new DraftNode(this, state, undefined, "");
  }

  get state(): PlainObjectOrArray {
    return this.#root.proxy;
  }

  /** Ends the command's write access. Later changes throw a TypeError. */
  close(): void {
    this.#closed ??= "the command has ended, so it cannot change the state";
  }

  /** Records that the command has removed its object. Later changes throw a TypeError, because they would be lost. */
  remove(): void {
    this.#isRemoved = true;
  }

  /** Encodes the changes so far, or returns undefined if there are none. `what` names the state in error messages. */
  changes(writer: ValueWriter, what = "state"): Uint8Array | undefined {
    writer.begin(what, { exact: true, strict: true, draft: this });
    return this.#write(writer, this.#root) ? writer.take() : undefined;
  }

  /**
   * Throws if read-only code, such as a query, has changed a Date. No proxy guards a Date's setters, because a proxy of
   * a Date is not a valid Date.
   */
  checkDates(): void {
    if (this.#dates === undefined) return;
    for (const { date, timeMs, parent, key } of this.#dates) {
      if (epochMsOfDate(date) === timeMs) continue;
      throw new Mistake(`${this.#closed} (a Date at ${parent.placeOf(key)}): change a copy, made by new Date(date)`);
    }
  }

  /** Throws a TypeError in a query, and after the end of the command. */
  checkOpen(): void {
    if (this.#closed !== undefined) throw new TypeError(this.#closed);
  }

  checkWrite(part: DraftNode, key: string | symbol | undefined): void {
    if (this.#closed !== undefined) throw new TypeError(`${this.#closed} (${part.placeOf(key)})`);
    if (this.#isRemoved) throw new Mistake(`${part.placeOf(key)} is changed after remove(): call remove() last`);
  }

  shown(value: object, parent: DraftNode, key: string): unknown {
    if (this.#fresh?.has(value) === true || value === this.#root.proxy) return value;
    const known = this.#parts?.get(value);
    if (known !== undefined) return known.proxy;
    if (Array.isArray(value) || isPlain(value)) {
      const part = new DraftNode(this, value, parent, key);
      this.#parts ??= new Map();
      this.#parts.set(value, part).set(part.proxy, part);
      return part.proxy;
    }
    this.#copies ??= new Map();
    let copy = this.#copies.get(value);
    if (copy === undefined) {
      const before = encodeWith(value, "state", EXACT_ENCODING);
      copy = { value: decodeValue(before) as object, before };
      this.#copies.set(value, copy);
      for (const date of this.#closed !== undefined && mayHoldDate(before) ? findDates(copy.value) : EMPTY_LIST) {
        this.#dates ??= [];
        this.#dates.push({ date, timeMs: epochMsOfDate(date), parent, key });
      }
    }
    return copy.value;
  }

  put(value: unknown): void {
    if (typeof value !== "object" || value === null || this.#parts?.has(value) === true) return;
    this.#fresh ??= new Set();
    this.#fresh.add(value);
  }

  /**
   * Returns the current content of an object, with the command's changes. `value` may be a proxy or an original. Each
   * nested part of the result may also be a proxy or an original.
   */
  contentOf(value: object): object {
    const part = value === this.#root.proxy ? this.#root : this.#parts?.get(value);
    return part?.content ?? this.#copies?.get(value)?.value ?? value;
  }

  /**
   * True if a Map, Set or Uint8Array was changed in place. No proxy stops a query from changing such values, so each
   * copy is compared with its earlier encoding.
   */
  hasChangedCopies(): boolean {
    for (const { value, before } of this.#copies?.values() ?? []) {
      try {
        if (Buffer.compare(new ValueWriter(2 * before.length).begin("", EXACT_ENCODING).value(value).finish(), before))
          return true;
      } catch {
        return true;
      }
    }
    return false;
  }

  /** True if `value` is `original` or its proxy, regardless of changes made inside it. */
  #same(value: unknown, original: unknown): boolean {
    if (Object.is(value, original)) return true;
    const part = typeof value === "object" ? this.#parts?.get(value) : undefined;
    return part !== undefined && part.original === original;
  }

  /** Writes the changes of a part. Returns false, and writes nothing, if there are none. */
  #write(writer: ValueWriter, part: DraftNode): boolean {
    const { original, copy, read } = part;
    const start = writer.length;
    if (part.hasNamedProperty) writer.checkWhole(part.content);
    writer.enter(part.content);
    if (Array.isArray(original)) {
      if (copy !== undefined) this.#writeArray(writer, original, copy as unknown[]);
      else for (const key of read ?? []) this.#into(writer.at(Number(key)), Number(key), original[Number(key)]);
    } else if (copy !== undefined) this.#writeObject(writer, original, copy as PlainObject, part.deleted);
    else if (read !== undefined) {
      const keys = Object.keys(original);
      for (let position = 0; position < keys.length; position++) {
        const key = keys[position] ?? "";
        if (read.has(key)) this.#into(writer.at(key), position, original[key]);
      }
    }
    writer.leave();
    if (writer.length === start) return false;
    writer.u8(Op.End);
    return true;
  }

  /**
   * Writes the changes of a plain object. A key that was deleted and set again is written as a deletion and an
   * addition, which moves it to the end of the key order.
   */
  #writeObject(
    writer: ValueWriter,
    original: PlainObject,
    copy: PlainObject,
    deleted: ReadonlySet<unknown> | undefined,
  ): void {
    const keys = Object.keys(original);
    let kept = 0;
    for (let position = 0; position < keys.length; position++) {
      const key = keys[position] ?? "";
      if (deleted?.has(key) === true) {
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
    for (const key of now) {
      if (deleted?.has(key) === true || !Object.hasOwn(original, key))
        writer.at(key).u8(Op.Add).key(key).value(copy[key]);
    }
  }

  /** Writes the changes made inside a nested value that was not itself replaced. */
  #into(writer: ValueWriter, position: number, original: unknown): void {
    if (typeof original !== "object" || original === null) return;
    const start = writer.length;
    const copy = this.#copies?.get(original);
    if (copy !== undefined) {
      const valueStart = writer.u8(Op.Set).varint(position).length;
      if (Buffer.compare(writer.value(copy.value).since(valueStart), copy.before) === 0) writer.cut(start);
      return;
    }
    const part = this.#parts?.get(original);
    if (part === undefined) return;
    writer.u8(Op.Into).varint(position);
    if (!this.#write(writer, part)) writer.cut(start);
  }

  /**
   * Encodes the new array as a sequence of ranges that are copied from the old array (runs), and of new values. Then
   * writes the changes within the copied elements.
   */
  #writeArray(writer: ValueWriter, original: readonly unknown[], copy: readonly unknown[]): void {
    const sources = this.#sources(original, copy);
    if (copy.length !== original.length || sources.some((source, i) => source !== i)) {
      writer.u8(Op.Order);
      for (let i = 0; i < copy.length; i++) {
        const start = sources[i] ?? -1;
        if (start === -1) {
          writer.at(i).u8(Run.Value).element(copy, i);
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
   * Returns, for each element of the new array, its index in the old array, or -1 if the element is new or has moved
   * far. The encoded change copies the elements that have an old index, and contains the values of the other elements.
   * The indexes strictly increase, so no old element is copied twice. A state therefore never grows by more than the
   * size of its changes.
   */
  #sources(original: readonly unknown[], copy: readonly unknown[]): number[] {
    const moved = original.length - copy.length;
    let tail = Math.min(original.length, copy.length);
    for (let i = 1; i <= tail; i++) {
      if (!this.#sameElement(copy, copy.length - i, original, original.length - i)) tail = i - 1;
    }
    const sources: number[] = [];
    let next = 0;
    for (let i = 0; i < copy.length; i++) {
      let source = i < copy.length - tail ? -1 : i + moved;
      const end = Math.min(original.length - tail, next + WINDOW);
      for (let at = next; source === -1 && at < end; at++) if (this.#sameElement(copy, i, original, at)) source = at;
      sources.push(source);
      if (source !== -1) next = source + 1;
    }
    return sources;
  }

  /** Compares an element of the new array with one of the old array. A hole differs from `undefined`. */
  #sameElement(copy: readonly unknown[], index: number, original: readonly unknown[], source: number): boolean {
    const value = copy[index];
    return this.#same(value, original[source]) && (value !== undefined || index in copy === source in original);
  }
}

/** Returns the next state. Throws MalformedError, for example if the changes do not fit the state. */
export function applyChanges(state: PlainObjectOrArray, bytes: Uint8Array): PlainObjectOrArray {
  const reader = new ValueReader(bytes);
  const next = readChanges(state, reader);
  reader.end();
  return next;
}

/** Like `applyChanges`, but reads the changes from where the reader is. */
export function readChanges(tree: unknown, reader: ValueReader): PlainObjectOrArray {
  if (Array.isArray(tree)) return changedArray(tree, reader);
  if (!isPlain(tree)) throw new MalformedError("changes of a value that has no parts");
  const next = shallowCopy(tree);
  const keys = Object.keys(tree);
  for (let op = reader.u8(); op !== Op.End; op = reader.u8()) {
    const key = op === Op.Add ? reader.key() : keys[reader.varint()];
    if (key === undefined) throw new MalformedError("a change of a part that does not exist");
    if (op === Op.Set || op === Op.Add) next[key] = reader.value();
    else if (op === Op.Delete) delete next[key];
    else if (op === Op.Into) next[key] = readChanges(next[key], reader);
    else throw new MalformedError(`unknown change ${op} of property ${key}`);
  }
  return next;
}

function changedArray(list: readonly unknown[], reader: ValueReader): unknown[] {
  let op = reader.u8();
  const next = op === Op.Order ? reordered(list, reader) : list.slice();
  if (op === Op.Order) op = reader.u8();
  for (; op !== Op.End; op = reader.u8()) {
    const index = reader.varint();
    if (index >= next.length) throw new MalformedError(`a change of element ${index} in an array of ${next.length}`);
    if (op === Op.Set) next[index] = reader.value();
    else if (op === Op.Into) next[index] = readChanges(next[index], reader);
    else throw new MalformedError(`unknown change ${op} of an array`);
  }
  return next;
}

function reordered(list: readonly unknown[], reader: ValueReader): unknown[] {
  const next: unknown[] = [];
  for (let run = reader.u8(); run !== Run.End; run = reader.u8()) {
    if (run === Run.Value) reader.element(next);
    else if (run === Run.Copy) {
      const start = reader.varint();
      const end = start + reader.varint();
      if (end > list.length)
        throw new MalformedError(`a copy of elements up to ${end} from an array of ${list.length}`);
      for (let i = start; i < end; i++) {
        if (list[i] !== undefined || i in list) next.push(list[i]);
        else next.length += 1;
      }
    } else throw new MalformedError(`unknown kind ${run} of a run of elements`);
  }
  return next;
}
