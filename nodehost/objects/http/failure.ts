/** Turns refusals and errors into the status, headers and body of an HTTP answer. */
import type { OutgoingHttpHeaders } from "node:http";
import { UnknownCaller } from "../../../shared/access/index.js";
import { escapeJsonForDisplay } from "../../../shared/codec/json-text.js";
import { type ErrorCode, type ErrorReason, isOpError, OpError } from "../../../shared/errors.js";
import { isRefusal } from "../../../shared/objects/define.js";
import { answerToJson } from "../../../shared/objects/json.js";

/** Time after which a client should repeat a request that failed for a transient reason. */
export const RETRY_AFTER_SECONDS = 1;

/** An error for which HTTP has a status of its own. */
export class HttpError extends OpError {
  readonly status: number;
  readonly headers: OutgoingHttpHeaders;

  constructor(status: number, detail: string, more: { code?: ErrorCode; headers?: OutgoingHttpHeaders } = {}) {
    super(more.code ?? "DL_ERR_INVALID_ARGUMENT", detail);
    this.status = status;
    this.headers = more.headers ?? {};
  }
}

/** The HTTP response for an error or a `Refusal`. */
export interface HttpErrorResponse {
  readonly status: number;
  readonly headers: OutgoingHttpHeaders;
  readonly json: string;
  /**
   * True if the cause is in the deployment, not in the request or the application, so the same request may succeed
   * later.
   */
  readonly isTransient: boolean;
}

const STATUS: Partial<Record<ErrorCode, number>> = {
  DL_ERR_INVALID_ARGUMENT: 400,
  DL_ERR_PERMISSION_DENIED: 403,
  DL_ERR_NOT_AUTHORIZED: 403,
  DL_ERR_KEYSPACE_NOT_FOUND: 404,
  DL_ERR_OBJECT_REPLACED: 410,
  DL_ERR_INDEX_NOT_READY: 503,
  DL_ERR_PAYLOAD_TOO_BIG: 413,
  DL_ERR_CALL_ID_REUSED: 422,
  DL_ERR_SYSTEM_BUSY: 429,
  DL_ERR_HEAP_FULL: 507,
  DL_ERR_SIZE_LIMIT: 507,
  DL_ERR_RATE_LIMIT: 429,
  DL_ERR_ACCESS_LIMIT: 403,
};

const NOT_FOUND: readonly (ErrorReason | undefined)[] = ["unknownHere", "unknownEverywhere"];

/** Converts an error or a `Refusal` to the status, headers and body of an HTTP response. */
export function failureOf(thrown: unknown): HttpErrorResponse {
  if (isRefusal(thrown)) {
    const json = answerToJson({ refusal: thrown.code, data: thrown.data });
    return { status: 409, headers: {}, json, isTransient: false };
  }
  const error = isOpError(thrown) ? thrown : new OpError("DL_ERR_INTERNAL", undefined, { outcome: "unknown" });
  const { code, message, outcome } = error;
  const { status, headers = {} } = statusOf(error);
  return {
    status,
    headers: status === 429 || status === 503 ? { ...headers, "retry-after": `${RETRY_AFTER_SECONDS}` } : headers,
    json: escapeJsonForDisplay(JSON.stringify({ error: code, message, outcome })),
    isTransient: status === 429 || (status >= 500 && code !== "DL_ERR_COMMAND_FAILED"),
  };
}

function statusOf(error: OpError): { status: number; headers?: OutgoingHttpHeaders } {
  if (error instanceof HttpError) return error;
  if (error instanceof UnknownCaller)
    return { status: 401, headers: { "www-authenticate": 'Bearer realm="drumline"' } };
  if (error.outcome === "unknown") return { status: 504 };
  if (NOT_FOUND.includes(error.reason)) return { status: 404 };
  if (error.reason === "isCommand") return { status: 405, headers: { allow: "POST" } };
  return { status: STATUS[error.code] ?? (error.retryable ? 503 : 500) };
}
