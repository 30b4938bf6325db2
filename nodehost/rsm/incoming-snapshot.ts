/**
 * Writes a snapshot that arrives as one stream (the snapshot file, then its external files) into a directory, and
 * checks it on the way. Can continue in a directory where an earlier transfer broke.
 *
 * Invariant: `finish` resolves only when the whole snapshot is there and synced, with no bytes after the last file.
 */
import type { Crc32 } from "../../shared/codec/crc32.js";
import { OpError } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import { LIMITS } from "../../shared/limits.js";
import { type ExternalSnapshotFile, externalFileName } from "./snapshot-files.js";
import type { SnapshotParser } from "./snapshot-parser.js";
import { readChunks, WritableSnapshotFile } from "./writable-snapshot-file.js";

/** The options of an `IncomingSnapshot`. */
export interface IncomingSnapshotOptions {
  readonly files: Files;
  /**
   * This directory must exist. It is either empty, or contains the partial files of an earlier transfer of the same
   * stream.
   */
  readonly directory: string;
  readonly fileName: string;
  readonly crc32: Crc32;
  readonly parser: SnapshotParser;
  /** Name of the snapshot in error messages. */
  readonly name: string;
}

/** Writes the stream of a received snapshot into a directory, and checks it on the way. */
export class IncomingSnapshot {
  readonly #options: IncomingSnapshotOptions;
  #file: WritableSnapshotFile;
  /**
   * The external file that is being received. External files follow the snapshot file in the stream, so this is
   * undefined while the snapshot file is still being received.
   */
  #external: ExternalSnapshotFile | undefined;
  #externalCrc = 0;
  #externalsDone = 0;
  #sizeBytes = 0;

  private constructor(options: IncomingSnapshotOptions, file: WritableSnapshotFile) {
    this.#options = options;
    this.#file = file;
  }

  static async open(options: IncomingSnapshotOptions): Promise<IncomingSnapshot> {
    const { files, directory, fileName } = options;
    return new IncomingSnapshot(options, await WritableSnapshotFile.open(files, `${directory}/${fileName}`));
  }

  /** Number of bytes of the stream received so far. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  append(chunk: Uint8Array): Promise<void> {
    return this.#take(chunk, (part) => this.#file.append(part));
  }

  /** Reads and checks the first `bytes` of the stream, which an earlier transfer left in the directory. */
  async replay(bytes: number): Promise<void> {
    const { files, directory, fileName, parser, name } = this.#options;
    while (this.#sizeBytes < bytes) {
      const listed = parser.files[this.#externalsDone];
      if (parser.done && listed === undefined)
        throw this.#malformed(`${name} has no data at offset ${this.#sizeBytes}`);
      if (listed?.sizeBytes === 0) {
        await this.#takeExternal(new Uint8Array(0), async () => {});
        continue;
      }
      const path = `${directory}/${parser.done ? externalFileName(listed?.fileId ?? 0) : fileName}`;
      const before = this.#sizeBytes;
      for await (const chunk of readChunks(files, path, LIMITS.snapshotChunkBytes)) {
        const part = chunk.subarray(0, bytes - this.#sizeBytes);
        if (part.length > 0) await this.#take(part, async (stored) => this.#file.skip(stored.length));
      }
      if (this.#sizeBytes === before) throw this.#malformed(`${path} is shorter than the data already received`);
    }
  }

  async #take(chunk: Uint8Array, store: (part: Uint8Array) => Promise<void>): Promise<void> {
    const { parser } = this.#options;
    let rest = chunk;
    if (!parser.done) {
      parser.feed(chunk);
      rest = parser.rest;
      await store(chunk.subarray(0, chunk.length - rest.length));
    }
    while (rest.length > 0) rest = await this.#takeExternal(rest, store);
    this.#sizeBytes += chunk.length;
  }

  /** Must be called at the end of the stream. */
  async finish(): Promise<void> {
    const { parser, name } = this.#options;
    parser.end();
    // Empty external files at the end of the stream receive no bytes, so they are created here.
    while (this.#externalsDone < parser.files.length) {
      await this.#beginExternal();
      const missing = (this.#external?.sizeBytes ?? 0) - this.#file.sizeBytes;
      if (missing > 0) throw this.#malformed(`${name} ends ${missing} bytes before its external file does`);
      await this.#endExternal();
    }
    if (this.#externalsDone === 0) await this.#file.sync();
  }

  close(): Promise<void> {
    return this.#file.close();
  }

  /** Passes the part of `bytes` that belongs to the current external file to `store`, and returns the rest. */
  async #takeExternal(bytes: Uint8Array, store: (part: Uint8Array) => Promise<void>): Promise<Uint8Array> {
    const { crc32, name, parser } = this.#options;
    if (this.#externalsDone === parser.files.length)
      throw this.#malformed(`${name} has extra bytes after its last external file`);
    await this.#beginExternal();
    const missingBytes = (this.#external?.sizeBytes ?? 0) - this.#file.sizeBytes;
    const part = bytes.subarray(0, missingBytes);
    await store(part);
    this.#externalCrc = crc32(part, this.#externalCrc);
    if (part.length === missingBytes) await this.#endExternal();
    return bytes.subarray(part.length);
  }

  async #beginExternal(): Promise<void> {
    if (this.#external !== undefined) return;
    const { files, directory, parser } = this.#options;
    const next = parser.files[this.#externalsDone];
    if (next === undefined) return;
    await this.#file.sync();
    await this.#file.close();
    this.#file = await WritableSnapshotFile.open(files, `${directory}/${externalFileName(next.fileId)}`);
    this.#external = next;
    this.#externalCrc = 0;
  }

  async #endExternal(): Promise<void> {
    const ended = this.#external;
    if (ended === undefined) return;
    if (this.#externalCrc !== ended.crc) {
      throw this.#malformed(`${this.#options.name}: checksum of external file ${ended.fileId} does not match`);
    }
    await this.#file.sync();
    this.#external = undefined;
    this.#externalsDone += 1;
  }

  #malformed(what: string): OpError {
    return new OpError("DL_ERR_MALFORMED", what);
  }
}
