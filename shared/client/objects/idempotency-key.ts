/**
 * Derives a call id from an Idempotency-Key, so that every host recognizes a retry.
 *
 * Invariant: the id that is derived from a header never changes between versions, because a retry may reach a host of
 * another version. A key can be written with or without quotes. The two forms give different ids, and cannot be
 * normalized without changing one of them. So each call also looks for a stored answer under the id of the other form
 * (`alias`).
 */

import { createHash } from "node:crypto";
import { invalidArgument } from "../../input/arguments.js";
import type { ObjectCall } from "../../objects/port.js";

/** A string of RFC 8941, in which a backslash escapes a quote or a backslash. */
const QUOTED = /^"((?:[^"\\]|\\["\\])*)"$/;

/**
 * Derives a client id from a call's idempotency key. A shard deduplicates the call under that id. `headers` are the
 * values of all Idempotency-Key headers of the request. Throws DL_ERR_INVALID_ARGUMENT.
 *
 * The result has two ids:
 * - `client` is the id of the key exactly as it was sent.
 * - `alias` is a second id under which a stored answer may exist. A key can be written with or without quotes, so for
 *   `abc` the alias is the id of `"abc"`, and vice versa. If the request repeats the header, the alias is instead the
 *   id that a single header would give.
 */
export function deriveIdempotentClientIds(
  { caller, type, key, name }: Pick<ObjectCall, "caller" | "type" | "key" | "name">,
  headers: readonly string[],
): { readonly client: string; readonly alias: string } {
  if (new Set(headers).size > 1) throw invalidArgument("the request has several Idempotency-Keys, expected one");
  const [header = ""] = headers;
  const bare = QUOTED.exec(header)?.[1]?.replace(/\\(.)/g, "$1");
  if ((bare ?? header) === "") throw invalidArgument("Idempotency-Key is empty, expected a new UUID for each command");
  const other = bare ?? `"${header.replace(/["\\]/g, "\\$&")}"`;
  // The hash includes the caller, so that no caller gets the stored answer of another caller.
  const hash = (form: string): string =>
    createHash("sha256")
      .update(JSON.stringify([caller, type, key, name, form]))
      .digest("base64url");
  return { client: hash(headers.join(", ")), alias: hash(headers.length > 1 ? header : other) };
}
