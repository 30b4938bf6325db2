/**
 * Stores the snapshot files of all replicas of a host:
 *   <directory>/<shardId>-<replicaId>/snapshot-<index, 16 hex digits>/snapshot.dls and external-<id, 16 hex digits>
 * Unfinished work is in directories beside them: <name>.generating-<n>, .receiving-<n>, .removing-<n>.
 *
 * Invariant (P30 in docs/internals/pitfalls.md): a directory with a final name contains a complete, synced snapshot.
 * Everything is written under a temporary name, synced and renamed, and then the parent directory is synced. A removal
 * first renames the directory back to a temporary name. The log's record decides which snapshot counts: `removeOrphans`
 * removes the snapshots that have no record.
 */
import type { Crc32 } from "../../shared/codec/crc32.js";
import { isOpError, OpError, systemErrorCode, toDiskOpError } from "../../shared/errors.js";
import { type Files, readWholeFile } from "../../shared/files/port.js";
import { LIMITS } from "../../shared/limits.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";
import type { Index, ReplicaId, ShardId } from "../../shared/types/ids.js";
import { IncomingSnapshot } from "./incoming-snapshot.js";
import { PartialSnapshots } from "./partial-snapshots.js";
import { checkExternalFiles, SnapshotFileCollector, totalExternalFileBytes } from "./snapshot-files.js";
import type { SnapshotHeader } from "./snapshot-format.js";
import { SnapshotParser } from "./snapshot-parser.js";
import { SnapshotWriter } from "./snapshot-writer.js";
import type { SnapshotFileInfo, SnapshotFiles, SnapshotSink, SnapshotSource } from "./state-machine.js";
import { checkSnapshotMatches, SNAPSHOT_FILE_NAME as FILE_NAME, StoredSnapshot } from "./stored-snapshot.js";
import type { SnapshotStore } from "./types.js";
import { readChunks, WritableSnapshotFile } from "./writable-snapshot-file.js";

const REPLICA_NAME = /^\d+-\d+$/;
const SKIPPED_FILE_NAME = "skipped-entries";
const SNAPSHOT_NAME = /^snapshot-[0-9a-f]{16}$/;

export interface SnapshotStoreOptions {
  readonly files: Files;
  /** This directory is created if it is missing. */
  readonly directory: string;
  readonly crc32: Crc32;
}

export function createSnapshotStore(options: SnapshotStoreOptions): SnapshotStore {
  return new FileSnapshotStore(options);
}

/** Returns the name of a replica's directory. That name is also the replica's key in `removeOrphans`. */
export function replicaDirectoryName(shardId: ShardId, replicaId: ReplicaId): string {
  return `${shardId}-${replicaId}`;
}

export function snapshotDirectoryName(index: Index): string {
  return `snapshot-${index.toString(16).padStart(16, "0")}`;
}

interface WriteTarget {
  readonly header: SnapshotHeader;
  readonly suffix: string;
  /** Directory with the partial file of an earlier transfer; default: a new directory. */
  readonly path?: string | undefined;
  /**
   * Called after a failure: true keeps the directory, false removes it. Without this callback, the directory is
   * removed.
   */
  readonly keeps?: (path: string, error: unknown) => boolean;
}

class FileSnapshotStore implements SnapshotStore {
  readonly #files: Files;
  readonly #directory: string;
  readonly #crc32: Crc32;
  readonly #broken: PartialSnapshots;
  /** Makes the names of this process's temporary directories unique. */
  #attempts = 0;

  constructor(options: SnapshotStoreOptions) {
    this.#files = options.files;
    this.#directory = options.directory;
    this.#crc32 = options.crc32;
    this.#broken = new PartialSnapshots(options.files);
  }

  async create(
    header: SnapshotHeader,
    save: (sink: SnapshotSink, files: SnapshotFiles) => Promise<void>,
    signal: AbortSignal,
    sessions?: Uint8Array,
  ): Promise<SnapshotMeta> {
    const sizeBytes = await this.#writeAtomically(
      header.replicaId,
      { header, suffix: "generating" },
      async (directory) => {
        const collector = new SnapshotFileCollector(this.#files, directory, this.#crc32);
        const file = await WritableSnapshotFile.create(this.#files, `${directory}/${FILE_NAME}`);
        try {
          const writer = new SnapshotWriter(this.#crc32, (bytes) => {
            signal.throwIfAborted();
            return file.append(bytes);
          });
          await writer.begin(header, sessions);
          await save(writer, collector);
          const listed = collector.list();
          const newHeader = await writer.finish(listed);
          signal.throwIfAborted();
          if (newHeader !== undefined) await file.replaceStart(newHeader);
          await file.sync();
          return file.sizeBytes + totalExternalFileBytes(listed);
        } finally {
          await file.close();
        }
      },
    );
    const { shardId, replicaId, index, term, membership } = header;
    return { shardId, replicaId, index, term, membership, sizeBytes, directory: snapshotDirectoryName(index) };
  }

  async receive(
    replica: { readonly replicaId: ReplicaId; readonly onDisk: boolean },
    meta: SnapshotMeta,
    chunks: AsyncIterable<Uint8Array>,
    resumeAt?: (offset: number) => void,
  ): Promise<SnapshotMeta> {
    const { shardId, index } = meta;
    const { replicaId, onDisk } = replica;
    const name = `snapshot ${shardId}/${index} from replica ${meta.replicaId}`;
    const code = "DL_ERR_MALFORMED";
    // A stream of the sender's current state announces no size.
    const sizeMax = meta.sizeBytes || Number.POSITIVE_INFINITY;
    const onHeader = (header: SnapshotHeader): void => {
      checkSnapshotMatches(header, meta, { file: name, code });
      if ((header.disk !== undefined) === onDisk && header.disk?.shrunk !== true) return;
      throw new OpError(code, `${name} is not of ${onDisk ? "an on-disk machine" : "a machine in memory"}`);
    };
    const key = replicaDirectoryName(shardId, replicaId);
    const broken = await this.#broken.take(key, meta, resumeAt !== undefined);
    let bytes = 0;
    const keeps = (path: string, error: unknown): boolean => this.#broken.keep(key, { meta, path, bytes }, error);
    const what = { header: meta, suffix: "receiving", path: broken?.path, keeps };
    const sizeBytes = await this.#writeAtomically(replicaId, what, async (directory) => {
      const parser = new SnapshotParser({ crc32: this.#crc32, file: name, code, onHeader, sharesBuffer: true });
      const common = { files: this.#files, directory, fileName: FILE_NAME, crc32: this.#crc32 };
      const incoming = await IncomingSnapshot.open({ ...common, parser, name });
      try {
        if (broken !== undefined) {
          await incoming.replay(broken.bytes);
          resumeAt?.(broken.bytes);
        }
        for await (const chunk of chunks) {
          if (incoming.sizeBytes + chunk.length > sizeMax) {
            throw new OpError(code, `${name} is longer than the ${meta.sizeBytes} bytes announced`);
          }
          await incoming.append(chunk);
        }
        await incoming.finish();
      } finally {
        bytes = incoming.sizeBytes;
        await incoming.close();
      }
      if (incoming.sizeBytes !== meta.sizeBytes && sizeMax === meta.sizeBytes) {
        throw new OpError(code, `${name} has ${incoming.sizeBytes} bytes, announced were ${meta.sizeBytes}`);
      }
      return incoming.sizeBytes;
    });
    // Replace the sender's replica id with the receiver's, because `load` finds the directory by `replicaId`.
    return { ...meta, replicaId, sizeBytes, directory: snapshotDirectoryName(index) };
  }

  load(
    meta: SnapshotMeta,
    onSessions: (sessions: Uint8Array) => void = () => {},
    sharesBuffer = false,
  ): SnapshotSource {
    return this.#stored(meta).load(onSessions, sharesBuffer);
  }

  async saveSkipped(meta: SnapshotMeta, bytes: Uint8Array): Promise<void> {
    const directory = this.#directoryOf(meta);
    const path = `${directory}/${SKIPPED_FILE_NAME}`;
    try {
      // The file exists if the snapshot was saved before. A crash while it is replaced leaves it absent or with a wrong
      // checksum, which makes log readers fail, but never misleads them.
      await this.#files.remove(path);
      const file = await WritableSnapshotFile.create(this.#files, path);
      try {
        await file.append(bytes);
        await file.sync();
      } finally {
        await file.close();
      }
      await this.#files.syncDirectory(directory);
    } catch (error) {
      throw toDiskOpError(error, path);
    }
  }

  async loadSkipped(meta: SnapshotMeta): Promise<Uint8Array | undefined> {
    const path = `${this.#directoryOf(meta)}/${SKIPPED_FILE_NAME}`;
    try {
      return (await this.#files.exists(path)) ? await readWholeFile(this.#files, path) : undefined;
    } catch (error) {
      throw toDiskOpError(error, path);
    }
  }

  async header(meta: SnapshotMeta): Promise<SnapshotHeader> {
    return (await this.#stored(meta).head()).header;
  }

  files(meta: SnapshotMeta): Promise<SnapshotFileInfo[]> {
    return this.#stored(meta).externalFiles();
  }

  async shrink(meta: SnapshotMeta): Promise<void> {
    const { header, sessions } = await this.#stored(meta).head();
    const { disk } = header;
    if (disk === undefined || disk.shrunk) return;
    const directory = this.#directoryOf(meta);
    const temporary = `${directory}/${FILE_NAME}.shrinking`;
    try {
      // An earlier start may have left this file.
      await this.#files.remove(temporary);
      const file = await WritableSnapshotFile.create(this.#files, temporary);
      try {
        const writer = new SnapshotWriter(this.#crc32, (bytes) => file.append(bytes));
        await writer.begin({ ...header, disk: { ...disk, shrunk: true } }, sessions);
        await writer.finish();
        await file.sync();
      } finally {
        await file.close();
      }
      await this.#files.rename(temporary, `${directory}/${FILE_NAME}`);
      await this.#files.syncDirectory(directory);
    } catch (error) {
      throw toDiskOpError(error, temporary);
    }
  }

  readFile(meta: SnapshotMeta, from = 0): AsyncIterable<Uint8Array> {
    return this.#stored(meta).streamFrom(from);
  }

  prune(shardId: ShardId, replicaId: ReplicaId, newest: SnapshotMeta, keep: number): Promise<void> {
    const directory = this.#replicaPath(shardId, replicaId);
    return this.#prune(directory, newest, keep).catch((error: unknown) =>
      Promise.reject(toDiskOpError(error, directory)),
    );
  }

  async #prune(directory: string, newest: SnapshotMeta, keep: number): Promise<void> {
    await this.#broken.drop(directory.slice(directory.lastIndexOf("/") + 1), newest.index);
    const names = (await this.#files.list(directory)).filter((name) => SNAPSHOT_NAME.test(name));
    // Names have a fixed width, so they sort by index. Snapshots newer than `newest` are kept, because their record may
    // not have been written to the log yet.
    const older = names.filter((name) => name < snapshotDirectoryName(newest.index));
    const surplus = older.slice(0, Math.max(0, older.length - Math.max(0, keep - 1)));
    for (const name of surplus) await this.#discard(directory, name);
    if (surplus.length > 0) await this.#files.syncDirectory(directory);
  }

  removeOrphans(recorded: ReadonlyMap<string, SnapshotMeta>): Promise<void> {
    const failed = (error: unknown) => Promise.reject(toDiskOpError(error, this.#directory));
    return this.#removeOrphans(recorded).catch(failed);
  }

  async #removeOrphans(recorded: ReadonlyMap<string, SnapshotMeta>): Promise<void> {
    const wanted = new Set<string>();
    for (const [key, meta] of recorded) wanted.add(`${key}/${meta.directory}`);
    for (const replica of await this.#files.list(this.#directory)) {
      if (!REPLICA_NAME.test(replica)) continue;
      const directory = `${this.#directory}/${replica}`;
      const names = await this.#files.list(directory);
      const orphans = names.filter((name) => !wanted.has(`${replica}/${name}`));
      for (const name of orphans) await this.#files.remove(`${directory}/${name}`);
      if (orphans.length === names.length) await this.#files.remove(directory);
      else if (orphans.length > 0) await this.#files.syncDirectory(directory);
    }
  }

  async removeAll(shardId: ShardId, replicaId: ReplicaId): Promise<void> {
    const directory = this.#replicaPath(shardId, replicaId);
    await this.#broken.drop(replicaDirectoryName(shardId, replicaId));
    if (!(await this.#files.exists(directory))) return;
    await this.#files.remove(directory);
    await this.#files.syncDirectory(this.#directory);
  }

  /**
   * Creates a temporary directory, lets `fill` write and sync the content, renames the directory and syncs its parent.
   * Returns the total size from `fill`.
   */
  async #writeAtomically(
    replicaId: ReplicaId,
    what: WriteTarget,
    fill: (directory: string) => Promise<number>,
  ): Promise<number> {
    const { header, suffix } = what;
    const directory = this.#replicaPath(header.shardId, replicaId);
    const name = snapshotDirectoryName(header.index);
    const temporary = what.path ?? `${directory}/${name}.${suffix}-${this.#nextAttempt()}`;
    try {
      await this.#files.makeDirectory(directory);
      // An earlier start may have left this directory.
      if (what.path === undefined) await this.#files.remove(temporary);
      await this.#files.makeDirectory(temporary);
      const sizeBytes = await fill(temporary);
      await this.#files.syncDirectory(temporary);
      const existing = await this.#existingSize(`${directory}/${name}`, header);
      if (existing !== undefined) {
        await this.#files.remove(temporary);
        await this.#files.syncDirectory(directory);
        return existing;
      }
      await this.#files.rename(temporary, `${directory}/${name}`);
      await this.#files.syncDirectory(directory);
      return sizeBytes;
    } catch (error) {
      if (what.keeps?.(temporary, error) !== true) await this.#files.remove(temporary).catch(() => {});
      throw toDiskOpError(error, temporary);
    }
  }

  /**
   * Returns the size of the snapshot at `path`, if it is complete and has the state that `header` describes. The caller
   * must then keep that snapshot instead of replacing it, because a record in the log may already refer to it. Anything
   * else at `path` is removed, and the result is undefined.
   *
   * A snapshot can exist already if it was sent twice, or if it was stored earlier but never recorded in the log.
   */
  async #existingSize(path: string, header: SnapshotHeader): Promise<number | undefined> {
    if (!(await this.#files.exists(path))) return undefined;
    try {
      const file = `${path}/${FILE_NAME}`;
      let sizeBytes = 0;
      const code = "DL_ERR_LOGDB_CORRUPT";
      const onHeader = (found: SnapshotHeader): void => checkSnapshotMatches(found, header, { file, code });
      const parser = new SnapshotParser({ crc32: this.#crc32, file, code, onHeader, sharesBuffer: true });
      for await (const chunk of readChunks(this.#files, file, LIMITS.snapshotChunkBytes)) {
        parser.feed(chunk);
        sizeBytes += chunk.length;
      }
      parser.end();
      await checkExternalFiles(this.#files, path, parser.files, this.#crc32);
      return sizeBytes + totalExternalFileBytes(parser.files);
    } catch (error) {
      if (!isDamage(error)) throw error;
      const slash = path.lastIndexOf("/");
      await this.#discard(path.slice(0, slash), path.slice(slash + 1));
      return undefined;
    }
  }

  async #discard(directory: string, name: string): Promise<void> {
    const renamed = `${directory}/${name}.removing-${this.#nextAttempt()}`;
    await this.#files.remove(renamed);
    try {
      await this.#files.rename(`${directory}/${name}`, renamed);
    } catch (error) {
      // ENOENT: a concurrent call has already renamed the directory and will remove it.
      if (systemErrorCode(error) !== "ENOENT") throw error;
      return;
    }
    await this.#files.syncDirectory(directory);
    await this.#files.remove(renamed);
  }

  #stored(meta: SnapshotMeta): StoredSnapshot {
    return new StoredSnapshot({ files: this.#files, crc32: this.#crc32, directory: this.#directoryOf(meta), meta });
  }

  #directoryOf(meta: SnapshotMeta): string {
    return `${this.#replicaPath(meta.shardId, meta.replicaId)}/${meta.directory}`;
  }

  #replicaPath(shardId: ShardId, replicaId: ReplicaId): string {
    return `${this.#directory}/${replicaDirectoryName(shardId, replicaId)}`;
  }

  #nextAttempt(): number {
    this.#attempts += 1;
    return this.#attempts;
  }
}

function isDamage(error: unknown): boolean {
  return (
    systemErrorCode(error) === "ENOENT" ||
    (isOpError(error) && ["DL_ERR_LOGDB_CORRUPT", "DL_ERR_VERSION"].includes(error.code))
  );
}
