/**
 * Decides what a page learns of an error, and what the operator does.
 *
 * Invariant: a page gets a text only from the list here. All others may hold exceptions of the application, addresses
 * of hosts or names of certificates, and go to the log instead.
 */
import type { CallRequest, Failure, FollowRequest, WatchRequest } from "../browser/protocol.js";
import { isElsewhere } from "../client/hosts/retry.js";
import { detailOf, type ErrorCode, errorText, isOpError, OpError } from "../errors.js";
import { timeOfRefusal } from "../objects/deadline.js";
import type { Monitor } from "./monitor.js";
import { PageError } from "./requests.js";

/** Errors that a page causes by itself, and that need no operator. */
const OF_PAGES: readonly ErrorCode[] = ["DL_ERR_NOT_AUTHORIZED", "DL_ERR_CALL_EXPIRED", "DL_ERR_CALL_ID_REUSED"];

/** Counts the error, logs it unless the page is at fault, and returns the reply. */
export function failureOf(
  thrown: unknown,
  request: CallRequest | WatchRequest | FollowRequest,
  caller: string,
  monitor: Monitor,
): Failure {
  const error = isOpError(thrown) ? thrown : new OpError("DL_ERR_INTERNAL", errorText(thrown));
  const { code, outcome } = error;
  const { id, kind, type, key, name } = request;
  const isTold = error instanceof PageError || error.reason === "schemaMismatch" || code === "DL_ERR_OBJECT_REPLACED";
  const timeMs = kind === "call" ? timeOfRefusal(error, request) : undefined;
  monitor.stats.failures[code] = (monitor.stats.failures[code] ?? 0) + 1;
  if (!isTold && timeMs === undefined && !OF_PAGES.includes(code)) {
    monitor.warn(`a ${kind} of a page failed with ${code}`, { caller, type, key, name, error: error.message });
  }
  const isPassing = !isTold && (error.retryable || isElsewhere(error)) && code !== "DL_ERR_PERMISSION_DENIED";
  return { kind: "failure", id, code, detail: isTold ? detailOf(error) : undefined, outcome, timeMs, isPassing };
}
