/** Calls each app's `onHostStart` after `nodehost` or `serve` has opened a host. */
import { once } from "node:events";
import type { App, HostStartContext } from "../../../nodehost/index.js";
import { errorText, OpError } from "../../../shared/errors.js";
import { errorLogFields } from "../../../shared/text/thrown.js";
import type { ProcessLifecycle } from "./process-lifecycle.js";

/**
 * Calls each app's `onHostStart`, one after the other. If a call throws, logs its stack and rejects with
 * DL_ERR_APP_INVALID. On shutdown, this function stops waiting for the call, even if the app ignores its abort signal.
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
      logger.error(errorLogFields(error), "onHostStart threw an error, so the host does not start");
      lifecycle.abortStart();
      const what = `onHostStart of app "${app.name}" threw: ${errorText(error)}`;
      throw new OpError("DL_ERR_APP_INVALID", what, { cause: error });
    }
  }
}
