/**
 * Identity and lock of a data directory. A kernel lock on the file LOCK allows one process at a time; the kernel
 * releases the lock even if the process is killed.
 *
 * Invariant: each start increments the incarnation, and makes it durable before the host sends its first message.
 */

import { execFile } from "node:child_process";
import { appendFile, close, fstat, ftruncate, open, readFile } from "node:fs";
import * as fs from "node:fs/promises";
import { readdir, statfs } from "node:fs/promises";
import * as path from "node:path";
import { resolve } from "node:path";
import { promisify } from "node:util";
import { tryLock } from "fs-native-extensions";
import type { Env } from "../../shared/env/env.js";
import { isDiskFull, OpError, systemErrorCode, toDiskOpError } from "../../shared/errors.js";
import { type Files, readWholeFile } from "../../shared/files/port.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { fieldsOf } from "../../shared/input/fields.js";
import { isError, isObject } from "../../shared/kinds.js";
import { FEATURE_LEVEL_MAX, versionOfLevel } from "../../shared/types/features.js";
import { type DataSetId, type HostId, type Incarnation, isSafeUint, isUuid } from "../../shared/types/ids.js";

/** The value by which statfs(2) identifies btrfs in its field `type`. */
const BTRFS = 0x9123683e;
const CHATTR_TIMEOUT_MS = 5_000;

/**
 * Identity of a data directory: the host, its deployment, the data set (a new one for each new directory), and the
 * current start.
 */
export interface HostIdentity {
  readonly hostId: HostId;
  readonly deploymentId: number;
  readonly dataSetId: DataSetId;
  readonly incarnation: Incarnation;
}

/** The lowest feature level that host.json records. */
export const FIRST_STORED_LEVEL = 3;

/** The feature levels that are stored in host.json. 0 stands for any level below `FIRST_STORED_LEVEL`. */
export interface StoredLevels {
  /**
   * The directory may hold data of this feature level. Drumline versions that do not support the level refuse to open
   * the directory.
   */
  readonly featureLevel: number;
  /** The highest level that the masters have announced. */
  readonly levelInForce: number;
}

/**
 * The content of host.json. Version 2 adds the feature levels. That version is written only when there are levels to
 * store.
 */
interface IdentityFile extends Partial<StoredLevels> {
  readonly version: 1 | 2;
  readonly hostId: string;
  readonly deploymentId: number;
  readonly dataSetId: string;
  readonly incarnation: number;
}

/** A held lock on a data directory, which keeps other processes from opening it. */
export interface DirectoryLock {
  release(): Promise<void>;
}

export const DEFAULT_DEPLOYMENT_ID = 1;

/**
 * Name of the identity file. Each start replaces the whole file. DataDirMonitor checks that the file still
 * exists.
 */
export const IDENTITY_FILE_NAME = "host.json";

/**
 * Locks the directory for this process, until `release` is called. Throws DL_ERR_DIRECTORY_LOCKED, which names the
 * process that holds the lock.
 */
export async function lockDirectory(dataDir: string): Promise<DirectoryLock> {
  await createRealFiles().makeDirectory(dataDir);
  await writeInPlace(dataDir);
  // Use a plain descriptor. Garbage collection closes a FileHandle, and would release the lock of a running host whose
  // program no longer refers to it.
  const fd = await promisify(open)(path.join(dataDir, "LOCK"), "a+");
  // Close only once, because the number of a closed descriptor may belong to another file.
  let closing: Promise<void> | undefined;
  const release = (): Promise<void> => (closing ??= promisify(close)(fd));
  try {
    if (!tryLock(fd)) {
      const holder = await holderOf(fd).catch(() => "");
      throw new OpError("DL_ERR_DIRECTORY_LOCKED", `${dataDir}${holder === "" ? "" : ` is used by ${holder}`}`);
    }
    await writeHolder(fd);
  } catch (error) {
    await release();
    throw error;
  }
  return { release };
}

async function writeHolder(fd: number): Promise<void> {
  try {
    await promisify(ftruncate)(fd, 0);
    // Write only the process id, so that `kill $(cat LOCK)` works. The file's mtime shows when the lock was taken.
    await promisify(appendFile)(fd, `${process.pid}\n`);
  } catch (error) {
    // Ignore a full disk: the lock works without the process id, and a host must be able to start on a full disk.
    if (!isDiskFull(error)) throw error;
  }
}

/** Describes the lock holder as "process … since …". The lock file contains its process id. */
async function holderOf(fd: number): Promise<string> {
  const text = (await promisify(readFile)(fd, "utf8")).trim();
  return `process ${text} since ${(await promisify(fstat)(fd)).mtime.toISOString()}`;
}

/** Adds the file's owner and mode to a permission error (EACCES, EPERM). Returns other errors unchanged. */
export async function explainPermissionError(error: unknown): Promise<unknown> {
  const code = systemErrorCode(error);
  if ((code !== "EACCES" && code !== "EPERM") || !(isError(error) && "path" in error)) return error;
  let place = path.resolve(String(error.path));
  let found = await fs.stat(place).catch(() => undefined);
  // If the file is missing or not visible, the directory above it refused access.
  while (found === undefined && place !== path.dirname(place)) {
    place = path.dirname(place);
    found = await fs.stat(place).catch(() => undefined);
  }
  if (found === undefined) return error;
  const mode = (found.mode & 0o7777).toString(8);
  const owner = `${place} belongs to user ${found.uid} with mode ${mode}`;
  const what = `${owner}, and this process runs as user ${process.geteuid?.()} (${code})`;
  return new OpError("DL_ERR_STORAGE_FAILED", what, { outcome: "rejected", cause: error });
}

/** Reads the identity of a directory. Undefined if the directory is new. */
export async function readIdentity(files: Files, dataDir: string): Promise<IdentityFile | undefined> {
  const file = path.join(dataDir, IDENTITY_FILE_NAME);
  if (!(await files.exists(file))) return undefined;
  const text = Buffer.from(await readWholeFile(files, file)).toString("utf8");
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${file} is not readable`);
  }
  return checkIdentity(parsed, file);
}

/** The configured ids that a data directory must have. An id that is undefined is not checked. */
export interface ExpectedIdentity {
  readonly hostId: HostId | undefined;
  readonly deploymentId: number | undefined;
}

/** Reads or creates the identity, increments its incarnation, and stores the result durably. */
export async function openIdentity(
  files: Files,
  dataDir: string,
  expected: ExpectedIdentity,
  env: Env,
): Promise<HostIdentity> {
  return (await openIdentityAndFeatureLevels(files, dataDir, expected, env)).identity;
}

/** Like `openIdentity`, and also returns the stored feature levels. */
export async function openIdentityAndFeatureLevels(
  files: Files,
  dataDir: string,
  expected: ExpectedIdentity,
  env: Env,
): Promise<{ readonly identity: HostIdentity; readonly levels: StoredLevels }> {
  const found = await readIdentity(files, dataDir);
  if (found !== undefined) checkExpected(found, expected, dataDir);
  const next: IdentityFile = {
    version: 1,
    ...found,
    hostId: found?.hostId ?? expected.hostId ?? env.random.uuid(),
    deploymentId: found?.deploymentId ?? expected.deploymentId ?? DEFAULT_DEPLOYMENT_ID,
    dataSetId: found?.dataSetId ?? env.random.uuid(),
    incarnation: (found?.incarnation ?? 0) + 1,
  };
  await writeIdentity(files, dataDir, next);
  const incarnation = { counter: next.incarnation, nonce: env.random.hex(8) };
  const { hostId, deploymentId, dataSetId, featureLevel = 0, levelInForce = 0 } = next;
  return { identity: { hostId, deploymentId, dataSetId, incarnation }, levels: { featureLevel, levelInForce } };
}

/** Stores the feature levels. A release that does not support them cannot open the directory afterwards. */
export async function storeFeatureLevels(files: Files, dataDir: string, levels: StoredLevels): Promise<void> {
  await writeIdentity(files, dataDir, { ...(await existingIdentity(files, dataDir)), version: 2, ...levels });
}

/** Changes the deployment id. Use it only for a directory that has never had a replica. */
export async function storeDeploymentId(files: Files, dataDir: string, deploymentId: number): Promise<void> {
  await writeIdentity(files, dataDir, { ...(await existingIdentity(files, dataDir)), deploymentId });
}

async function existingIdentity(files: Files, dataDir: string): Promise<IdentityFile> {
  const found = await readIdentity(files, dataDir);
  if (found === undefined) throw new OpError("DL_ERR_DATA_LOST", `${path.join(dataDir, IDENTITY_FILE_NAME)} is gone`);
  return found;
}

function writeIdentity(files: Files, dataDir: string, identity: IdentityFile): Promise<void> {
  return replaceFileDurably(files, dataDir, IDENTITY_FILE_NAME, Buffer.from(`${JSON.stringify(identity, null, 2)}\n`));
}

/**
 * Replaces a small file atomically: after a crash either the old or the new content exists. Throws DL_ERR_DISK_FULL or
 * DL_ERR_STORAGE_FAILED.
 */
export async function replaceFileDurably(
  files: Files,
  directory: string,
  name: string,
  bytes: Uint8Array,
): Promise<void> {
  try {
    await replaceFile(files, directory, name, bytes);
  } catch (error) {
    throw toDiskOpError(error, path.join(directory, name));
  }
}

async function replaceFile(files: Files, directory: string, name: string, bytes: Uint8Array): Promise<void> {
  const temporary = path.join(directory, `${name}.new`);
  await files.remove(temporary);
  const handle = await files.open(temporary, { create: true });
  try {
    await handle.write(bytes, 0);
    await handle.sync();
  } finally {
    await handle.close();
  }
  await files.rename(temporary, path.join(directory, name));
  await files.syncDirectory(directory);
}

export function isHostId(text: string): boolean {
  return isUuid(text);
}

function checkIdentity(parsed: unknown, file: string): IdentityFile {
  const bad = (what: string): OpError => new OpError("DL_ERR_LOGDB_CORRUPT", `${file}: ${what}`);
  if (!isObject(parsed)) throw bad("not an object");
  const { version, hostId, dataSetId, deploymentId, incarnation, featureLevel, levelInForce } = fieldsOf(parsed);
  if (version !== 1 && version !== 2) {
    throw new OpError("DL_ERR_VERSION", `${file} has version ${String(version)}, expected 1 or 2`);
  }
  if (typeof hostId !== "string" || !isHostId(hostId)) throw bad("hostId is not a UUID");
  if (typeof dataSetId !== "string" || !isHostId(dataSetId)) throw bad("dataSetId is not a UUID");
  if (!isSafeUint(deploymentId) || deploymentId < 1) throw bad("deploymentId is not an integer ≥ 1");
  if (!isSafeUint(incarnation)) throw bad("incarnation is not a count");
  const identity = { hostId, dataSetId, deploymentId, incarnation };
  if (version === 1) return { version, ...identity };
  if (!isSafeUint(featureLevel) || !isSafeUint(levelInForce)) throw bad("featureLevel or levelInForce is not a level");
  if (featureLevel > FEATURE_LEVEL_MAX) {
    const todo = `install version ${versionOfLevel(featureLevel)} or later`;
    throw new OpError("DL_ERR_VERSION", `${file} is at feature level ${featureLevel}: ${todo}`);
  }
  return { version, ...identity, featureLevel, levelInForce };
}

function checkExpected(found: IdentityFile, expected: ExpectedIdentity, dataDir: string): void {
  if (expected.hostId !== undefined && expected.hostId !== found.hostId) {
    throw new OpError(
      "DL_ERR_HOST_MISMATCH",
      `${dataDir} belongs to host ${found.hostId}, expected ${expected.hostId}`,
    );
  }
  if (expected.deploymentId !== undefined && expected.deploymentId !== found.deploymentId) {
    const what = `${dataDir} belongs to deployment ${found.deploymentId}, expected ${expected.deploymentId}`;
    throw new OpError("DL_ERR_DEPLOYMENT_MISMATCH", what);
  }
}

/**
 * Makes btrfs write files in place, as ext4 does. By default btrfs writes changed blocks to new locations, so
 * overwriting existing data can fail on a full disk, which would stop the host. A directory's attribute C turns off
 * this copy-on-write for new files below the directory. Setting the attribute works only for an empty directory,
 * because existing files keep their attributes. Failures are ignored; docs/reference/limits.md describes how to check
 * the attribute.
 */
async function writeInPlace(directory: string): Promise<void> {
  if (process.platform !== "linux" || (await statfs(directory)).type !== BTRFS) return;
  if ((await readdir(directory)).length > 0) return;
  await promisify(execFile)("chattr", ["+C", resolve(directory)], { timeout: CHATTR_TIMEOUT_MS }).catch(
    () => undefined,
  );
}
