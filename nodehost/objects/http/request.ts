/**
 * Reads an HTTP request as the call of an object.
 *
 * Invariant: a request is refused unless it can be used exactly as written. If a part of the request may be meant as an
 * argument, that part is never ignored or altered, because the call would then run with defaults or with other values.
 */

import type { IncomingMessage } from "node:http";
import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { decodeTextFile, detectUnreadableFormat } from "../../../shared/input/input-text.js";
import { LIMITS } from "../../../shared/limits.js";
import { checkObjectKey } from "../../../shared/objects/define.js";
import { valueFromJson } from "../../../shared/objects/json.js";
import type { Message } from "../../../shared/objects/message.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { HttpError } from "./failure.js";

/**
 * The maximum size of a request body. It exceeds the limit for arguments, because JSON needs up to six characters per
 * byte.
 */
const BODY_BYTES_MAX = 8 * LIMITS.objectArgumentBytesMax;
/** The HTTP methods that the gateway accepts, as the value of a header. */
export const ALLOWED_HTTP_METHODS = "GET, HEAD, POST";

/** An ASCII path without parameters, which needs no splitting. */
const USUAL_PATH = /^\/[!->@-~]*$/;

/** The call of an object, as parsed from an HTTP request. */
export interface HttpCall extends Message {
  readonly keyspace: string;
  /** Set if `name` is a collection or an index. */
  readonly action: "follow" | "find" | undefined;
  /** Parameters of the URL that have no effect, such as cache busters. The caller is warned of them. */
  readonly ignored: readonly string[];
}

/** The options of `find` and `follow`. As parameters of a URL they are no cache busters, but belong into `args`. */
const OPTION_NAME = /^(after|last|untilRemoved|equals|from|to|prefix|reverse|limit|query)$/i;

/** The parts of a request's URL. */
export interface Target {
  /** The host name that the client asked for, with its port. */
  readonly host: string;
  readonly path: string;
  readonly search: string;
}

/**
 * Splits a request's URL into host, path and query. It avoids `URL`, which would treat the object keys "." and ".." as
 * relative path segments.
 */
export function parseRequestTarget({ url = "", headers }: Pick<IncomingMessage, "url" | "headers">): Target {
  if (USUAL_PATH.test(url)) return { host: headers.host ?? "", path: url, search: "" };
  // Percent-encode the non-ASCII bytes. Some clients send UTF-8 without doing so, and Node gives each such byte as one
  // character.
  const ascii = url.replace(/[\u0080-\u00ff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`);
  // Proxies send a whole URL, whose host takes the place of the `Host` header (RFC 9112, 3.2.2).
  const [, host = headers.host ?? "", path = "", search = ""] =
    /^(?:https?:\/\/([^/?]*))?([^?]*)\??(.*)/is.exec(ascii) ?? [];
  return { host, path, search };
}

/**
 * Reads and validates a request as a call. `onBytes` lets the caller track the buffered bytes: it is called with the
 * size of each buffered part of the body, and at the end with the negated total, which releases those bytes.
 */
export async function readHttpCall(
  request: IncomingMessage,
  { path, search }: Target,
  onBytes: (bytes: number) => void,
): Promise<HttpCall> {
  const { method = "" } = request;
  if (method !== "GET" && method !== "HEAD" && method !== "POST") {
    throw new HttpError(405, `method is ${method}, expected GET or POST`, { headers: { allow: ALLOWED_HTTP_METHODS } });
  }
  const [, keyspace = "", type = "", key = "", name = "", ...more] = path.split("/").map(unescaped);
  const rest = more.length === 0 ? "" : more.join("/");
  const action = rest === "follow" ? "follow" : key === "indexes" && rest === "find" ? "find" : undefined;
  if (type === "" || name === "" || (more.length > 0 && action === undefined)) {
    throw new HttpError(404, `path is ${path}, expected /KEYSPACE/TYPE/KEY/METHOD, with %2F for a / in the key`);
  }
  checkObjectKey(key);
  const { inUrl, ignored } = parametersOf(search);
  if (method === "POST") {
    checkType(request);
    if (!isNothing(inUrl)) throw invalidArgument("a POST has ?args in its URL, expected the arguments in the body");
  }
  const body = await bodyOf(request, onBytes);
  if (method !== "POST" && !isNothing(body))
    throw invalidArgument(`a ${method} has a body, expected the arguments in ?args=`);
  const isBare = method === "POST" && isNothing(body);
  const meant = ignored.find((other) => isBare || /^arg/i.test(other) || (action && OPTION_NAME.test(other)));
  if (meant !== undefined) {
    const expected = method === "POST" ? "the arguments in the body" : "args=[…]";
    throw invalidArgument(`the parameter ${JSON.stringify(meant)} of the URL is unknown, expected ${expected}`);
  }
  const [what, text] = method === "POST" ? ["the body", body] : ["args", inUrl];
  const list = text.trim() === "" ? [] : valueFromJson(text, what);
  if (!Array.isArray(list)) throw invalidArgument(`${what} must be a list of the arguments, such as [100]`);
  const args = encodeValue(list, `the arguments of ${type}.${name}`);
  if (args.length <= LIMITS.objectArgumentBytesMax) return { keyspace, type, key, name, args, action, ignored };
  const size = `${args.length} bytes of arguments of ${type}.${name}, at most ${LIMITS.objectArgumentBytesMax}`;
  throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", size);
}

/** True for the placeholders that HTTP libraries send when there are no arguments. */
function isNothing(text: string): boolean {
  return ["", "[]", "{}", "null"].includes(text.trim());
}

function unescaped(segment: string): string {
  if (!segment.includes("%")) return segment;
  try {
    return decodeURIComponent(segment);
  } catch {
    throw invalidArgument(`${segment} in the path is not percent-encoded UTF-8; write a % as %25`);
  }
}

/**
 * Returns the value of the URL parameter `args`, and the names of the other parameters. The caller is warned about
 * those other parameters. Names that begin with _ need no warning, and are left out.
 */
function parametersOf(search: string): { readonly inUrl: string; readonly ignored: readonly string[] } {
  if (search === "") return { inUrl: "", ignored: [] };
  const parameters = new URLSearchParams(search);
  const ignored = [...parameters.keys()].filter((name) => name !== "args" && !name.startsWith("_"));
  const [args = "", ...more] = parameters.getAll("args");
  if (more.length > 0) throw invalidArgument("the URL has args more than once, expected one list: args=[1,2]");
  // URLSearchParams replaces bytes that are not UTF-8 with U+FFFD. So the URL is invalid if `args` has more of these
  // characters than the URL encodes explicitly.
  if (args.split("\ufffd").length > search.split(/%ef%bf%bd/i).length) {
    throw invalidArgument("args in the URL is not percent-encoded UTF-8; write a % as %25");
  }
  return { inUrl: args, ignored };
}

/**
 * Accepts only JSON, which protects against CSRF. A browser posts forms and plain text to another origin without a CORS
 * preflight, but needs a preflight for JSON.
 */
function checkType({ headers }: IncomingMessage): void {
  const { "content-type": type = "missing", "content-encoding": packing = "" } = headers;
  if (!/^application\/json\s*(;|$)/i.test(type)) {
    throw new HttpError(415, `Content-Type is ${type}, expected application/json`);
  }
  if (/\b(gzip|deflate|br|zstd|compress)\b/i.test(packing)) {
    const more = { headers: { "accept-encoding": "identity" } };
    throw new HttpError(415, `Content-Encoding is ${packing}, expected a body that is not compressed`, more);
  }
}

async function bodyOf(request: IncomingMessage, onBytes: (bytes: number) => void): Promise<string> {
  const { headers } = request;
  if (headers["content-length"] === undefined && headers["transfer-encoding"] === undefined) return "";
  return textOf(await bytesOf(request, onBytes), headers["content-type"] ?? "");
}

/**
 * Reads the request body. It uses events, because an iterator over the stream costs more than all the rest of this
 * file.
 */
function bytesOf(request: IncomingMessage, onBytes: (bytes: number) => void): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let bytes = 0;
    const stop = (): void => {
      request.off("data", onData).off("end", onEnd).off("close", onClose);
      onBytes(-bytes);
    };
    const onData = (chunk: Buffer): void => {
      bytes += chunk.length;
      onBytes(chunk.length);
      chunks.push(chunk);
      if (bytes <= BODY_BYTES_MAX) return;
      stop();
      reject(new OpError("DL_ERR_PAYLOAD_TOO_BIG", `the body has over ${BODY_BYTES_MAX} bytes`));
    };
    const onEnd = (): void => {
      stop();
      resolve(chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks));
    };
    const onClose = (): void => {
      stop();
      reject(new OpError("DL_ERR_ABORTED", "the connection closed before the end of the body"));
    };
    request.on("data", onData).on("end", onEnd).on("close", onClose);
  });
}

function textOf(body: Buffer, type: string): string {
  // Fast path for the usual body, a JSON array in ASCII, which needs no decoder. A decoder is slow to create.
  const plain = body.toString("latin1");
  if (/^\[[ -~\n]*$/.test(plain)) return plain;
  const problem = detectUnreadableFormat(body);
  if (problem !== undefined) throw invalidArgument(`the body is ${problem}: send it as plain UTF-8`);
  let text: string;
  try {
    text = decodeTextFile(body, "the body");
  } catch {
    throw invalidArgument("the body is not UTF-8");
  }
  // Other character sets agree with UTF-8 only on ASCII.
  const charset = /;\s*charset="?([^";\s]+)/i.exec(type)?.[1] ?? "utf-8";
  if (/^utf/i.test(charset) || !/\P{ASCII}/u.test(text)) return text;
  throw new HttpError(415, `the charset of the body is ${charset}, expected utf-8`);
}
