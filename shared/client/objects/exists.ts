/**
 * Implements `exists`. Without the option `caller`, the client lists keys starting just before the wanted key, so
 * `exists` needs exactly the same permissions as `keys`. With `caller`, the client sends a dedicated request, and the
 * host calls `authorize` for that user and that single object.
 */
import { encodeShardOperationCall, type ShardOperationSignatures } from "../../objects/operations.js";
import type { ObjectListing } from "../../objects/port.js";
import { decodeValue } from "../../objects/value.js";
import type { ShardId } from "../../types/ids.js";
import type { KeyspaceCallRoute } from "./data-calls.js";

/** Asks the shard whether the object exists, in the name of the user `route.caller`. */
export async function objectExistsForUser(
  route: KeyspaceCallRoute,
  shardId: ShardId,
  object: ShardOperationSignatures["exists"][0],
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const call = { ...encodeShardOperationCall(shardId, "exists", object), caller: route.caller };
  return decodeValue((await route.call(call, signal)).value) === true;
}

type List = (range: Pick<ObjectListing, "after" | "limit">) => Promise<readonly string[]>;

/**
 * The page size for listing keys. It is small, because few keys lie between `before(key)` and `key`, and usually none.
 */
const PAGE_KEYS = 8;
const HIGHEST = "\uffff";

/** True if the object with this key exists. It finds that out by listing keys, starting just before `key`. */
export async function objectExistsByListingKeys(key: string, list: List): Promise<boolean> {
  for (let after = before(key); ;) {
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
