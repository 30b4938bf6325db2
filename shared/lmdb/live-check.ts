/**
 * Checks the records of an LMDB environment that is in use, in a child process (live-reader.ts), because damaged pages
 * crash the process that reads them.
 *
 * Invariants: as in walk.ts, only the child's verdict or its crash counts as damage. No reader of a child stays behind
 * in the lock file, where it would keep LMDB from reusing pages.
 */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { RootDatabase } from "lmdb";
import { errorText, OpError } from "../errors.js";
import { LIMITS } from "../limits.js";
import { firstError, verdictOf, type Walked, withoutPreloads } from "./walk.js";

/** Of the child's output only the end counts. */
const OUTPUT_LENGTH_MAX = 4_096;

export interface LiveCheck {
  readonly db: Pick<RootDatabase, "readerCheck">;
  readonly directory: string;
  /** A module that calls `checkAsChild`. */
  readonly program: URL;
  /** Compares counts and sums even under writes. The file reuses no pages meanwhile. */
  readonly isWhole?: boolean;
  readonly signal: AbortSignal;
}

/**
 * Rejects with DL_ERR_LOGDB_CORRUPT for damage, with DL_ERR_CANCELED, and with DL_ERR_STORAGE_FAILED if the check could
 * not run to its end. Settles when the child has ended.
 */
export async function checkLiveLmdb(check: LiveCheck): Promise<void> {
  const file = join(check.directory, "data.mdb");
  const read = (): Promise<Walked> => withoutPreloads((env) => run(check, env));
  const first = await read();
  // A finding costs the replica its place. Damage on the disk is found again, and a mishap of one process is not.
  const { verdict, ended } = first.verdict === "damaged" ? await read() : first;
  if (verdict === "sound") return;
  if (verdict === "damaged") throw new OpError("DL_ERR_LOGDB_CORRUPT", `${file}: its check ended with: ${ended}`);
  if (check.signal.aborted) throw new OpError("DL_ERR_CANCELED", `${file} was closed during its check`);
  const what = `${file} could not be checked and may be sound: the child process that reads it ended with ${ended}`;
  throw new OpError("DL_ERR_STORAGE_FAILED", what, { outcome: "rejected" });
}

async function run(check: LiveCheck, env: NodeJS.ProcessEnv): Promise<Walked> {
  if (check.signal.aborted) return { verdict: "unfinished", ended: "canceled" };
  try {
    return await runChild(check, env);
  } catch (error) {
    return { verdict: "notBegun", ended: errorText(error) };
  } finally {
    check.db.readerCheck();
  }
}

/** A large file takes long, so the time limit counts from the child's last sign of progress. */
function runChild({ directory, program, isWhole, signal }: LiveCheck, env: NodeJS.ProcessEnv): Promise<Walked> {
  return new Promise((resolve, reject) => {
    const args = [fileURLToPath(program), directory, isWhole ? "whole" : "sliced"];
    const child = spawn(process.execPath, args, { env, stdio: ["ignore", "pipe", "pipe"], windowsHide: true });
    const kill = (): void => void child.kill("SIGKILL");
    const silence = setTimeout(kill, LIMITS.lmdbWalkMs);
    const forget = (): void => {
      clearTimeout(silence);
      signal.removeEventListener("abort", kill);
    };
    let [stdout, stderr] = ["", ""];
    signal.addEventListener("abort", kill);
    child.on("error", (error) => {
      forget();
      reject(error);
    });
    child.on("close", (code, ending) => {
      forget();
      const ended = child.killed ? `no progress for ${LIMITS.lmdbWalkMs} ms` : (ending ?? firstError(stderr));
      resolve({ verdict: verdictOf(stdout, { signal: ending, code }), ended });
    });
    // A process that could not be created for lack of descriptors has no pipes.
    child.stdout?.setEncoding("utf8").on("data", (text: string) => {
      silence.refresh();
      stdout = (stdout + text.replaceAll(".", "")).slice(-OUTPUT_LENGTH_MAX);
    });
    child.stderr?.setEncoding("utf8").on("data", (text: string) => {
      stderr = (stderr + text).slice(-OUTPUT_LENGTH_MAX);
    });
  });
}
