/** Reads the messages of a browser, and decides what a browser may ask for. All input here is untrusted. */

import { MalformedError } from "../../../codec/bytes.js";
import { type ErrorCode, OpError } from "../../../errors.js";
import { isBytes } from "../../../kinds.js";
import { FOLLOW_LAST_ROWS_MAX } from "../../../objects/cursor.js";
import type { ObjectDefinition } from "../../../objects/define.js";
import { decodeValue, isPlain } from "../../../objects/value.js";
import { isSafeUint } from "../../../types/ids.js";
import {
  BROWSER_CALL_TIMEOUT_MAX_MS,
  type BrowserRequest,
  type FollowRequest,
  type ObjectMethodInvocation,
} from "../browser/protocol.js";
import type { GatewaySettings } from "./options.js";

type Check = (value: unknown) => boolean;

const KEY_CHARS_MAX = 1024;
const CLIENT_ID_CHARS_MAX = 64;

const isText: Check = (value) => typeof value === "string";
const isCount: Check = (value) => typeof value === "number" && isSafeUint(value);
const isId: Check = (value) => isCount(value) && value !== 0;
const isFlag: Check = (value) => value === undefined || typeof value === "boolean";
const TARGET = { id: isId, type: isText, key: isText, name: isText };

const FIELDS: { readonly [R in BrowserRequest as R["kind"]]: Readonly<Record<Exclude<keyof R, "kind">, Check>> } = {
  call: {
    ...TARGET,
    args: isBytes,
    page: (value) => typeof value === "string" && value.length <= CLIENT_ID_CHARS_MAX,
    latestMs: isCount,
    confirmed: isCount,
    timeoutMs: (value) => isId(value) && Number(value) <= BROWSER_CALL_TIMEOUT_MAX_MS,
  },
  watch: { ...TARGET, args: isBytes },
  follow: {
    ...TARGET,
    born: isCount,
    after: isCount,
    last: (value) => value === undefined || (isCount(value) && Number(value) <= FOLLOW_LAST_ROWS_MAX),
    untilRemoved: isFlag,
    hasExisted: isFlag,
  },
  ping: {},
  stop: { id: isId },
  taken: { id: isId, bytes: isCount },
  beat: { token: isCount },
};

/**
 * Decodes and validates a message from a browser. Throws MalformedError. The arguments are decoded too, so that
 * malformed arguments do not reach a host, where they would count as a failed command.
 */
export function decodeBrowserRequest(bytes: Uint8Array): BrowserRequest {
  const request = decodeValue(bytes);
  const kind = isPlain(request) ? request["kind"] : undefined;
  if (!isPlain(request) || typeof kind !== "string" || !Object.hasOwn(FIELDS, kind)) {
    throw new MalformedError("a message of a page has an unknown kind");
  }
  const fields: Readonly<Record<string, Check>> = FIELDS[kind as BrowserRequest["kind"]];
  for (const [name, fits] of Object.entries(fields)) {
    if (!fits(request[name])) throw new MalformedError(`${name} of a page's ${kind} is not valid`);
  }
  if ("args" in fields && !Array.isArray(decodeValue(request["args"] as Uint8Array))) {
    throw new MalformedError(`the arguments of a page's ${kind} must be a list`);
  }
  return request as unknown as BrowserRequest;
}

/** An error whose text is meant for the browser. */
export class PublicError extends OpError {}

function quoted(text: string): string {
  return JSON.stringify(text.slice(0, 64));
}

function refuse(detail: string, code: ErrorCode = "DL_ERR_INVALID_ARGUMENT"): never {
  throw new PublicError(code, detail);
}

/**
 * Throws PublicError if the key is invalid, or if the requested type, method or collection is not exposed to browser
 * clients. The hosts check the request again and call `authorize`, but they do not know `types`.
 */
export function checkExposedToBrowsers(
  types: GatewaySettings["types"],
  request: (ObjectMethodInvocation & { readonly kind: "call" | "watch" }) | FollowRequest,
): void {
  const { type, key, name } = request;
  const definition =
    types.get(type) ?? refuse(`the type ${quoted(type)} is not open to browser clients`, "DL_ERR_NOT_AUTHORIZED");
  if (key.length > KEY_CHARS_MAX || !key.isWellFormed()) {
    refuse(`key is ${quoted(key)}, expected a string of up to ${KEY_CHARS_MAX} characters`);
  }
  if (request.kind !== "follow") checkMethod(definition, request);
  else if (!Object.hasOwn(definition.collections ?? {}, name) || definition.collections?.[name]?.follow !== true) {
    refuse(`${type} has no collection ${quoted(name)} to follow`);
  }
}

function checkMethod(
  definition: ObjectDefinition,
  request: ObjectMethodInvocation & { readonly kind: "call" | "watch" },
): void {
  const { kind, type, name, args } = request;
  const isQuery = Object.hasOwn(definition.queries, name);
  const isCommand = Object.hasOwn(definition.commands, name) && definition.internal?.includes(name) !== true;
  if (kind === "watch" && !isQuery) refuse(`${type} has no query ${quoted(name)}`);
  if (!isQuery && !isCommand) refuse(`${type} has no command or query ${quoted(name)}`);
  if (Object.hasOwn(definition.args, name) || (isQuery && (decodeValue(args) as unknown[]).length === 0)) return;
  refuse(`${type}.${name} is not open to browser clients without schemas: add args: { ${name}: […] } to ${type}`);
}
