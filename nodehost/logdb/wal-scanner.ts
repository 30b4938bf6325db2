/**
 * Finds the frames of the WAL in order, distinguishes a torn write at the end from lost data, and passes the frames to
 * `WalReplay`.
 *
 * A frame is good if its header, its body and one of the two copies of its table of contents have valid checksums. A
 * damaged trailer alone does not matter.
 *
 * A frame is written only after the previous frame is durable, so only the frame after the last good frame can be torn.
 * For example, suppose that frame 7 is good and frame 8 is not. Frame 8 may be a torn write. But any trace of frame 9
 * or later proves that frame 8 was durable, so frame 8 is then lost data. A listed segment that is missing or short
 * always means lost data.
 */
import type { Crc32 } from "../../shared/codec/crc32.js";
import {
  type FrameHeader,
  FrameHeaderPlacement,
  FrameKind,
  FrameParser,
  type FrameTocEntry,
  frameLayout,
  WAL_BLOCK_BYTES,
} from "./wal-format.js";
import type { WalReplay } from "./wal-replay.js";
import type { WalSegment } from "./wal-replica.js";

/** The result of scanning the log at recovery: where to continue writing, and what must be repaired first. */
export interface WalScanResult {
  /** Highest sequence found; 0 if there is no frame. */
  readonly lastSequence: number;
  /** Segment with the last good frame. */
  readonly current: WalSegment | undefined;
  /** End of the last good frame in `current`. */
  readonly offset: number;
  /** The last good frame. Recovery must rewrite it in place, to make sure that it is durable. */
  readonly lastFrame: LastVerifiedFrame | undefined;
  /**
   * Positions of the headers of a torn frame, which is a write that a crash has interrupted. The headers must be
   * overwritten with zeros, or a later scan could mistake them for another frame.
   */
  readonly remains: readonly { readonly segment: WalSegment; readonly at: number }[];
  /** True if durable data is lost. */
  readonly corrupt: boolean;
}

/** The last good frame (write of the log) that a scan has found. `at` is its offset in its segment. */
export interface LastVerifiedFrame {
  readonly at: number;
  readonly kind: FrameKind;
  /** The frame's bytes as they were written. */
  readonly bytes: Uint8Array;
}

/**
 * A part of the WAL without good frames. The scanner keeps this record until it knows whether that part is a torn
 * write, lost data or unused space.
 */
interface Gap {
  readonly where: string;
  /** The gap's damaged frames whose header is still readable, by sequence. */
  readonly named: Map<number, { readonly kind: FrameKind; readonly toc: readonly FrameTocEntry[] | undefined }>;
  /**
   * True if the gap is certainly lost data and not a torn write: a segment is missing or short, or the log ends below a
   * sequence that is known to have been durable.
   */
  certain: boolean;
  remains: { readonly segment: WalSegment; readonly at: number }[];
}

/** Finds the frames in the log's segments during recovery, and distinguishes a torn last write from lost data. */
export class WalScanner {
  readonly #merge: WalReplay;
  readonly #crc32: Crc32;
  #last = 0;
  #started = false;
  #gap: Gap | undefined;
  #current: WalSegment | undefined;
  #offset = 0;
  #lastFrame: LastVerifiedFrame | undefined;
  #corrupt = false;

  constructor(merge: WalReplay, crc32: Crc32) {
    this.#merge = merge;
    this.#crc32 = crc32;
  }

  /** Call it instead of the method `segment` if the segment's file is missing. */
  missing(segment: WalSegment): void {
    segment.damaged = true;
    this.#openGap(`missing segment ${segment.fileName}`).certain = true;
  }

  /**
   * Call it for each segment, in order. If `bytes` is shorter than the segment, the rest is lost. Nothing keeps a view of
   * `bytes`, so the caller may overwrite them afterwards.
   */
  segment(segment: WalSegment, bytes: Uint8Array): void {
    const parser = new FrameParser(bytes, segment, this.#crc32);
    let lastGood: FrameHeader | undefined;
    for (let block = 0; block < parser.blockCount;) {
      const header = parser.header(block);
      if (header === undefined || header.sequence <= this.#last) {
        this.#openGap(`${segment.fileName} at offset ${block * WAL_BLOCK_BYTES}`);
        block += 1;
      } else if (header.part === FrameHeaderPlacement.Head) {
        if (this.#head(segment, parser, header, bytes)) lastGood = header;
        block += header.frameBlocks;
      } else {
        this.#unreadable(segment, header, parser);
        block += 1;
      }
    }
    if (lastGood !== undefined) {
      const at = lastGood.startBlock * WAL_BLOCK_BYTES;
      this.#lastFrame = { at, kind: lastGood.kind, bytes: parser.restored(lastGood) };
    }
    if (bytes.length >= segment.length) return;
    segment.damaged = true;
    this.#openGap(`${segment.fileName}, ${bytes.length} of ${segment.length} bytes long`).certain = true;
  }

  /** Ends the scan and returns its result. `floor` is a sequence that is known to have been durable. */
  finish(floor: number): WalScanResult {
    if (this.#last < floor) this.#openGap(`frames up to ${floor}`).certain = true;
    const gap = this.#gap;
    let remains: Gap["remains"] = [];
    if (gap !== undefined) {
      const later = [...gap.named.keys()].some((sequence) => sequence !== this.#last + 1);
      if (gap.certain || later) this.#lose(gap, Math.max(this.#last, floor, ...gap.named.keys()), gap.certain);
      else remains = gap.remains;
    }
    return {
      lastSequence: this.#last,
      current: this.#current,
      offset: this.#offset,
      lastFrame: this.#lastFrame,
      remains,
      corrupt: this.#corrupt,
    };
  }

  #openGap(where: string): Gap {
    this.#gap ??= { where, named: new Map(), certain: false, remains: [] };
    return this.#gap;
  }

  /** Replays the frame and returns true, or records it as damaged and returns false. */
  #head(segment: WalSegment, parser: FrameParser, header: FrameHeader, bytes: Uint8Array): boolean {
    const toc = parser.toc(header);
    const bodyAt = parser.body(header);
    if (toc === undefined || bodyAt === undefined) {
      this.#unreadable(segment, header, parser);
      return false;
    }
    const { kind, sequence } = header;
    const begins =
      !this.#started && header.startBlock === 0 && kind === FrameKind.Checkpoint && this.#gap === undefined;
    if (!begins) this.#closeGap(sequence, `${segment.fileName} at offset ${header.startBlock * WAL_BLOCK_BYTES}`);
    this.#started = true;
    this.#merge.frame({ kind, sequence, segment, bytes, bodyAt, toc });
    this.#last = sequence;
    this.#current = segment;
    this.#offset = (header.startBlock + header.frameBlocks) * WAL_BLOCK_BYTES;
    return true;
  }

  /**
   * Records a damaged frame with a readable header. Its table of contents may still tell which replicas are affected.
   */
  #unreadable(segment: WalSegment, header: FrameHeader, parser: FrameParser): void {
    const gap = this.#openGap(`${segment.fileName} at offset ${header.startBlock * WAL_BLOCK_BYTES}`);
    const trailerAt = frameLayout(header.recordCount, header.bodyBytes).trailerOffset;
    for (const at of [0, trailerAt]) gap.remains.push({ segment, at: header.startBlock * WAL_BLOCK_BYTES + at });
    const known = gap.named.get(header.sequence);
    if (known?.toc !== undefined) return;
    gap.named.set(header.sequence, { kind: header.kind, toc: parser.toc(header) });
    segment.damaged = segment.damaged || header.sequence > this.#last + 1;
  }

  /**
   * Call it when a good frame with this sequence is found. Reports the frames between the previous good frame and this
   * one as lost. They cannot be torn writes, because this frame was written only after they were durable.
   */
  #closeGap(sequence: number, where: string): void {
    const gap = this.#gap ?? (sequence === this.#last + 1 ? undefined : this.#openGap(`frames before ${where}`));
    if (gap === undefined) return;
    if (gap.certain || sequence !== this.#last + 1)
      this.#lose(gap, sequence - 1, gap.certain && !this.#exact(gap, sequence));
    this.#gap = undefined;
  }

  /**
   * True if the scan has found a readable header for every sequence between the last good frame and `sequence`. All
   * frames of the gap are then accounted for, so a segment file that is missing within the gap cannot have held any.
   */
  #exact(gap: Gap, sequence: number): boolean {
    return this.#started && gap.named.size === sequence - 1 - this.#last;
  }

  #lose(gap: Gap, upTo: number, more: boolean): void {
    const named = [...gap.named.values()].filter((frame) => frame.toc !== undefined);
    const count = upTo - this.#last;
    const unknown = more || !this.#started || named.length < count;
    if (!unknown && count === 0) return;
    const what = count > 0 ? `frames ${this.#last + 1}–${upTo} (${gap.where})` : gap.where;
    this.#corrupt = true;
    if (this.#current !== undefined) this.#current.damaged = true;
    for (const { segment } of gap.remains) segment.damaged = true;
    this.#merge.lost({ what, named: named.map(({ kind, toc }) => ({ kind, toc: toc ?? [] })), unknown });
    this.#last = upTo;
    this.#started = true;
  }
}
