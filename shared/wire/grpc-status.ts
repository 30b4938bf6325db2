/**
 * Converts between OpError and gRPC status. An error is sent in two forms. Generic gRPC tools see the most similar
 * standard status code. Drumline clients read the trailer `drumline-error-bin`, which has the complete error with its
 * code and outcome (ErrorDetail in proto/nodehost.proto).
 */

import { Metadata, type ServiceError, status } from "@grpc/grpc-js";
import { drumline, type Received } from "#gen/drumline.js";
import { MalformedError } from "../codec/bytes.js";
import {
  copyError,
  type ErrorCode,
  type ErrorFields,
  errorDetailOf,
  errorText,
  isErrorCode,
  isErrorReason,
  isOpError,
  OpError,
  type Outcome,
} from "../errors.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;

/** Name of the trailer with the complete error. */
export const ERROR_TRAILER_KEY = "drumline-error-bin";
const ERROR_TRAILER_BYTES_MAX = 16_384;

const STATUS: Partial<Record<ErrorCode, status>> = {
  DL_ERR_INVALID_ARGUMENT: status.INVALID_ARGUMENT,
  DL_ERR_INVALID_ADDRESS: status.INVALID_ARGUMENT,
  DL_ERR_INVALID_CONFIG: status.INVALID_ARGUMENT,
  DL_ERR_INVALID_TARGET: status.INVALID_ARGUMENT,
  DL_ERR_MALFORMED: status.INVALID_ARGUMENT,
  DL_ERR_INVALID_SESSION: status.INVALID_ARGUMENT,
  DL_ERR_PAYLOAD_TOO_BIG: status.INVALID_ARGUMENT,
  DL_ERR_NOT_IMPLEMENTED: status.UNIMPLEMENTED,
  DL_ERR_SHARD_NOT_FOUND: status.NOT_FOUND,
  DL_ERR_SHARD_DELETED: status.NOT_FOUND,
  DL_ERR_KEYSPACE_NOT_FOUND: status.NOT_FOUND,
  DL_ERR_KEYSPACE_EXISTS: status.ALREADY_EXISTS,
  DL_ERR_SESSION_NOT_FOUND: status.NOT_FOUND,
  DL_ERR_APP_UNKNOWN: status.NOT_FOUND,
  DL_ERR_SHARD_ALREADY_EXISTS: status.ALREADY_EXISTS,
  DL_ERR_SHARD_EXISTS: status.ALREADY_EXISTS,
  DL_ERR_SHARD_NOT_READY: status.UNAVAILABLE,
  DL_ERR_NOT_LEADER: status.UNAVAILABLE,
  DL_ERR_UNREACHABLE: status.UNAVAILABLE,
  DL_ERR_BUS_LOST: status.UNAVAILABLE,
  DL_ERR_CLOSED: status.UNAVAILABLE,
  DL_ERR_SYSTEM_BUSY: status.RESOURCE_EXHAUSTED,
  DL_ERR_DISK_FULL: status.RESOURCE_EXHAUSTED,
  DL_ERR_HEAP_FULL: status.RESOURCE_EXHAUSTED,
  DL_ERR_SIZE_LIMIT: status.RESOURCE_EXHAUSTED,
  DL_ERR_RATE_LIMIT: status.RESOURCE_EXHAUSTED,
  DL_ERR_ACCESS_LIMIT: status.PERMISSION_DENIED,
  DL_ERR_TIMEOUT: status.DEADLINE_EXCEEDED,
  DL_ERR_CANCELED: status.CANCELLED,
  DL_ERR_ABORTED: status.CANCELLED,
  DL_ERR_LOGDB_CORRUPT: status.DATA_LOSS,
  DL_ERR_STORAGE_FAILED: status.DATA_LOSS,
  DL_ERR_PERMISSION_DENIED: status.PERMISSION_DENIED,
  DL_ERR_NOT_AUTHORIZED: status.PERMISSION_DENIED,
  DL_ERR_INTERNAL: status.INTERNAL,
};

/**
 * Size limits for the error's detail in the trailer, and for the gRPC status message. After base64 and
 * percent-encoding, the detail and the message together stay below 8 KiB. Clients based on gRPC's C core randomly
 * refuse larger headers.
 */
const DETAIL_BYTES_MAX = 4_096;
const STATUS_TEXT_BYTES_MAX = 512;

/** Returns the gRPC status for any error that a handler throws. */
export function errorToGrpcStatus(error: unknown): { code: status; details: string; metadata: Metadata } {
  const opError = toOpError(error);
  const detail = v1.ErrorDetail.encode(errorToWire(error)).finish();
  const metadata = new Metadata();
  metadata.set(ERROR_TRAILER_KEY, Buffer.from(detail));
  const code = STATUS[opError.code] ?? (opError.outcome === "rejected" ? status.FAILED_PRECONDITION : status.UNKNOWN);
  return { code, details: cutBytes(opError.message, STATUS_TEXT_BYTES_MAX), metadata };
}

/** Returns the complete error, for the trailer or for an answer within a call stream. */
export function errorToWire(error: unknown) {
  const opError = toOpError(error);
  const { code, outcome, retryable, hint, reason = "other", lateMs = null } = opError;
  return { code, outcome, retryable, detail: cutBytes(errorDetailOf(opError), DETAIL_BYTES_MAX), hint, reason, lateMs };
}

/** Truncates a string to `bytesMax` bytes of UTF-8, and marks the truncation with "…". */
function cutBytes(text: string, bytesMax: number): string {
  const BYTES_PER_UNIT_MAX = 3;
  if (text.length * BYTES_PER_UNIT_MAX <= bytesMax || Buffer.byteLength(text) <= bytesMax) return text.toWellFormed();
  const bytes = Buffer.from(text).subarray(0, bytesMax - BYTES_PER_UNIT_MAX);
  // An incomplete character at the end becomes U+FFFD, which is removed.
  return `${bytes.toString().replace(/\uFFFD$/, "")}…`;
}

/**
 * Converts any thrown value to an OpError. The message of an unexpected error is not passed on, because it may contain
 * anything.
 */
function toOpError(error: unknown): OpError {
  if (isOpError(error)) return error;
  if (error instanceof MalformedError) return new OpError("DL_ERR_MALFORMED", error.message);
  return new OpError("DL_ERR_INTERNAL");
}

/**
 * Converts the error of a failed call to an OpError. Do not use it for a call that this side canceled. Never throws.
 */
export function errorFromGrpcStatus(error: ServiceError): OpError {
  const [trailer] = error.metadata?.get(ERROR_TRAILER_KEY) ?? [];
  if (!Buffer.isBuffer(trailer)) return withoutTrailer(error);
  try {
    return errorFromWire(decodeProtobuf(v1.ErrorDetail, trailer, ERROR_TRAILER_BYTES_MAX), error);
  } catch (cause) {
    return new OpError("DL_ERR_MALFORMED", `error trailer: ${errorText(cause)}`, { outcome: "unknown", cause: error });
  }
}

/** Converts a received error, as `errorToWire` produces it, to an OpError. */
export function errorFromWire(received: Received.ErrorDetail, cause?: unknown): OpError {
  const { code, detail } = received;
  const outcome = outcomeFrom(received.outcome);
  const options = cause === undefined ? { outcome } : { outcome, cause };
  if (isErrorCode(code)) {
    const fields = fieldsFrom(received.reason, received.lateMs);
    return new OpError(code, detail ? detail : undefined, { ...options, fields });
  }
  // A newer server may have codes that this client does not know.
  return new OpError(outcome === "rejected" ? "DL_ERR_REJECTED" : "DL_ERR_INTERNAL", `${code}: ${detail}`, options);
}

function fieldsFrom(reason: string, lateMs: number): ErrorFields {
  if (reason === "deadline") return Number.isSafeInteger(lateMs) ? { reason, lateMs } : {};
  return isErrorReason(reason) ? { reason } : {};
}

/** Returns the same error with another outcome. */
export function errorWithOutcome(error: OpError, outcome: Outcome): OpError {
  // DL_ERR_ABORTED tells the caller that nothing happened, so it must become DL_ERR_CANCELED if the outcome is unknown.
  if (error.code === "DL_ERR_ABORTED" && outcome === "unknown") return new OpError("DL_ERR_CANCELED");
  return error.outcome === outcome ? error : copyError(error, { outcome });
}

/**
 * Matches the error messages that grpc-js gives for a reset stream. Only the message identifies a reset: grpc-js
 * reports most resets as an internal failure or an exceeded size limit, and drops the HTTP/2 error code. `package.json`
 * pins the grpc-js version, and `shared/client/client.test.ts` fails if the messages change.
 */
const RESET = /^(Received RST_STREAM|Bandwidth exhausted)/;

/** Converts an error that has no Drumline trailer: a failed connection, a missed deadline, or a non-Drumline server. */
function withoutTrailer(error: ServiceError): OpError {
  const options = { cause: error };
  // A proxy may reset a stream, and Node reports some closed sockets in this way.
  if (error.code === status.CANCELLED || RESET.test(error.details)) {
    return new OpError("DL_ERR_UNREACHABLE", "the stream was reset", options);
  }
  switch (error.code) {
    case status.DEADLINE_EXCEEDED:
      return new OpError("DL_ERR_TIMEOUT", undefined, options);
    case status.UNIMPLEMENTED:
      return new OpError("DL_ERR_NOT_IMPLEMENTED", error.details, options);
    case status.INTERNAL:
      return new OpError("DL_ERR_INTERNAL", error.details, options);
    case status.RESOURCE_EXHAUSTED:
      return tooBig(error);
    default:
      return notConnected(error);
  }
}

/**
 * Converts the error for gRPC's own message size limit. If the request was too big, it never reached its handler. If
 * the answer was too big, the handler has already run.
 */
function tooBig(error: ServiceError): OpError {
  const isAnswer = error.details.startsWith("Sent message");
  return new OpError("DL_ERR_PAYLOAD_TOO_BIG", error.details, {
    cause: error,
    outcome: isAnswer ? "unknown" : "rejected",
  });
}

const ENDED_AT_ONCE =
  "it closed the connection immediately: it may require TLS, or be a Raft port (the API is one port above)";

/** Converts the error of a failed connection. It parses the message, because grpc-js gives the reason nowhere else. */
function notConnected(error: ServiceError): OpError {
  const why = error.details.replace(/^No connection established\. Last error: (Error: )?|\s*Resolution note:\s*$/g, "");
  const options = { cause: error };
  if (/wrong version number/.test(why)) {
    return new OpError("DL_ERR_TLS", "the server does not speak TLS, and this client does", options);
  }
  if (/certificate|ERR_TLS_|altnames/.test(why)) {
    return new OpError("DL_ERR_TLS", `the server's certificate is refused: ${why}`, options);
  }
  const isEnded = /^Failed to connect/.test(why);
  const fields: ErrorFields = isEnded || /TLS/.test(why) ? { reason: "maybeTls" } : {};
  return new OpError("DL_ERR_UNREACHABLE", isEnded ? ENDED_AT_ONCE : why, { ...options, fields });
}

function outcomeFrom(text: string): Outcome {
  return text === "rejected" || text === "applied" ? text : "unknown";
}
