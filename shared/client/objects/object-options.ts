/** The options of one handle, and their checks. */

import { invalid } from "../../codec/arguments.js";
import { optionsOf } from "../../objects/collection.js";
import type { ObjectOptions } from "../../objects/definition.js";
import { shown } from "../../objects/order.js";

export type { ObjectOptions };

/** Node fires timers with a longer delay at once. */
const TIMEOUT_MAX_MS = 2 ** 31 - 1;

/** Throws DL_ERR_INVALID_ARGUMENT, also for an unknown option: with a misspelt key a command could run twice. */
export function checkObjectOptions(options: ObjectOptions): ObjectOptions {
  const { idempotencyKey, signal, timeoutMs } = optionsOf(options, "object", ["idempotencyKey", "signal", "timeoutMs"]);
  if (idempotencyKey !== undefined && (typeof idempotencyKey !== "string" || ["", '""'].includes(idempotencyKey))) {
    throw invalid(`idempotencyKey is ${shown(idempotencyKey)}, expected a string such as a new UUID for each command`);
  }
  if (signal !== undefined && typeof Object(signal).addEventListener !== "function") {
    throw invalid(`signal is ${shown(signal)}, expected an AbortSignal`);
  }
  if (timeoutMs !== undefined && !(typeof timeoutMs === "number" && timeoutMs > 0 && timeoutMs <= TIMEOUT_MAX_MS)) {
    throw invalid(`timeoutMs is ${shown(timeoutMs)}, expected milliseconds from 1 to ${TIMEOUT_MAX_MS}`);
  }
  return { ...options, timeoutMs: options.timeoutMs && Math.ceil(options.timeoutMs) };
}
