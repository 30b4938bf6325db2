/**
 * A command works on a draft of the state. The draft looks and behaves like the state, but records changes instead of
 * making them. `changes` returns the recorded changes as bytes. On every replica, `applyChanges` makes the next state
 * from the previous state and these bytes. States themselves are never changed, so a snapshot or the next command may
 * keep using a state. state-changes.ts has the format of the changes.
 *
 * Invariants:
 * - Either the next state equals what the same code would leave in a plain value, or the command fails with an error
 *   that names the path of the problem.
 * - The state is a tree, like the values that `decodeValue` returns: no part occurs in the state twice.
 * - The command never gets one of the state's own objects, only stand-ins: proxies (draft-node.ts), views
 *   (collection-node.ts) and copies (copied-leaf.ts).
 */
import { types } from "node:util";
import { isPlain, type PlainObject, type PlainObjectOrArray, type ValueWriter } from "../../../shared/objects/value.js";
import { isDate, isMap, isSet, keysOf } from "../../../shared/objects/value-kinds.js";
import { Op, Run } from "../state/formats/state-changes.js";
import { isLarge } from "../state/values/layered.js";
import { Overlay } from "../state/values/overlay.js";
import { CollectionNode } from "./collection-node.js";
import { CopiedLeaf } from "./copied-leaf.js";
import { DraftNode, Mistake } from "./draft-node.js";
import type { DraftPart, DraftPartOwner } from "./draft-part.js";

/** The diff of an array searches this many elements ahead for a moved element, before it treats the element as new. */
const WINDOW = 16;

type Part = DraftNode | CollectionNode | CopiedLeaf;

/** How a part has changed: not at all, in ways that operations can express, or so that it must be written as a whole. */
type Change = "none" | "inside" | "whole";

/**
 * One command's or query's view of an object's state. It hands out stand-ins that record changes without touching the
 * original, and can then encode those changes.
 */
export class Draft implements DraftPartOwner {
  /** True if the command has written to the state, even if the write left it unchanged. */
  hasWrites = false;
  /** All parts that the command has accessed, except the root. Each is keyed by its original and by its stand-in. */
  #parts: Map<unknown, Part> | undefined;
  /**
   * The nodes that `#parts` does not have under their proxies yet. A search through a long array makes a node for each
   * element, but hands few of them back to the draft.
   */
  #unindexed: DraftNode[] | undefined;
  /** The parts that can change without a call of `checkWrite`. */
  #unguarded: (CollectionNode | CopiedLeaf)[] | undefined;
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
    return this.#root.standIn;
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
    if (this.#unguarded !== undefined) for (const part of this.#unguarded) checkNotBypassed(part);
    writer.begin(what, { exact: true, strict: true, draft: this });
    return this.#write(writer, this.#root) === "none" ? undefined : writer.take();
  }

  /** Throws if read-only code, such as a query, has made one of the changes that a stand-in cannot refuse. */
  checkUnchanged(): void {
    if (this.#unguarded === undefined) return;
    for (const part of this.#unguarded) {
      if (part instanceof CopiedLeaf ? !part.hasChanged() : !part.hasProperty() && !part.wasBypassed()) continue;
      const kind = isDate(part.original) ? "Date" : Reflect.get(part.original, Symbol.toStringTag);
      throw new Mistake(`${this.#closed} (a ${kind} at ${part.placeOf()}): change a copy, made by new ${kind}(…)`);
    }
  }

  /** Throws a TypeError in a query, and after the end of the command. */
  checkOpen(): void {
    if (this.#closed !== undefined) throw new TypeError(this.#closed);
  }

  checkWrite(part: DraftPart, key?: string | symbol): void {
    if (this.#closed !== undefined) throw new TypeError(`${this.#closed} (${part.placeOf(key)})`);
    if (this.#isRemoved) throw new Mistake(`${part.placeOf(key)} is changed after remove(): call remove() last`);
    this.hasWrites = true;
  }

  shown(value: unknown, parent: DraftPart, key: unknown): unknown {
    if (!isObject(value) || this.#fresh?.has(value) === true || value === this.#root.standIn) return value;
    this.#parts ??= new Map();
    let part = this.#parts.get(value);
    if (part === undefined) {
      part = this.#newPart(value, parent, key);
      this.#parts.set(value, part);
      if (!(part instanceof DraftNode)) this.#parts.set(part.standIn, part);
      else if (this.#unindexed === undefined) this.#unindexed = [part];
      else this.#unindexed.push(part);
    }
    return part.standIn;
  }

  #newPart(value: object, parent: DraftPart, key: unknown): Part {
    if (Array.isArray(value) || isPlain(value)) return new DraftNode(this, value, parent, key);
    const part =
      isMap(value) || isSet(value)
        ? new CollectionNode(this, value, parent, key)
        : new CopiedLeaf(value as Date | Uint8Array, parent, key);
    this.#unguarded ??= [];
    this.#unguarded.push(part);
    if (this.#closed === undefined) part.touch();
    return part;
  }

  /** Returns the part of an original or a stand-in. `put` calls this, so `#parts` has every stand-in in a `copy`. */
  #partOf(value: object): Part | undefined {
    const known = this.#parts?.get(value);
    const nodes = this.#unindexed;
    if (known !== undefined || nodes === undefined || nodes.length === 0 || !types.isProxy(value)) return known;
    for (let node = nodes.pop(); node !== undefined; node = nodes.pop()) {
      this.#parts?.set(node.standIn, node);
      if (node.standIn === value) return node;
    }
    return undefined;
  }

  put(value: unknown): void {
    if (!isObject(value) || this.#partOf(value) !== undefined) return;
    this.#fresh ??= new Set();
    this.#fresh.add(value);
  }

  originalOf(value: unknown): unknown {
    return isObject(value) ? (this.#partOf(value)?.original ?? value) : value;
  }

  /**
   * Returns the current content of an object, with the command's changes. `value` may be a stand-in or an original.
   * Each nested part of the result may also be a stand-in or an original.
   */
  contentOf(value: object): object {
    const part = value === this.#root.standIn ? this.#root : this.#partOf(value);
    return part?.content ?? value;
  }

  /** True if `value` is `original` or its stand-in, regardless of changes made inside it. */
  #same(value: unknown, original: unknown): boolean {
    if (Object.is(value, original)) return true;
    const part = typeof value === "object" ? this.#parts?.get(value) : undefined;
    return part !== undefined && part.original === original;
  }

  /** Writes the operations for a part. Unless the result is "inside", the caller must discard what was written. */
  #write(writer: ValueWriter, part: Part): Change {
    const start = writer.length;
    if (part instanceof DraftNode) {
      if (part.copy === undefined && part.touched === undefined) return "none";
      if (part.hasNamedProperty) writer.checkWhole(part.content);
      writer.enter(part.content);
      this.#writeNode(writer, part);
      writer.leave();
    } else {
      writer.checkWhole(part.standIn);
      if (part instanceof CopiedLeaf) return part.hasChanged() ? "whole" : "none";
      writer.enter(part.content);
      const isExpressed = this.#writeEntries(writer, part, part.overlay);
      writer.leave();
      if (!isExpressed) return "whole";
    }
    if (writer.length === start) return "none";
    writer.u8(Op.End);
    return "inside";
  }

  #writeNode(writer: ValueWriter, part: DraftNode): void {
    const { original, copy, touched } = part;
    if (Array.isArray(original)) {
      if (copy !== undefined) this.#writeArray(writer, original, copy as unknown[]);
      else for (const key of touched ?? []) this.#into(writer.at(Number(key)), Number(key), original[Number(key)]);
      return;
    }
    const entries = part.entries();
    if (isLarge(entries)) this.#writeEntries(writer, part, part.overlay ?? new Overlay(entries));
    else if (copy !== undefined) this.#writeObject(writer, part, original, copy as PlainObject);
    else {
      const keys = entries.keys();
      for (let position = 0; position < keys.length; position++) {
        const key = keys[position] ?? "";
        if (touched?.has(key) === true) this.#into(writer.at(key), position, original[key]);
      }
    }
  }

  /**
   * Writes the changes of a Map, a Set or a large object by key. Returns false if that cannot express them. An object
   * as a key can be added, but not named afterwards, because each decoding gives another object.
   */
  #writeEntries(writer: ValueWriter, part: DraftNode | CollectionNode, overlay: Overlay): boolean {
    const { base, removed, replaced, added } = overlay;
    if (overlay.isCleared) return false;
    const begin = (op: number, key: unknown): ValueWriter =>
      part instanceof DraftNode ? writer.at(key).u8(op).key(String(key)) : writer.at(key).u8(op).value(key);
    for (const key of removed) {
      if (isObject(key)) return false;
      begin(Op.Remove, key);
    }
    for (const [key, value] of replaced) {
      if (this.#same(value, base.get?.(key))) continue;
      if (isObject(key)) return false;
      begin(Op.Put, key).value(value);
    }
    for (const key of part.touched ?? []) {
      const original = base.get?.(key);
      if (!overlay.isKept(key) || !this.#same(overlay.get(key), original)) continue;
      const start = writer.length;
      if (isObject(key)) {
        this.#into(writer.at(key), 0, key);
        this.#into(writer, 0, original);
        if (writer.length > start) return false;
        continue;
      }
      const inner = this.#parts?.get(original);
      const change = inner === undefined ? "none" : this.#write(begin(Op.Enter, key), inner);
      if (change !== "inside") writer.cut(start);
      if (change === "whole") begin(Op.Put, key).value(original);
    }
    for (const [key, value] of added) begin(Op.Put, key).value(value);
    return true;
  }

  /**
   * Writes the changes of a plain object. A key that was deleted and set again is written as a deletion and an
   * addition, which moves it to the end of the key order.
   */
  #writeObject(writer: ValueWriter, part: DraftNode, original: PlainObject, copy: PlainObject): void {
    const { deleted } = part;
    const keys = part.entries().keys();
    for (let position = 0; position < keys.length; position++) {
      const key = keys[position] ?? "";
      if (deleted?.has(key) === true) {
        writer.u8(Op.Delete).varint(position);
        continue;
      }
      const value = copy[key];
      writer.at(key);
      if (this.#same(value, original[key])) this.#into(writer, position, original[key]);
      else writer.u8(Op.Set).varint(position).value(value);
    }
    if (!part.hasAddedKey) return;
    for (const key of keysOf(copy)) {
      if (deleted?.has(key) === true || !Object.hasOwn(original, key))
        writer.at(key).u8(Op.Add).key(key).value(copy[key]);
    }
  }

  /** Writes the changes made inside a nested value that was not itself replaced. */
  #into(writer: ValueWriter, position: number, original: unknown): void {
    const part = isObject(original) ? this.#parts?.get(original) : undefined;
    if (part === undefined) return;
    const start = writer.length;
    const change = this.#write(writer.u8(Op.Into).varint(position), part);
    if (change !== "inside") writer.cut(start);
    if (change === "whole") writer.u8(Op.Set).varint(position).value(original);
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

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

function checkNotBypassed(part: CollectionNode | CopiedLeaf): void {
  if (part instanceof CopiedLeaf || !part.wasBypassed()) return;
  const problem = "is changed through Map.prototype or Set.prototype, which is not stored";
  throw new Mistake(`${part.placeOf()} ${problem}: call the method on the value itself`);
}
