/**
 * Reads blocks of entries from the segments. Blocks that are close to each other in a segment are fetched with one
 * read. Every block's format, checksum, shard, term and index range are verified before it is returned.
 */

import { MalformedError } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { OpError } from "../../shared/errors.js";
import { isError } from "../../shared/kinds.js";
import { type EntryBlock, parseBlock } from "../../shared/raft/block.js";
import type { Index } from "../../shared/types/ids.js";
import type { RecoveredBlocks } from "./recovered-blocks.js";
import { describeReplicaKey } from "./update-check.js";
import type { WalBlockLocation, WalReplica } from "./wal-replica.js";

/** One read covers neighbouring blocks if the gap between them and the total length stay within these limits. */
const GAP_BYTES_MAX = 32 * 1024;
const SPAN_BYTES_MAX = 1024 * 1024;

/**
 * A block was moved or compacted during the read, so the bytes at the block's old position may belong to something
 * else.
 */
export class MovedError extends Error {}

interface Wanted {
  readonly first: Index;
  readonly last: Index;
}

/** Implements `LogDb.read`. Throws MovedError if the log changed during the read; the caller should then try again. */
export async function readBlocks(
  replica: WalReplica,
  wanted: Wanted & { readonly maxBytes: number },
  crc32: Crc32,
  copies: RecoveredBlocks,
): Promise<readonly EntryBlock[]> {
  if (replica.damage !== undefined)
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${describeReplicaKey(replica)}: ${replica.damage}`);
  const { log } = replica;
  if (wanted.first < log.first || wanted.last > log.last || wanted.first > wanted.last) throw outside(replica, wanted);
  const ranges = log.slice(wanted.first, wanted.last, wanted.maxBytes);
  // Copy the bounds before the read, because a concurrent truncation changes the ranges in place.
  const clips = ranges.map((range) => ({
    first: Math.max(range.first, wanted.first),
    last: Math.min(range.last, wanted.last),
  }));
  const blocks: EntryBlock[] = [];
  for (let at = 0; at < ranges.length;) {
    const copied = copies.leading(ranges, at);
    const count = copied.length || spanLength(ranges, at);
    const span = ranges.slice(at, at + count);
    for (const [i, stored] of (copied.length > 0 ? pack(copied) : await readSpan(replica, span)).entries()) {
      const range = span[i] as WalBlockLocation;
      const clip = clips[at + i] as Wanted;
      blocks.push(check(stored, { replica, range, clip }, crc32));
    }
    at += count;
  }
  return blocks;
}

/** Number of ranges, beginning at `at`, that are fetched with one read. */
function spanLength(ranges: readonly WalBlockLocation[], at: number): number {
  const head = ranges[at] as WalBlockLocation;
  let end = head.offset + head.length;
  let count = 1;
  for (let next = ranges[at + count]; next !== undefined; next = ranges[at + count]) {
    const near = next.segment === head.segment && next.offset >= end && next.offset - end <= GAP_BYTES_MAX;
    if (!near || next.offset + next.length - head.offset > SPAN_BYTES_MAX) break;
    end = next.offset + next.length;
    count += 1;
  }
  return count;
}

/** Allocates uninitialized bytes. The result is not a Buffer, because callers rely on `slice()` making a copy. */
function allocate(length: number): Uint8Array {
  return new Uint8Array(Buffer.allocUnsafeSlow(length).buffer);
}

/**
 * The buffers of finished reads, which the next reads of any replica reuse, because allocating many buffers triggers
 * full garbage collections. The references are weak, so that a host that no longer reads keeps no buffer.
 */
const spareBuffers: WeakRef<Uint8Array>[] = [];

/** Returns a buffer of at least this length. A new one is sized to the read, because thousands may run at once. */
function takeSpanBuffer(length: number): Uint8Array {
  for (let spare = spareBuffers.pop(); spare !== undefined; spare = spareBuffers.pop()) {
    const bytes = spare.deref();
    if (bytes !== undefined && bytes.length >= length) return bytes;
  }
  return allocate(2 * length);
}

/**
 * Reads neighbouring blocks with one read, and copies the blocks out of the read buffer. Views of that buffer would
 * keep the gaps between the blocks in memory. These gaps can be a hundred times larger than the blocks, and no memory
 * budget counts them.
 */
async function readSpan(replica: WalReplica, span: readonly WalBlockLocation[]): Promise<Uint8Array[]> {
  const head = span[0] as WalBlockLocation;
  const tail = span[span.length - 1] as WalBlockLocation;
  const { handle } = head.segment;
  const spanBytes = tail.offset + tail.length - head.offset;
  const buffer = span.length === 1 ? undefined : takeSpanBuffer(spanBytes);
  const target = buffer?.subarray(0, spanBytes) ?? allocate(spanBytes);
  try {
    if (handle === undefined) throw new Error("the file is missing");
    const count = await handle.read(target, head.offset);
    if (count < target.length) throw new Error(`short read of a log segment: got ${count} of ${target.length} bytes`);
  } catch (cause) {
    if (span.some((range) => !replica.log.holds(range))) throw new MovedError();
    const what = `${describeReplicaKey(replica)}: ${head.segment.fileName} cannot be read at offset ${head.offset}`;
    // Do not report a device error as corruption: it may be temporary, and says nothing about the file's content.
    const code = isSystemError(cause) ? "DL_ERR_STORAGE_FAILED" : "DL_ERR_LOGDB_CORRUPT";
    throw new OpError(code, what, { cause });
  }
  if (buffer === undefined) return [target];
  spareBuffers.push(new WeakRef(buffer));
  return pack(span.map(({ offset, length }) => target.subarray(offset - head.offset, offset - head.offset + length)));
}

/** Copies the blocks into one new buffer. */
function pack(blocks: readonly Uint8Array[]): Uint8Array[] {
  const packed = allocate(blocks.reduce((sum, { length }) => sum + length, 0));
  let end = 0;
  return blocks.map((block) => {
    packed.set(block, end);
    end += block.length;
    return packed.subarray(end - block.length, end);
  });
}

interface Stored {
  readonly replica: WalReplica;
  readonly range: WalBlockLocation;
  readonly clip: Wanted;
}

function check(bytes: Uint8Array, stored: Stored, crc32: Crc32): EntryBlock {
  const { replica, range, clip } = stored;
  try {
    const block = parseBlock(bytes, replica.shardId, crc32);
    const fits = block.term === range.term && block.first <= clip.first && block.last >= clip.last;
    if (!fits)
      throw new MalformedError(`unexpected block with entries [${block.first}, ${block.last}] of term ${block.term}`);
    return block.clip(clip.first, clip.last);
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
    // The segment file may have been reused during the read.
    if (!replica.log.holds(range)) throw new MovedError();
    const where = `${range.segment.fileName} at offset ${range.offset}, entries [${clip.first}, ${clip.last}]`;
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${describeReplicaKey(replica)}: ${where}: ${error.message}`);
  }
}

function outside(replica: WalReplica, wanted: Wanted): OpError {
  const { first, last } = replica.log;
  const what = `${describeReplicaKey(replica)} holds [${first}, ${last}], not [${wanted.first}, ${wanted.last}]`;
  return new OpError("DL_ERR_INVALID_ARGUMENT", what);
}

function isSystemError(error: unknown): boolean {
  return isError(error) && "code" in error;
}
