/** Classifies errors: can another replica of the shard serve the same request? */
import type { ErrorCode, OpError } from "../errors.js";

/**
 * Errors that every replica would return, because they are about the request itself or about replicated state. All
 * other rejections concern one host only.
 */
const SAME_EVERYWHERE: readonly ErrorCode[] = [
  "DL_ERR_ABORTED",
  "DL_ERR_ACCESS_LIMIT",
  "DL_ERR_APP_FAILED",
  "DL_ERR_CALL_EXPIRED",
  "DL_ERR_CALL_ID_REUSED",
  "DL_ERR_COMMAND_FAILED",
  "DL_ERR_CURSOR_EXPIRED",
  "DL_ERR_HEAP_FULL",
  "DL_ERR_INDEX_NOT_READY",
  "DL_ERR_INVALID_ARGUMENT",
  "DL_ERR_INVALID_CONFIG",
  "DL_ERR_INVALID_OPERATION",
  "DL_ERR_INVALID_SESSION",
  "DL_ERR_MALFORMED",
  "DL_ERR_NO_CHANGE_LOG",
  "DL_ERR_NOT_AUTHORIZED",
  "DL_ERR_PAYLOAD_TOO_BIG",
  "DL_ERR_RATE_LIMIT",
  "DL_ERR_REJECTED",
  "DL_ERR_SESSION_NOT_FOUND",
  "DL_ERR_SESSION_STALE",
  "DL_ERR_SHARD_DELETED",
  "DL_ERR_SHARD_SEALED",
  "DL_ERR_SIZE_LIMIT",
];

/** True if the request certainly had no effect, and another host may accept it. */
export function canRetryOnAnotherHost(error: OpError): boolean {
  return error.outcome === "rejected" && !SAME_EVERYWHERE.includes(error.code);
}

/** True if the error comes from a working replica, not from a host that is unreachable or has no replica. */
export function isErrorFromReplica({ code, retryable }: OpError): boolean {
  return retryable && code !== "DL_ERR_UNREACHABLE";
}
