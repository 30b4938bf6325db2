/**
 * Writes a snapshot file as a stream: header, sessions, then the payload of the state machine in blocks. Needs memory
 * for one block. `output` may use the given bytes only until its promise settles.
 */
import type { Crc32 } from "../../shared/codec/crc32.js";
import { type BytesInput, inputToBytes } from "../../shared/input/input-bytes.js";
import { compress } from "./snappy.js";
import { type ExternalSnapshotFile, encodeFileListBlock } from "./snapshot-files.js";
import {
  chainBlockCrc,
  encodeSnapshotHeader,
  encodeSnapshotTrailer,
  SNAPSHOT_BLOCK_HEADER_BYTES,
  SNAPSHOT_BLOCK_PAYLOAD_BYTES_MAX,
  SNAPSHOT_PAYLOAD_PLAIN,
  SNAPSHOT_PAYLOAD_SNAPPY,
  type SnapshotHeader,
  sealSnapshotBlock,
} from "./snapshot-format.js";
import type { SnapshotSink } from "./state-machine.js";

/** Encodes a snapshot file, and passes it to `output` piece by piece. */
export class SnapshotWriter implements SnapshotSink {
  readonly #crc32: Crc32;
  readonly #output: (bytes: Uint8Array) => Promise<void>;
  readonly #block = new Uint8Array(SNAPSHOT_BLOCK_HEADER_BYTES + SNAPSHOT_BLOCK_PAYLOAD_BYTES_MAX);
  #filled = SNAPSHOT_BLOCK_HEADER_BYTES;
  #busy = false;
  #failed = false;
  #blockCount = 0;
  #payloadBytes = 0;
  #blocksCrc = 0;
  #header: SnapshotHeader | undefined;
  #sessions: Uint8Array = new Uint8Array(0);

  constructor(crc32: Crc32, output: (bytes: Uint8Array) => Promise<void>) {
    this.#crc32 = crc32;
    this.#output = output;
  }

  /** Writes the header and the encoded session table, which is empty if there are no sessions. Must be called first. */
  async begin(header: SnapshotHeader, sessions: Uint8Array = new Uint8Array(0)): Promise<void> {
    this.#header = header;
    this.#sessions = sessions;
    await this.#output(encodeSnapshotHeader(header, sessions, this.#crc32));
    for (let at = 0; at < sessions.length; at += SNAPSHOT_BLOCK_PAYLOAD_BYTES_MAX) {
      await this.#output(sessions.subarray(at, at + SNAPSHOT_BLOCK_PAYLOAD_BYTES_MAX));
    }
  }

  /** Adds payload. The buffer may be reused when the promise resolves. */
  async write(given: BytesInput): Promise<void> {
    const bytes = inputToBytes(given, "what the machine writes");
    // There is only one block buffer. A write while `#output` is in flight, or after `#output` has failed, would
    // corrupt the file.
    if (this.#busy) throw new Error("snapshot sink: await each write before the next one");
    if (this.#failed) throw new Error("snapshot sink: an earlier write failed");
    this.#busy = true;
    try {
      for (let at = 0; at < bytes.length;) {
        const part = bytes.subarray(at, at + this.#block.length - this.#filled);
        this.#block.set(part, this.#filled);
        this.#filled += part.length;
        at += part.length;
        if (this.#filled === this.#block.length) await this.#flush();
      }
    } catch (error) {
      this.#failed = true;
      throw error;
    } finally {
      this.#busy = false;
    }
  }

  /**
   * Writes the last block and the trailer. Must be called last. If there are external `files`, it returns a new header,
   * which the caller must write over the original header. When `begin` wrote the original header, the external files
   * were not known yet.
   */
  async finish(files: readonly ExternalSnapshotFile[] = []): Promise<Uint8Array | undefined> {
    if (this.#busy || this.#failed) throw new Error("snapshot sink: a write was not awaited or failed");
    if (this.#filled > SNAPSHOT_BLOCK_HEADER_BYTES) await this.#flush();
    if (files.length > 0) {
      const { bytes, crc } = encodeFileListBlock(files, this.#blockCount, this.#crc32);
      this.#blocksCrc = chainBlockCrc(this.#blocksCrc, crc, this.#crc32);
      this.#blockCount += 1;
      await this.#output(bytes);
    }
    const trailer = {
      blockCount: this.#blockCount,
      payloadBytes: this.#payloadBytes,
      blocksCrc: this.#blocksCrc,
    };
    await this.#output(encodeSnapshotTrailer(trailer, this.#crc32));
    if (files.length === 0 || this.#header === undefined) return undefined;
    return encodeSnapshotHeader({ ...this.#header, hasFiles: true }, this.#sessions, this.#crc32);
  }

  async #flush(): Promise<void> {
    const plain = this.#block.subarray(0, this.#filled);
    const block = this.#header?.compression === "snappy" ? compressed(plain) : plain;
    const crc = sealSnapshotBlock(block, this.#blockCount, this.#crc32);
    this.#blocksCrc = chainBlockCrc(this.#blocksCrc, crc, this.#crc32);
    this.#blockCount += 1;
    this.#payloadBytes += this.#filled - SNAPSHOT_BLOCK_HEADER_BYTES;
    await this.#output(block);
    this.#filled = SNAPSHOT_BLOCK_HEADER_BYTES;
  }
}

/**
 * Builds a block: space for the header, one byte that says whether the payload is compressed, then the payload. The
 * payload is compressed only if that makes it shorter.
 */
function compressed(plain: Uint8Array): Uint8Array {
  const payload = plain.subarray(SNAPSHOT_BLOCK_HEADER_BYTES);
  const packed = compress(payload);
  const isShorter = packed.length < payload.length;
  const stored = isShorter ? packed : payload;
  const block = new Uint8Array(SNAPSHOT_BLOCK_HEADER_BYTES + 1 + stored.length);
  block[SNAPSHOT_BLOCK_HEADER_BYTES] = isShorter ? SNAPSHOT_PAYLOAD_SNAPPY : SNAPSHOT_PAYLOAD_PLAIN;
  block.set(stored, SNAPSHOT_BLOCK_HEADER_BYTES + 1);
  return block;
}
