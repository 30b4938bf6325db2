import { type ErrorFields, isOpError, OpError } from "../errors.js";
import { LIMITS } from "../limits.js";
import type { CallId } from "./port.js";

function fieldsOf(latestMs: number, now: number): ErrorFields {
  return { reason: "deadline", lateMs: Math.round(now - latestMs) };
}

/** Creates the error for a call whose deadline has passed. `what` names the call, and `now` is the shard's time. */
export function deadlinePassedError(what: string, { number, latestMs }: CallId, now: number): OpError {
  const detail = `${what}, call ${number}: ${now - latestMs} ms late`;
  return new OpError("DL_ERR_CALL_EXPIRED", detail, { fields: fieldsOf(latestMs, now) });
}

/** Throws if the call's deadline is so far in the future that the shard would have to store its answer for too long. */
export function checkDeadlineNotTooFar({ latestMs }: CallId, now: number): void {
  if (latestMs - now <= 2 * LIMITS.objectCallLatestMs) return;
  const detail = `the latest time of the call is ${Math.round((latestMs - now) / 1000)} s away, at most 300 s`;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", detail, { fields: fieldsOf(latestMs, now) });
}

/**
 * If a shard refused the call because of the call's deadline, returns the shard's time at that refusal. Returns
 * undefined for all other errors.
 */
export function shardTimeMsFromDeadlineError(
  error: unknown,
  { latestMs }: Pick<CallId, "latestMs">,
): number | undefined {
  return isOpError(error) && error.lateMs !== undefined ? latestMs + error.lateMs : undefined;
}
