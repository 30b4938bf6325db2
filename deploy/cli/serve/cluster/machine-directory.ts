/**
 * Claims the data directory for one machine of a cluster.
 *
 * Invariant: the data of a single-process deployment runs on several machines only after `drumline cluster grow`, and
 * then only on the machine that growth.json names. Otherwise a copy of the data on another machine would continue as a
 * second deployment.
 */
import { existsSync } from "node:fs";
import { lockDirectory } from "../../../../nodehost/datadir/host-dir.js";
import { sleep } from "../../../../shared/env/real-env.js";
import { hasErrorCode, OpError } from "../../../../shared/errors.js";
import { invalidConfig } from "../../../../shared/input/arguments.js";
import { masterAndHostDirectoriesOf, readServeFile, writeServeFile } from "../../../server/directory.js";
import { readPendingClusterGrowth } from "./growth-file.js";
import type { MachineSettings } from "./machine-settings.js";
import { machineOfAddress } from "./machines.js";

const POLL_MS = 100;

/**
 * Checks that this machine may use the directory, and writes serve.json if the directory is new. The caller must hold
 * the lock of `data`. Rejects with DL_ERR_INVALID_CONFIG or DL_ERR_DEPLOYMENT_MISMATCH.
 */
export async function claimMachineDataDirectory(
  data: string,
  { deploymentId, masters, master }: MachineSettings,
): Promise<void> {
  const stored = await readServeFile(data);
  const growth = await readPendingClusterGrowth(data);
  const empty = "on another machine, start with an empty directory";
  if (stored?.mode === "single") {
    throw invalidConfig(
      `${data} holds a deployment of one process: on the first machine, run drumline cluster grow; ${empty}`,
    );
  }
  if (stored !== undefined && stored.deploymentId !== deploymentId) {
    const what = `${data} belongs to deployment ${stored.deploymentId}, but deploymentId is ${deploymentId}`;
    throw new OpError("DL_ERR_DEPLOYMENT_MISMATCH", what);
  }
  if (growth?.step === "move") throw invalidConfig(`drumline cluster grow was interrupted in ${data}: run it again`);
  if (growth !== undefined && growth.master !== master?.raftAddress) {
    const own = masters.includes(growth.master)
      ? `start it with --host ${machineOfAddress(growth.master)}`
      : `masters does not list that address: run drumline cluster ${growth.kind} again`;
    throw invalidConfig(
      `${data} is the directory of the master at ${growth.master}: on that machine, ${own}; ${empty}`,
    );
  }
  if (stored === undefined) await writeServeFile(data, { deploymentId, mode: "cluster" });
}

/**
 * Waits up to `limitMs` until the master's and the host's directories are unlocked. After `serve` is killed, its
 * children hold these locks for a moment while they shut down gracefully. Without the wait, an immediate restart of
 * `serve` would fail.
 */
export async function waitUntilDirectoriesUnlocked(data: string, limitMs: number): Promise<void> {
  const endMs = performance.now() + limitMs;
  const directories = Object.values(masterAndHostDirectoriesOf(data)).filter((directory) => existsSync(directory));
  for (const directory of directories) {
    for (;;) {
      try {
        await (await lockDirectory(directory)).release();
        break;
      } catch (error) {
        if (!hasErrorCode(error, "DL_ERR_DIRECTORY_LOCKED") || performance.now() > endMs) throw error;
      }
      await sleep(POLL_MS);
    }
  }
}
