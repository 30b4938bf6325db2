/**
 * External files of a snapshot: files in which an in-memory state machine keeps some state. They are copied into the
 * snapshot's directory as `external-<id, 16 hexadecimal digits>`. The last block of the snapshot file lists them with
 * length, checksum and metadata. In a transfer they follow the snapshot file in one stream, in the order of that list.
 *
 * The payload of that last block:
 *   u32 number of files, at least 1
 *   for each file, in ascending order of id: u64 id, u64 size in bytes, u32 crc, u32 metadata length, metadata
 *   u32 length of the whole block, so that the block can be found from the end of the snapshot file
 */

import { ByteReader, ByteWriter, copyBytes, MalformedError } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { OpError } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { LIMITS } from "../../shared/limits.js";
import { isSafeUint } from "../../shared/types/ids.js";
import {
  FILE_LIST_BLOCK_FLAG,
  SNAPSHOT_BLOCK_HEADER_BYTES,
  SNAPSHOT_TRAILER_BYTES,
  sealSnapshotBlock,
} from "./snapshot-format.js";
import type { SnapshotFiles } from "./state-machine.js";
import { readChunks, WritableSnapshotFile } from "./writable-snapshot-file.js";

/** A file that a state machine has added to a snapshot, as the snapshot file lists it. */
export interface ExternalSnapshotFile {
  readonly fileId: number;
  readonly sizeBytes: number;
  readonly crc: number;
  readonly metadata: Uint8Array;
}

/** Size of the fixed parts of the block that lists external files: the block header, the count and the length field. */
const FILES_BLOCK_FIXED_BYTES = SNAPSHOT_BLOCK_HEADER_BYTES + 8;
const FILE_FIXED_BYTES = 24;
/** The size limit for the block that lists a snapshot's external files. */
export const FILE_LIST_BLOCK_BYTES_MAX =
  FILES_BLOCK_FIXED_BYTES + LIMITS.snapshotFilesMax * (FILE_FIXED_BYTES + LIMITS.snapshotFileMetadataBytesMax);

export function externalFileName(fileId: number): string {
  return `external-${fileId.toString(16).padStart(16, "0")}`;
}

/**
 * Encodes the block that lists the external files, and returns it with its crc. `files` must be in ascending order of
 * id and not empty.
 */
export function encodeFileListBlock(
  files: readonly ExternalSnapshotFile[],
  ordinal: number,
  crc32: Crc32,
): { readonly bytes: Uint8Array; readonly crc: number } {
  const w = new ByteWriter(256).bytes(new Uint8Array(SNAPSHOT_BLOCK_HEADER_BYTES)).u32(files.length);
  for (const { fileId, sizeBytes, crc, metadata } of files) w.u64(fileId).u64(sizeBytes).u32(crc).blob(metadata);
  const bytes = w.u32(w.length + 4).finish();
  return { bytes, crc: sealSnapshotBlock(bytes, ordinal, crc32, FILE_LIST_BLOCK_FLAG) };
}

/**
 * Decodes the payload of the block that lists the external files. The block's checksum must already be verified. Throws
 * MalformedError.
 */
export function decodeFileListBlock(payload: Uint8Array): ExternalSnapshotFile[] {
  const r = new ByteReader(payload);
  const count = r.u32();
  if (count < 1 || count > LIMITS.snapshotFilesMax)
    throw new MalformedError(`invalid number of external files: ${count}`);
  const files: ExternalSnapshotFile[] = [];
  for (let i = 0; i < count; i++) {
    const file = { fileId: r.u64(), sizeBytes: r.u64(), crc: r.u32(), metadata: copyBytes(r.blob()) };
    if (file.metadata.length > LIMITS.snapshotFileMetadataBytesMax) {
      throw new MalformedError(`an external file's metadata is too large: ${file.metadata.length} bytes`);
    }
    if (file.fileId <= (files.at(-1)?.fileId ?? -1)) throw new MalformedError("external files are out of order");
    files.push(file);
  }
  if (r.u32() !== payload.length + SNAPSHOT_BLOCK_HEADER_BYTES) {
    throw new MalformedError("block of external files has another length");
  }
  r.end();
  return files;
}

/** Reads the list of external files from a snapshot file that has such files. Throws MalformedError. */
export async function readFileListBlock(files: Files, path: string, crc32: Crc32): Promise<ExternalSnapshotFile[]> {
  const handle = await files.open(path, { readOnly: true });
  try {
    const sizeBytes = await handle.size();
    const read = async (length: number, beforeEnd: number): Promise<Uint8Array> => {
      const bytes = new Uint8Array(length);
      const at = sizeBytes - beforeEnd;
      const count = at < 0 ? 0 : await handle.read(bytes, at);
      if (count < length) throw new MalformedError(`the snapshot file is truncated: it has only ${sizeBytes} bytes`);
      return bytes;
    };
    const length = new ByteReader(await read(4, SNAPSHOT_TRAILER_BYTES + 4)).u32();
    if (length < FILES_BLOCK_FIXED_BYTES || length > FILE_LIST_BLOCK_BYTES_MAX) {
      throw new MalformedError(`the list of external files has an invalid length of ${length} bytes`);
    }
    const block = await read(length, SNAPSHOT_TRAILER_BYTES + length);
    if (new ByteReader(block).u32() !== crc32(block.subarray(4))) {
      throw new MalformedError("checksum of the list of external files does not match");
    }
    return decodeFileListBlock(block.subarray(SNAPSHOT_BLOCK_HEADER_BYTES));
  } finally {
    await handle.close();
  }
}

/**
 * Checks that every listed file exists with its size and checksum. If a file fails the check, throws
 * DL_ERR_LOGDB_CORRUPT with that file's name.
 */
export async function checkExternalFiles(
  files: Files,
  directory: string,
  listed: readonly ExternalSnapshotFile[],
  crc32: Crc32,
): Promise<void> {
  for (const { fileId, sizeBytes, crc } of listed) {
    const path = `${directory}/${externalFileName(fileId)}`;
    const bad = (what: string): OpError => new OpError("DL_ERR_LOGDB_CORRUPT", `${path}: ${what}`);
    if (!(await files.exists(path))) throw bad("the file is missing");
    let size = 0;
    let sum = 0;
    for await (const chunk of readChunks(files, path, LIMITS.snapshotChunkBytes)) {
      size += chunk.length;
      sum = crc32(chunk, sum);
    }
    if (size !== sizeBytes) throw bad(`has ${size} bytes, expected ${sizeBytes}`);
    if (sum !== crc) throw bad(`checksum of bytes 0 to ${size} does not match`);
  }
}

/**
 * When a state machine adds files to the snapshot that is being saved, this class copies them into the snapshot's
 * directory.
 */
export class SnapshotFileCollector implements SnapshotFiles {
  readonly #files: Files;
  readonly #directory: string;
  readonly #crc32: Crc32;
  readonly #found = new Map<number, ExternalSnapshotFile | undefined>();

  constructor(files: Files, directory: string, crc32: Crc32) {
    this.#files = files;
    this.#directory = directory;
    this.#crc32 = crc32;
  }

  async addFile(fileId: number, path: string, metadata: Uint8Array = new Uint8Array(0)): Promise<void> {
    if (!isSafeUint(fileId)) throw invalidArgument(`fileId is ${String(fileId)}, expected an integer from 0 on`);
    if (this.#found.has(fileId)) throw invalidArgument(`fileId ${fileId} was added already`);
    if (this.#found.size >= LIMITS.snapshotFilesMax)
      throw invalidArgument(`more than ${LIMITS.snapshotFilesMax} files`);
    if (metadata.length > LIMITS.snapshotFileMetadataBytesMax) {
      throw invalidArgument(`metadata of ${metadata.length} bytes, at most ${LIMITS.snapshotFileMetadataBytesMax}`);
    }
    this.#found.set(fileId, undefined);
    const ownMetadata = new Uint8Array(metadata);
    const copy = await WritableSnapshotFile.create(this.#files, `${this.#directory}/${externalFileName(fileId)}`);
    let crc = 0;
    try {
      for await (const chunk of readChunks(this.#files, path, LIMITS.snapshotChunkBytes)) {
        await copy.append(chunk);
        crc = this.#crc32(chunk, crc);
      }
      await copy.sync();
    } finally {
      await copy.close();
    }
    this.#found.set(fileId, { fileId, sizeBytes: copy.sizeBytes, crc, metadata: ownMetadata });
  }

  /** Returns the added files in ascending order of id. Call this after the state machine has saved its snapshot. */
  list(): ExternalSnapshotFile[] {
    const files: ExternalSnapshotFile[] = [];
    for (const [fileId, file] of this.#found) {
      if (file === undefined) throw new Error(`snapshot: await addFile(${fileId}) before saving ends`);
      files.push(file);
    }
    return files.sort((a, b) => a.fileId - b.fileId);
  }
}

/** Returns the total size of a snapshot's external files. */
export function totalExternalFileBytes(files: readonly ExternalSnapshotFile[]): number {
  return files.reduce((sum, file) => sum + file.sizeBytes, 0);
}
