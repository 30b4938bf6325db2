/**
 * Stores the exports that a restore uploads to this host, so that restoring needs no shared file system. Each upload
 * stays in the host's directory `uploads` until it is imported, or until the host restarts.
 *
 * Invariant: an upload becomes a valid export only with its last piece, which writes the description (export.json).
 */
import * as path from "node:path";
import { OpError, toDiskOpError } from "../../../shared/errors.js";
import type { Files } from "../../../shared/files/port.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { EXPORT_DESCRIPTION_FILE, EXPORT_SNAPSHOT_FILE, parseExportDescription } from "../../datadir/exported.js";
import { replaceFileDurably } from "../../datadir/host-dir.js";

/** An upload that has been idle for this long is removed when another upload begins. */
const IDLE_MS_MAX = 24 * 3_600_000;

/**
 * A restore request names the directory of an export. If the export was uploaded to this host, the request names a
 * placeholder instead, and the host replaces the placeholder with its own upload directory. This function returns that
 * placeholder.
 */
export function uploadPlaceholderPath(shardId: ShardId): string {
  return `/(uploaded)/shard-${shardId}`;
}

/** One piece of an exported snapshot that a restore uploads to this host. */
export interface SnapshotUploadChunk {
  readonly shardId: ShardId;
  /** Position in the snapshot. 0 begins the upload again. */
  readonly offset: number;
  readonly data: Uint8Array;
  /** In the last piece, this is the text of export.json. In all other pieces, it is "". */
  readonly description: string;
}

/** Stores the exported snapshots that a restore uploads to this host, until they are imported. */
export class SnapshotUploads {
  readonly #files: Files;
  readonly #directory: string;
  readonly #now: () => number;
  readonly #open = new Map<ShardId, { readonly sizeBytes: number; readonly atMs: number }>();

  constructor(files: Files, dataDir: string, now: () => number) {
    this.#files = files;
    this.#directory = path.resolve(dataDir, "uploads");
    this.#now = now;
  }

  directoryOf(shardId: ShardId): string {
    return path.join(this.#directory, `shard-${shardId}`);
  }

  /**
   * Rejects with DL_ERR_REJECTED if the piece does not follow the previous one. Can also reject with DL_ERR_DISK_FULL.
   */
  async write(piece: SnapshotUploadChunk): Promise<void> {
    const { shardId, offset, data } = piece;
    if (offset > 0 && this.#open.get(shardId)?.sizeBytes !== offset) {
      const why = "the host was restarted, or another restore has begun";
      throw new OpError("DL_ERR_REJECTED", `the upload of shard ${shardId} does not end at byte ${offset}: ${why}`);
    }
    this.#open.set(shardId, { sizeBytes: offset + data.length, atMs: this.#now() });
    try {
      await this.#store(piece);
    } catch (error) {
      await this.remove(shardId);
      throw toDiskOpError(error, this.directoryOf(shardId));
    }
  }

  async #store({ shardId, offset, data, description }: SnapshotUploadChunk): Promise<void> {
    const files = this.#files;
    const directory = this.directoryOf(shardId);
    if (offset === 0) {
      for (const [other, { atMs }] of this.#open) if (this.#now() - atMs > IDLE_MS_MAX) await this.remove(other);
      await files.remove(directory);
      await files.makeDirectory(directory);
    }
    const handle = await files.open(path.join(directory, EXPORT_SNAPSHOT_FILE), { create: true });
    try {
      await handle.write(data, offset);
      // Sync each piece, because a large amount of unsynced data would delay the syncs of the log.
      await handle.sync();
    } finally {
      await handle.close();
    }
    if (description === "") return;
    const found = parseExportDescription(description, `the upload of shard ${shardId}`);
    if (found.shardId !== shardId || found.sizeBytes !== offset + data.length) {
      const what = `${found.sizeBytes} bytes of shard ${found.shardId}`;
      throw new OpError("DL_ERR_INVALID_ARGUMENT", `the upload of shard ${shardId} is described as ${what}`);
    }
    await replaceFileDurably(files, directory, EXPORT_DESCRIPTION_FILE, new TextEncoder().encode(description));
  }

  /** Deletes the shard's upload. Never rejects: files that cannot be deleted now are removed at the next start. */
  async remove(shardId: ShardId): Promise<void> {
    this.#open.delete(shardId);
    await this.#files.remove(this.directoryOf(shardId)).catch(() => {});
  }

  /** Removes what an earlier process has left. Never rejects. */
  async clear(): Promise<void> {
    await this.#files.remove(this.#directory).catch(() => {});
  }
}
