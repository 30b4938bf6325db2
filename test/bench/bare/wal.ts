/** The disk of the bare pipeline: a file filled with zeros, written as a ring, one O_DSYNC write at a time. */
import { close, constants, openSync, write, writeSync } from "node:fs";
import { crc32 } from "node:zlib";

const FILE_BYTES = 64 * 1024 * 1024;
const HEADER_BYTES = 16;

export class BareWal {
  readonly #fd: number;
  readonly #delayMs: number;
  #at = 0;
  #sequence = 0;
  writes = 0;
  bytes = 0;
  busy = false;

  /** `delayMs` is added to every write. */
  constructor(path: string, delayMs: number) {
    const fd = openSync(path, constants.O_CREAT | constants.O_RDWR, 0o600);
    const zeros = Buffer.alloc(1024 * 1024);
    for (let at = 0; at < FILE_BYTES; at += zeros.length) writeSync(fd, zeros, 0, zeros.length, at);
    this.#fd = openSync(path, constants.O_RDWR | constants.O_DSYNC);
    close(fd);
    this.#delayMs = delayMs;
  }

  /** Writes the parts as one frame; `durable` is called when it is on disk. */
  write(parts: readonly Uint8Array[], durable: () => void): void {
    const header = Buffer.allocUnsafe(HEADER_BYTES);
    const frame = Buffer.concat([header, ...parts]);
    frame.writeUInt32LE(frame.length, 0);
    this.#sequence += 1;
    frame.writeDoubleLE(this.#sequence, 8);
    frame.writeUInt32LE(crc32(frame.subarray(8)), 4);
    if (this.#at + frame.length > FILE_BYTES) this.#at = 0;
    const at = this.#at;
    this.#at += frame.length;
    this.busy = true;
    this.writes += 1;
    this.bytes += frame.length;
    write(this.#fd, frame, 0, frame.length, at, (error, written) => {
      if (error !== null) throw error;
      if (written !== frame.length) throw new Error(`short write of ${written} bytes`);
      const done = (): void => {
        this.busy = false;
        durable();
      };
      if (this.#delayMs > 0) setTimeout(done, this.#delayMs);
      else done();
    });
  }

  close(): void {
    close(this.#fd);
  }
}
