/**
 * The data directory of `open` and `drumline serve`. It holds the ordinary directories of a master and of a host, and
 * the file serve.json. That file says which deployment the two directories belong to, and whether the deployment has
 * grown beyond one process.
 *
 * Invariant: serve.json is durable before the two directories are created. So a first start that is interrupted
 * anywhere resumes with the same deployment id.
 */
import { existsSync, realpathSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { dirname, join, resolve, sep } from "node:path";
import {
  type DirectoryLock,
  explainPermissionError,
  IDENTITY_FILE_NAME,
  lockDirectory,
  replaceFileDurably,
} from "../../nodehost/datadir/host-dir.js";
import { isOpError, OpError, systemErrorCode, toDiskOpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { isSafeUint } from "../../shared/types/ids.js";

const SERVE_FILE = "serve.json";

/** The content of serve.json. */
export interface ServeFile {
  readonly deploymentId: number;
  /** "cluster" once the directory is part of a deployment of several machines. */
  readonly mode: "single" | "cluster";
  /** True once the master has run. If its directory is missing after that, its data is lost. */
  readonly hadMaster?: boolean;
  /** True once the keyspace has been created. If the keyspace is missing after that, an operator has deleted it. */
  readonly hadKeyspace?: boolean;
}

/** The data directories of the master and of the host. */
export function masterAndHostDirectoriesOf(data: string): { readonly master: string; readonly host: string } {
  return { master: join(data, "master"), host: join(data, "host") };
}

/**
 * Describes the danger if `data` lies in the output of Next, which each build deletes. A relative path gets there
 * because Next's standalone server changes its working directory.
 */
export function findDeletionByBuild(data: string): string | undefined {
  let existing = resolve(data);
  while (!existsSync(existing)) existing = dirname(existing);
  const real = realpathSync(existing) + resolve(data).slice(existing.length);
  if (!real.split(sep).includes(".next")) return undefined;
  return `data is ${resolve(data)}, which the next build deletes: use an absolute path outside of .next`;
}

/**
 * Creates the directory if it is missing, and locks it. Rejects with DL_ERR_DIRECTORY_LOCKED or DL_ERR_STORAGE_FAILED.
 * If `data` is the directory of a master or host, rejects with DL_ERR_INVALID_CONFIG.
 */
export async function lockServeDirectory(data: string): Promise<DirectoryLock> {
  if (existsSync(join(data, IDENTITY_FILE_NAME))) {
    const what = `data is ${data}, the directory of one master or host: run it as before, or give another directory`;
    throw new OpError("DL_ERR_INVALID_CONFIG", what);
  }
  try {
    return await lockDirectory(data);
  } catch (error) {
    const explained = await explainPermissionError(error);
    throw isOpError(explained) ? explained : toDiskOpError(error, data);
  }
}

/**
 * Reads serve.json. Resolves to undefined if the directory is new. Rejects with DL_ERR_LOGDB_CORRUPT or DL_ERR_VERSION.
 */
export async function readServeFile(data: string): Promise<ServeFile | undefined> {
  const path = join(data, SERVE_FILE);
  let parsed: unknown;
  try {
    parsed = JSON.parse(await readFile(path, "utf8"));
  } catch (error) {
    if (systemErrorCode(error) === "ENOENT") return undefined;
    if (!(error instanceof SyntaxError)) throw await explainPermissionError(error);
  }
  const { version, deploymentId, mode, hadMaster, hadKeyspace } = Object(parsed);
  if (isSafeUint(version) && version > 1) {
    throw new OpError("DL_ERR_VERSION", `${path} has version ${version}, expected 1`);
  }
  if (version !== 1 || !isSafeUint(deploymentId) || deploymentId < 1 || (mode !== "single" && mode !== "cluster")) {
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${path} is not readable`);
  }
  return { deploymentId, mode, hadMaster: hadMaster === true, hadKeyspace: hadKeyspace === true };
}

/** Replaces serve.json durably. The caller must hold the directory lock. */
export function writeServeFile(data: string, file: ServeFile): Promise<void> {
  const text = `${JSON.stringify({ version: 1, ...file }, null, 2)}\n`;
  return replaceFileDurably(createRealFiles(), data, SERVE_FILE, Buffer.from(text));
}

/**
 * Records in serve.json that a step of the first start is done, unless it is recorded already. The caller must hold the
 * directory lock.
 */
export async function recordFirstStartStep(data: string, step: "hadMaster" | "hadKeyspace"): Promise<void> {
  const file = await readServeFile(data);
  if (file?.[step] === false) await writeServeFile(data, { ...file, [step]: true });
}
