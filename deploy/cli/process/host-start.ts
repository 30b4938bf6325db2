/** Calls `onHostStart` of the apps of a host that `nodehost` or `serve` has opened. */
import { once } from "node:events";
import type { App, HostStartContext } from "../../../nodehost/index.js";
import { errorText, OpError } from "../../../shared/errors.js";
import { logFieldsOf } from "../../../shared/text/thrown.js";
import type { ProcessLifecycle } from "./process-lifecycle.js";

/**
 * Calls each app's `onHostStart`, one after the other. If a call throws, logs its stack and rejects with
 * DL_ERR_APP_INVALID. A shutdown ends the wait, also for an app that ignores its signal.
 */
export async function runHostStartHooks(
  apps: readonly App[],
  lifecycle: ProcessLifecycle,
  context: Omit<HostStartContext, "signal">,
): Promise<void> {
  const { signal } = lifecycle;
  for (const app of apps) {
    if (app.onHostStart === undefined || signal.aborted) continue;
    const logger = context.logger.child({ app: app.name });
    try {
      await Promise.race([once(signal, "abort"), app.onHostStart({ ...context, signal, logger })]);
    } catch (error) {
      if (signal.aborted) return;
      logger.error(logFieldsOf(error), "onHostStart threw an error, so the host does not start");
      lifecycle.abortStart();
      const what = `onHostStart of app "${app.name}" threw: ${errorText(error)}`;
      throw new OpError("DL_ERR_APP_INVALID", what, { cause: error });
    }
  }
}
