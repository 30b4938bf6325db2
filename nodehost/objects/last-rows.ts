/** Finds where a `follow` with the option `last` begins. */
import { LAST_ROWS_MAX } from "../../shared/objects/cursor.js";
import { decodeRowKey, encodeRowKey } from "../../shared/objects/order.js";
import type { ShardData } from "./state/shard-data.js";

/**
 * The key after which a collection has `count` rows that `follow` delivers. It passes over a bounded number of keys with
 * a fraction, so a collection that has more of these at its end gives fewer rows.
 */
export function keyBeforeLast(
  data: Pick<ShardData, "rowKeys">,
  { id, last }: { id: number; last: number },
  count: number,
): number {
  const range = { from: encodeRowKey(1, "first"), to: encodeRowKey(last + 1, "last"), reverse: true };
  const integers = (keys: readonly string[]) => keys.map(decodeRowKey).filter(Number.isInteger);
  const read = count === 0 ? [] : data.rowKeys(id, range, count);
  let keys = integers(read);
  if (keys.length < read.length) keys = integers(data.rowKeys(id, range, count + LAST_ROWS_MAX)).slice(0, count);
  return Number(keys.at(-1) ?? last + 1) - 1;
}
