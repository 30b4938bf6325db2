/**
 * Everything that hosts send on a connection is sent in frames. A frame has this layout, in little-endian:
 *
 *   offset  type  content
 *        0  u32   length of the whole frame
 *        4  u32   crc of bytes [8, length)
 *        8  u8    kind
 *        9  u8    version
 *       10  u16   zero
 *       12  u64   highest durable sequence number in the sender's write-ahead log (WAL), when the header was filled in
 *       20        body
 *
 * The memory use of `FrameReader` is limited by the bytes that have arrived, and by `maxBytes`. It never allocates
 * memory just because a header announces a length.
 */
import { defined } from "../../shared/assert.js";
import { type ByteWriter, MalformedError, putU32, putU64, u32At, u64At } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";

export const FRAME_HEADER_BYTES = 20;
/**
 * This host supports the wire versions from WIRE_VERSION_MIN to WIRE_VERSION_MAX. A connection uses the highest version
 * that both sides support. If the sides have no common version, the connection is refused.
 */
export const WIRE_VERSION_MIN = 4;
export const WIRE_VERSION_MAX = 4;
/**
 * The version byte in a frame header. It is separate from the wire version: all wire versions so far use this value.
 *
 * Hosts of all versions must be able to read the handshake frames (Hello, Accept and Refuse). So the existing fields of
 * those frames never change.
 */
const FRAME_VERSION = 1;
/** An incomplete frame below this size is copied, so that it does not keep a whole socket chunk in memory. */
const TAIL_COPY_BYTES = 8192;
/**
 * Size of the buffer for joining the chunks of a frame. Most frames fit, because a sender starts a new frame once the
 * current frame exceeds 1 MiB.
 */
const JOIN_BYTES = 2 * 1024 * 1024;

/** The kinds of frames that hosts send on a connection. The value is the `kind` byte of the frame's header. */
export const FrameKind = {
  Hello: 1,
  Accept: 2,
  Refuse: 3,
  Messages: 4,
  Ack: 5,
  SnapshotHeader: 6,
  SnapshotChunk: 7,
  SnapshotEnd: 8,
  SnapshotStatus: 9,
  Pulse: 10,
  SnapshotResume: 11,
} as const;
export type FrameKind = (typeof FrameKind)[keyof typeof FrameKind];

/** Writes a header with placeholders for the length, checksum and sequence. Returns the offset of the frame. */
export function beginFrame(w: ByteWriter, kind: FrameKind): number {
  const start = w.length;
  w.u32(0)
    .u32(0)
    .u32(kind | (FRAME_VERSION << 8))
    .u64(0);
  return start;
}

/**
 * Completes the header of the frame at [start, end) in `w` by filling in its length, checksum and sequence. The frame
 * need not be the last one in `w`.
 */
export function sealFrame(w: ByteWriter, range: FrameByteRange, durableSequence: number, crc: Crc32): void {
  sealFrameParts([w.view().subarray(range.start, range.end)], durableSequence, crc);
}

/**
 * Fills in the length, checksum and sequence in the header of a frame that consists of `parts`. The first part contains
 * the whole header.
 */
export function sealFrameParts(parts: readonly Uint8Array[], durableSequence: number, crc: Crc32): void {
  const head = defined(parts[0], "a frame has a header");
  putU64(head, 12, durableSequence);
  let length = 0;
  let sum = 0;
  for (const part of parts) {
    sum = crc(length === 0 ? part.subarray(8) : part, sum);
    length += part.length;
  }
  putU32(head, 0, length);
  putU32(head, 4, sum);
}

/** The position of one frame in a writer's bytes, from `start` (inclusive) to `end` (exclusive). */
export interface FrameByteRange {
  readonly start: number;
  readonly end: number;
}

/** Receives the frames that a `FrameReader` has cut out of a byte stream. */
export interface FrameSink {
  /** Called with a verified frame, whose body begins at FRAME_HEADER_BYTES. Return false to stop reading. */
  onFrame(kind: number, frame: Uint8Array, durableSequence: number): boolean;
}

/**
 * A buffer for joining the chunks of a frame. The `FrameReader`s of one transport's message connections share the
 * buffer, and use it for one frame at a time.
 */
export class JoinBuffer {
  #bytes: Uint8Array | undefined;

  /** Returns a buffer of `length` bytes, which is valid until the next call. */
  take(length: number): Uint8Array {
    if (length > JOIN_BYTES) return new Uint8Array(length);
    this.#bytes ??= new Uint8Array(JOIN_BYTES);
    return this.#bytes.subarray(0, length);
  }
}

/** Splits a byte stream into frames. After the reader has thrown a MalformedError, it must not be used again. */
export class FrameReader {
  readonly #crc: Crc32;
  readonly #sink: FrameSink;
  #maxBytes: number;
  #joinBuffer: JoinBuffer | undefined;
  #parts: Uint8Array[] = [];
  #have = 0;
  /** Length of the incomplete frame in `#parts`, 0 if not known yet. */
  #need = 0;

  constructor(crc: Crc32, sink: FrameSink, maxBytes: number) {
    this.#crc = crc;
    this.#sink = sink;
    this.#maxBytes = maxBytes;
  }

  /** Longer frames are refused from now on. */
  setMaxBytes(maxBytes: number): void {
    this.#maxBytes = maxBytes;
  }

  /**
   * Makes this reader use the shared `buffer` to join frames that arrive in several chunks. From now on, a frame's
   * bytes are valid only during `onFrame`.
   */
  joinIn(buffer: JoinBuffer): void {
    this.#joinBuffer = buffer;
  }

  push(chunk: Uint8Array): void {
    let rest = chunk;
    if (this.#have > 0) {
      if (this.#need === 0) {
        this.#parts.push(rest);
        rest = join(this.#parts, new Uint8Array(this.#have + rest.length));
        this.#clear();
      } else {
        const take = Math.min(rest.length, this.#need - this.#have);
        this.#parts.push(take === rest.length ? rest : rest.subarray(0, take));
        this.#have += take;
        if (this.#have < this.#need) return;
        const frame = join(this.#parts, this.#joinBuffer?.take(this.#need) ?? new Uint8Array(this.#need));
        this.#clear();
        if (!this.#emit(frame)) return;
        rest = rest.subarray(take);
      }
    }
    this.#cut(rest);
  }

  #cut(chunk: Uint8Array): void {
    let at = 0;
    while (chunk.length - at >= 4) {
      const length = u32At(chunk, at);
      if (length < FRAME_HEADER_BYTES || length > this.#maxBytes) {
        throw new MalformedError(`frame of ${length} bytes, expected ${FRAME_HEADER_BYTES} to ${this.#maxBytes}`);
      }
      if (chunk.length - at < length) {
        this.#keep(chunk.subarray(at), length);
        return;
      }
      if (!this.#emit(length === chunk.length ? chunk : chunk.subarray(at, at + length))) return;
      at += length;
    }
    if (at < chunk.length) this.#keep(chunk.subarray(at), 0);
  }

  #keep(tail: Uint8Array, need: number): void {
    this.#parts = [tail.length < TAIL_COPY_BYTES ? copyBytes(tail) : tail];
    this.#have = tail.length;
    this.#need = need;
  }

  #clear(): void {
    this.#parts = [];
    this.#have = 0;
    this.#need = 0;
  }

  #emit(frame: Uint8Array): boolean {
    const expected = u32At(frame, 4);
    if (this.#crc(frame.subarray(8)) !== expected) throw new MalformedError("frame checksum does not match");
    if (frame[10] !== 0 || frame[11] !== 0) throw new MalformedError("reserved bytes of a frame are not zero");
    const kind = frame[8] ?? 0;
    // Skip the version check for the three handshake frames, which all versions can read. Other kinds are sent only
    // after the handshake.
    if (kind > FrameKind.Refuse && frame[9] !== FRAME_VERSION) {
      throw new MalformedError(`frame version ${frame[9]}, expected ${FRAME_VERSION}`);
    }
    return this.#sink.onFrame(kind, frame, u64At(frame, 12));
  }
}

/** Copies the bytes into a new buffer. Calling `slice` would not do, because on a Node Buffer it returns a view. */
export function copyBytes(bytes: Uint8Array): Uint8Array {
  const copy = new Uint8Array(bytes.length);
  copy.set(bytes);
  return copy;
}

function join(parts: readonly Uint8Array[], whole: Uint8Array): Uint8Array {
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}
