/**
 * `exists`: a listing of keys that begins just before the one in question. So hosts of every version answer it, and it
 * cannot differ from `keys` in its rights, or about an object that has expired.
 */
import type { ObjectListing } from "../../objects/port.js";

type List = (range: Pick<ObjectListing, "after" | "limit">) => Promise<readonly string[]>;

/** Few keys lie between `before(key)` and `key`, and usually none. */
const PAGE_KEYS = 8;
const HIGHEST = "\uffff";

export async function isListed(key: string, list: List): Promise<boolean> {
  for (let after = before(key); ; ) {
    const keys = await list({ limit: PAGE_KEYS, ...(after === "" ? {} : { after }) });
    const reached = keys.find((listed) => listed >= key);
    if (reached !== undefined || keys.length < PAGE_KEYS) return reached === key;
    after = keys.at(-1) ?? "";
  }
}

/** A well-formed text that sorts just before the key, in the order of UTF-16 units; "" for the beginning. */
function before(key: string): string {
  const characters = [...key];
  const last = characters.pop()?.codePointAt(0) ?? 0;
  const rest = characters.join("");
  if (last === 0) return rest;
  // The characters of two units sort between U+D7FF and U+E000.
  const previous = last === 0x10000 ? 0xd7ff : last === 0xe000 ? 0x10ffff : last - 1;
  return rest + String.fromCodePoint(previous) + HIGHEST;
}
