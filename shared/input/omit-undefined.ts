/** Passes on options and flags that may be absent. */

/** Returns a copy of `options` without the properties that are undefined, so that a spread keeps the defaults. */
export function omitUndefined<T extends object>(options: T): { [Name in keyof T]?: Exclude<T[Name], undefined> } {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) as never;
}
