/**
 * Compares the kinds of a state's fields with those of another state, for imports. Databases and spreadsheets export
 * strings such as "12" and "n/a", and a command that adds 1 to them gets "121" and "n/a1".
 */
import { isBytes } from "../kinds.js";
import { isDate, isMap, isPlain, isSet } from "./value-kinds.js";

/** A field whose value has another kind than expected. */
export interface WrongKind {
  /** The names that lead to the field. Empty for the state itself. */
  readonly path: readonly string[];
  readonly found: string;
  readonly expected: string;
}

/** Names the kind of a value, such as "a number". Null and undefined have none, because any field may be empty. */
export function kindOf(value: unknown): string | undefined {
  if (value === undefined || value === null) return undefined;
  if (typeof value !== "object") return `a ${typeof value}`;
  if (Array.isArray(value)) return "an array";
  if (isPlain(value)) return "an object";
  return isMap(value)
    ? "a Map"
    : isSet(value)
      ? "a Set"
      : isDate(value)
        ? "a Date"
        : isBytes(value)
          ? "bytes"
          : undefined;
}

/** Returns the first field of `value`, at any depth of plain objects, that lacks the kind which all `models` have there. */
export function findWrongKind(value: unknown, models: readonly unknown[]): WrongKind | undefined {
  const [found, expected] = [kindOf(value), kindOf(models[0])];
  if (found === undefined || expected === undefined || models.some((model) => kindOf(model) !== expected))
    return undefined;
  if (found !== expected) return { path: [], found, expected };
  if (!isPlain(value) || !models.every(isPlain)) return undefined;
  for (const name of Object.keys(models[0] ?? {})) {
    const wrong =
      Object.hasOwn(value, name) &&
      findWrongKind(
        value[name],
        models.map((model) => model[name]),
      );
    if (wrong) return { ...wrong, path: [name, ...wrong.path] };
  }
  return undefined;
}
