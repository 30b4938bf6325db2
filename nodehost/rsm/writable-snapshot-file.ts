/**
 * A snapshot file that is written from front to back, and read in chunks. It is synced in the background while it is
 * written, so that at most UNSYNCED_BYTES_MAX are in the page cache: without that limit, the fsync of the log would
 * wait behind the snapshot.
 *
 * Invariants: one sync at a time; `sync` covers everything written; after a failed sync every later call fails.
 */
import type { FileHandle, Files } from "../../shared/files/port.js";

const SYNC_EVERY_BYTES = 256 * 1024;
const UNSYNCED_BYTES_MAX = 2 * 1024 * 1024;

/** A snapshot file that is being written. It syncs in the background, so that little unsynced data piles up. */
export class WritableSnapshotFile {
  readonly #handle: FileHandle;
  #sizeBytes = 0;
  #syncedBytes = 0;
  /** The background sync in flight. Resolves when it ends, never rejects. */
  #syncing: Promise<void> | undefined;
  #failure: { readonly error: unknown } | undefined;

  constructor(handle: FileHandle) {
    this.#handle = handle;
  }

  static async create(files: Files, path: string): Promise<WritableSnapshotFile> {
    return new WritableSnapshotFile(await files.open(path, { create: true, exclusive: true }));
  }

  /** Creates the file if missing. Writing starts at offset 0; call `skip` to resume a partial file. */
  static async open(files: Files, path: string): Promise<WritableSnapshotFile> {
    return new WritableSnapshotFile(await files.open(path, { create: true }));
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Appends bytes to the file. The caller may reuse the buffer when the promise resolves. */
  async append(bytes: Uint8Array): Promise<void> {
    this.#check();
    if (bytes.length === 0) return;
    await this.#handle.write(bytes, this.#sizeBytes);
    this.#sizeBytes += bytes.length;
    if (this.#sizeBytes - this.#syncedBytes >= SYNC_EVERY_BYTES) this.#syncInBackground();
    while (this.#sizeBytes - this.#syncedBytes >= UNSYNCED_BYTES_MAX) {
      this.#syncInBackground();
      await this.#syncing;
      this.#check();
    }
  }

  /** Moves past bytes that are in the file already. */
  skip(bytes: number): void {
    this.#sizeBytes += bytes;
  }

  /** Overwrites the beginning of the file, within its current size. Durable after `sync`. */
  async replaceStart(bytes: Uint8Array): Promise<void> {
    await this.#handle.write(bytes, 0);
  }

  /** Resolves when everything written is durable. */
  async sync(): Promise<void> {
    await this.#syncing;
    this.#check();
    await this.#handle.sync();
    this.#syncedBytes = this.#sizeBytes;
  }

  async close(): Promise<void> {
    await this.#syncing;
    await this.#handle.close();
  }

  #check(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  #syncInBackground(): void {
    if (this.#syncing !== undefined || this.#failure !== undefined) return;
    const upTo = this.#sizeBytes;
    this.#syncing = this.#handle.sync().then(
      () => {
        this.#syncing = undefined;
        this.#syncedBytes = upTo;
      },
      (error: unknown) => {
        this.#syncing = undefined;
        this.#failure = { error };
      },
    );
  }
}

/**
 * Reads a file in chunks. Given a size, each chunk has a buffer of its own. Given a buffer, all chunks are read into it,
 * so each is valid only until the next one is requested.
 */
export async function* readChunks(files: Files, path: string, into: number | Uint8Array): AsyncGenerator<Uint8Array> {
  const handle = await files.open(path, { readOnly: true });
  try {
    for (let position = 0; ;) {
      const chunk = typeof into === "number" ? new Uint8Array(into) : into;
      const count = await handle.read(chunk, position);
      if (count > 0) yield chunk.subarray(0, count);
      if (count < chunk.length) return;
      position += count;
    }
  } finally {
    await handle.close();
  }
}
