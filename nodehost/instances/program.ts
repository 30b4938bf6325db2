/**
 * The process of one instance: loads the module of the application, and calls its `start`. The process shuts down
 * gracefully on a signal, or when the parent's IPC channel closes. On a second signal it exits immediately.
 */
import { errorText, OpError } from "../../shared/errors.js";
import { waitForParentConnection } from "../../shared/instances/index.js";
import { createHostInstance } from "./instance.js";
import { INSTANCE_START_FUNCTION_NAME, type RunningInstance } from "./start-instances.js";

/**
 * Timeout for transferring leaderships at shutdown. If a leadership is transferred, clients wait only for a round trip
 * and not for an election.
 */
const DRAIN_MS = 5_000;

function stopRequested(): Promise<void> {
  return new Promise((resolve) => {
    let signals = 0;
    for (const signal of ["SIGINT", "SIGTERM"] as const) {
      process.on(signal, () => {
        signals += 1;
        if (signals > 1) process.exit(1);
        resolve();
      });
    }
    if (process.connected === true) process.once("disconnect", () => resolve());
    else resolve();
  });
}

async function start(module: unknown, instance: ReturnType<typeof createHostInstance>): Promise<RunningInstance> {
  const exported: object = await import(String(module));
  const call: unknown = Object.entries(exported).find(([name]) => name === INSTANCE_START_FUNCTION_NAME)?.[1];
  if (typeof call !== "function") {
    throw new OpError("DL_ERR_INVALID_CONFIG", `${String(module)} exports no function ${INSTANCE_START_FUNCTION_NAME}`);
  }
  return await call(instance);
}

const parent = await waitForParentConnection();
const stopped = stopRequested();
try {
  const running = await start(parent.data, createHostInstance(parent.instance, parent.count));
  parent.sendReady();
  await stopped;
  await running.drain?.({ timeoutMs: DRAIN_MS });
  await running.close();
  process.exit(0);
} catch (error) {
  process.stderr.write(`instance ${parent.instance}: ${error instanceof Error ? error.stack : errorText(error)}\n`);
  await parent.sendFailure(error);
  process.exit(1);
}
