/**
 * Checks the records of an LMDB environment that is in use. The check runs in a child process (live-reader.ts), because
 * damaged pages crash the process that reads them.
 *
 * Invariants: as in walk.ts, only the child's verdict or its crash counts as damage. A child never leaves a stale
 * reader slot in the lock file. Such a slot would keep LMDB from reusing pages.
 */
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import type { RootDatabase } from "lmdb";
import { errorText, OpError } from "../../shared/errors.js";
import { type IdleLmdbCheckProcesses, LmdbCheckProcess } from "./check-process.js";
import { type LmdbCheckResult, runChildWithoutPreloadsFirst } from "./walk.js";

/** The options of `checkLiveLmdb`, which checks an LMDB environment while it is in use. */
export interface LiveLmdbCheckOptions {
  readonly db: Pick<RootDatabase, "readerCheck">;
  readonly directory: string;
  readonly idle: IdleLmdbCheckProcesses;
  /** A module that calls `runLmdbCheckProgram`. */
  readonly program: URL;
  readonly signal: AbortSignal;
}

/**
 * Verifies all records of an open LMDB environment in a child process. Rejects with DL_ERR_LOGDB_CORRUPT for damage,
 * with DL_ERR_CANCELED if the signal aborts, and with DL_ERR_STORAGE_FAILED if the check could not finish. Settles only
 * once no child has the file open.
 */
export async function checkLiveLmdb(check: LiveLmdbCheckOptions): Promise<void> {
  const file = join(check.directory, "data.mdb");
  const program = fileURLToPath(check.program);
  const read = (): Promise<LmdbCheckResult> =>
    runChildWithoutPreloadsFirst((env) => run(check, () => new LmdbCheckProcess(check.idle, program, env)));
  const reused = await run(check, () => LmdbCheckProcess.takeIdle(check.idle, program));
  const first = reused.verdict === "notBegun" ? await read() : reused;
  // The verdict "damaged" causes the replica to be replaced, so confirm it with a second child. Real damage is found
  // again, whereas a random failure of one process is not.
  const { verdict, ended } = first.verdict === "damaged" ? await read() : first;
  if (verdict === "sound") return;
  if (verdict === "damaged") throw new OpError("DL_ERR_LOGDB_CORRUPT", `${file}: its check ended with: ${ended}`);
  if (check.signal.aborted) throw new OpError("DL_ERR_CANCELED", `${file} was closed during its check`);
  const what = `${file} could not be checked and may be intact: the child process that reads it ended with ${ended}`;
  throw new OpError("DL_ERR_STORAGE_FAILED", what, { outcome: "rejected" });
}

async function run(check: LiveLmdbCheckOptions, child: () => LmdbCheckProcess | undefined): Promise<LmdbCheckResult> {
  const { directory, signal } = check;
  if (signal.aborted) return { verdict: "unfinished", ended: "canceled" };
  try {
    const result = await child()?.check({ directory: resolve(directory) }, signal);
    return result ?? { verdict: "notBegun", ended: "no child is idle" };
  } catch (error) {
    return { verdict: "notBegun", ended: errorText(error) };
  } finally {
    check.db.readerCheck();
  }
}
