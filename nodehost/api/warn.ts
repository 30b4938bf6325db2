/** Warnings about the set-up of a host, which its owner must see even if the host has no log. */
import type { Logger } from "../../shared/env/env.js";
import { isUnread } from "../../shared/env/fallback-logger.js";

export function warn(logger: Logger | undefined, fields: object, text: string): void {
  if (logger === undefined || isUnread(logger)) process.emitWarning(text, "DrumlineWarning");
  else logger.warn(fields, text);
}
