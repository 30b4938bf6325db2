/**
 * Returns the free pages of an LMDB file to the file system. LMDB reuses free pages but never shortens its file, so the
 * records are copied to a new file, which then replaces the old file.
 *
 * Invariant: the old file is only read, and is replaced in one rename when the copy is durable and has all records. So
 * a crash at any step leaves either the old or the new file, with the same content.
 */

import { open, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import type { RootDatabase } from "lmdb";
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import { readDiskSpace } from "../../shared/files/real-files.js";
import { commitLmdb } from "./commit.js";
import { openLmdb } from "./open.js";
import { withReadAhead } from "./read-ahead.js";

type Db = RootDatabase<Buffer, Buffer>;

const FILE = "data.mdb";
const COPY = "rewrite";
const KEYS = { keyEncoding: "binary" } as const;
/** A rewrite delays the start of the replica, which is not worthwhile if it frees less than this. */
const GAIN_BYTES_MIN = 1024 * 1024;
/**
 * The free disk space that a copy needs beyond the size of its records. The margin covers the pages that the copy's own
 * commits leave unused in the new file.
 */
const MARGIN_BYTES = 256 * 1024;
/** Limits of one transaction of the copy. */
const BATCH = { bytes: 4 * 1024 * 1024, records: 10_000 };
/** Interval of the log lines that report the progress of a copy. */
const PROGRESS_MS = 5_000;

type LogEnv = Pick<Env, "logger" | "now">;

/** The options of `rewriteLmdb`, which copies an LMDB file's records to a new, smaller file. */
export interface LmdbRewriteOptions {
  /** Cancels the copy after its current transaction. The file then stays unchanged. */
  readonly signal?: AbortSignal | undefined;
  readonly env?: LogEnv | undefined;
}

/** The result of trying to rewrite a file that consisted mostly of free pages. */
export interface LmdbRewriteResult {
  readonly fileBytes: number;
  readonly usedBytes: number;
  /** Why the file was left unchanged; undefined if it was rewritten. */
  readonly problem?: string;
}

interface Stats {
  readonly pageSize: number;
  readonly lastPageNumber: number;
  readonly treeBranchPageCount: number;
  readonly treeLeafPageCount: number;
  readonly overflowPages: number;
  readonly entryCount: number;
}

/** Returns the size of all pages (`bytes`), and the size of the pages that hold records (`usedBytes`). */
export function lmdbPageUsageOf(db: Db): { readonly bytes: number; readonly usedBytes: number } {
  const { pageSize, lastPageNumber, treeBranchPageCount, treeLeafPageCount, overflowPages } = db.getStats() as Stats;
  const used = treeBranchPageCount + treeLeafPageCount + overflowPages;
  return { bytes: pageSize * (lastPageNumber + 1), usedBytes: pageSize * used };
}

/**
 * Returns the size of the pages that hold records. The file can be far larger, because LMDB never shortens it. For
 * example, a slow backup keeps a read transaction open, so LMDB cannot reuse pages and extends the file instead.
 */
export function lmdbUsedBytesOf(db: Db): number {
  return tryPagesOf(db)?.usedBytes ?? 0;
}

/** True if a rewrite is worthwhile. `fileBytes` defaults to the total size of the file's pages. */
export function hasMostlyFreePages(db: Db, fileBytes?: number): boolean {
  const pages = tryPagesOf(db);
  if (pages === undefined) return false;
  const bytes = fileBytes ?? pages.bytes;
  return pages.usedBytes < bytes / 2 && bytes - pages.usedBytes >= GAIN_BYTES_MIN;
}

function tryPagesOf(db: Db): ReturnType<typeof lmdbPageUsageOf> | undefined {
  try {
    return lmdbPageUsageOf(db);
  } catch {
    // The file is damaged. The next read of the file reports the damage.
    return undefined;
  }
}

/** Removes what an interrupted rewrite has left. */
export function removeRewriteLeftovers(directory: string): Promise<void> {
  return rm(join(directory, COPY), { recursive: true, force: true });
}

/**
 * Copies the records of `db` to a new file, closes `db`, and replaces the old file with the new one. If the copy fails,
 * the result has a `problem`. Rejects only if the rename may not be durable.
 */
export async function rewriteLmdb(
  db: Db,
  directory: string,
  fileBytes: number,
  options: LmdbRewriteOptions,
): Promise<LmdbRewriteResult> {
  const { signal, env } = options;
  const sizes = { fileBytes, usedBytes: lmdbPageUsageOf(db).usedBytes };
  try {
    try {
      await copyRecords(db, directory, sizes, options).finally(() => db.close());
    } catch (error) {
      const stayed = { ...sizes, problem: errorText(error) };
      if (signal?.aborted) env?.logger.info(sizes, "the rewrite of a shard's file is canceled until the next start");
      else env?.logger.warn(stayed, "the file of a shard is mostly free, but cannot be rewritten");
      return stayed;
    }
    await rename(join(directory, COPY, FILE), join(directory, FILE));
    // Sync the directory. Otherwise a power loss could bring the old file back after commits to the new one.
    const handle = await open(directory, "r");
    await handle.sync().finally(() => handle.close());
    env?.logger.info(sizes, "the file of a shard was mostly free, and is rewritten");
    return sizes;
  } finally {
    await removeRewriteLeftovers(directory);
  }
}

async function copyRecords(
  db: Db,
  directory: string,
  sizes: LmdbRewriteResult,
  { signal, env }: LmdbRewriteOptions,
): Promise<void> {
  signal?.throwIfAborted();
  const [free, needed] = [(await readDiskSpace(directory)).freeBytes, sizes.usedBytes + MARGIN_BYTES];
  if (free < needed) throw new Error(`a copy needs ${needed} bytes, and the disk has ${free}`);
  env?.logger.info(sizes, "rewriting the file of a shard, which is mostly free; the replica starts afterwards");
  let loggedMs = env?.now() ?? 0;
  const place = join(directory, COPY);
  const copy = await openLmdb<Buffer, Buffer>(place, KEYS);
  try {
    await withReadAhead(join(directory, FILE), async (pass) => {
      for (const batch of batchesOf(db)) {
        signal?.throwIfAborted();
        const append = (): void => {
          // Appending fills each page, where inserting would leave it half empty.
          for (const { key, value } of batch) copy.putSync(key, value, { append: true });
        };
        await commitLmdb(place, () => copy.transaction(append));
        await pass(countOf(copy));
        if (env === undefined || env.now() - loggedMs < PROGRESS_MS) continue;
        loggedMs = env.now();
        env.logger.info({ copied: countOf(copy), records: countOf(db) }, "still rewriting the file of a shard");
      }
    });
    const [found, expected] = [countOf(copy), countOf(db)];
    if (found !== expected) throw new Error(`the copy has ${found} records, expected ${expected}`);
  } finally {
    await copy.close();
  }
}

function countOf(db: Db): number {
  return (db.getStats() as Stats).entryCount;
}

function* batchesOf(db: Db): Generator<{ readonly key: Buffer; readonly value: Buffer }[]> {
  let batch: { readonly key: Buffer; readonly value: Buffer }[] = [];
  let bytes = 0;
  // Limit the scan, because damaged pages may form a cycle.
  for (const { key, value } of db.getRange({ limit: countOf(db) + 1 })) {
    batch.push({ key, value });
    bytes += key.length + value.length;
    if (bytes < BATCH.bytes && batch.length < BATCH.records) continue;
    yield batch;
    batch = [];
    bytes = 0;
  }
  yield batch;
}
