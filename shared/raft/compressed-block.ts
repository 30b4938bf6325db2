/**
 * Blocks of version 2 have compressed entries. Their header differs from the header of the uncompressed block in three
 * fields: the version, the length, and a u32 at offset 52 that holds the length of the uncompressed block. The checksum
 * covers the compressed bytes, which are sent and stored as they are; blocks are expanded only when they are applied.
 *
 * Blocks with a config change or with metadata are never compressed, because the Raft core reads them. Callers pass the
 * compression functions, because this folder must not import packages.
 */

import { MalformedError } from "../codec/bytes.js";
import { type BlockBody, EntryBlock } from "./block.js";
import {
  BLOCK_HEADER_BYTES,
  BLOCK_VERSION_COMPRESSED,
  BLOCK_VERSION_OFFSET,
  BLOCK_VERSION_UNCOMPRESSED,
  checkBlockFormat,
  UNCOMPRESSED_LENGTH_OFFSET,
} from "./block-check.js";

/** A function that compresses bytes. */
export type Compress = (bytes: Uint8Array) => Uint8Array;
/**
 * A function that decompresses bytes. It throws MalformedError if the input is invalid, or if the output would exceed
 * `bytesMax`.
 */
export type Uncompress = (bytes: Uint8Array, bytesMax: number) => Uint8Array;

/**
 * Compresses the entries of a body. Returns `body` itself if it has a config change, or if compression would save less
 * than `savedBytesMin`.
 */
export function compressBlockBody(body: BlockBody, compress: Compress, savedBytesMin = 1): BlockBody {
  if (body.hasConfigChange || body.bytes[BLOCK_VERSION_OFFSET] !== BLOCK_VERSION_UNCOMPRESSED) return body;
  const packed = compress(body.bytes.subarray(BLOCK_HEADER_BYTES));
  if (BLOCK_HEADER_BYTES + packed.length > body.bytes.length - savedBytesMin) return body;
  const bytes = new Uint8Array(BLOCK_HEADER_BYTES + packed.length);
  bytes.set(body.bytes.subarray(0, BLOCK_HEADER_BYTES));
  bytes.set(packed, BLOCK_HEADER_BYTES);
  const view = new DataView(bytes.buffer);
  view.setUint32(4, bytes.length, true);
  view.setUint8(BLOCK_VERSION_OFFSET, BLOCK_VERSION_COMPRESSED);
  view.setUint32(UNCOMPRESSED_LENGTH_OFFSET, body.bytes.length, true);
  return { ...body, bytes };
}

export function isCompressedBlock(bytes: Uint8Array): boolean {
  return bytes[BLOCK_VERSION_OFFSET] === BLOCK_VERSION_COMPRESSED;
}

/**
 * Returns the same block with uncompressed entries, but without a valid checksum. The result is clipped to the same
 * range of entries as `block` (see block.ts). `block` must come from `parseBlock` or `sealBlock`. Throws
 * MalformedError.
 */
export function uncompressBlock(block: EntryBlock, uncompress: Uncompress): EntryBlock {
  if (!block.isCompressed) return block;
  const { term, hasConfigChange, baseIndex: index, baseCount: count, first, last } = block;
  const bytes = uncompressBlockBytes(block.bytes, uncompress);
  return new EntryBlock(bytes, term, hasConfigChange, { index, count }, { first, last });
}

/** Uncompressed bytes of a compressed block or body, with every entry checked. Throws MalformedError. */
export function uncompressBlockBytes(compressed: Uint8Array, uncompress: Uncompress): Uint8Array {
  const { count } = checkBlockFormat(compressed);
  const head = new DataView(compressed.buffer, compressed.byteOffset, compressed.byteLength);
  const length = head.getUint32(UNCOMPRESSED_LENGTH_OFFSET, true);
  const entries = uncompress(compressed.subarray(BLOCK_HEADER_BYTES), length - BLOCK_HEADER_BYTES);
  if (entries.length !== length - BLOCK_HEADER_BYTES) {
    throw new MalformedError(`block of ${entries.length} bytes of entries, announced were ${length}`);
  }
  const bytes = new Uint8Array(length);
  bytes.set(compressed.subarray(0, BLOCK_HEADER_BYTES));
  bytes.set(entries, BLOCK_HEADER_BYTES);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, 0, true);
  view.setUint32(4, length, true);
  view.setUint8(BLOCK_VERSION_OFFSET, BLOCK_VERSION_UNCOMPRESSED);
  view.setUint32(UNCOMPRESSED_LENGTH_OFFSET, 0, true);
  const plain = checkBlockFormat(bytes);
  if (plain.count !== count || plain.hasConfigChange) throw new MalformedError("compressed block with other entries");
  return bytes;
}
