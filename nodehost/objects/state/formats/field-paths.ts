/**
 * Names the fields of a state at any depth of plain objects. A top-level field has its key as its name. From feature
 * level 12 on, a nested field has the JSON text of its path, such as `["limits","daily"]`. These names are stored.
 */
import { isPlain, type PlainObject } from "../../../../shared/objects/value.js";

/**
 * A list of deleted fields has this item if it covers nested fields too. A list without it is from code that knew only
 * top-level fields, and says nothing about the others.
 */
export const COVERS_NESTED = "[]";

/** Returns the names of all fields, each before the fields that it contains. */
export function fieldsOf(state: unknown, parent: readonly string[] = []): string[] {
  if (!isPlain(state)) return [];
  return Object.keys(state).flatMap((key) => {
    if (!key.isWellFormed()) return [];
    const path = [...parent, key];
    return [parent.length === 0 ? key : JSON.stringify(path), ...fieldsOf(state[key], path)];
  });
}

/** The parsed names. They are asked for with every call of an object that may lack a field. */
const PATHS = new Map<string, readonly string[]>();
const PATHS_MAX = 10_000;

export function pathOf(field: string): readonly string[] {
  if (!field.startsWith('["')) return [field];
  if (PATHS.size >= PATHS_MAX) PATHS.clear();
  return PATHS.getOrInsertComputed(field, () => {
    try {
      const path: unknown[] = JSON.parse(field);
      return path.length > 1 ? path.map(String) : [field];
    } catch {
      return [field];
    }
  });
}

export function isNested(field: string): boolean {
  return pathOf(field).length > 1;
}

/** The field's own key in the object that contains it. */
export function keyOf(field: string): string {
  return field.startsWith('["') ? (pathOf(field).at(-1) ?? field) : field;
}

/** The name as people write it, such as `limits.daily`. */
export function dottedNameOf(field: string): string {
  return pathOf(field).join(".");
}

/** Returns the object that has the field or could take it, or undefined if the state has no plain object there. */
export function parentIn(state: PlainObject, field: string): PlainObject | undefined {
  if (!field.startsWith('["')) return state;
  const path = pathOf(field);
  let parent = state;
  for (let at = 0; at < path.length - 1; at++) {
    const key = path[at] ?? "";
    const next = Object.hasOwn(parent, key) ? parent[key] : undefined;
    if (!isPlain(next)) return undefined;
    parent = next;
  }
  return parent;
}

export function hasField(state: PlainObject, field: string): boolean {
  const parent = parentIn(state, field);
  return parent !== undefined && Object.hasOwn(parent, keyOf(field));
}

/** True if the field is missing from an object that exists. A state whose `limits` is null does not lack `limits.daily`. */
export function lacksField(state: PlainObject, field: string): boolean {
  const parent = parentIn(state, field);
  return parent !== undefined && !Object.hasOwn(parent, keyOf(field));
}

export function valueOfField(state: PlainObject, field: string): unknown {
  return hasField(state, field) ? parentIn(state, field)?.[keyOf(field)] : undefined;
}
