/**
 * A table in memory whose values rest encoded, as strings with one character per byte. A tree of JavaScript values takes
 * several times as much heap, and every garbage collection has to visit each of its parts. So a value is decoded only
 * when it is used, and stays so in a `SlotCache`. It is encoded again when the cache evicts it, or for a view.
 *
 * Invariants: no reader can tell in which form a value rests. A value whose string would take more heap than its tree,
 * as with a Uint8Array, rests as a tree. `footprint` counts each value as it rests; the cache counts the rest.
 */

import type { KeyRange } from "../../../shared/objects/order.js";
import { pageGapOf } from "../../../shared/types/heap.js";
import { type Footprint, Footprints } from "./footprint.js";
import { OrderedMap, type Prefix } from "./ordered-map.js";
import { type Entry, latin1Of, roughHeapOf, type Table, type TableView, type ValueKind } from "./port.js";
import { CachedSlot, type SlotCache } from "./slot-cache.js";

/** Bytes that are hashed between two turns of the event loop. */
const SLICE_BYTES = 64 * 1024;
/** The heap of a `Slot` itself. */
const SLOT_BYTES = 150;
/** Up to this size no tree is much smaller than its string, so the tree is not measured. */
const SMALL_BYTES = 256;
/**
 * Measuring a value at every change would cost more than the change. It is measured again when its changes add up to
 * `share` of its size. That allowance doubles, up to `sizes` times its size, as long as the size stays within `share`.
 */
const REMEASURE = { share: 1 / 8, sizes: 4, leastBytes: 256 };

export interface ObjectKind<Value> extends ValueKind<Value> {
  /** Equals `hash` of the decoded value. */
  hashEncoded(prefix: string, key: string, bytes: Uint8Array): number;
}

/** A value that rests as a tree. */
class Tree<Value> implements Footprint {
  readonly value: Value;
  readonly encodedBytes: number;
  readonly heapBytes: number;
  readonly gapBytes: number;
  readonly outsideBytes: number;

  constructor(value: Value, { encodedBytes, heapBytes, gapBytes, outsideBytes }: Footprint) {
    this.value = value;
    this.encodedBytes = encodedBytes;
    this.heapBytes = heapBytes;
    this.gapBytes = gapBytes;
    this.outsideBytes = outsideBytes;
  }
}

/** What the slots of one table share. */
interface Owner<Value> {
  readonly kind: ObjectKind<Value>;
  readonly footprints: Footprints;
}

/** A value that is in use. */
class Slot<Value> extends CachedSlot {
  readonly owner: Owner<Value>;
  readonly key: string;
  items: Map<string, Item<Value>> | undefined = undefined;
  value: Value;
  /** Its string, until it changes. */
  body: string | undefined = undefined;
  /** How it counts in the table's footprint: as a string of this length, or as a tree. */
  resting: number | Footprint = 0;
  /** `sizeOf` at the last measurement, and how far that may move until the next one. */
  measuredSize = 0;
  allowance = 0;

  constructor(owner: Owner<Value>, key: string, value: Value) {
    super();
    this.owner = owner;
    this.key = key;
    this.value = value;
  }

  /** Counts it as resting like this. */
  count(resting: number | Footprint): void {
    const { kind, footprints } = this.owner;
    const [before, bytes] = [encodedBytesOf(this.resting), encodedBytesOf(resting)];
    countResting(footprints, this.resting, -1);
    countResting(footprints, resting, 1);
    this.resting = resting;
    this.measuredSize = kind.sizeOf(this.value);
    const step = Math.ceil(REMEASURE.share * bytes);
    const isSteady = Math.abs(bytes - before) < step;
    const allowance = isSteady ? Math.min(2 * this.allowance, REMEASURE.sizes * bytes) : step;
    this.allowance = Math.max(REMEASURE.leastBytes, step, allowance);
  }

  weigh(): number {
    const { kind } = this.owner;
    const memory = kind.memoryOf(this.value);
    const treeBytes = memory.heapBytes + memory.gapBytes;
    if (this.body !== undefined) return SLOT_BYTES + treeBytes + memory.outsideBytes;
    const encodedBytes = kind.encode(this.value).length;
    const isTree = treeBytes < stringBytesOf(encodedBytes);
    this.count(isTree ? { ...memory, encodedBytes } : encodedBytes);
    return SLOT_BYTES + (isTree ? 0 : treeBytes - stringBytesOf(encodedBytes));
  }

  evict(): void {
    const { kind, footprints } = this.owner;
    const item = this.body ?? restingFormOf(kind, this.value, kind.encode(this.value));
    countResting(footprints, this.resting, -1);
    countResting(footprints, restingOf(item), 1);
    this.items?.set(this.key, item);
  }
}

type Item<Value> = string | Tree<Value> | Slot<Value>;

export class ObjectTable<Value> implements Table<Value> {
  readonly #objects = new OrderedMap<Item<Value>>();
  readonly #owner: Owner<Value>;
  readonly #cache: SlotCache;
  readonly #giveWay: () => Promise<void>;

  constructor(kind: ObjectKind<Value>, cache: SlotCache, giveWay: () => Promise<void>) {
    this.#owner = { kind, footprints: new Footprints() };
    this.#cache = cache;
    this.#giveWay = giveWay;
  }

  get footprint(): Footprint {
    return this.#owner.footprints;
  }

  get(prefix: string, key: string): Value | undefined {
    const found = this.#objects.prefix(prefix);
    const item = found?.items.get(key);
    if (found === undefined || item === undefined) return undefined;
    if (typeof item === "string") return this.#decode(found, key, item);
    if (item instanceof Slot) item.uses += 1;
    return item.value;
  }

  set(prefix: string, key: string, value: Value): boolean {
    const found = this.#objects.prefix(prefix);
    const before = found?.items.get(key);
    const size = this.#owner.kind.sizeOf(value);
    if (before instanceof Slot) {
      const hadBody = before.body !== undefined;
      before.value = value;
      before.body = undefined;
      before.uses += 1;
      if (Math.abs(size - before.measuredSize) > before.allowance) this.#cache.reweigh(before);
      else if (hadBody) this.#cache.lighten(before, encodedBytesOf(before.resting));
      return false;
    }
    const slot = new Slot(this.#owner, key, value);
    slot.items = this.#put(prefix, key, slot);
    slot.count(size);
    this.#cache.add(slot, SLOT_BYTES + roughHeapOf(size));
    return before === undefined;
  }

  /** Sets a value from its encoding. It is decoded only if its tree, of at least `leastHeapBytes`, may be smaller. */
  load({ prefix, key, value: bytes }: Entry<Uint8Array>, leastHeapBytes: number): void {
    const { kind, footprints } = this.#owner;
    const isString = bytes.length <= Math.max(SMALL_BYTES, leastHeapBytes);
    const item = isString ? latin1Of(bytes) : restingFormOf(kind, kind.decode(prefix, key, bytes), bytes);
    this.#put(prefix, key, item);
    countResting(footprints, restingOf(item), 1);
  }

  delete(prefix: string, key: string): boolean {
    const found = this.#objects.prefix(prefix);
    const item = found?.items.get(key);
    if (found === undefined || item === undefined) return false;
    this.#drop(item);
    this.#owner.footprints.addKey(key, -1);
    this.#objects.delete(found, key);
    return true;
  }

  keys(prefix: string, range: KeyRange, limit: number): string[] {
    return this.#objects.keys(prefix, range, limit);
  }

  counts(): Map<string, number> {
    return this.#objects.counts();
  }

  prefetch(): undefined {
    return undefined;
  }

  view(): TableView {
    const { kind } = this.#owner;
    const copies = this.#copy();
    return {
      length: this.#objects.size,
      close() {},
      *[Symbol.iterator]() {
        for (const { prefix, keys, items } of copies) {
          let at = 0;
          for (const item of items) {
            const value = typeof item === "string" ? Buffer.from(item, "latin1") : kind.encode(item.value);
            yield { prefix, key: keys[at++] ?? "", value };
          }
        }
      },
    };
  }

  async hash(): Promise<number> {
    let [sum, bytes] = [0, 0];
    for (const { prefix, key, value } of this.view()) {
      sum = (sum + this.#owner.kind.hashEncoded(prefix, key, value)) | 0;
      bytes += key.length + value.length;
      if (bytes < SLICE_BYTES) continue;
      await this.#giveWay();
      bytes = 0;
    }
    return sum;
  }

  /** Gives its part of the cache back, which would otherwise keep the whole table alive. */
  release(): void {
    for (const { items } of this.#objects.copy()) {
      for (const item of items) if (item instanceof Slot) this.#cache.delete(item);
    }
  }

  /** Slots change, so the copy has what they hold now. */
  #copy(): { prefix: string; keys: readonly string[]; items: readonly (string | { readonly value: Value })[] }[] {
    return this.#objects.copy().map(({ prefix, keys, items }) => {
      const held = items.map((item) => (item instanceof Slot ? (item.body ?? { value: item.value }) : item));
      return { prefix, keys, items: held };
    });
  }

  #decode({ name, items }: Prefix<Item<Value>>, key: string, body: string): Value {
    const slot = new Slot(this.#owner, key, this.#owner.kind.decode(name, key, Buffer.from(body, "latin1")));
    slot.items = items.set(key, slot);
    slot.body = body;
    // The string is counted already.
    slot.resting = body.length;
    slot.count(body.length);
    this.#cache.add(slot, SLOT_BYTES + roughHeapOf(body.length));
    return slot.value;
  }

  /** Returns the map that holds the item. */
  #put(prefix: string, key: string, item: Item<Value>): Map<string, Item<Value>> {
    const items = this.#objects.prefix(prefix)?.items;
    const before = items?.get(key);
    if (items !== undefined && before !== undefined) {
      this.#drop(before);
      return items.set(key, item);
    }
    this.#owner.footprints.addKey(key, 1);
    return this.#objects.add(prefix, key, item).items;
  }

  #drop(item: Item<Value>): void {
    if (item instanceof Slot) this.#cache.delete(item);
    countResting(this.#owner.footprints, restingOf(item), -1);
  }
}

/** `bytes` is the encoding of `value`. */
function restingFormOf<Value>(kind: ValueKind<Value>, value: Value, bytes: Uint8Array): string | Tree<Value> {
  const encodedBytes = bytes.length;
  if (encodedBytes <= SMALL_BYTES) return latin1Of(bytes);
  const memory = kind.memoryOf(value);
  const isTree = memory.heapBytes + memory.gapBytes < stringBytesOf(encodedBytes);
  return isTree ? new Tree(value, { ...memory, encodedBytes }) : latin1Of(bytes);
}

function restingOf<Value>(item: Item<Value>): number | Footprint {
  return typeof item === "string" ? item.length : item instanceof Slot ? item.resting : item;
}

function countResting(footprints: Footprints, resting: number | Footprint, sign: number): void {
  if (typeof resting === "number") footprints.addString(resting, sign);
  else footprints.add(resting, sign);
}

function encodedBytesOf(resting: number | Footprint): number {
  return typeof resting === "number" ? resting : resting.encodedBytes;
}

function stringBytesOf(length: number): number {
  return length + pageGapOf(length);
}
