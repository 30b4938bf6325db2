/**
 * CRC-32 (IEEE 802.3, reflected, like zlib). The table-based version in this file is for short inputs, and for code
 * that may not import packages or Node modules. For long inputs, real-env.ts injects a faster, native version. Both
 * versions accept a seed, so checksums can be chained.
 */
export type Crc32 = (bytes: Uint8Array, seed?: number) => number;

/** For inputs of up to this many bytes, the table-based `crc32` is faster than a call to native code. */
export const TABLE_CRC_BYTES_MAX = 64;

const table: Uint32Array = makeTable();

function makeTable(): Uint32Array {
  const t = new Uint32Array(256);
  for (let i = 0; i < 256; i++) {
    let c = i;
    for (let k = 0; k < 8; k++) c = c & 1 ? (c >>> 1) ^ 0xedb88320 : c >>> 1;
    t[i] = c >>> 0;
  }
  return t;
}

/** Unsigned 32-bit checksum of `bytes`, continuing from `seed` (0 begins a new one). */
export function crc32(bytes: Uint8Array, seed = 0): number {
  let c = ~seed >>> 0;
  for (let i = 0; i < bytes.length; i++) {
    c = (c >>> 8) ^ (table[(c ^ (bytes[i] as number)) & 0xff] as number);
  }
  return ~c >>> 0;
}

/** Like `crc32` for the bytes from `start` up to `end`, but without creating a view. */
export function crc32OfRange(bytes: Uint8Array, start: number, end: number): number {
  let c = -1;
  for (let i = start; i < end; i++) c = (c >>> 8) ^ (table[(c ^ (bytes[i] as number)) & 0xff] as number);
  return ~c >>> 0;
}

/** Like `crc32` for the string's bytes, but without encoding it. Undefined unless the string is ASCII. */
export function crc32OfAscii(text: string): number | undefined {
  return crc32OfJoinedAscii([text]);
}

const SPACE = 0x20;

/** Like `crc32OfAscii` for the words joined by spaces, but without joining them. */
export function crc32OfJoinedAscii(words: readonly string[]): number | undefined {
  let c = -1;
  for (let at = 0; at < words.length; at++) {
    const word = words[at] as string;
    if (at > 0) c = (c >>> 8) ^ (table[(c ^ SPACE) & 0xff] as number);
    for (let i = 0; i < word.length; i++) {
      const byte = word.charCodeAt(i);
      if (byte > 127) return undefined;
      c = (c >>> 8) ^ (table[(c ^ byte) & 0xff] as number);
    }
  }
  return ~c >>> 0;
}
