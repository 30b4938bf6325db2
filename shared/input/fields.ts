/** Reads the fields of a value whose shape is unknown, such as parsed JSON. The caller must validate each field. */
import { isObject } from "../kinds.js";

export type Fields = Readonly<Record<string, unknown>>;

/** Returns the own fields of an object. Any other value has no fields. */
export function fieldsOf(value: unknown): Fields {
  return isObject(value) ? { ...value } : {};
}

/** Returns the fields of a JSON object. A string that is not valid JSON has no fields. */
export function parseFields(json: string): Fields {
  try {
    return fieldsOf(JSON.parse(json));
  } catch {
    return {};
  }
}
