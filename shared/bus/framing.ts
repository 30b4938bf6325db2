/**
 * Format of messages on the bus: splits payloads that exceed the broker's limit, and reassembles them.
 *
 * A frame is the payload of one broker message (integers little-endian):
 *   whole: [u8 1][payload]
 *   part:  [u8 2][8 bytes message id][u16 part][u16 parts][u32 payload bytes][u32 crc32 of the payload][bytes]
 * The message id is four random bytes of the sending bus, and a counter. All parts of a message have the same size,
 * except the last one. Frames that start with another byte have a newer format and are refused.
 *
 * Invariants: a payload is delivered complete and with the correct checksum, or not at all. Incomplete payloads are
 * limited by `partialBytesMax` and `partialMessagesMax`, and are dropped after `expiryMs` without a new part. Dropped
 * payloads are counted.
 */
import { ByteReader, ByteWriter, MalformedError } from "../codec/bytes.js";
import type { Crc32 } from "../codec/crc32.js";
import { OpError } from "../errors.js";

const WHOLE = 1;
const PART = 2;
const PART_HEADER_BYTES = 21;
const PARTS_MAX = 0xffff;

/** The limits for bus messages that are too large for the broker, and so are split into parts and reassembled. */
export const FRAMING_LIMITS = {
  /** Size of one payload, with all its parts. */
  messageBytesMax: 32 * 1024 * 1024,
  /** Size of all incomplete payloads of one bus. */
  partialBytesMax: 64 * 1024 * 1024,
  partialMessagesMax: 256,
  /** An incomplete payload is dropped after this time without a new part. */
  expiryMs: 10_000,
  /** Number of completed messages that are remembered, so that a repeated part does not start a new message. */
  finishedMax: 256,
} as const;

export type FramingLimits = { readonly [K in keyof typeof FRAMING_LIMITS]: number };

/** Creates message ids from a random number of this bus and a counter. */
export class MessageIdGenerator {
  readonly #nonce: number;
  #count = 0;

  constructor(nonce: number) {
    this.#nonce = nonce >>> 0;
  }

  next(): { readonly nonce: number; readonly count: number } {
    this.#count = (this.#count + 1) >>> 0;
    return { nonce: this.#nonce, count: this.#count };
  }
}

/** The options of `splitPayload`, which divides a large bus message into frames that the broker accepts. */
export interface SplitPayloadOptions {
  /** Maximum size of one frame with its header. */
  readonly frameBytesMax: number;
  readonly ids: MessageIdGenerator;
  readonly crc32: Crc32;
}

/** Returns the frames of a payload, in sending order. Throws DL_ERR_PAYLOAD_TOO_BIG. */
export function splitPayload(payload: Uint8Array, options: SplitPayloadOptions): Uint8Array[] {
  if (payload.length + 1 <= options.frameBytesMax) {
    const frame = new Uint8Array(payload.length + 1);
    frame[0] = WHOLE;
    frame.set(payload, 1);
    return [frame];
  }
  const partBytes = options.frameBytesMax - PART_HEADER_BYTES;
  const parts = partBytes < 1 ? Number.POSITIVE_INFINITY : Math.ceil(payload.length / partBytes);
  if (payload.length > FRAMING_LIMITS.messageBytesMax || parts > PARTS_MAX) {
    const most = Math.min(FRAMING_LIMITS.messageBytesMax, PARTS_MAX * Math.max(0, partBytes));
    throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", `${payload.length} bytes for the bus, at most ${most}`);
  }
  const id = options.ids.next();
  const crc = options.crc32(payload);
  const frames: Uint8Array[] = [];
  for (let part = 0; part < parts; part++) {
    const bytes = payload.subarray(part * partBytes, (part + 1) * partBytes);
    const writer = new ByteWriter(PART_HEADER_BYTES + bytes.length);
    writer.u8(PART).u32(id.nonce).u32(id.count).u16(part).u16(parts).u32(payload.length).u32(crc).bytes(bytes);
    frames.push(writer.view());
  }
  return frames;
}

interface Unfinished {
  readonly parts: number;
  readonly totalBytes: number;
  readonly crc: number;
  readonly received: Map<number, Uint8Array>;
  heldBytes: number;
  lastAtMs: number;
}

export interface PayloadReassemblerOptions {
  readonly crc32: Crc32;
  /** Called with the number of dropped payloads. */
  readonly onLost: (count: number) => void;
  readonly limits?: Partial<FramingLimits>;
}

/**
 * Reassembles payloads that were split into parts. Several subscriptions may receive the same parts, so the parts are
 * collected separately for each `stream`. A `stream` is a string that identifies a subscription and subject.
 */
export class PayloadReassembler {
  readonly #crc32: Crc32;
  readonly #onLost: (count: number) => void;
  readonly #limits: FramingLimits;
  /** Incomplete payloads. The one that has waited longest for a part is the first. */
  readonly #partials = new Map<string, Unfinished>();
  readonly #finished = new Set<string>();
  #heldBytes = 0;

  constructor(options: PayloadReassemblerOptions) {
    this.#crc32 = options.crc32;
    this.#onLost = options.onLost;
    this.#limits = { ...FRAMING_LIMITS, ...options.limits };
  }

  /** Number of incomplete payloads. */
  get pending(): number {
    return this.#partials.size;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  /**
   * Takes one frame and returns the payload once the payload is complete. The result may be a view into the frame.
   * Throws MalformedError if the frame is invalid or contradicts earlier parts. The message is then lost, and `onLost`
   * is not called.
   */
  accept(stream: string, frame: Uint8Array, nowMs: number): Uint8Array | undefined {
    const reader = new ByteReader(frame);
    const kind = reader.u8();
    // Return a plain Uint8Array. `frame.subarray` returns a Buffer if `frame` is one, and `slice` on a Buffer does not
    // copy. A handler that calls `slice` to get its own copy would then still share the frame's memory.
    if (kind === WHOLE) return new Uint8Array(frame.buffer, frame.byteOffset + 1, frame.length - 1);
    if (kind !== PART) throw new MalformedError(`bus frame of kind ${kind}, expected 1 or 2`);
    const id = `${reader.u32().toString(36)}.${reader.u32().toString(36)}`;
    const part = reader.u16();
    const parts = reader.u16();
    const totalBytes = reader.u32();
    const crc = reader.u32();
    const bytes = reader.bytes(reader.remaining);
    if (parts < 2 || part >= parts)
      throw new MalformedError(`invalid part number in a bus message: part ${part} of ${parts}`);
    if (totalBytes > this.#limits.messageBytesMax) {
      throw new MalformedError(`payload of ${totalBytes} bytes, at most ${this.#limits.messageBytesMax}`);
    }
    if (bytes.length === 0 || totalBytes < parts) throw new MalformedError("a part is empty");
    const key = `${stream}/${id}`;
    if (this.#finished.has(key)) return undefined;
    const partial = this.#partials.get(key) ?? {
      parts,
      totalBytes,
      crc,
      received: new Map(),
      heldBytes: 0,
      lastAtMs: 0,
    };
    if (partial.parts !== parts || partial.totalBytes !== totalBytes || partial.crc !== crc) {
      this.#remove(key, partial);
      throw new MalformedError("parts of one message disagree");
    }
    if (!partial.received.has(part)) {
      if (partial.heldBytes + bytes.length > totalBytes) {
        this.#remove(key, partial);
        throw new MalformedError(`parts hold more than the ${totalBytes} bytes announced`);
      }
      partial.received.set(part, bytes);
      partial.heldBytes += bytes.length;
      this.#heldBytes += bytes.length;
    }
    partial.lastAtMs = nowMs;
    this.#partials.delete(key);
    this.#partials.set(key, partial);
    if (partial.received.size === parts) return this.#finish(key, partial);
    this.#freeCapacity();
    return undefined;
  }

  /** Drops payloads that have received no part for `expiryMs`. */
  expire(nowMs: number): void {
    for (const [key, partial] of this.#partials) {
      if (nowMs - partial.lastAtMs < this.#limits.expiryMs) break;
      this.#giveUp(key);
    }
  }

  /** Drops all incomplete payloads. Called when the link is lost, because the missing parts will then never arrive. */
  clear(): void {
    const count = this.#partials.size;
    this.#partials.clear();
    this.#finished.clear();
    this.#heldBytes = 0;
    if (count > 0) this.#onLost(count);
  }

  #finish(key: string, partial: Unfinished): Uint8Array | undefined {
    this.#remove(key, partial);
    const payload = new Uint8Array(partial.heldBytes);
    let at = 0;
    for (let part = 0; part < partial.parts; part++) {
      const bytes = partial.received.get(part);
      if (bytes === undefined) break;
      payload.set(bytes, at);
      at += bytes.length;
    }
    if (at !== partial.totalBytes || this.#crc32(payload) !== partial.crc) {
      throw new MalformedError("a reassembled bus message fails its checksum");
    }
    return payload;
  }

  #freeCapacity(): void {
    for (const key of this.#partials.keys()) {
      const fits =
        this.#partials.size <= this.#limits.partialMessagesMax && this.#heldBytes <= this.#limits.partialBytesMax;
      if (fits) return;
      this.#giveUp(key);
    }
  }

  #giveUp(key: string): void {
    const partial = this.#partials.get(key);
    if (partial === undefined) return;
    this.#remove(key, partial);
    this.#onLost(1);
  }

  /**
   * Removes a payload that was completed, given up or found to be invalid, and remembers its key so that a late or
   * repeated part does not start it again.
   */
  #remove(key: string, partial: Unfinished): void {
    this.#partials.delete(key);
    this.#heldBytes -= partial.heldBytes;
    this.#finished.add(key);
    if (this.#finished.size <= this.#limits.finishedMax) return;
    for (const oldest of this.#finished) {
      this.#finished.delete(oldest);
      break;
    }
  }
}
