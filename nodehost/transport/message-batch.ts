/**
 * Collects the Raft messages and pulses (host-level messages, see shared/raft/pulse.ts) for one peer. Each message or
 * pulse is encoded as soon as it is added. A flush takes the whole batch for one write. A large batch has several
 * frames, so that the receiver can start before the last byte arrives. Long blocks of entries are not copied: they are
 * immutable, so the socket can read them where they are.
 */
import type { ByteWriter as Writer } from "../../shared/codec/bytes.js";
import { ByteWriter } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import type { WireMessage } from "../../shared/raft/message.js";
import type { HostPulse } from "../../shared/raft/pulse.js";
import { beginFrame, FrameKind, sealFrameParts } from "./frame.js";
import type { BlockSink, MessageEncoder } from "./message-codec.js";
import { writePulse } from "./pulse-codec.js";

/** Once a frame reaches this size, the next message starts a new frame. */
const FRAME_SOFT_BYTES = 1024 * 1024;
/** A write buffer larger than this is released after the flush. */
const KEEP_BYTES_MAX = 1024 * 1024;
/** Blocks below this size are copied, which is cheaper than checksumming and writing them as separate parts. */
const ATTACH_BYTES_MIN = 8192;

/** A block that is not copied into the writer. On the wire it is inserted at the writer's offset `at`. */
interface Attached {
  readonly at: number;
  readonly bytes: Uint8Array;
}

interface Frame {
  /** Offset in the writer. */
  readonly start: number;
  readonly attached: Attached[];
}

/** Holds the encoded messages for one peer until the next flush. */
export class MessageBatch implements BlockSink {
  readonly #encoder: MessageEncoder;
  readonly #crc: Crc32;
  #writer: Writer = new ByteWriter(1024);
  #frames: Frame[] = [];
  #attachedBytes = 0;
  /** `byteLength` when the current frame began; −Infinity if the next message must begin a new frame. */
  #lastStart = Number.NEGATIVE_INFINITY;
  #count = 0;

  constructor(encoder: MessageEncoder, crc: Crc32) {
    this.#encoder = encoder;
    this.#crc = crc;
  }

  /** Number of Raft messages and pulses (host-level messages) in the batch. */
  get count(): number {
    return this.#count;
  }

  get byteLength(): number {
    return this.#writer.length + this.#attachedBytes;
  }

  add(message: WireMessage): void {
    const w = this.#writer;
    if (this.byteLength - this.#lastStart >= FRAME_SOFT_BYTES) {
      this.#lastStart = this.byteLength;
      this.#frames.push({ start: beginFrame(w, FrameKind.Messages), attached: [] });
    }
    this.#count += 1;
    this.#encoder.write(w, message, this);
  }

  attach(bytes: Uint8Array): boolean {
    const frame = bytes.length < ATTACH_BYTES_MIN ? undefined : this.#frames.at(-1);
    if (frame === undefined) return false;
    frame.attached.push({ at: this.#writer.length, bytes });
    this.#attachedBytes += bytes.length;
    return true;
  }

  /** Adds a pulse (a host-level message) after the Raft messages, in a frame of its own. */
  addPulse(pulse: HostPulse): void {
    const w = this.#writer;
    this.#frames.push({ start: beginFrame(w, FrameKind.Pulse), attached: [] });
    writePulse(w, pulse);
    // The next message must begin a new frame.
    this.#lastStart = Number.NEGATIVE_INFINITY;
    this.#count += 1;
  }

  /**
   * Returns the bytes of all frames as a list of buffers, and empties the batch. The buffers are never modified later.
   */
  takeParts(durableSequence: number): Uint8Array[] {
    // Buffer.from uses Node's pool for small copies, and does not zero the memory of large copies first.
    const written = Buffer.from(this.#writer.view());
    if (this.#frames.length === 1 && this.#attachedBytes === 0) {
      const parts = [written];
      sealFrameParts(parts, durableSequence, this.#crc);
      this.clear();
      return parts;
    }
    const all: Uint8Array[] = [];
    for (const [i, frame] of this.#frames.entries()) {
      const parts = partsOf(frame, written, this.#frames[i + 1]?.start ?? written.length);
      sealFrameParts(parts, durableSequence, this.#crc);
      all.push(...parts);
    }
    this.clear();
    return all;
  }

  /** Like `takeParts`, but in one buffer. */
  take(durableSequence: number): Uint8Array {
    return Buffer.concat(this.takeParts(durableSequence));
  }

  clear(): void {
    if (this.#writer.length > KEEP_BYTES_MAX) this.#writer = new ByteWriter(1024);
    else this.#writer.reset();
    this.#frames = [];
    this.#attachedBytes = 0;
    this.#lastStart = Number.NEGATIVE_INFINITY;
    this.#count = 0;
  }
}

function partsOf({ start, attached }: Frame, written: Uint8Array, end: number): Uint8Array[] {
  const parts: Uint8Array[] = [];
  let from = start;
  for (const { at, bytes } of attached) {
    parts.push(written.subarray(from, at), bytes);
    from = at;
  }
  if (from < end) parts.push(written.subarray(from, end));
  return parts;
}
