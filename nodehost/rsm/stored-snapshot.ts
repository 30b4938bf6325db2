/**
 * Reads one stored snapshot: its header, payload and external files, or all of it as the stream that is sent to others.
 *
 * Invariant: damage is reported as DL_ERR_LOGDB_CORRUPT with the name of the file, and the offset if there is one.
 */
import { MalformedError } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { OpError, systemErrorCode, toDiskOpError } from "../../shared/errors.js";
import type { FileHandle, Files } from "../../shared/files/port.js";
import { LIMITS } from "../../shared/limits.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";
import {
  checkExternalFiles,
  type ExternalSnapshotFile,
  externalFileName,
  readFileListBlock,
} from "./snapshot-files.js";
import {
  decodeSnapshotHeader,
  SNAPSHOT_HEADER_PREFIX_BYTES,
  type SnapshotHeader,
  snapshotHeaderLength,
} from "./snapshot-format.js";
import { SnapshotParser, type SnapshotParserOptions } from "./snapshot-parser.js";
import type { SnapshotFileInfo } from "./state-machine.js";
import { readChunks } from "./writable-snapshot-file.js";

export const SNAPSHOT_FILE_NAME = "snapshot.dls";
const CODE = "DL_ERR_LOGDB_CORRUPT";
/**
 * Size of each read while the payload of a large snapshot is loaded. A snapshot up to this size is read in smaller
 * chunks (`LIMITS.snapshotChunkBytes`).
 *
 * Each read takes one event loop iteration, and iterations are slow on a busy host. With small reads, a restore would
 * wait for data instead of using the CPU time that it is granted.
 */
const LOAD_BYTES = 1024 * 1024;

/** Identifies one stored snapshot, and provides the file access with which to read it. */
export interface StoredSnapshotLocation {
  readonly files: Files;
  readonly crc32: Crc32;
  /** Directory of this snapshot. */
  readonly directory: string;
  readonly meta: SnapshotMeta;
}

/** What precedes the payload in a stored snapshot: the header and the encoded session table. */
export interface HeaderAndSessions {
  readonly header: SnapshotHeader;
  readonly sessions: Uint8Array;
}

/** Reads a snapshot that is stored on this host's disk, for example to restore it or to send it to a peer. */
export class StoredSnapshot {
  readonly #place: StoredSnapshotLocation;
  readonly #file: string;

  constructor(place: StoredSnapshotLocation) {
    this.#place = place;
    this.#file = `${place.directory}/${SNAPSHOT_FILE_NAME}`;
  }

  /**
   * Reads the header and the session table. It reads none of the payload, except what lies in the same chunks of the
   * file.
   */
  async head(): Promise<HeaderAndSessions> {
    const file = this.#file;
    let header: SnapshotHeader | undefined;
    let sessions: Uint8Array = new Uint8Array(0);
    const parser = this.#parser({
      onHeader: (found) => {
        header = found;
      },
      onSessions: (found) => {
        sessions = found;
      },
    });
    for await (const chunk of this.#chunks()) {
      parser.feed(chunk);
      if (parser.headRead) break;
    }
    if (header === undefined || !parser.headRead) throw new OpError(CODE, `${file} ends within its head`);
    return { header, sessions };
  }

  /** Reads the payload and checks every block. Calls `onSessions` before the first block. */
  async *load(onSessions: (sessions: Uint8Array) => void, sharesBuffer: boolean): AsyncGenerator<Uint8Array> {
    const parser = this.#parser({ onSessions, sharesBuffer });
    // The parser copies what it is fed, so all reads can share one buffer.
    const buffer = new Uint8Array(this.#place.meta.sizeBytes > LOAD_BYTES ? LOAD_BYTES : LIMITS.snapshotChunkBytes);
    for await (const chunk of this.#chunks(buffer)) {
      for (let at = 0, end = 0; at < chunk.length; at = end) {
        end = at + parser.missingBytes;
        yield* parser.feed(chunk.subarray(at, end));
      }
    }
    parser.end();
  }

  /** Lists the external files after checking their size and checksum. */
  async externalFiles(): Promise<SnapshotFileInfo[]> {
    const { files, directory, crc32 } = this.#place;
    const listed = await this.#listed();
    await checkExternalFiles(files, directory, listed, crc32);
    return listed.map(({ fileId, metadata }) => ({
      fileId,
      path: `${directory}/${externalFileName(fileId)}`,
      metadata,
    }));
  }

  /** Like `stream`, but omits the first `from` bytes. The omitted bytes are still read and checked. */
  async *streamFrom(from: number): AsyncGenerator<Uint8Array> {
    let skip = from;
    for await (const chunk of this.stream()) {
      if (skip < chunk.length) yield chunk.subarray(skip);
      skip = Math.max(0, skip - chunk.length);
    }
  }

  /**
   * Yields the stored bytes: the snapshot file, then its external files. The bytes are checked while they are read, so
   * that damaged data is not sent to a peer.
   */
  async *stream(): AsyncGenerator<Uint8Array> {
    const listed = await this.#listed();
    const parser = this.#parser({ sharesBuffer: true });
    for await (const chunk of this.#chunks()) {
      parser.feed(chunk);
      yield chunk;
    }
    parser.end();
    for (const external of listed) yield* this.#external(external);
  }

  async *#external({ fileId, crc }: ExternalSnapshotFile): AsyncGenerator<Uint8Array> {
    const { files, directory, crc32 } = this.#place;
    const path = `${directory}/${externalFileName(fileId)}`;
    let sum = 0;
    try {
      for await (const chunk of readChunks(files, path, LIMITS.snapshotChunkBytes)) {
        sum = crc32(chunk, sum);
        yield chunk;
      }
    } catch (error) {
      throw this.#explained(error, path);
    }
    if (sum !== crc) throw new OpError(CODE, `${path} at offset 0: its checksum does not match`);
  }

  async #listed(): Promise<readonly ExternalSnapshotFile[]> {
    const { files, crc32 } = this.#place;
    const { header } = await this.head();
    if (header.hasFiles !== true) return [];
    try {
      return await readFileListBlock(files, this.#file, crc32);
    } catch (error) {
      if (!(error instanceof MalformedError)) throw this.#explained(error, this.#file);
      throw new OpError(CODE, `${this.#file} at its end: ${error.message}`, { cause: error });
    }
  }

  #parser(on: Pick<SnapshotParserOptions, "onHeader" | "onSessions" | "sharesBuffer">): SnapshotParser {
    const { crc32, meta } = this.#place;
    const file = this.#file;
    const onHeader = (found: SnapshotHeader): void => {
      checkSnapshotMatches(found, meta, { file, code: CODE });
      on.onHeader?.(found);
    };
    return new SnapshotParser({ ...on, crc32, file, code: CODE, onHeader });
  }

  async *#chunks(into: number | Uint8Array = LIMITS.snapshotChunkBytes): AsyncGenerator<Uint8Array> {
    try {
      yield* readChunks(this.#place.files, this.#file, into);
    } catch (error) {
      throw this.#explained(error, this.#file);
    }
  }

  #explained(error: unknown, path: string): unknown {
    return systemErrorCode(error) === "ENOENT"
      ? new OpError(CODE, `${path} is missing`, { cause: error })
      : toDiskOpError(error, path);
  }
}

/**
 * Checks that a snapshot has the expected shard, index and term. The replica that wrote it does not matter. Neither
 * does the membership in the file: the membership in the log's record is the valid one, and a forced membership change
 * does not rewrite the files.
 */
export function checkSnapshotMatches(
  found: SnapshotHeader,
  expected: SnapshotHeader,
  where: { readonly file: string; readonly code: "DL_ERR_LOGDB_CORRUPT" | "DL_ERR_MALFORMED" },
): void {
  for (const field of ["shardId", "index", "term"] as const) {
    if (found[field] === expected[field]) continue;
    throw new OpError(where.code, `${where.file}: ${field} is ${found[field]}, expected ${expected[field]}`);
  }
}

/**
 * Reads the header of a snapshot file at any path, including an exported snapshot. Throws DL_ERR_VERSION if the file's
 * format is too new.
 */
export async function readSnapshotHeader(files: Files, path: string, crc32: Crc32): Promise<SnapshotHeader> {
  const handle = await files.open(path, { readOnly: true });
  try {
    const length = snapshotHeaderLength(await readExactly(handle, SNAPSHOT_HEADER_PREFIX_BYTES));
    return decodeSnapshotHeader(await readExactly(handle, length), crc32).header;
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${path}: ${error.message}`, { cause: error });
  } finally {
    await handle.close();
  }
}

async function readExactly(handle: FileHandle, length: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(length);
  const count = await handle.read(bytes, 0);
  if (count < length) throw new MalformedError(`the file ends after ${count} bytes`);
  return bytes;
}
