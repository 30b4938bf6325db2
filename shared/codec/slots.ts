/**
 * The hash slots of a keyspace. A key belongs to one slot forever, and each shard of the keyspace has a range of slots.
 * Clients and masters of all versions must agree, so these functions must never change.
 */
import { crc32, crc32OfAscii, crc32OfRange } from "./crc32.js";

/** Number of slots of every keyspace. */
export const KEYSPACE_SLOT_COUNT = 16_384;

const utf8 = new TextEncoder();

/** The slot of a key: CRC-32 (as in zlib) of its UTF-8 bytes, modulo 16,384. */
export function hashKeyToSlot(key: string): number {
  return (crc32OfAscii(key) ?? crc32(utf8.encode(key))) % KEYSPACE_SLOT_COUNT;
}

/** Like `hashKeyToSlot`, but the key is given as UTF-8: it is the part of `bytes` from `start` up to `end`. */
export function hashKeyBytesToSlot(bytes: Uint8Array, start: number, end: number): number {
  return crc32OfRange(bytes, start, end) % KEYSPACE_SLOT_COUNT;
}

/** Divides all slots into `count` ranges of equal length, and returns the first slot of range number `index`. */
export function firstSlotOfNthEqualRange(index: number, count: number): number {
  return Math.floor((index * KEYSPACE_SLOT_COUNT) / count);
}
