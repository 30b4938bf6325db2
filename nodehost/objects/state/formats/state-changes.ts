/**
 * The changes of an object's state, as the log stores them. A draft (draft.ts) writes them, and every replica applies
 * them.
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
 * From feature level 11, the changes of a Map, a Set or a large object name its entries by key. The key is a text in an
 * object, and otherwise a value. One list of operations never has both positions and keys.
 *
 *   6 put     key, value. The value of a Set's member is undefined. A new key goes to the end.
 *   7 remove  key
 *   8 enter   key, the changes of its value
 *
 * A value that has changed is written as a whole if these operations cannot express the change: a Date, a Uint8Array,
 * a Map or Set after `clear`, and one in which a changed entry has an object as its key.
 */
import { MalformedError } from "../../../../shared/codec/bytes.js";
import { isPlain, type PlainObject, type PlainObjectOrArray, ValueReader } from "../../../../shared/objects/value.js";
import { isMap, isSet, keysOf } from "../../../../shared/objects/value-kinds.js";
import type { Collection } from "../values/collection-views.js";
import { beginChange, endChange, shallowCopy } from "../values/layered.js";

/** The operation codes in the encoded changes of a state. The top of this file describes them. */
export const Op = { End: 0, Set: 1, Delete: 2, Into: 3, Add: 4, Order: 5, Put: 6, Remove: 7, Enter: 8 } as const;
export const Run = { End: 0, Copy: 1, Value: 2 } as const;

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
  const first = reader.u8();
  if (first >= Op.Put) return changedEntries(tree, first, reader) as PlainObject;
  const keys = keysOf(tree);
  const next = shallowCopy(tree, keys);
  for (let op = first; op !== Op.End; op = reader.u8()) {
    const key = op === Op.Add ? reader.key() : keys[reader.varint()];
    if (key === undefined) throw new MalformedError("a change of a part that does not exist");
    if (op === Op.Set || op === Op.Add) next[key] = reader.value();
    else if (op === Op.Delete) delete next[key];
    else if (op === Op.Into) next[key] = readPartChanges(next[key], reader);
    else throw new MalformedError(`unknown change ${op} of property ${key}`);
  }
  return next;
}

/** Like `readChanges`, for a part of a state, which may also be a Map or Set. */
export function readPartChanges(tree: unknown, reader: ValueReader): unknown {
  const isCollection = !Array.isArray(tree) && !isPlain(tree) && (isMap(tree) || isSet(tree));
  return isCollection ? changedEntries(tree, reader.u8(), reader) : readChanges(tree, reader);
}

function changedEntries(old: Collection | PlainObject, firstOp: number, reader: ValueReader): object {
  const overlay = beginChange(old);
  const isRecord = isPlain(old);
  for (let op = firstOp; op !== Op.End; op = reader.u8()) {
    if (op < Op.Put || op > Op.Enter) throw new MalformedError(`unknown change ${op} of an entry`);
    const key = isRecord ? reader.key() : reader.value();
    if (op === Op.Put) overlay.set(key, reader.value());
    else if (op === Op.Enter) overlay.set(key, readPartChanges(overlay.get(key), reader));
    else if (!overlay.delete(key)) throw new MalformedError("a removal of an entry that does not exist");
  }
  return endChange(old, overlay);
}

function changedArray(list: readonly unknown[], reader: ValueReader): unknown[] {
  let op = reader.u8();
  const next = op === Op.Order ? reordered(list, reader) : list.slice();
  if (op === Op.Order) op = reader.u8();
  for (; op !== Op.End; op = reader.u8()) {
    const index = reader.varint();
    if (index >= next.length) throw new MalformedError(`a change of element ${index} in an array of ${next.length}`);
    if (op === Op.Set) next[index] = reader.value();
    else if (op === Op.Into) next[index] = readPartChanges(next[index], reader);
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
