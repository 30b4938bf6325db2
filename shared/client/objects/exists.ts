/**
 * Implements `exists`. Without the option `caller`, the client lists keys starting just before the wanted key, so
 * `exists` needs exactly the same permissions as `keys`. With `caller`, the client sends a dedicated request, and the
 * host calls `authorize` for that user and that single object.
 */
import { CALL_OPTION_NAMES, type OptionCheck } from "../../access/option-check.js";
import { isOpError, OpError } from "../../errors.js";
import { encodeShardOperationCall, type ShardOperationSignatures } from "../../objects/operations.js";
import type { ObjectListing } from "../../objects/port.js";
import { decodeValue } from "../../objects/value.js";
import type { ShardId } from "../../types/ids.js";
import type { KeyspaceCallRoute } from "./data-calls.js";
import { readCallerOption } from "./object-options.js";

const OPTIONS = { ...CALL_OPTION_NAMES, caller: true } as const;

/**
 * Checks the options of `exists`, and returns `caller`. A `caller` that is not a string gets a warning instead of an
 * error, so that code written for version 0.4, which ignored the option, keeps working.
 */
export function readExistsCallerOption(options: object | undefined, check: OptionCheck): string | undefined {
  check.names(options, OPTIONS);
  if (typeof Object(options).caller === "string") return readCallerOption(options);
  if ("caller" in Object(options)) check.ignores("a caller of exists that is not a string, and asks in its own name");
  return undefined;
}

/** Asks the shard whether the object exists, in the name of the user `route.caller`. */
export async function objectExistsForUser(
  route: KeyspaceCallRoute,
  shardId: ShardId,
  object: ShardOperationSignatures["exists"][0],
  signal: AbortSignal | undefined,
): Promise<boolean> {
  try {
    const { value } = await route.call(
      { ...encodeShardOperationCall(shardId, "exists", object), caller: route.caller },
      signal,
    );
    return decodeValue(value) === true;
  } catch (error) {
    // A DL_ERR_INVALID_ARGUMENT without a `reason` means that the host lacks the `exists` operation. Other causes are
    // ruled out: the key and the caller are already checked, and the error for an unknown object type has a `reason`.
    if (!isOpError(error) || error.code !== "DL_ERR_INVALID_ARGUMENT" || error.reason !== undefined) throw error;
    throw new OpError("DL_ERR_VERSION", "caller of exists needs hosts of version 0.5 or later", { cause: error });
  }
}

type List = (range: Pick<ObjectListing, "after" | "limit">) => Promise<readonly string[]>;

/**
 * The page size for listing keys. It is small, because few keys lie between `before(key)` and `key`, and usually none.
 */
const PAGE_KEYS = 8;
const HIGHEST = "\uffff";

/** True if the object with this key exists. It finds that out by listing keys, starting just before `key`. */
export async function objectExistsByListingKeys(key: string, list: List): Promise<boolean> {
  for (let after = before(key); ; ) {
    const keys = await list({ limit: PAGE_KEYS, ...(after === "" ? {} : { after }) });
    const reached = keys.find((listed) => listed >= key);
    if (reached !== undefined || keys.length < PAGE_KEYS) return reached === key;
    after = keys.at(-1) ?? "";
  }
}

/**
 * Returns a well-formed string that sorts just before `key` in UTF-16 code unit order. The result "" means that the
 * listing starts at the first key.
 */
function before(key: string): string {
  const characters = [...key];
  const last = characters.pop()?.codePointAt(0) ?? 0;
  const rest = characters.join("");
  if (last === 0) return rest;
  // Surrogate pairs sort between U+D7FF and U+E000.
  const previous = last === 0x10000 ? 0xd7ff : last === 0xe000 ? 0x10ffff : last - 1;
  return rest + String.fromCodePoint(previous) + HIGHEST;
}
