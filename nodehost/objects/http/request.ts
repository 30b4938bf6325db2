/** Reads an HTTP request as the call of an object, and turns errors into statuses. */
import type { IncomingMessage } from "node:http";
import { decodeText } from "../../../shared/codec/input-text.js";
import { type ErrorCode, isOpError, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import { checkKey, invalid, Refusal } from "../define.js";
import { valueFromJson, valueToJson } from "../json.js";
import type { Message } from "../tasks.js";
import { encodeValue } from "../value.js";

/** JSON needs up to six characters for a byte of the arguments. */
const BODY_BYTES_MAX = 8 * LIMITS.objectCallBytesMax;

export interface HttpCall extends Message {
  readonly keyspace: string;
}

/** A wrong request for which HTTP has a status of its own. */
export class HttpError extends OpError {
  readonly status: number;

  constructor(status: number, detail: string, code: ErrorCode = "DL_ERR_INVALID_ARGUMENT") {
    super(code, detail);
    this.status = status;
  }
}

export async function readCall(request: IncomingMessage): Promise<HttpCall> {
  const { method, url = "" } = request;
  if (method !== "GET" && method !== "POST") throw new HttpError(405, `method is ${method}, expected GET or POST`);
  // Split by hand, because `URL` would treat the object keys "." and ".." as relative path segments.
  const [path = "", search = ""] = url.split(/\?(.*)/s);
  const [, keyspace = "", type = "", key = "", name = "", ...more] = path.split("/").map(unescaped);
  if (type === "" || name === "" || more.length > 0) {
    throw new HttpError(404, `path is ${path}, expected /KEYSPACE/TYPE/KEY/METHOD, with %2F for a / in the key`);
  }
  checkKey(key);
  const [what, text] =
    method === "POST" ? ["the body", await bodyOf(request)] : ["args", new URLSearchParams(search).get("args") ?? ""];
  const args = text.trim() === "" ? [] : valueFromJson(text, what);
  if (!Array.isArray(args)) throw invalid(`${what} is no list, expected the arguments in brackets: [100]`);
  return { keyspace, type, key, name, args: encodeValue(args, `the arguments of ${type}.${name}`) };
}

function unescaped(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    throw invalid(`${segment} in the path is not percent-encoded UTF-8; write a % as %25`);
  }
}

/** Accepts only JSON, against CSRF: browsers post forms and plain text cross-origin without a CORS preflight. */
async function bodyOf(request: IncomingMessage): Promise<string> {
  const type = request.headers["content-type"] ?? "missing";
  if (!/^application\/json\s*(;|$)/i.test(type))
    throw new HttpError(415, `Content-Type is ${type}, expected application/json`);
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request.iterator({ destroyOnReturn: false })) {
    bytes += chunk.length;
    if (bytes > BODY_BYTES_MAX)
      throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", `the body has over ${BODY_BYTES_MAX} bytes`);
    chunks.push(chunk);
  }
  try {
    return decodeText(Buffer.concat(chunks), "the body");
  } catch {
    throw invalid("the body is not UTF-8");
  }
}

const STATUS: Partial<Record<ErrorCode, number>> = {
  DL_ERR_INVALID_ARGUMENT: 400,
  DL_ERR_PERMISSION_DENIED: 403,
  DL_ERR_NOT_AUTHORIZED: 403,
  DL_ERR_KEYSPACE_NOT_FOUND: 404,
  DL_ERR_PAYLOAD_TOO_BIG: 413,
  DL_ERR_SYSTEM_BUSY: 429,
};

/** Status and JSON for a refusal or an error. */
export function failureOf(thrown: unknown): { readonly status: number; readonly json: string } {
  if (thrown instanceof Refusal) return { status: 409, json: valueToJson({ refusal: thrown.code, data: thrown.data }) };
  const error = isOpError(thrown) ? thrown : new OpError("DL_ERR_INTERNAL", undefined, { outcome: "unknown" });
  const { code, message, outcome, retryable } = error;
  const usual = outcome === "unknown" ? 504 : (STATUS[code] ?? (retryable ? 503 : 500));
  return {
    status: error instanceof HttpError ? error.status : usual,
    json: JSON.stringify({ error: code, message, outcome }),
  };
}
