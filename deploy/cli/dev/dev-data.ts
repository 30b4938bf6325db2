/**
 * The directory of `drumline dev --data`, which keeps the master's and the hosts' data from one start to the next.
 *
 * Invariant: nothing is written into a directory that has unrelated files, and dev.json is durable before any data is
 * written.
 */

import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import {
  type DirectoryLock,
  IDENTITY_FILE_NAME,
  lockDirectory,
  replaceFileDurably,
} from "../../../nodehost/datadir/host-dir.js";
import { shrinkToSurvivors } from "../../../nodehost/index.js";
import type { MasterClient } from "../../../shared/client/index.js";
import { createRealEnv, sleep } from "../../../shared/env/real-env.js";
import { hasErrorCode, isOpError, OpError, toDiskOpError } from "../../../shared/errors.js";
import { createRealFiles } from "../../../shared/files/real-files.js";
import { invalidConfig } from "../../../shared/input/arguments.js";
import { parseFields } from "../../../shared/input/fields.js";
import { newDevDeploymentId } from "../../../shared/types/deployment.js";
import { isSafeUint, MASTER_SHARD_ID } from "../../../shared/types/ids.js";

const DEV_FILE = "dev.json";
/**
 * Matches the files that a directory may contain and still count as new: hidden files, `lost+found`, and what an
 * interrupted first start leaves behind (the lock file and a temporary copy of dev.json).
 */
const HARMLESS = /^(\.|LOCK$|lost\+found$|dev\.json\.)/;
/** How long to wait for the child processes of a killed `drumline dev` to exit and release their directories. */
const ORPHANS_MS = 60_000;

/** The opened data directory of `drumline dev`. It is locked until `lock` is released or the process ends. */
export interface DevDataDirectory {
  readonly deploymentId: number;
  readonly lock: DirectoryLock;
}

/** Creates or opens the directory. Rejects with an OpError if it is in use, or belongs to something else. */
export async function openDevDataDirectory(directory: string, app: string): Promise<DevDataDirectory> {
  let lock: DirectoryLock | undefined;
  try {
    const names = existsSync(directory) ? readdirSync(directory) : [];
    if (!names.includes(DEV_FILE) && !names.every((name) => HARMLESS.test(name))) {
      const what = `--data is ${directory}, which has other files than those of drumline dev: give a new directory`;
      throw invalidConfig(what);
    }
    lock = await lockDirectory(directory);
    const deploymentId = await deploymentOf(directory, app);
    for (const name of names)
      if (existsSync(join(directory, name, IDENTITY_FILE_NAME))) await untilUnused(join(directory, name));
    rmSync(join(directory, "logs"), { recursive: true, force: true });
    return { deploymentId, lock };
  } catch (error) {
    await lock?.release();
    throw isOpError(error) ? error : toDiskOpError(error, directory);
  }
}

async function deploymentOf(directory: string, app: string): Promise<number> {
  const path = join(directory, DEV_FILE);
  if (!existsSync(path)) {
    const deploymentId = newDevDeploymentId(createRealEnv().random);
    const text = `${JSON.stringify({ deploymentId, app })}\n`;
    await replaceFileDurably(createRealFiles(), directory, DEV_FILE, Buffer.from(text));
    return deploymentId;
  }
  const { deploymentId, app: stored } = parseFields(readFileSync(path, "utf8"));
  if (!isSafeUint(deploymentId) || typeof stored !== "string") {
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${path} is not readable`);
  }
  if (stored === app) return deploymentId;
  const advice = `add export const app = ${JSON.stringify(stored)} to it, or give another directory`;
  throw new OpError("DL_ERR_APP_INVALID", `${directory} has app "${stored}", but the module is "${app}": ${advice}`);
}

async function untilUnused(dataDir: string): Promise<void> {
  for (const endMs = performance.now() + ORPHANS_MS; ; await sleep(100)) {
    try {
      return await (await lockDirectory(dataDir)).release();
    } catch (error) {
      if (!hasErrorCode(error, "DL_ERR_DIRECTORY_LOCKED") || performance.now() > endMs) throw error;
    }
  }
}

/**
 * Updates the master's address in the membership of shard 0. That address changes whenever `drumline dev` starts on
 * other ports. Hosts need no update, because memberships refer to them by host id, not by address.
 */
export async function updateMasterAddress(directory: string, port: number): Promise<void> {
  const dataDir = join(directory, "master-1");
  if (!existsSync(join(dataDir, IDENTITY_FILE_NAME))) return;
  try {
    await shrinkToSurvivors({ dataDir, shardId: MASTER_SHARD_ID, target: `127.0.0.1:${port}` });
  } catch (error) {
    // These two errors mean that there is nothing to move: the address is unchanged, or the master has never run.
    if (!hasErrorCode(error, "DL_ERR_REJECTED", "DL_ERR_SHARD_NOT_FOUND")) throw error;
  }
}

/**
 * Confirms the address change that `updateMasterAddress` has made. That change raises the lineage of shard 0, so the
 * master takes it for a recovery from a lost quorum, and waits for a confirmation. Confirming loses nothing, because
 * `drumline dev` has only this one master.
 */
export async function confirmMasterAddressChange(masters: MasterClient): Promise<void> {
  const { deploymentId, lineage } = await masters.confirmRecovery({ dryRun: true });
  if (lineage > 0) await masters.confirmRecovery({ deploymentId, lineage, reason: "dev has other ports" });
}
