/**
 * Writes the replies of one connection as WebSocket frames (RFC 6455, 5.2), bypassing the package `ws`. So the same
 * bytes can serve many connections, and all frames of one event loop iteration are sent with one system call.
 *
 * Invariant: only whole frames are written, so the control frames that `ws` writes itself never land inside a frame.
 */
import type { Duplex } from "node:stream";
import type { Timers } from "../../../env/env.js";
import { encodeValue } from "../../../objects/value.js";
import type { Reply } from "../browser/protocol.js";

/** The first byte of a frame that is binary and is the last frame of its message. */
const FINAL_BINARY = 0x82;
const LENGTH_16 = 126;
const LENGTH_64 = 127;
/**
 * Collected frames are written immediately once they reach this size. The gateway detects a slow browser by a full
 * socket buffer, and frames that are held back here do not show up in that buffer.
 */
const GATHERED_BYTES_MAX = 16 * 1024;

/** Encodes a reply as one complete binary WebSocket frame. */
export function encodeReplyFrame(reply: Reply): Uint8Array {
  const payload = encodeValue(reply, "a reply");
  const { length } = payload;
  const headBytes = length < LENGTH_16 ? 2 : length <= 0xffff ? 4 : 10;
  const frame = Buffer.allocUnsafe(headBytes + length);
  frame[0] = FINAL_BINARY;
  frame[1] = headBytes === 2 ? length : headBytes === 4 ? LENGTH_16 : LENGTH_64;
  if (headBytes === 4) frame.writeUInt16BE(length, 2);
  if (headBytes === 10) frame.writeBigUInt64BE(BigInt(length), 2);
  frame.set(payload, headBytes);
  return frame;
}

/** Returns the encoded reply inside a frame that `encodeReplyFrame` has built. */
export function framePayloadOf(frame: Uint8Array): Uint8Array {
  return frame.subarray(frame[1] === LENGTH_64 ? 10 : frame[1] === LENGTH_16 ? 4 : 2);
}

/** Collects the WebSocket frames of one event loop iteration, and writes them to the socket together. */
export class FrameWriter {
  readonly #socket: Duplex;
  readonly #timers: Pick<Timers, "soon">;
  readonly #isOpen: () => boolean;
  #frames: Uint8Array[] = [];
  #bytes = 0;

  /**
   * `isOpen` must return false once a close frame may have been sent. The writer then discards its frames, because no
   * frame may follow a close frame.
   */
  constructor(socket: Duplex, timers: Pick<Timers, "soon">, isOpen: () => boolean) {
    this.#socket = socket;
    this.#timers = timers;
    this.#isOpen = isOpen;
  }

  /** Queues a frame for writing. The frame is not copied, so it must never be modified. */
  write(frame: Uint8Array): void {
    this.#frames.push(frame);
    this.#bytes += frame.length;
    if (this.#bytes >= GATHERED_BYTES_MAX) this.flush();
    else if (this.#frames.length === 1) this.#timers.soon(this.flush);
  }

  readonly flush = (): void => {
    const frames = this.#frames;
    const [first] = frames;
    if (first === undefined) return;
    this.#frames = [];
    this.#bytes = 0;
    if (this.#isOpen()) this.#socket.write(frames.length === 1 ? first : Buffer.concat(frames));
  };
}
