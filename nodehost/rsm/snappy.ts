/**
 * Snappy (raw format), for blocks of snapshots and entries. Input may come from a peer or a damaged disk, so the
 * announced size is checked before memory is allocated for it.
 */

import { compressSync, uncompressSync } from "snappy";
import { MalformedError } from "../../shared/codec/bytes.js";
import { errorText } from "../../shared/errors.js";
import { type Entry, type EntryBlock, EntryCursor, entriesOf } from "../../shared/raft/block.js";
import { uncompressBlock } from "../../shared/raft/compressed-block.js";
import type { Compression } from "../../shared/types/replica-config.js";

export function isCompression(value: unknown): value is Compression {
  return value === "none" || value === "snappy";
}

/** Compresses bytes with Snappy into a new buffer. */
export function compress(bytes: Uint8Array): Uint8Array {
  return compressSync(bytes);
}

/** Throws MalformedError if `bytes` is not snappy, or would be longer than `bytesMax` when decompressed. */
export function uncompress(bytes: Uint8Array, bytesMax: number): Uint8Array {
  const announced = announcedBytes(bytes);
  if (announced > bytesMax) throw new MalformedError(`${announced} bytes when decompressed, at most ${bytesMax}`);
  try {
    const plain = uncompressSync(bytes, { copyOutputData: true });
    if (typeof plain !== "string" && plain.length === announced) return plain;
  } catch (error) {
    throw new MalformedError(`cannot be decompressed: ${errorText(error)}`);
  }
  throw new MalformedError("decompressed to another length than announced");
}

/**
 * Returns the entries from `block.first` to `block.last`, whether or not the block is compressed. After
 * `EntryBlock.clip`, that range is only a part of the entries in the block's bytes. Throws MalformedError if the block
 * cannot be decompressed.
 */
export function decompressedEntriesOf(block: EntryBlock): Generator<Entry> {
  return entriesOf(uncompressBlock(block, uncompress));
}

/** Like `decompressedEntriesOf`, but returns a cursor. */
export function decompressedEntryCursor(block: EntryBlock): EntryCursor {
  return new EntryCursor(uncompressBlock(block, uncompress));
}

/** A raw snappy stream begins with its decompressed length: seven bits per byte, lowest first. */
function announcedBytes(bytes: Uint8Array): number {
  let value = 0;
  for (let i = 0; i < 5; i++) {
    const byte = bytes[i];
    if (byte === undefined) break;
    value += (byte & 0x7f) * 2 ** (7 * i);
    if (byte < 0x80) return value;
  }
  throw new MalformedError("compressed bytes without a length");
}
