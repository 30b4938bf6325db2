/**
 * Opens the LMDB of a state machine, and checks it if the previous process crashed. A crash does not damage an LMDB,
 * but damaged pages may have been the cause of the crash. The in-use marker (in-use-marker.ts) decides when the check runs:
 * - If damage may have caused the crash, a child process verifies all records before the file is opened (walk.ts).
 *   Damage then becomes an error instead of a restart loop.
 * - After any other crash, the host checks the file while it is in use.
 *
 * A file that consists mostly of free pages is also rewritten (rewrite.ts).
 */

import { channel } from "node:diagnostics_channel";
import { existsSync } from "node:fs";
import { stat } from "node:fs/promises";
import { join } from "node:path";
import type { RootDatabase } from "lmdb";
import { hasErrorCode } from "../../shared/errors.js";
import type { SharedStoreResources } from "../../shared/types/storage.js";
import { InUseMarker } from "./in-use-marker.js";
import { checkLiveLmdb, type LiveLmdbCheckOptions } from "./live-check.js";
import { type LmdbEncoding, openLmdb } from "./open.js";
import {
  hasMostlyFreePages,
  type LmdbRewriteOptions,
  type LmdbRewriteResult,
  removeRewriteLeftovers,
  rewriteLmdb,
} from "./rewrite.js";
import { SharedLmdbResources } from "./shared-resources.js";
import { verifyLmdbInChildProcess } from "./walk.js";

/**
 * Announces that an on-disk store was opened. deploy/launcher/start-up.cjs subscribes to this channel, and then sets a
 * V8 flag that limits heap growth. A library must not change the flags of its process, so only the `drumline` command
 * sets the flag.
 */
const OPENED = channel("drumline:disk-store-opened");

/** An LMDB environment that `openCheckedLmdb` has opened, with the functions that read, check and close it. */
export interface CheckedLmdb {
  readonly db: RootDatabase<Buffer, Buffer>;
  readonly directory: string;
  /**
   * The result of rewriting the file to drop its free pages (rewrite.ts). Undefined unless the file consisted mostly of
   * free pages when it was opened.
   */
  readonly rewrite?: LmdbRewriteResult | undefined;
  /** File name for error messages. */
  readonly file: string;
  /** Size of the file when it was opened. */
  readonly bytes: number;
  /** The path to pass to `withReadAhead`. This field and the other optional members are absent on a simulated disk. */
  readonly mappedFile?: string;
  /** The marker that records on disk that the file is in use (in-use-marker.ts). Pass it to the file's `LmdbWriter`. */
  readonly mark?: InUseMarker;
  /**
   * Like `db.get`, but counts the read for `isCold`, and loads a large uncached value as a whole instead of page by
   * page.
   */
  get?(key: Buffer): Buffer | undefined;
  /** True while reads are likely to wait for the disk. */
  isCold?(): boolean;
  /** True if the file was opened after a crash and `check` has not passed yet. */
  isUnchecked?(): boolean;
  /** Verifies all records while the file stays in use; see live-check.ts. */
  check?(signal: AbortSignal): Promise<void>;
  /** Cancels any running check, then closes the file. */
  close(): Promise<void>;
}

/**
 * Queues the rewrites of files that share a disk. If a rewrite's signal is aborted, the rewrite need not wait in the
 * queue, because it copies nothing.
 */
export type LmdbRewriteQueue = (
  rewrite: () => Promise<LmdbRewriteResult>,
  signal?: AbortSignal,
) => Promise<LmdbRewriteResult>;

/** The options of `openCheckedLmdb`. */
export interface OpenOptions extends LmdbRewriteOptions {
  readonly env?: (NonNullable<LmdbRewriteOptions["env"]> & { readonly shared?: SharedStoreResources }) | undefined;
  readonly inTurn?: LmdbRewriteQueue | undefined;
  readonly coding?: LmdbEncoding;
  /**
   * A module that calls `runLmdbCheckProgram` with the checker of this store's records. Without it, only the pages are
   * tested after a crash, and the result has no `check`.
   */
  readonly checkProgram?: URL;
  /**
   * Allows a file that was left by a crash to be opened without checking it first, unless damage may have caused the
   * crash (in-use-marker.ts). If the result's `isUnchecked()` returns true, the caller must run the result's `check` soon.
   * Without this option, every file that was left by a crash is checked before it is opened.
   */
  readonly checksLater?: boolean;
}

/**
 * Opens the LMDB in `directory`, and resolves to the result of `read`. The `read` callback checks the content before
 * anything is written. Rejects with the error of `read`, or with an error of `verifyLmdbInChildProcess`.
 */
export async function openCheckedLmdb<T>(
  directory: string,
  read: (opened: CheckedLmdb) => Promise<T>,
  options: OpenOptions = {},
): Promise<T> {
  const { inTurn = (rewrite) => rewrite(), signal, checkProgram } = options;
  const file = join(directory, "data.mdb");
  const mark = new InUseMarker(directory);
  const isUnchecked = mark.found === "trusted" && options.checksLater === true;
  const bytes = existsSync(file) ? (await stat(file)).size : 0;
  await removeRewriteLeftovers(directory);
  if (mark.found !== "closed" && !isUnchecked && bytes > 0) {
    const logger = options.env?.logger;
    logger?.warn({ file, bytes }, "damaged data may have caused the last crash: the replica starts after a check");
    await verifyLmdbInChildProcess(directory, checkProgram);
    logger?.info({ file }, "the replica's data passed its check after the crash");
  }
  // Create the in-use marker now, because even the first reads may crash this process, and the next start must know
  // about such a crash.
  if (bytes > 0) await mark.create();
  const open = () =>
    openLmdb<Buffer, Buffer>(directory, { keyEncoding: "binary", noReadAhead: true, ...options.coding });
  const found = await open();
  const rewrite = hasMostlyFreePages(found, bytes)
    ? await inTurn(() => rewriteLmdb(found, directory, bytes, options), signal)
    : undefined;
  const db = rewrite === undefined ? found : await open();
  const host = SharedLmdbResources.of(options.env?.shared);
  const checks = new Checks({ db, directory, idle: host.idleChecks }, mark, isUnchecked);
  const close = async (): Promise<void> => {
    host.pageCache.remove(file);
    await checks.close();
    await db.close();
    await mark.close(checks.isDue);
  };
  try {
    const result = await read({
      db,
      directory,
      rewrite,
      file,
      bytes,
      mappedFile: file,
      mark,
      get: host.createGetter(db, file),
      isCold: () => host.pageCache.isCold(),
      isUnchecked: () => checks.isDue,
      ...(checkProgram && { check: (signal: AbortSignal) => checks.run(checkProgram, signal) }),
      close,
    });
    if (bytes === 0) await mark.create();
    mark.setHealthy(!isUnchecked);
    host.pageCache.add(file, bytes);
    OPENED.publish({ directory });
    return result;
  } catch (error) {
    await db.close();
    throw error;
  }
}

type CheckTarget = Pick<LiveLmdbCheckOptions, "db" | "directory" | "idle">;

/** The checks in progress. The file may be removed or replaced after `close`, so no check may outlive `close`. */
class Checks {
  /** True if the file was opened unchecked after a crash, and no check has passed since. */
  isDue: boolean;
  readonly #mark: InUseMarker;
  readonly #target: CheckTarget;
  readonly #running = new Map<AbortController, Promise<void>>();
  #isClosed = false;

  constructor(target: CheckTarget, mark: InUseMarker, isDue: boolean) {
    this.isDue = isDue;
    this.#mark = mark;
    this.#target = target;
  }

  async run(program: URL, signal: AbortSignal): Promise<void> {
    const cancel = new AbortController();
    const abort = (): void => cancel.abort();
    if (this.#isClosed || signal.aborted) abort();
    signal.addEventListener("abort", abort);
    const running = checkLiveLmdb({ ...this.#target, program, signal: cancel.signal });
    this.#running.set(cancel, running);
    try {
      await running;
      this.isDue = false;
      this.#mark.setHealthy(true);
    } catch (error) {
      if (hasErrorCode(error, "DL_ERR_LOGDB_CORRUPT")) this.#mark.setHealthy(false);
      throw error;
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
