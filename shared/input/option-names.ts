/** Finds unknown fields in an options object. Such fields would be ignored. */
import { closestSpelling } from "./nearest.js";

/** An object that has every option name of a type as a key. The compiler checks that no name is missing. */
export type OptionNames<Options> = Readonly<Record<keyof Options, true>>;

/** An unknown field in an options object, such as a misspelled option. */
export interface UnknownOption {
  readonly name: string;
  /** The most similar option, if there is one. */
  readonly meant: string | undefined;
}

/**
 * Returns the fields of `options` that are not in `names`. A field with the value undefined counts as absent. `prefix`
 * is prepended to all names in the result.
 */
export function findUnknownOptions(
  prefix: string,
  options: unknown,
  names: Readonly<Record<string, true>>,
): UnknownOption[] {
  if (typeof options !== "object" || options === null) return [];
  return Object.keys(options)
    .filter((name) => !Object.hasOwn(names, name) && Reflect.get(options, name) !== undefined)
    .map((name) => {
      const meant = closestSpelling(name, Object.keys(names));
      return { name: `${prefix}${name}`, meant: meant === undefined ? undefined : `${prefix}${meant}` };
    });
}

/** The warning for an unknown option. It omits the value, which may be a secret. */
export function ignoredOptionWarning(caller: string, { name, meant }: UnknownOption): string {
  const hint = meant === undefined ? "" : `; did you mean ${meant}?`;
  return `${caller} ignores ${JSON.stringify(name)}, which is not an option${hint}`;
}
