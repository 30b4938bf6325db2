/**
 * An on-disk state machine whose state is one file of a given size: as much data as a machine can have to send, with as
 * little work of its own as possible. Commands only advance its index.
 */
import { type FileHandle, mkdir, open, readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type {
  OnDiskStateMachine,
  Result,
  SmEntry,
  SnapshotSink,
  SnapshotSource,
} from "../../../nodehost/rsm/state-machine.js";

export const CHUNK_BYTES = 256 * 1024;

export class StateFile implements OnDiskStateMachine {
  readonly #directory: string;
  readonly #initialBytes: number;
  #index = 0;
  #state: FileHandle | undefined;

  /** `initialBytes` is the size of a new state file. */
  constructor(directory: string, initialBytes: number) {
    this.#directory = directory;
    this.#initialBytes = initialBytes;
  }

  async open(): Promise<number> {
    await mkdir(this.#directory, { recursive: true });
    this.#state = await open(join(this.#directory, "state"), "a+");
    await fillFile(this.#state, this.#initialBytes);
    this.#index = Number(await readFile(this.#indexPath, "utf8").catch(() => "0"));
    return this.#index;
  }

  update(entries: readonly SmEntry[]): Result[] {
    return entries.map(({ index }) => {
      this.#index = index;
      return { value: index };
    });
  }

  lookup(): number {
    return this.#index;
  }

  async sync(): Promise<void> {
    await this.#state?.datasync();
    await writeFile(`${this.#indexPath}.new`, String(this.#index), { flush: true });
    await rename(`${this.#indexPath}.new`, this.#indexPath);
  }

  prepareSnapshot(): number {
    return this.#index;
  }

  async saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal): Promise<void> {
    const head = new Uint8Array(8);
    new DataView(head.buffer).setFloat64(0, Number(prepared));
    await sink.write(head);
    const chunk = new Uint8Array(CHUNK_BYTES);
    for (let at = 0; ;) {
      signal.throwIfAborted();
      const { bytesRead = 0 } = (await this.#state?.read(chunk, 0, CHUNK_BYTES, at)) ?? {};
      if (bytesRead === 0) return;
      await sink.write(chunk.subarray(0, bytesRead));
      at += bytesRead;
    }
  }

  async recoverFromSnapshot(source: SnapshotSource): Promise<void> {
    await this.#state?.truncate(0);
    let head: Uint8Array = new Uint8Array(0);
    for await (const chunk of source) {
      const missing = 8 - head.length;
      if (missing > 0) head = Buffer.concat([head, chunk.subarray(0, missing)]);
      if (chunk.length > missing) await this.#state?.write(chunk.subarray(Math.max(0, missing)));
    }
    this.#index = new DataView(head.buffer, head.byteOffset).getFloat64(0);
  }

  async close(): Promise<void> {
    await this.#state?.close();
  }

  get #indexPath(): string {
    return join(this.#directory, "index");
  }
}

/** Extends the file to at least this size. */
export async function fillFile(file: FileHandle, bytes: number): Promise<void> {
  const chunk = Buffer.alloc(4 * CHUNK_BYTES, 7);
  for (let at = (await file.stat()).size; at < bytes; at += chunk.length) {
    await file.write(chunk, 0, Math.min(chunk.length, bytes - at), at);
  }
  await file.datasync();
}
