/**
 * Reads a snapshot that comes as one stream (the snapshot file, then its external files) without storing it. The caller
 * can verify the snapshot, read its payload, or write it again for another shard.
 *
 * Invariant: `verify`, `payload` and `copyTo` end without an error only if all checksums of the parts that they read
 * match.
 */
import type { Crc32 } from "../../shared/codec/crc32.js";
import { OpError } from "../../shared/errors.js";
import type { SnapshotHeader } from "./snapshot-format.js";
import { SnapshotParser } from "./snapshot-parser.js";
import { SnapshotWriter } from "./snapshot-writer.js";

type Chunks = AsyncIterable<Uint8Array>;

/** The header fields and the payload that `copyTo` writes instead of the original ones. */
export interface SnapshotCopyOverrides {
  readonly header: Partial<SnapshotHeader>;
  readonly payload: (original: Chunks) => Chunks;
}

/** Reads one snapshot stream, once. Its methods throw DL_ERR_MALFORMED with the name of the file, or DL_ERR_VERSION. */
export class SnapshotReader {
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #parser: SnapshotParser;
  readonly #crc32: Crc32;
  readonly #file: string;
  readonly #payloads: Uint8Array[] = [];
  #header: SnapshotHeader | undefined;
  #sessions: Uint8Array | undefined;
  #sizeBytes = 0;

  /** `onlyVerifies` saves allocations, but permits no method other than `verify`. */
  constructor(chunks: Chunks, crc32: Crc32, file: string, onlyVerifies = false) {
    this.#chunks = chunks[Symbol.asyncIterator]();
    this.#crc32 = crc32;
    this.#file = file;
    const onHeader = (header: SnapshotHeader): void => {
      this.#header = header;
    };
    const onSessions = (sessions: Uint8Array): void => {
      this.#sessions = sessions;
    };
    this.#parser = new SnapshotParser({
      crc32,
      file,
      code: "DL_ERR_MALFORMED",
      onHeader,
      onSessions,
      sharesBuffer: onlyVerifies,
    });
  }

  /** Reads the whole snapshot, including its external files. */
  async verify(): Promise<{ readonly header: SnapshotHeader; readonly sizeBytes: number }> {
    try {
      const header = await this.#head();
      for await (const _ of this.#blocks());
      await this.#readExternal(async () => {});
      return { header, sizeBytes: this.#sizeBytes };
    } finally {
      await this.#chunks.return?.();
    }
  }

  /** Reads the header and the encoded sessions. `payload` continues after them. */
  async head(): Promise<{ readonly header: SnapshotHeader; readonly sessions: Uint8Array | undefined }> {
    return { header: await this.#head(), sessions: this.#sessions };
  }

  /** Yields what the state machine has written. */
  async *payload(): AsyncGenerator<Uint8Array> {
    try {
      yield* this.#blocks();
    } finally {
      await this.#chunks.return?.();
    }
  }

  /**
   * Writes the snapshot to `output` with a changed header and payload. The bytes passed to `output` may be used only
   * until the promise from `output` settles.
   */
  async copyTo(output: (bytes: Uint8Array) => Promise<void>, change: SnapshotCopyOverrides): Promise<void> {
    try {
      const writer = new SnapshotWriter(this.#crc32, output);
      await writer.begin({ ...(await this.#head()), ...change.header }, this.#sessions);
      for await (const bytes of change.payload(this.#blocks())) await writer.write(bytes);
      await writer.finish(this.#parser.files);
      await this.#readExternal(output);
    } finally {
      await this.#chunks.return?.();
    }
  }

  async #next(): Promise<Uint8Array | undefined> {
    const { done, value } = await this.#chunks.next();
    if (done === true) return undefined;
    this.#sizeBytes += value.length;
    return value;
  }

  async #feed(): Promise<void> {
    const chunk = await this.#next();
    if (chunk === undefined) this.#parser.end();
    else this.#payloads.push(...this.#parser.feed(chunk));
  }

  async #head(): Promise<SnapshotHeader> {
    while (this.#header === undefined || !this.#parser.headRead) await this.#feed();
    return this.#header;
  }

  async *#blocks(): AsyncGenerator<Uint8Array> {
    for (;;) {
      yield* this.#payloads.splice(0);
      if (this.#parser.done) return;
      await this.#feed();
    }
  }

  async #readExternal(output: (bytes: Uint8Array) => Promise<void>): Promise<void> {
    const bad = (what: string): OpError => new OpError("DL_ERR_MALFORMED", `${this.#file}: ${what}`);
    let { rest } = this.#parser;
    for (const { fileId, sizeBytes, crc } of this.#parser.files) {
      let found = 0;
      for (let left = sizeBytes; left > 0;) {
        const chunk = rest.length > 0 ? rest : await this.#next();
        if (chunk === undefined) throw bad(`external file ${fileId} lacks its last ${left} bytes`);
        const part = chunk.subarray(0, left);
        found = this.#crc32(part, found);
        await output(part);
        rest = chunk.subarray(part.length);
        left -= part.length;
      }
      if (found !== crc) throw bad(`checksum of external file ${fileId} does not match`);
    }
    if (rest.length > 0 || (await this.#next()) !== undefined) throw bad("there are bytes after its end");
  }
}
