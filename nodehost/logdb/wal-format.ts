/**
 * Encoding of WAL frames: header, table of contents, trailer. docs/internals/storage.md has the tables.
 *
 * A frame begins on a 4 KiB boundary: header, table of contents, body, zero padding, then a trailer that repeats header
 * and table of contents in blocks of its own. A header's checksum seed and fields bind the header to its data set, its
 * segment, the segment's generation and its block. Segment files are reused, and the generation identifies one use of a
 * file. Thus bytes from an earlier use of the file, or in a wrong place, are never accepted.
 */
import { assert } from "../../shared/assert.js";
import { getU64, setU64 } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import type { DataSetId } from "../../shared/types/ids.js";
import type { ReplicaKey } from "./port.js";

/**
 * The alignment of the write-ahead log: each frame begins at a multiple of this size, and is padded to such a multiple.
 */
export const WAL_BLOCK_BYTES = 4096;
const WAL_FORMAT_VERSION = 1;
/** Size of the header of a frame, which is one write of the write-ahead log. */
export const FRAME_HEADER_BYTES = 64;
const TOC_ENTRY_BYTES = 32;
const MAGIC = 0x4657_4c44; // "DLWF" in the order of the bytes

/**
 * What a frame (one write of the log) holds. `Data`: updates of replicas. `Checkpoint`: the state of all replicas,
 * without entries. `Seal`: no records; it only proves that the previous frame was durable.
 */
export const FrameKind = { Data: 1, Checkpoint: 2, Seal: 3 } as const;
export type FrameKind = (typeof FrameKind)[keyof typeof FrameKind];
/**
 * A frame has two copies of its header. `Head` is the copy at the frame's start, and `Trailer` is the copy in its
 * trailer.
 */
export const FrameHeaderPlacement = { Head: 0, Trailer: 1 } as const;
export type FrameHeaderPlacement = (typeof FrameHeaderPlacement)[keyof typeof FrameHeaderPlacement];

/** Identifies one use of a segment file, which may be reused. Frames from an earlier use are never accepted. */
export interface SegmentIdentity {
  readonly id: number;
  readonly generation: number;
  /** The initial value for the header checksums; see `segmentChecksumSeed`. */
  readonly seed: number;
}

/** The decoded header of a frame, which is one write of the write-ahead log. */
export interface FrameHeader {
  readonly kind: FrameKind;
  readonly part: FrameHeaderPlacement;
  readonly sequence: number;
  /** Position of the frame's first block in the segment. */
  readonly startBlock: number;
  /** Number of 4 KiB blocks in the frame. */
  readonly frameBlocks: number;
  readonly recordCount: number;
  readonly bodyBytes: number;
  readonly tocCrc: number;
  readonly bodyCrc: number;
}

/** An entry of a frame's table of contents: replica and position of a record. */
export interface FrameTocEntry extends ReplicaKey {
  /**
   * Sequence of the frame with the replica's previous record, 0 if there is none. In a checkpoint frame, it is the
   * sequence of the frame with the replica's last record.
   */
  readonly previousSequence: number;
  readonly offset: number;
  readonly length: number;
}

/**
 * Returns the initial value for the header checksums in a segment file. Segment files are reused, and `generation`
 * identifies one use of the file. Each use gets its own seed, so that headers left over from an earlier use fail their
 * checksum.
 */
export function segmentChecksumSeed(crc32: Crc32, dataSetId: DataSetId, id: number, generation: number): number {
  return crc32(new TextEncoder().encode(`drumline-wal/${dataSetId}/${id}/${generation}`));
}

/** Positions of a frame's parts, in bytes from its beginning. */
export interface FrameLayout {
  readonly bodyOffset: number;
  readonly trailerOffset: number;
  readonly totalBytes: number;
}

/** Computes the positions of a frame's body and trailer, and the frame's total size. */
export function frameLayout(recordCount: number, bodyBytes: number): FrameLayout {
  const bodyOffset = FRAME_HEADER_BYTES + recordCount * TOC_ENTRY_BYTES;
  const trailerOffset = roundUpToWalBlock(bodyOffset + bodyBytes);
  return { bodyOffset, trailerOffset, totalBytes: trailerOffset + roundUpToWalBlock(bodyOffset) };
}

/** Rounds a size up to a multiple of `WAL_BLOCK_BYTES`. */
export function roundUpToWalBlock(bytes: number): number {
  return Math.ceil(bytes / WAL_BLOCK_BYTES) * WAL_BLOCK_BYTES;
}

/** Header fields that are known only when the frame is finished. */
export interface FrameFinishFields {
  readonly kind: FrameKind;
  readonly sequence: number;
  readonly startBlock: number;
  readonly segment: SegmentIdentity;
}

/**
 * Builds one frame at a time in a reused buffer: the view that `finish` returns is valid until the next `begin`.
 * `bytes`, `view` and `at` are public, so that record writers can write straight into the buffer, and copy each block
 * only once.
 */
export class FrameBuilder {
  readonly #crc32: Crc32;
  readonly #keepBytesMax: number;
  bytes: Buffer;
  view: DataView;
  /** Position of the next byte of the body. */
  at = 0;
  #layout: FrameLayout = frameLayout(0, 0);
  #recordCount = 0;
  #bodyBytes = 0;
  #tocAt = 0;

  constructor(crc32: Crc32, keepBytesMax = 4 * 1024 * 1024) {
    this.#crc32 = crc32;
    this.#keepBytesMax = keepBytesMax;
    this.bytes = Buffer.alloc(64 * 1024);
    this.view = dataViewOf(this.bytes);
  }

  begin(recordCount: number, bodyBytes: number): void {
    this.#layout = frameLayout(recordCount, bodyBytes);
    const { totalBytes } = this.#layout;
    if (totalBytes > this.bytes.length || this.bytes.length > Math.max(this.#keepBytesMax, totalBytes)) {
      this.bytes = Buffer.allocUnsafeSlow(Math.max(totalBytes, Math.min(this.bytes.length * 2, this.#keepBytesMax)));
      this.view = dataViewOf(this.bytes);
    }
    this.#recordCount = recordCount;
    this.#bodyBytes = bodyBytes;
    this.#tocAt = FRAME_HEADER_BYTES;
    this.at = this.#layout.bodyOffset;
  }

  /** Registers the next `length` bytes of the body as a record of `key`. */
  record(key: ReplicaKey, previousSequence: number, length: number): void {
    const { view } = this;
    const at = this.#tocAt;
    setU64(view, at, key.shardId);
    setU64(view, at + 8, key.replicaId);
    setU64(view, at + 16, previousSequence);
    view.setUint32(at + 24, this.at - this.#layout.bodyOffset, true);
    view.setUint32(at + 28, length, true);
    this.#tocAt = at + TOC_ENTRY_BYTES;
  }

  u64(value: number): void {
    setU64(this.view, this.at, value);
    this.at += 8;
  }

  u32(value: number): void {
    this.view.setUint32(this.at, value, true);
    this.at += 4;
  }

  raw(value: Uint8Array): void {
    this.bytes.set(value, this.at);
    this.at += value.length;
  }

  finish(place: FrameFinishFields): Buffer {
    const { bytes } = this;
    const { bodyOffset, trailerOffset, totalBytes } = this.#layout;
    const bodyEnd = this.at;
    // The checksums would cover a wrong frame too, so only the next recovery would notice it.
    assert(this.#tocAt === bodyOffset, "a frame has the announced number of records");
    assert(bodyEnd === bodyOffset + this.#bodyBytes, "the records of a frame have the announced size");
    bytes.fill(0, bodyEnd, trailerOffset);
    bytes.fill(0, trailerOffset + bodyOffset, totalBytes);
    const header = {
      kind: place.kind,
      part: FrameHeaderPlacement.Head as FrameHeaderPlacement,
      sequence: place.sequence,
      startBlock: place.startBlock,
      frameBlocks: totalBytes / WAL_BLOCK_BYTES,
      recordCount: this.#recordCount,
      bodyBytes: bodyEnd - bodyOffset,
      tocCrc: this.#crc32(bytes.subarray(FRAME_HEADER_BYTES, bodyOffset)),
      bodyCrc: this.#crc32(bytes.subarray(bodyOffset, bodyEnd)),
    };
    this.#header(0, header, place.segment);
    bytes.copyWithin(trailerOffset + FRAME_HEADER_BYTES, FRAME_HEADER_BYTES, bodyOffset);
    header.part = FrameHeaderPlacement.Trailer;
    this.#header(trailerOffset, header, place.segment);
    return bytes.subarray(0, totalBytes);
  }

  #header(at: number, header: FrameHeader, segment: SegmentIdentity): void {
    writeHeader(this.view, at, header, segment);
    const crc = this.#crc32(this.bytes.subarray(at + 4, at + FRAME_HEADER_BYTES), segment.seed);
    this.view.setUint32(at, crc, true);
  }
}

/** Writes all fields but the checksum, which the caller adds. */
function writeHeader(view: DataView, at: number, header: FrameHeader, segment: SegmentIdentity): void {
  view.setUint32(at + 4, MAGIC, true);
  view.setUint32(at + 8, WAL_FORMAT_VERSION | (header.kind << 8) | (header.part << 16), true);
  view.setUint32(at + 12, header.startBlock + at / WAL_BLOCK_BYTES, true);
  setU64(view, at + 16, header.sequence);
  setU64(view, at + 24, segment.id);
  setU64(view, at + 32, segment.generation);
  view.setUint32(at + 40, header.frameBlocks, true);
  view.setUint32(at + 44, header.recordCount, true);
  view.setUint32(at + 48, header.bodyBytes, true);
  view.setUint32(at + 52, header.tocCrc, true);
  view.setUint32(at + 56, header.bodyCrc, true);
  view.setUint32(at + 60, header.startBlock, true);
}

/**
 * `bytes` is the beginning of a file. Returns true if that file was written as segment `owner.id` of the data set
 * `owner.dataSetId`.
 */
export function isStartOfSegment(
  bytes: Uint8Array,
  owner: { readonly dataSetId: DataSetId; readonly id: number },
  crc32: Crc32,
): boolean {
  const view = dataViewOf(bytes);
  // The checksum's seed depends on the segment's generation, so the generation must be read from the header before the
  // header is verified. The generation is a u64 at offset 32, and its upper half is always 0.
  if (bytes.length < FRAME_HEADER_BYTES || view.getUint32(4, true) !== MAGIC || view.getUint32(36, true) > 0)
    return false;
  const seed = segmentChecksumSeed(crc32, owner.dataSetId, owner.id, view.getUint32(32, true));
  return view.getUint32(0, true) === crc32(bytes.subarray(4, FRAME_HEADER_BYTES), seed);
}

/** Reads the frames in one segment's bytes. The methods return undefined for invalid data, and never throw. */
export class FrameParser {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #segment: SegmentIdentity;
  readonly #crc32: Crc32;

  constructor(bytes: Uint8Array, segment: SegmentIdentity, crc32: Crc32) {
    this.#bytes = bytes;
    this.#view = dataViewOf(bytes);
    this.#segment = segment;
    this.#crc32 = crc32;
  }

  get blockCount(): number {
    return Math.floor(this.#bytes.length / WAL_BLOCK_BYTES);
  }

  /**
   * Returns the frame header at the start of the segment's 4 KiB block number `block`. Returns undefined if the header
   * is invalid, is left over from an earlier use of the file, or was written for another position.
   */
  header(block: number): FrameHeader | undefined {
    const view = this.#view;
    const at = block * WAL_BLOCK_BYTES;
    if (view.getUint32(at + 4, true) !== MAGIC) return undefined;
    const crc = this.#crc32(this.#bytes.subarray(at + 4, at + FRAME_HEADER_BYTES), this.#segment.seed);
    if (view.getUint32(at, true) !== crc) return undefined;
    const kind = view.getUint8(at + 9);
    const part = view.getUint8(at + 10);
    const header: FrameHeader = {
      kind: kind as FrameKind,
      part: part as FrameHeaderPlacement,
      sequence: getU64(view, at + 16),
      startBlock: view.getUint32(at + 60, true),
      frameBlocks: view.getUint32(at + 40, true),
      recordCount: view.getUint32(at + 44, true),
      bodyBytes: view.getUint32(at + 48, true),
      tocCrc: view.getUint32(at + 52, true),
      bodyCrc: view.getUint32(at + 56, true),
    };
    const known = view.getUint8(at + 8) === WAL_FORMAT_VERSION && kind >= 1 && kind <= 3 && part <= 1;
    const own = getU64(view, at + 24) === this.#segment.id && getU64(view, at + 32) === this.#segment.generation;
    const layout = frameLayout(header.recordCount, header.bodyBytes);
    const expectedBlock =
      header.startBlock + (part === FrameHeaderPlacement.Head ? 0 : layout.trailerOffset / WAL_BLOCK_BYTES);
    const placed = view.getUint32(at + 12, true) === block && expectedBlock === block;
    const whole =
      layout.totalBytes === header.frameBlocks * WAL_BLOCK_BYTES &&
      header.startBlock + header.frameBlocks <= this.blockCount;
    return known && own && placed && whole ? header : undefined;
  }

  /**
   * Returns the frame's table of contents: the copy at the frame's start or, if that is damaged, the copy in the
   * trailer. Returns undefined if both copies are damaged.
   */
  toc(header: FrameHeader): readonly FrameTocEntry[] | undefined {
    const start = header.startBlock * WAL_BLOCK_BYTES;
    const { trailerOffset } = frameLayout(header.recordCount, header.bodyBytes);
    return this.#tocAt(start, header) ?? this.#tocAt(start + trailerOffset, header);
  }

  #tocAt(headerAt: number, header: FrameHeader): readonly FrameTocEntry[] | undefined {
    const begin = headerAt + FRAME_HEADER_BYTES;
    const end = begin + header.recordCount * TOC_ENTRY_BYTES;
    if (this.#crc32(this.#bytes.subarray(begin, end)) !== header.tocCrc) return undefined;
    const entries: FrameTocEntry[] = [];
    for (let at = begin; at < end; at += TOC_ENTRY_BYTES) {
      const offset = this.#view.getUint32(at + 24, true);
      const length = this.#view.getUint32(at + 28, true);
      if (offset + length > header.bodyBytes) return undefined;
      entries.push({
        shardId: getU64(this.#view, at),
        replicaId: getU64(this.#view, at + 8),
        previousSequence: getU64(this.#view, at + 16),
        offset,
        length,
      });
    }
    return entries;
  }

  /** Offset of the frame's body in the segment, if its checksum matches. */
  body(header: FrameHeader): number | undefined {
    const { bodyOffset } = frameLayout(header.recordCount, header.bodyBytes);
    const at = header.startBlock * WAL_BLOCK_BYTES + bodyOffset;
    return this.#crc32(this.#bytes.subarray(at, at + header.bodyBytes)) === header.bodyCrc ? at : undefined;
  }

  /** A copy of the frame as it was written. Needs a valid header and body; trailer and padding are regenerated. */
  restored(header: FrameHeader): Uint8Array {
    const layout = frameLayout(header.recordCount, header.bodyBytes);
    const start = header.startBlock * WAL_BLOCK_BYTES;
    const frame = new Uint8Array(layout.totalBytes);
    const view = dataViewOf(frame);
    frame.set(this.#bytes.subarray(start, start + layout.bodyOffset + header.bodyBytes));
    const toc = this.#tocAt(start, header) === undefined ? layout.trailerOffset : 0;
    const tocBytes = this.#bytes.slice(start + toc + FRAME_HEADER_BYTES, start + toc + layout.bodyOffset);
    for (const [at, part] of [
      [0, FrameHeaderPlacement.Head] as const,
      [layout.trailerOffset, FrameHeaderPlacement.Trailer] as const,
    ]) {
      writeHeader(view, at, { ...header, part }, this.#segment);
      view.setUint32(at, this.#crc32(frame.subarray(at + 4, at + FRAME_HEADER_BYTES), this.#segment.seed), true);
      frame.set(tocBytes, at + FRAME_HEADER_BYTES);
    }
    return frame;
  }
}

/** Returns a `DataView` of exactly these bytes, without copying them. */
export function dataViewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
