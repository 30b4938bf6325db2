/**
 * Finds strings that only spell a number, a boolean or a date, such as "12". Databases and spreadsheets export such
 * strings, and a command that adds 1 to "12" gets "121".
 */
import { isPlain } from "./value.js";

/** A field whose string spells a value of the kind that the field should have. */
export interface SpelledValue {
  /** The field's name, such as "limits.daily". */
  readonly path: string;
  /** The kind, such as "a number". */
  readonly expected: string;
}

const NUMBER = /^\s*[-+]?(\d[\d.,]*|\.\d+)(e[-+]?\d+)?\s*$/i;
const BOOLEAN = /^(true|false|t|f|0|1)$/i;
const DATE = /^\d{4}-\d\d-\d\d($|[T ]\d\d:)/;
/** Longer strings are not examined. */
const CHARS_MAX = 64;

/** True if a field of this value, or of the plain objects in it, has a string that `findSpelledValue` could report. */
export function hasSpelledValue(value: unknown): boolean {
  if (typeof value !== "string") return isPlain(value) && Object.values(value).some(hasSpelledValue);
  return value.length <= CHARS_MAX && (NUMBER.test(value) || BOOLEAN.test(value) || DATE.test(value));
}

/** Returns the first field of `value` whose string spells the kind of value that all `models` have in that field. */
export function findSpelledValue(value: unknown, models: readonly unknown[], path = ""): SpelledValue | undefined {
  if (typeof value === "string") {
    const [expected, ...others] = value.length <= CHARS_MAX ? models.map((model) => spelledKindOf(value, model)) : [];
    return expected !== undefined && others.every((other) => other === expected) ? { path, expected } : undefined;
  }
  if (!isPlain(value) || !models.every(isPlain)) return undefined;
  for (const name of Object.keys(models[0] ?? {})) {
    const field = value[name];
    if (typeof field !== "string" && typeof field !== "object") continue;
    const found = findSpelledValue(
      field,
      models.map((model) => model[name]),
      path === "" ? name : `${path}.${name}`,
    );
    if (found !== undefined) return found;
  }
  return undefined;
}

/** True for an array or a plain object, which JSON may have in the place of a Set or a Map. */
export function isPlainContainer(value: unknown): boolean {
  return Array.isArray(value) || isPlain(value);
}

function spelledKindOf(text: string, model: unknown): string | undefined {
  if (typeof model === "number" || typeof model === "bigint")
    return NUMBER.test(text) ? `a ${typeof model}` : undefined;
  if (typeof model === "boolean") return BOOLEAN.test(text) ? "a boolean" : undefined;
  return model instanceof Date && DATE.test(text) ? "a Date" : undefined;
}
