/** Turns the options of a collection's `list` into a range of encoded keys. */
import { invalidArgument } from "../../../shared/input/arguments.js";
import { ANY, BOOLEAN, narrowing, OptionTable, STRING } from "../../../shared/input/option-table.js";
import type { ListOptions } from "../../../shared/objects/collection.js";
import { isNumberAsString } from "../../../shared/objects/find-types.js";
import {
  decodeRowKey,
  encodeRowKey,
  intersectRanges,
  type KeyRange,
  rangeWithPrefix,
  successorKey,
} from "../../../shared/objects/order.js";
import type { RowsDraft } from "./rows-draft.js";

const OPTIONS = new OptionTable<ListOptions>({
  limit: ANY,
  after: ANY,
  before: ANY,
  prefix: narrowing(STRING),
  reverse: BOOLEAN,
});
const BOUNDS = ["after", "before", "prefix"] as const;

/** Returns the keys that `options` select in the collection `name`. Throws DL_ERR_INVALID_ARGUMENT. */
export function listRangeOf(rows: RowsDraft, name: string, options: ListOptions, what: string): KeyRange {
  OPTIONS.check(what, options);
  const { after, before, prefix, reverse = false } = options;
  const range = {
    from: after === undefined ? undefined : successorKey(encodeRowKey(after, `after of ${what}`)),
    to: before === undefined ? undefined : encodeRowKey(before, `before of ${what}`),
    reverse,
  };
  for (const bound of BOUNDS) {
    if (!isNumberAsString(options[bound]) || !hasOnlyNumberKeys(rows, name)) continue;
    // Numbers sort before all strings, so such a bound would select every row, or none.
    throw invalidArgument(`${bound} of ${what} is a string, but the keys are numbers: convert it with Number()`);
  }
  const numeric = typeof after === "number" ? "after" : typeof before === "number" ? "before" : undefined;
  // A range from a number to a string, such as { after: 0, before: "" }, is meant for a collection that mixes types.
  if (numeric !== undefined && typeof before !== "string" && hasOnlyStringKeys(rows, name)) {
    throw invalidArgument(`${numeric} of ${what} is a number, but the keys are strings: pass a key, or undefined`);
  }
  if (prefix === undefined) return range;
  return intersectRanges(range, rangeWithPrefix(encodeRowKey(prefix, `prefix of ${what}`)));
}

/** False for a collection that has had appended rows, because a cursor into them stays valid after they are deleted. */
function hasOnlyStringKeys(rows: RowsDraft, name: string): boolean {
  if (rows.head(name).last > 0) return false;
  const [least] = rows.keys(name, {}, 1);
  return least !== undefined && typeof decodeRowKey(least) === "string";
}

function hasOnlyNumberKeys(rows: RowsDraft, name: string): boolean {
  const [greatest] = rows.keys(name, { reverse: true }, 1);
  return greatest !== undefined && typeof decodeRowKey(greatest) === "number";
}
