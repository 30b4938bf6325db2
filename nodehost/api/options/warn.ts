/** Warnings about the set-up of a host. The host's owner must see them even if the host has no logger. */
import type { Logger } from "../../../shared/env/env.js";
import { isDefaultLogger } from "../../../shared/env/fallback-logger.js";

/**
 * Logs a warning, or emits it as a process warning if the host has no logger. A process warning has no fields, so the
 * field `why` is appended to its text.
 */
export function logOrEmitWarning(logger: Logger | undefined, fields: object, text: string): void {
  const cause = "why" in fields ? ` (${fields.why}; pass a logger for details)` : "";
  if (logger === undefined || isDefaultLogger(logger)) process.emitWarning(text + cause, "DrumlineWarning");
  else logger.warn(fields, text);
}
