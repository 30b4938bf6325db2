/**
 * Opens an LMDB environment for writing, even on a full disk. LMDB writes to its lock file through a memory map. If
 * that file is sparse and the disk is full, the process dies of SIGBUS. So the blocks of the lock file are allocated
 * first.
 */
import { mkdirSync } from "node:fs";
import { open as openFile, stat } from "node:fs/promises";
import { constants } from "node:os";
import { join } from "node:path";
import { type Key, open, type RootDatabase } from "lmdb";
import { isDiskFull, systemErrorCode } from "../../shared/errors.js";
import { isError } from "../../shared/kinds.js";
import { lmdbDiskFullError } from "./commit.js";
import { buildLmdbOpenOptions } from "./options.js";

/** Size of the lock file, which has space for 190 readers. LMDB accepts a file that is longer than it needs. */
const LOCK_BYTES = 3 * 4096;
/** Unit of `blocks` in stat(2). */
const BLOCK_BYTES = 512;

const { EACCES, EAGAIN, EDQUOT, EINTR, EIO, EMFILE, ENFILE, ENOENT, ENOLCK, ENOMEM, ENOSPC, EPERM, EROFS } =
  constants.errno;
/**
 * The error numbers that point to the operating system and not to a file's content. lmdb reports system errors by
 * number instead of by name. EINVAL is omitted, because damaged data can cause it too.
 */
const SYSTEM_ERRNOS: readonly unknown[] = [
  EACCES,
  EAGAIN,
  EDQUOT,
  EINTR,
  EIO,
  EMFILE,
  ENFILE,
  ENOENT,
  ENOLCK,
  ENOMEM,
  ENOSPC,
  EPERM,
  EROFS,
];

/** True if the error comes from the operating system, and so says nothing about the content of a file. */
export function isOperatingSystemError(error: unknown): boolean {
  if (isDiskFull(error) || systemErrorCode(error) !== undefined) return true;
  return isError(error) && "code" in error && SYSTEM_ERRNOS.includes(error.code);
}

/** How lmdb turns keys and values into bytes, and back. Default: ordered keys, and a new buffer for each value. */
export interface LmdbEncoding {
  readonly keyEncoding?: "binary";
  /** `decode` receives a reused buffer, whose `length` is set to the length of the value. */
  readonly encoder?: { encode(value: Uint8Array): Uint8Array; decode(bytes: Buffer): unknown };
}

/**
 * Copies small values into Node's buffer pool, which is much faster than allocating. A retained value keeps its whole
 * pool buffer in memory.
 */
export const POOLED_VALUE_ENCODING: LmdbEncoding = {
  encoder: {
    encode: (value) => value,
    decode({ buffer, byteOffset, length }) {
      const copy = Buffer.allocUnsafe(length);
      copy.set(new Uint8Array(buffer, byteOffset, length));
      return copy;
    },
  },
};

/** Opens an LMDB environment. Rejects with DL_ERR_DISK_FULL, or with the original error. */
export async function openLmdb<V, K extends Key>(
  directory: string,
  options: LmdbEncoding & { readonly noReadAhead?: boolean } = {},
): Promise<RootDatabase<V, K>> {
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    await allocateLock(join(directory, "lock.mdb"));
    return open<V, K>({ ...buildLmdbOpenOptions(directory), ...options });
  } catch (error) {
    throw isDiskFull(error) ? lmdbDiskFullError(directory, error) : error;
  }
}

/**
 * Makes sure that the disk blocks of the lock file are allocated. LMDB writes to that file through a memory map, so a
 * sparse file on a full disk would kill the process with SIGBUS. Only one process opens a directory for writing, so a
 * sparse lock file is left over from an earlier process and can be replaced.
 */
async function allocateLock(path: string): Promise<void> {
  const found = await stat(path).catch(() => undefined);
  if (found !== undefined && found.size > 0 && found.blocks * BLOCK_BYTES >= found.size) return;
  const file = await openFile(path, "w", 0o600);
  try {
    await file.writeFile(new Uint8Array(LOCK_BYTES));
    await file.sync();
  } finally {
    await file.close();
  }
}
