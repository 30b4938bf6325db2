/**
 * Collects the output for one client of the embedded broker, so that many messages need few writes.
 *
 * Small payloads are copied, because a view would keep the whole received chunk in memory. Large payloads are not
 * copied. `pendingBytes` is the size of everything that the kernel has not accepted yet. The session limits that size.
 */
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";

const SLAB_BYTES = 64 * 1024;
const COPY_BYTES_MAX = 8 * 1024;
const CRLF = "\r\n";

/** Buffers the bytes that the embedded NATS broker sends to one client, until `flush` writes them to the socket. */
export class BrokerOutputBuffer {
  readonly #socket: Socket;
  #slab = Buffer.allocUnsafeSlow(0);
  /** Small writes are copied into the buffer `#slab`. Its bytes [start, end) are not in `#pieces` yet. */
  #start = 0;
  #end = 0;
  readonly #pieces: Uint8Array[] = [];
  #gatheredBytes = 0;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  get pendingBytes(): number {
    return this.#gatheredBytes + this.#socket.writableLength;
  }

  /** Adds a line and optionally a payload. Each of them is followed by CRLF. */
  add(line: string, payload?: Uint8Array): void {
    this.#text(line);
    this.#text(CRLF);
    if (payload === undefined) return;
    if (payload.length <= COPY_BYTES_MAX) {
      this.#reserve(payload.length);
      this.#slab.set(payload, this.#end);
      this.#end += payload.length;
      this.#gatheredBytes += payload.length;
    } else {
      this.#seal();
      this.#pieces.push(payload);
      this.#gatheredBytes += payload.length;
    }
    this.#text(CRLF);
  }

  flush(): void {
    this.#seal();
    if (this.#pieces.length === 0) return;
    this.#gatheredBytes = 0;
    const pieces = this.#pieces.splice(0);
    if (!this.#socket.writable) return;
    if (pieces.length === 1 && pieces[0] !== undefined) {
      this.#socket.write(pieces[0]);
      return;
    }
    this.#socket.cork();
    for (const piece of pieces) this.#socket.write(piece);
    this.#socket.uncork();
  }

  #text(text: string): void {
    // UTF-8 needs at most three bytes for a UTF-16 code unit.
    this.#reserve(text.length * 3);
    const bytes = this.#slab.write(text, this.#end);
    this.#end += bytes;
    this.#gatheredBytes += bytes;
  }

  #reserve(bytes: number): void {
    if (this.#end + bytes <= this.#slab.length) return;
    this.#seal();
    this.#slab = Buffer.allocUnsafeSlow(Math.max(SLAB_BYTES, bytes));
    this.#start = 0;
    this.#end = 0;
  }

  #seal(): void {
    if (this.#end === this.#start) return;
    this.#pieces.push(this.#slab.subarray(this.#start, this.#end));
    this.#start = this.#end;
  }
}
