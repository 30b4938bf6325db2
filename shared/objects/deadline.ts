/**
 * The refusals of a call whose latest time does not fit the time of its shard. They tell the client that time.
 *
 * Invariant: their texts are part of the protocol (proto/objects.proto). Hosts of version 0.2 write the same ones, so a
 * client finds the time of a shard on hosts of any version.
 */
import { isOpError, OpError } from "../errors.js";
import { LIMITS } from "../limits.js";
import type { CallId } from "./port.js";

/** The refusal of a call whose latest time has passed. `what` names the call, and `now` is the shard's time. */
export function tooLate(what: string, { number, latestMs }: CallId, now: number): OpError {
  return new OpError("DL_ERR_CALL_EXPIRED", `${what}, call ${number}: ${now - latestMs} ms late`);
}

/** Throws if the shard would have to keep the answer of the call for too long. */
export function checkNotTooFar({ latestMs }: CallId, now: number): void {
  if (latestMs - now <= 2 * LIMITS.objectCallLatestMs) return;
  const what = `the latest time of the call is ${Math.round((latestMs - now) / 1000)} s away, at most 300 s`;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
}

/** The time at which the shard refused the call with this id. Undefined for all other errors. */
export function timeOfRefusal(error: unknown, { latestMs }: Pick<CallId, "latestMs">): number | undefined {
  if (!isOpError(error)) return undefined;
  const { code, message } = error;
  const late = code === "DL_ERR_CALL_EXPIRED" ? /: (\d+) ms late$/.exec(message) : null;
  if (late !== null) return latestMs + Number(late[1]);
  const far = code === "DL_ERR_INVALID_ARGUMENT" ? /time of the call is (\d+) s away, at most/.exec(message) : null;
  return far === null ? undefined : latestMs - 1000 * Number(far[1]);
}
