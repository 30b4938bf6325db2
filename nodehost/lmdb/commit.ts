/**
 * Commits to LMDB. Always commit through `commitLmdb`: it reports a full disk as DL_ERR_DISK_FULL, and handles every
 * rejected promise, because an unhandled rejection would crash the process. The lmdb package rejects a failed commit
 * with a generic error. That error's `commitError` property is a promise that rejects with the real cause.
 *
 * A failed commit has changed nothing, and the environment can still be used.
 */

import { open, rm } from "node:fs/promises";
import { constants } from "node:os";
import { join } from "node:path";
import { isDiskFull, OpError } from "../../shared/errors.js";
import { isError } from "../../shared/kinds.js";
import type { InUseMarker } from "./in-use-marker.js";

/**
 * Size of the test file that is written after a commit has failed with EIO. A full disk can cause EIO. If the test file
 * cannot be written either, the disk is full.
 */
const PROBE_BYTES = 16 * 1024 * 1024;
const PROBE_STEP_BYTES = 1024 * 1024;
/**
 * Size of the test file that shows whether a full disk has free space again. The commit that failed on the full disk
 * used up all free space, so if even this small file can be written, space has been freed since.
 */
const FREED_BYTES_MIN = 64 * 1024;

/**
 * Commits to one LMDB environment. The lmdb package prints each failed commit on stderr. So once a commit has found the
 * disk full, later commits fail without being tried until space has been freed. The 4th, 8th, 16th, … of these later
 * commits is tried regardless, because a smaller commit may fit into the file's free pages.
 */
export class LmdbWriter {
  readonly #directory: string;
  readonly #mark: Pick<InUseMarker, "onCommit"> | undefined;
  #full: unknown;
  /** Number of commits requested since the disk became full. */
  #asked = 0;

  constructor(directory: string, mark?: Pick<InUseMarker, "onCommit">) {
    this.#mark = mark;
    this.#directory = directory;
  }

  /** Like `commitLmdb`. Calls `begin` synchronously, unless the last commit found the disk full. */
  async commit(begin: () => Promise<unknown>): Promise<void> {
    if (this.#full !== undefined) {
      this.#asked += 1;
      const isDue = this.#asked > 2 && Number.isInteger(Math.log2(this.#asked));
      if (!isDue && (await isDiskFullAt(this.#directory, FREED_BYTES_MIN))) throw this.#full;
    }
    try {
      this.#mark?.onCommit("running");
      await commitLmdb(this.#directory, begin);
      this.#mark?.onCommit("done");
      this.#full = undefined;
      this.#asked = 0;
    } catch (error) {
      if (isDiskFull(error)) this.#full = error;
      throw error;
    }
  }
}

/**
 * Resolves when the transaction started by `begin` is durable. Rejects with DL_ERR_DISK_FULL or the reason of the
 * failure.
 */
export async function commitLmdb(directory: string, begin: () => Promise<unknown>): Promise<void> {
  try {
    await begin();
  } catch (error) {
    const reason = await reasonOf(error);
    const isFull = isDiskFull(reason) || (isShortWrite(reason) && (await isDiskFullAt(directory, PROBE_BYTES)));
    throw isFull ? lmdbDiskFullError(directory, reason) : reason;
  }
}

/** Creates the DL_ERR_DISK_FULL error for the LMDB environment in `directory`. */
export function lmdbDiskFullError(directory: string, cause: unknown): OpError {
  return new OpError("DL_ERR_DISK_FULL", `no room for LMDB in ${directory}`, { cause });
}

async function reasonOf(error: unknown): Promise<unknown> {
  if (!isError(error) || !("commitError" in error)) return error;
  return Promise.resolve(error.commitError).then(
    () => error,
    (reason: unknown) => reason,
  );
}

function isShortWrite(error: unknown): boolean {
  return isError(error) && "code" in error && error.code === constants.errno.EIO;
}

/** True if `bytes` more bytes do not fit on the disk. Writes a test file, because statfs does not reflect quotas. */
async function isDiskFullAt(directory: string, bytes: number): Promise<boolean> {
  const path = join(directory, "room-probe");
  try {
    const file = await open(path, "w");
    try {
      const zeros = new Uint8Array(Math.min(bytes, PROBE_STEP_BYTES));
      for (let at = 0; at < bytes; at += zeros.length) await file.writeFile(zeros);
      await file.sync();
    } finally {
      await file.close();
    }
    return false;
  } catch (error) {
    return isDiskFull(error);
  } finally {
    await rm(path, { force: true }).catch(() => undefined);
  }
}
