/**
 * Asks the masters which deployment id a new data directory should get. If no master answers in time, the host opens
 * with the default id and keeps asking.
 *
 * Invariant: once a directory has had a replica, its deployment id never changes.
 */
import { type Env, pause } from "../../shared/env/env.js";
import { sleep } from "../../shared/env/plain-env.js";
import { errorText, hasErrorCode, OpError } from "../../shared/errors.js";
import { type HostId, isSafeUint } from "../../shared/types/ids.js";
import type { MasterClientHost } from "../api/options/imaster-client.js";
import type { MasterLink } from "../api/options/options.js";
import { logOrEmitWarning } from "../api/options/warn.js";
import { sleepUnlessCanceled } from "../api/requests/waiting.js";
import { connectMasters, type MasterConnectionOptions } from "./master-bus.js";

/** How long the host waits for the deployment id. Masters that start together with the host need a moment. */
const TIMEOUT_MS = 10_000;
const ASK_MS = 2_000;
const PAUSE_MS = 250;
/** Pause between further attempts to get the deployment id, after the host has had to open without it. */
const LATE_PAUSE_MS = 1_000;

/**
 * Asks the masters for their deployment id. Resolves to undefined and logs a warning if no master answers in time. The
 * host then opens with the default id.
 */
export async function fetchDeploymentId(
  link: MasterLink,
  hostId: HostId,
  options: MasterConnectionOptions,
): Promise<number | undefined> {
  const { env } = options;
  const masters = connectMasters(link, options);
  const client = masters.createAsker(hostToBe(hostId));
  const endMs = env.now() + TIMEOUT_MS;
  // The only purpose of this sleep is to keep the process alive while NATS cannot be reached. The timers of an Env do
  // not keep a process alive, and no port is open yet.
  const keepAlive = new AbortController();
  if (masters.url !== "") void sleep(2 * TIMEOUT_MS, keepAlive.signal);
  try {
    for (;;) {
      try {
        return await client.getDeploymentId(masters.url, { timeoutMs: ASK_MS });
      } catch (error) {
        const isFinal = hasErrorCode(error, "DL_ERR_DEPLOYMENT_MISMATCH");
        if (isFinal || env.now() >= endMs) {
          const why = errorText(error);
          logOrEmitWarning(
            env.logger,
            { why },
            "no master has named the deployment: this host has the id 1 until one does",
          );
          return undefined;
        }
      }
      await pause(env.timers, PAUSE_MS);
    }
  } finally {
    await client.stop().catch(() => {});
    await masters.close().finally(() => keepAlive.abort());
  }
}

/** Retries `ask` until it returns a valid deployment id. Rejects with DL_ERR_CANCELED when the signal aborts. */
export async function waitForDeploymentId(
  ask: (options: { readonly timeoutMs: number }) => Promise<number>,
  env: Env,
  signal: AbortSignal,
): Promise<number> {
  for (;;) {
    try {
      const deploymentId = await ask({ timeoutMs: ASK_MS });
      if (isSafeUint(deploymentId) && deploymentId >= 1 && !signal.aborted) return deploymentId;
    } catch (error) {
      env.logger.debug({ error: errorText(error) }, "no master names the deployment");
    }
    await sleepUnlessCanceled(env, LATE_PAUSE_MS, signal);
  }
}

/**
 * Returns a placeholder for a host that is still being opened, because a master client cannot be created without a
 * host. The masters do not know the host yet, so they have no requests for it.
 */
function hostToBe(hostId: HostId): MasterClientHost {
  const { code, message: detail } = new OpError("DL_ERR_WARMING_UP", "the host is being opened");
  return {
    hostId,
    execute: async ({ requestId }) => ({ requestId, hostId, ok: false, code, detail }),
    refuseDirectory: () => {},
    learnAddress: () => {},
    learnRegistry: () => {},
  };
}
