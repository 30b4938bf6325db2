/**
 * Tests in a child process whether an LMDB environment can be read and written. This test is called a walk. LMDB maps
 * its file into memory and follows the offsets in its pages, so damaged pages crash the process that uses them. Run the
 * walk before opening an environment: damage then becomes an error, instead of a host that crashes at every start.
 *
 * The child (walk-reader.ts) must write as well as read, because only write transactions read the list of free pages. So
 * it works on a temporary copy: it reads all data, and commits a few times. If the file is too large to copy
 * (LIMITS.lmdbCopyBytesMax), or no copy can be made, the child uses the original, and aborts its write transaction
 * instead of committing it.
 *
 * Invariant: only the child's own verdict, or its crash while it uses the pages, counts as damage. A check that could
 * not run is no evidence of damage.
 */
import { execFile } from "node:child_process";
import { copyFile, mkdtemp, readdir, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { errorText, OpError } from "../../shared/errors.js";
import { readDiskSpace } from "../../shared/files/real-files.js";
import { LIMITS } from "../../shared/limits.js";
import { LmdbCheckProgressLine } from "./walk-steps.js";

const PROGRAM = new URL("./walk-main.js", import.meta.url);
const FILE = "data.mdb";
const COPY = "drumline-walk-";
/** The temporary copy must leave this much free space for the rest of the host's startup. */
const LEFT_BYTES = 16 * 1024 * 1024;
/**
 * These signals mean that the process itself crashed. All other signals come from outside, for example from an operator
 * or the OOM killer.
 */
const CRASHES: readonly string[] = ["SIGSEGV", "SIGBUS", "SIGABRT", "SIGFPE", "SIGILL", "SIGTRAP"];

/** The result of a child process that has checked an LMDB environment for damage. */
export interface LmdbCheckResult {
  /**
   * `notBegun`: the child did not start, or did not get as far as opening the environment. `unfinished`: something
   * other than damage stopped the check.
   */
  readonly verdict: "sound" | "damaged" | "notBegun" | "unfinished";
  /** The cause of the child's exit, for error messages. */
  readonly ended: string;
}

/**
 * Tests the LMDB in `directory` for damaged pages, in a child process. Rejects with DL_ERR_LOGDB_CORRUPT for damage,
 * and with DL_ERR_STORAGE_FAILED if the check could not finish. A `program` that calls `runLmdbCheckProgram` verifies
 * the content of the records in the same pass.
 */
export async function verifyLmdbInChildProcess(directory: string, program = PROGRAM): Promise<void> {
  const file = join(directory, FILE);
  const { size } = await stat(file);
  const copy = size > LIMITS.lmdbCopyBytesMax ? undefined : await copied(directory, size);
  const timeoutMs = Math.ceil(LIMITS.lmdbWalkMs + size / LIMITS.lmdbWalkBytesPerMs);
  const walk = (...args: string[]): Promise<LmdbCheckResult> =>
    runChildWithoutPreloadsFirst((env) => run([fileURLToPath(program), ...args], env, timeoutMs));
  let walked: LmdbCheckResult;
  try {
    walked = await (copy === undefined ? walk(directory, "abort") : walk(copy, "write"));
  } finally {
    if (copy !== undefined) await rm(copy, { recursive: true, force: true });
  }
  // Retry read-only, because the failure may affect only writers, for example on a full or read-only disk.
  const isHindered = walked.verdict === "unfinished" || (copy === undefined && walked.verdict === "notBegun");
  if (isHindered) walked = await walk(directory, "read");
  const { verdict, ended } = walked;
  if (verdict === "sound") return;
  if (verdict === "damaged") {
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `LMDB damaged: ${file}: reading it ended with ${ended}`);
  }
  const what = `${file} could not be checked and may be intact: the child process that reads it ended with ${ended}`;
  throw new OpError("DL_ERR_STORAGE_FAILED", what, { outcome: "rejected" });
}

/**
 * Runs the child without NODE_OPTIONS first. The modules that NODE_OPTIONS preloads are meant for the application, and
 * may fail in a second process, for example by listening on a port. If the child cannot start without NODE_OPTIONS, it
 * is retried with NODE_OPTIONS, because a preloaded module may be needed to resolve packages.
 */
export async function runChildWithoutPreloadsFirst(
  runChild: (env: NodeJS.ProcessEnv) => Promise<LmdbCheckResult>,
): Promise<LmdbCheckResult> {
  const { NODE_OPTIONS, ...env } = process.env;
  const walked = await runChild(env);
  return walked.verdict === "notBegun" && NODE_OPTIONS ? await runChild(process.env) : walked;
}

/**
 * Copies the LMDB database to a temporary directory, and returns that directory. Returns undefined if there is no
 * space, or if copying fails.
 */
async function copied(directory: string, size: number): Promise<string | undefined> {
  // Remove the copies left behind by an earlier check that was killed.
  for (const name of await readdir(directory)) {
    if (name.startsWith(COPY)) await rm(join(directory, name), { recursive: true, force: true }).catch(() => undefined);
  }
  // Fall back to the LMDB's own directory: a container may have a read-only root file system, and no volume for
  // temporary files.
  return (await copiedTo(tmpdir(), directory, size)) ?? (await copiedTo(directory, directory, size));
}

async function copiedTo(place: string, directory: string, size: number): Promise<string | undefined> {
  let copy: string | undefined;
  try {
    if ((await readDiskSpace(place)).freeBytes < size + LEFT_BYTES) return undefined;
    copy = await mkdtemp(join(place, COPY));
    await copyFile(join(directory, FILE), join(copy, FILE));
    return copy;
  } catch {
    if (copy !== undefined) await rm(copy, { recursive: true, force: true });
    return undefined;
  }
}

function run(args: readonly string[], env: NodeJS.ProcessEnv, timeout: number): Promise<LmdbCheckResult> {
  return new Promise<LmdbCheckResult>((resolve) => {
    execFile(process.execPath, args, { env, timeout, killSignal: "SIGKILL" }, (error, stdout, stderr) => {
      const cause = typeof error?.code === "string" ? error.code : (error?.signal ?? findFirstErrorLine(stderr));
      resolve({
        verdict: verdictOfChildExit(stdout, error),
        ended: error?.killed === true ? `a timeout after ${timeout} ms` : cause,
      });
    });
  }).catch((error: unknown) => ({ verdict: "notBegun", ended: errorText(error) }));
}

/** The exit status of a child process. */
interface Ending {
  readonly signal?: string | null | undefined;
  readonly code?: unknown;
}

/** Decides the result of a check from the progress lines that the child has printed, and from how it exited. */
export function verdictOfChildExit(stdout: string, error: Ending | null): LmdbCheckResult["verdict"] {
  if (stdout.includes(LmdbCheckProgressLine.Healthy)) return "sound";
  if (stdout.includes(LmdbCheckProgressLine.Damaged)) return "damaged";
  if (!stdout.includes(LmdbCheckProgressLine.Begun)) return "notBegun";
  // Windows has no signals: there a crash gives an exit code with the highest bit set.
  const hasCrashed =
    CRASHES.includes(error?.signal ?? "") || (typeof error?.code === "number" && error.code >= 2 ** 31);
  return hasCrashed && !stdout.includes(LmdbCheckProgressLine.Hindered) ? "damaged" : "unfinished";
}

/** Searches a child's output for the first line that mentions an error. Falls back to the output's first line. */
export function findFirstErrorLine(text: string): string {
  const lines = text.split("\n").filter((line) => line.trim() !== "");
  return lines.find((line) => /error|MDB_/i.test(line))?.trim() ?? lines[0] ?? "no output";
}
