/**
 * A definition may give an index as a plain function, or as `{ version, value }`. `defineObject` turns
 * `{ version, value }` into a function that has the properties `version` and `value`, so that every index of a
 * definition can be called.
 */
import { invalidArgument } from "../input/arguments.js";
import { ANY, OptionTable } from "../input/option-table.js";
import { isObject } from "../kinds.js";
import { describeWithoutContent, type IndexInput } from "./order.js";

const PARTS = new OptionTable({ version: ANY, value: ANY }, { selects: true });

type IndexFunction<State = never> = (state: State) => IndexInput | undefined;

/** Indexes by name, as `defineObject` takes them. */
export type IndexDefinitions<State> = Readonly<
  Record<string, IndexFunction<State> | { readonly version: number; readonly value: IndexFunction<State> }>
>;

/**
 * Validates an index, which is either a function or `{ version, value }`, and returns it as a function. Throws
 * DL_ERR_INVALID_ARGUMENT, and `checkFunction` is expected to throw the same code.
 */
export function parseIndexDefinition(
  what: string,
  given: unknown,
  checkFunction: (what: string, run: unknown) => void,
): IndexFunction {
  if (!isObject(given)) {
    checkFunction(what, given);
    return given as IndexFunction;
  }
  PARTS.require(what, given);
  const { version, value } = Object(given);
  if (!Number.isSafeInteger(version) || Number(version) < 1) {
    throw invalidArgument(`${what}.version is ${describeWithoutContent(version)}, expected a whole number from 1`);
  }
  checkFunction(`${what}.value`, value);
  // Wrap the application's function instead of adding properties to it, because several indexes may share it.
  return Object.freeze(Object.assign((state: never) => (value as IndexFunction)(state), { version, value }));
}

/** Returns the index's own version (0 if it has none), and the function that the application wrote. */
export function unwrapIndexDefinition(index: IndexFunction): {
  readonly version: number;
  readonly value: IndexFunction;
} {
  const { version, value } = Object(index);
  return typeof version === "number" && typeof value === "function" ? { version, value } : { version: 0, value: index };
}
