/**
 * Finds conditions of `find` that have another type than the values of the index. Values are sorted by their type first,
 * so such a condition would select every object, or none. A number that comes from a URL as a string is the usual cause.
 */
import { decodeIndexValue, encodeIndexValue, type IndexValue, type KeyRange, rangeWithPrefix } from "./order.js";

/** A condition that seems to have the wrong type. */
export interface MistypedCondition {
  readonly text: string;
  /** An index may mix types. The condition is valid after all if the index has an entry in this range. */
  readonly unless: KeyRange | undefined;
}

/** True for a string such as "42" or "-1.5". */
export function isNumberAsString(value: unknown): boolean {
  return typeof value === "string" && value.trim() !== "" && Number.isFinite(Number(value));
}

/** Yields the conditions that fit none of `places`, which are a sample of the entries of the index. */
export function* findMistypedConditions(
  conditions: Readonly<Record<string, unknown>>,
  places: readonly string[],
): Iterable<MistypedCondition> {
  const values = places.map((place) => decodeIndexValue(place).value);
  const [example] = values;
  if (example === undefined) return;
  for (const [name, given] of Object.entries(conditions)) {
    if (given === undefined) continue;
    const encoded = encodeIndexValue(given, name);
    const { value: condition } = decodeIndexValue(encoded);
    const isBound = name !== "equals" && name !== "prefix";
    if (!values.every((value) => isMistyped(condition, value, isBound))) continue;
    const isFirstItem = !isBound && typeof example === "object" && typeof condition !== "object";
    const remedy = isFirstItem ? "to match the first items, use prefix with an array" : "give it the same types";
    yield {
      text: `${name} is ${shapeOf(condition)}, but the index has values such as ${shapeOf(example)}: ${remedy}`,
      // The first character of an encoded value is its type.
      unless: typeof condition === typeof example ? undefined : rangeWithPrefix(encoded.slice(0, 1)),
    };
  }
}

/**
 * A search for a word among numbers is not mistyped, and finds nothing: an index may have a word such as "none" for some
 * objects, and no such object at the moment.
 */
function isMistyped(condition: IndexValue, value: IndexValue, isBound: boolean): boolean {
  if (typeof condition === "object" && typeof value === "object") {
    return condition.some((item, at) => at < value.length && isMistyped(item, value[at] ?? item, false));
  }
  if (typeof condition === typeof value) return false;
  if (isBound || typeof condition === "object" || typeof value === "object") return true;
  return isNumberAsString(condition) || isNumberAsString(value);
}

function shapeOf(value: IndexValue): string {
  return typeof value === "object" ? `[${value.map((item) => typeof item).join(", ")}]` : `a ${typeof value}`;
}
