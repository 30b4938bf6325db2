/**
 * Packs the entries or results of a batch into one byte array for a message between threads. Posting one object per
 * entry would take longer than most state machines need to apply the entry.
 *
 * The layout starts with doubles, in the platform's byte order: the number of items, and then two doubles for each
 * item. The first double is an entry's index or a result's value. The second double is the length of the item's bytes
 * (−1 = none). The bytes of all items follow.
 */
import { defined } from "../../shared/assert.js";
import type { Result, SmEntry } from "../rsm/index.js";

const NO_BYTES = -1;

/** Packs a batch of log entries into one byte array, which can be transferred to a worker thread. */
export function packEntries(entries: readonly SmEntry[]): Uint8Array {
  return pack(entries, (entry) => entry.index, commandOf);
}

/** The inverse of `packEntries`. The commands are views into `packed`, not copies. */
export function unpackEntries(packed: Uint8Array): SmEntry[] {
  return unpack(packed, (index, cmd) => ({ index, cmd: defined(cmd, "a command") }));
}

/** Packs the results of a batch into one byte array, which can be transferred to the host's thread. */
export function packResults(results: readonly Result[]): Uint8Array {
  return pack(results, (result) => result.value, dataOf);
}

/**
 * The inverse of `packResults`. `data` is copied, because each result may be kept for a long time, and a view would
 * keep all of `packed` in memory.
 */
export function unpackResults(packed: Uint8Array): Result[] {
  return unpack(packed, (value, data) => (data === undefined ? { value } : { value, data: new Uint8Array(data) }));
}

function commandOf(entry: SmEntry): Uint8Array {
  return entry.cmd;
}

function dataOf(result: Result): Uint8Array | undefined {
  return result.data;
}

function pack<T>(
  items: readonly T[],
  numberOf: (item: T) => number,
  bytesOf: (item: T) => Uint8Array | undefined,
): Uint8Array {
  const head = new Float64Array(1 + 2 * items.length);
  head[0] = items.length;
  let size = head.byteLength;
  for (const [i, item] of items.entries()) {
    const bytes = bytesOf(item);
    head[1 + 2 * i] = numberOf(item);
    head[2 + 2 * i] = bytes?.length ?? NO_BYTES;
    size += bytes?.length ?? 0;
  }
  const packed = new Uint8Array(size);
  packed.set(new Uint8Array(head.buffer));
  let at = head.byteLength;
  for (const item of items) {
    const bytes = bytesOf(item);
    if (bytes === undefined) continue;
    packed.set(bytes, at);
    at += bytes.length;
  }
  return packed;
}

function unpack<T>(packed: Uint8Array, make: (number: number, bytes: Uint8Array | undefined) => T): T[] {
  const [count = 0] = new Float64Array(packed.buffer, 0, 1);
  const head = new Float64Array(packed.buffer, 0, 1 + 2 * count);
  const items: T[] = [];
  let at = head.byteLength;
  for (let i = 1; i < head.length; i += 2) {
    const length = head[i + 1] ?? NO_BYTES;
    const end = at + Math.max(length, 0);
    items.push(make(head[i] ?? 0, length === NO_BYTES ? undefined : packed.subarray(at, end)));
    at = end;
  }
  return items;
}
