/**
 * Opens the LMDB of a state machine, and verifies it first after a crash. The file `in-use` exists while it is open. If
 * it exists at the start, the last process ended abnormally, perhaps because damaged pages crashed it. Then a child
 * process reads all pages first (walk.ts), so that damage becomes an error instead of a restart loop. A file that
 * is mostly free is rewritten (rewrite.ts).
 */
import { existsSync } from "node:fs";
import { open as openFile, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import type { RootDatabase } from "lmdb";
import { checkLiveLmdb } from "./live-check.js";
import { type Coding, openLmdb } from "./open.js";
import { isMostlyFree, type LmdbRewrite, type RewriteOptions, removeCopy, rewriteLmdb } from "./rewrite.js";
import { walkLmdb } from "./walk.js";

export interface CheckedLmdb {
  readonly db: RootDatabase<Buffer, Buffer>;
  readonly directory: string;
  /** Undefined unless the file was mostly free. */
  readonly rewrite?: LmdbRewrite | undefined;
  /** File name for error messages. */
  readonly file: string;
  /** Size of the file when it was opened. */
  readonly bytes: number;
  /** The last process did not close it, so the caller should compare the content with its stored sums. */
  readonly isUnclean: boolean;
  /** Reads all records while it stays in use; see live-check.ts. Absent on a simulated disk. */
  check?(program: URL, signal: AbortSignal): Promise<void>;
  /** Ends a check first. */
  close(): Promise<void>;
}

/** Runs the rewrites of files that share a disk. A rewrite whose signal is aborted need not wait, since it copies nothing. */
export type RewriteQueue = (rewrite: () => Promise<LmdbRewrite>, signal?: AbortSignal) => Promise<LmdbRewrite>;

export interface OpenOptions extends RewriteOptions {
  readonly inTurn?: RewriteQueue | undefined;
  readonly coding?: Coding;
}

/** `read` checks the content before anything is written. Rejects with its error, or with one of `walkLmdb`. */
export async function openCheckedLmdb<T>(
  directory: string,
  read: (opened: CheckedLmdb) => Promise<T>,
  options: OpenOptions = {},
): Promise<T> {
  const { inTurn = (rewrite) => rewrite(), signal } = options;
  const file = join(directory, "data.mdb");
  const mark = join(directory, "in-use");
  const isUnclean = existsSync(mark);
  const bytes = existsSync(file) ? (await stat(file)).size : 0;
  await removeCopy(directory);
  if (isUnclean && bytes > 0) await walkLmdb(directory);
  // The first reads may already crash this process, and the next start must know.
  if (bytes > 0) await markInUse(directory, mark);
  const open = () => openLmdb<Buffer, Buffer>(directory, { keyEncoding: "binary", ...options.coding });
  const found = await open();
  const rewrite = isMostlyFree(found, bytes)
    ? await inTurn(() => rewriteLmdb(found, directory, bytes, options), signal)
    : undefined;
  const db = rewrite === undefined ? found : await open();
  const checks = new Checks(db, directory);
  const close = async (): Promise<void> => {
    await checks.close();
    await db.close();
    await rm(mark, { force: true });
  };
  try {
    const result = await read({
      db,
      directory,
      rewrite,
      file,
      bytes,
      isUnclean,
      check: (program, signal) => checks.run(program, signal),
      close,
    });
    if (bytes === 0) await markInUse(directory, mark);
    return result;
  } catch (error) {
    await db.close();
    throw error;
  }
}

/** The checks in progress. The file may be removed or replaced after `close`, so no child may outlive it. */
class Checks {
  readonly #db: RootDatabase<Buffer, Buffer>;
  readonly #directory: string;
  readonly #running = new Map<AbortController, Promise<void>>();
  #isClosed = false;

  constructor(db: RootDatabase<Buffer, Buffer>, directory: string) {
    this.#db = db;
    this.#directory = directory;
  }

  async run(program: URL, signal: AbortSignal): Promise<void> {
    const cancel = new AbortController();
    const abort = (): void => cancel.abort();
    if (this.#isClosed || signal.aborted) abort();
    signal.addEventListener("abort", abort);
    const running = checkLiveLmdb({ db: this.#db, directory: this.#directory, program, signal: cancel.signal });
    this.#running.set(cancel, running);
    try {
      await running;
    } finally {
      this.#running.delete(cancel);
      signal.removeEventListener("abort", abort);
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const cancel of this.#running.keys()) cancel.abort();
    await Promise.allSettled(this.#running.values());
  }
}

/** Must be durable before the first change is written, because a power loss can damage pages too. */
async function markInUse(directory: string, mark: string): Promise<void> {
  for (const [path, flags] of [
    [mark, "w"],
    [directory, "r"],
  ] as const) {
    const file = await openFile(path, flags);
    try {
      await file.sync();
    } finally {
      await file.close();
    }
  }
}
