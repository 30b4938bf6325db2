/** The options of one handle, and their checks. */

import { invalid } from "../../codec/arguments.js";
import { optionsOf } from "../../objects/collection.js";
import { shown } from "../../objects/order.js";

/** Options for all calls of the handle that `object` returns. */
export interface ObjectOptions {
  /**
   * A command that is repeated with this key within five minutes gets the first answer and does not run again, whichever
   * process repeats it. It is the `Idempotency-Key` of HTTP, and belongs to one caller, object and command.
   */
  readonly idempotencyKey?: string | undefined;
  /** Ends the calls and watches. A command that was already sent rejects with outcome `unknown`. */
  readonly signal?: AbortSignal | undefined;
  /** Time limit of each call, and of the first answer of a watch, in milliseconds. Default: that of the client. */
  readonly timeoutMs?: number | undefined;
}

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
