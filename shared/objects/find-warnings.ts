/** Warnings for conditions of `find` that are valid (they have passed the checks in find.ts) but probably mistakes. */
import { decodeIndexValue, encodeIndexValue, type IndexValue } from "./order.js";
import type { PlainObject } from "./value.js";

const SELECTING = ["equals", "prefix", "from", "to"];

/** Yields the warnings that follow from the conditions alone, without looking at the index. */
export function* findConditionWarnings(conditions: PlainObject): Iterable<string> {
  const { from, to } = conditions;
  const selectsAll = SELECTING.every((name) => conditions[name] === undefined);
  for (const name of SELECTING) {
    // An undefined `from` or `to` is a normal open range, as long as some other condition is set.
    const matters = selectsAll || name === "equals" || name === "prefix";
    if (!matters || !Object.hasOwn(conditions, name) || conditions[name] !== undefined) continue;
    const effect = selectsAll ? "every object is found" : "it filters nothing";
    yield `${name} is undefined, so ${effect}: check the value, or leave ${name} out`;
  }
  if (from !== undefined && to !== undefined && encodeIndexValue(from, "from") > encodeIndexValue(to, "to")) {
    yield "from is greater than to, so nothing is found: from is the lowest value, even with reverse";
  }
}

/**
 * Yields a warning for each condition whose type matches none of the values in `places`. `places` is a sample of
 * encoded index entries. One matching value is enough to prevent the warning, because an index may contain values of
 * different types.
 */
export function* findConditionTypeWarnings(conditions: PlainObject, places: readonly string[]): Iterable<string> {
  const values = places.map((place) => decodeIndexValue(place).value);
  const [example] = values;
  if (example === undefined) return;
  const given: PlainObject = { ...conditions, after: Object(conditions["after"]).value };
  for (const name of [...SELECTING, "after"]) {
    if (given[name] === undefined) continue;
    const { value: condition } = decodeIndexValue(encodeIndexValue(given[name], name));
    if (values.some((value) => fits(condition, value, name === "equals"))) continue;
    const isBeginning = name === "equals" && fits([condition].flat(), example, false);
    const remedy = isBeginning ? "to match the first items, use prefix with an array" : "give it the same types";
    const what = name === "after" ? "after.value" : name;
    yield `${what} is ${shapeOf(condition)}, but the index has values such as ${shapeOf(example)}: ${remedy}`;
  }
}

function fits(condition: IndexValue, value: IndexValue, isWhole: boolean): boolean {
  if (typeof condition !== "object" || typeof value !== "object") return typeof condition === typeof value;
  if (isWhole && condition.length !== value.length) return false;
  return condition.every((item, at) => at >= value.length || typeof item === typeof value[at]);
}

function shapeOf(value: IndexValue): string {
  return typeof value === "object" ? `[${value.map((item) => typeof item).join(", ")}]` : `a ${typeof value}`;
}
