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
import type { RowsDraft } from "../drafts/rows-draft.js";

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
  if (reverse) checkReverseBounds(options, what);
  for (const bound of BOUNDS) {
    // Numbers sort before all strings, so such a bound would select every row, or none.
    if (isNumberAsString(options[bound]) && hasOnlyNumberKeys(rows, name))
      throw invalidArgument(`${bound} of ${what} is a string, but the keys are numbers: convert it with Number()`);
  }
  // A prefix asks for string keys, and `before: ""` for numbers, so both are meant for a collection that mixes types.
  const word = typeof after === "string" ? "after" : typeof before === "string" && before !== "" ? "before" : undefined;
  if (word !== undefined && prefix === undefined && hasOnlyNumberKeys(rows, name)) {
    const remedy = 'pass a key or undefined, or add prefix: "" to list only string keys';
    throw invalidArgument(`${word} of ${what} is a string, but the keys are numbers: ${remedy}`);
  }
  const numeric = typeof after === "number" ? "after" : typeof before === "number" ? "before" : undefined;
  // A range from a number to a string, such as { after: 0, before: "" }, is meant for a collection that mixes types.
  if (numeric !== undefined && typeof before !== "string" && hasOnlyStringKeys(rows, name)) {
    throw invalidArgument(`${numeric} of ${what} is a number, but the keys are strings: pass a key, or undefined`);
  }
  if (prefix === undefined) return range;
  return intersectRanges(range, rangeWithPrefix(encodeRowKey(prefix, `prefix of ${what}`)));
}

/** Refuses bounds that follow the direction of a reverse list, as the `after` of `find` does. */
function checkReverseBounds(options: ListOptions, what: string): void {
  const { after, before } = options;
  if (after === undefined) return;
  if (!Object.hasOwn(options, "before")) {
    const remedy = "give the last key as before for the next page, or add before: undefined if after is meant";
    throw invalidArgument(`after of ${what} selects greater keys, even with reverse: ${remedy}`);
  }
  if (before !== undefined && typeof after === typeof before && after > before)
    throw invalidArgument(`after of ${what} is greater than before: after is the lower bound, even with reverse`);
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
