/**
 * States never change, so changing one entry of a large Map, Set or object would copy all the others. Instead, the next
 * state gets a *layered* value: a view of an overlay (overlay.ts) that shares its base with the previous state. Each
 * change copies only the overlay, and once the overlay has grown, a plain copy becomes the new base.
 *
 * Invariant: a layered value reads, encodes and hashes like the plain value. Replicas need not agree on which values
 * are layered, because decoding a state always gives plain values.
 */
import { hasNullPrototype, isMap, isSet, keysOf, type PlainObject } from "../../../../shared/objects/value-kinds.js";
import { type Collection, MapView, SetView } from "./collection-views.js";
import { LayeredRecord, RecordEntries } from "./layered-record.js";
import { Overlay, type ReadonlyEntries } from "./overlay.js";

/** A value with up to this many entries is copied for each change, because that costs only microseconds. */
export const SMALL_ENTRIES_MAX = 256;

/** The overlays of the layered values in states. */
const OVERLAYS = new WeakMap<object, Overlay>();
/** The entries of the large objects in states. Without this cache, learning an object's size would list its keys. */
const LARGE_RECORDS = new WeakMap<object, RecordEntries>();

/** Returns the entries of an object in a state. */
export function entriesOfRecord(record: PlainObject): RecordEntries {
  const known = LARGE_RECORDS.get(record);
  if (known !== undefined) return known;
  const entries = new RecordEntries(record, keysOf(record));
  if (isLarge(entries)) LARGE_RECORDS.set(record, entries);
  return entries;
}

/** Returns the entries of a Map or Set in a state. Reading an overlay directly is faster than through its view. */
export function entriesOfCollection(collection: Collection): ReadonlyEntries {
  return OVERLAYS.get(collection) ?? collection;
}

export function isLarge({ size }: ReadonlyEntries): boolean {
  return size > SMALL_ENTRIES_MAX;
}

/** Returns a plain shallow copy of an object. */
export function shallowCopy(record: PlainObject, keys: readonly string[] = keysOf(record)): PlainObject {
  if (keys.length <= SMALL_ENTRIES_MAX && !hasNullPrototype(record)) return { ...record };
  // An object without a prototype begins as a hash table, which is several times faster to fill than a spread.
  const copy: PlainObject = Object.create(null);
  for (const key of keys) copy[key] = record[key];
  return hasNullPrototype(record) ? copy : Object.setPrototypeOf(copy, Object.prototype);
}

/** Returns an overlay with the entries of a value in a state. Changing the overlay does not change that value. */
export function beginChange(value: Collection | PlainObject): Overlay {
  const earlier = OVERLAYS.get(value);
  if (earlier !== undefined) return new Overlay(earlier.base, earlier);
  return new Overlay(isMap(value) || isSet(value) ? value : entriesOfRecord(value));
}

/** Returns the value that follows `old` in the next state. `overlay` is from `beginChange`, and must not change again. */
export function endChange(old: Collection | PlainObject, overlay: Overlay): Collection | PlainObject {
  const { size, changeCount } = overlay;
  // This bound balances the copies of the overlay against those of the base. For example, a Map of 10,000 entries is
  // copied after 200 changes, so that a change copies 150 entries on average.
  const isLayered = isLarge(overlay) && changeCount ** 2 <= 4 * size;
  if (isMap(old) || isSet(old)) {
    if (!isLayered) return plainCollectionOf(overlay, isMap(old));
    const view = isMap(old) ? new MapView(overlay) : new SetView(overlay);
    OVERLAYS.set(view, overlay);
    return view;
  }
  const { proxy } = new LayeredRecord(overlay, old);
  const next = isLayered ? proxy : shallowCopy(proxy);
  if (isLayered) OVERLAYS.set(next, overlay);
  if (isLarge(overlay)) LARGE_RECORDS.set(next, new RecordEntries(next, size));
  return next;
}

function plainCollectionOf({ base, removed, replaced, added }: Overlay, hasValues: boolean): Collection {
  const next = hasValues ? new Map(base as Map<unknown, unknown>) : new Set(base as Set<unknown>);
  for (const key of removed) next.delete(key);
  if (next instanceof Set) for (const member of added.keys()) next.add(member);
  else for (const changes of [replaced, added]) for (const [key, value] of changes) next.set(key, value);
  return next;
}
