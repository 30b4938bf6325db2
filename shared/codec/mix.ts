/**
 * Steps of the non-cryptographic hashes with which replicas compare their state. Replicas of different versions compare
 * these values, so the functions must never change.
 */

/** The finalizer of MurmurHash3, in which every output bit depends on all input bits. Returns an int32. */
export function mix32(value: number): number {
  let h = value ^ (value >>> 16);
  h = Math.imul(h, 0x85ebca6b);
  h ^= h >>> 13;
  h = Math.imul(h, 0xc2b2ae35);
  return h ^ (h >>> 16);
}

/** Eight hexadecimal digits of the lower 32 bits. */
export function hex32(value: number): string {
  return (value >>> 0).toString(16).padStart(8, "0");
}

/** For tables in memory. Returns a uint32. */
export function hashOfKey(key: string): number {
  let hash = 0;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
  return mix32(hash) >>> 0;
}
