/**
 * The hash slots of a keyspace. A key belongs to one slot forever, and each shard of the keyspace has a range of slots.
 * Clients and masters of all versions must agree, so these functions must never change.
 */
import { crc32, crc32OfAscii, crc32OfRange } from "./crc32.js";

/** Number of slots of every keyspace. */
export const SLOTS = 16_384;

const utf8 = new TextEncoder();

/** The slot of a key: CRC-32 (as in zlib) of its UTF-8 bytes, modulo 16,384. */
export function slotOf(key: string): number {
  return (crc32OfAscii(key) ?? crc32(utf8.encode(key))) % SLOTS;
}

/** Like `slotOf`, but the key is given as UTF-8: it is the part of `bytes` from `start` up to `end`. */
export function slotOfRange(bytes: Uint8Array, start: number, end: number): number {
  return crc32OfRange(bytes, start, end) % SLOTS;
}

/** Divides all slots into `count` ranges of equal length, and returns the first slot of range number `index`. */
export function firstSlotOf(index: number, count: number): number {
  return Math.floor((index * SLOTS) / count);
}
