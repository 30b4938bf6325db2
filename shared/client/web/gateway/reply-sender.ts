/**
 * Sends the replies to one browser client as fast as its link delivers them, and no faster. An urgent reply cannot
 * overtake bytes that are already written to the socket, so replies wait here instead, in two queues called lanes. One
 * lane holds the answers of calls, and has priority. The other holds the updates of watches and `follow`.
 *
 * Invariants:
 * - Each lane keeps its order.
 * - No message is much larger than `REPLY_PART_BYTES`. On any usable link, such a message arrives within one heartbeat
 *   interval, so neither side mistakes the transfer of a large reply for silence.
 */
import type { Duplex } from "node:stream";
import { encodeReplyFrame, type FrameWriter, framePayloadOf } from "./frame-writer.js";
import type { LinkMonitor } from "./link-monitor.js";

/** A reply that is larger than this is sent in several `ReplyPart` messages (browser/protocol.ts). */
export const REPLY_PART_BYTES = 16 * 1024;

interface Lane {
  /** Identifies the lane in `ReplyPart` messages. */
  readonly id: number;
  readonly waiting: { readonly frame: Uint8Array; readonly onSent: (() => void) | undefined }[];
  /** Size of all waiting frames. */
  bytes: number;
  /** Bytes of the first reply that were already sent in parts. */
  at: number;
}

/** Queues the replies to one browser client, and writes them as fast as the client's link delivers them. */
export class ReplySender {
  readonly #link: LinkMonitor;
  readonly #frames: Pick<FrameWriter, "write">;
  readonly #socket: Pick<Duplex, "writableNeedDrain">;
  readonly #answers: Lane = { id: 0, waiting: [], bytes: 0, at: 0 };
  readonly #updates: Lane = { id: 1, waiting: [], bytes: 0, at: 0 };
  #onAnswerSent: (() => void) | undefined;

  constructor(link: LinkMonitor, frames: Pick<FrameWriter, "write">, socket: Pick<Duplex, "writableNeedDrain">) {
    this.#link = link;
    this.#frames = frames;
    this.#socket = socket;
  }

  /** True while watches and `follow` should send nothing. */
  get isCongested(): boolean {
    const { bytes, at } = this.#updates;
    return bytes > 0 && bytes - at >= this.#link.windowBytes;
  }

  get answerBytes(): number {
    return this.#answers.bytes;
  }

  /** Queues the answer to a call. `onSent` is called when its last byte is written. */
  sendAnswer(frame: Uint8Array, onSent: () => void): void {
    this.#add(this.#answers, frame, onSent);
  }

  sendUpdate(frame: Uint8Array, onSent?: () => void): void {
    this.#add(this.#updates, frame, onSent);
  }

  /** Resolves when the waiting answers have at most this many bytes. Only one caller may wait at a time. */
  async untilAnswersWithin(bytes: number): Promise<void> {
    while (this.#answers.bytes > bytes) {
      await new Promise<void>((resolve) => {
        this.#onAnswerSent = resolve;
      });
    }
  }

  /** Sends as much as fits into the link's window. */
  flush(): void {
    while (!this.#link.isFull && !this.#socket.writableNeedDrain) {
      if (!this.#sendNext(this.#answers) && !this.#sendNext(this.#updates)) return;
    }
  }

  /** Drops the waiting replies. */
  close(): void {
    for (const lane of [this.#answers, this.#updates]) Object.assign(lane, { waiting: [], bytes: 0, at: 0 });
    this.#onAnswerSent?.();
  }

  #add(lane: Lane, frame: Uint8Array, onSent: (() => void) | undefined): void {
    lane.waiting.push({ frame, onSent });
    lane.bytes += frame.length;
    this.flush();
  }

  /** Writes the next reply of the lane, or the next part of a large reply. Returns false if the lane is empty. */
  #sendNext(lane: Lane): boolean {
    const [first] = lane.waiting;
    if (first === undefined) return false;
    let { frame } = first;
    if (frame.length > REPLY_PART_BYTES) {
      const { id, at } = lane;
      const reply = framePayloadOf(frame);
      const value = reply.subarray(at, at + REPLY_PART_BYTES);
      frame = encodeReplyFrame({ kind: "part", lane: id, at, bytes: reply.length, value });
      lane.at = (at + value.length) % reply.length;
    }
    this.#frames.write(frame);
    this.#link.onSent(frame.length);
    if (lane.at > 0) return true;
    lane.waiting.shift();
    lane.bytes -= first.frame.length;
    first.onSent?.();
    if (lane === this.#answers) this.#onAnswerSent?.();
    return true;
  }
}
