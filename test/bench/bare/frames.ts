/**
 * Bytes between the processes of the bare pipeline, little-endian. A frame is a length (u32) and records:
 * entries {1, group u32, first index u32, commit u32, count u32, bytes u32, block}, ack {2, group u32, index u32},
 * commit {3, group u32, index u32}. A block is its commands, each with a header of 8 bytes {length u32, client u32}.
 */
import type { Socket } from "node:net";

export const KIND = { entries: 1, ack: 2, commit: 3 } as const;
export const ENTRIES_HEAD = 21;
export const MARK_BYTES = 9;
export const ENTRY_HEAD = 8;

/** Collects the records of one cycle for one peer in a single buffer. */
export class Out {
  readonly #parts: Uint8Array[] = [];
  #bytes = 0;

  add(part: Uint8Array): void {
    this.#parts.push(part);
    this.#bytes += part.length;
  }

  mark(kind: number, group: number, index: number): void {
    const record = Buffer.allocUnsafe(MARK_BYTES);
    record[0] = kind;
    record.writeUInt32LE(group, 1);
    record.writeUInt32LE(index, 5);
    this.add(record);
  }

  flush(socket: Socket): void {
    if (this.#bytes === 0) return;
    const head = Buffer.allocUnsafe(4);
    head.writeUInt32LE(this.#bytes, 0);
    socket.write(Buffer.concat([head, ...this.#parts], this.#bytes + 4));
    this.#parts.length = 0;
    this.#bytes = 0;
  }
}

/** Cuts a byte stream into frames. */
export class Framer {
  #rest: Buffer | undefined;
  readonly #frame: (bytes: Buffer) => void;

  constructor(frame: (bytes: Buffer) => void) {
    this.#frame = frame;
  }

  push(chunk: Buffer): void {
    let bytes = this.#rest === undefined ? chunk : Buffer.concat([this.#rest, chunk]);
    while (bytes.length >= 4) {
      const end = 4 + bytes.readUInt32LE(0);
      if (bytes.length < end) break;
      this.#frame(bytes.subarray(4, end));
      bytes = bytes.subarray(end);
    }
    this.#rest = bytes.length === 0 ? undefined : bytes;
  }
}
