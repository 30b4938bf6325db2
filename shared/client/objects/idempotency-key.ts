/**
 * Derives a call id from an Idempotency-Key, so that every host recognizes a retry.
 *
 * Invariant: the name for a header never changes, because a retry may reach a host of another version. So the two forms
 * of a key, bare and in quotes, keep their own names, and each call also looks for a stored answer under the other
 * name.
 */

import { createHash } from "node:crypto";
import { invalid } from "../../input/arguments.js";
import type { ObjectCall } from "../../objects/port.js";

/** A string of RFC 8941, in which a backslash escapes a quote or a backslash. */
const QUOTED = /^"((?:[^"\\]|\\["\\])*)"$/;

/** `headers` are the values of all Idempotency-Key headers of the request. Throws DL_ERR_INVALID_ARGUMENT. */
export function namesOf(
  { caller, type, key, name }: Pick<ObjectCall, "caller" | "type" | "key" | "name">,
  headers: readonly string[],
): { readonly client: string; readonly alias: string } {
  if (new Set(headers).size > 1) throw invalid("the request has several Idempotency-Keys, expected one");
  const [header = ""] = headers;
  const bare = QUOTED.exec(header)?.[1]?.replace(/\\(.)/g, "$1");
  if ((bare ?? header) === "") throw invalid("Idempotency-Key is empty, expected a new UUID for each command");
  const other = bare ?? `"${header.replace(/["\\]/g, "\\$&")}"`;
  // The name includes the caller, so that no caller gets another one's answer.
  const hash = (form: string): string =>
    createHash("sha256")
      .update(JSON.stringify([caller, type, key, name, form]))
      .digest("base64url");
  return { client: hash(headers.join(", ")), alias: hash(headers.length > 1 ? header : other) };
}
