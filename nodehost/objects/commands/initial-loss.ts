/** Finds a part of a type's initial state that storing would lose, such as a getter. */
import { errorDetailOf, isOpError } from "../../../shared/errors.js";
import { copyStateAsStored, type ObjectDefinition } from "../../../shared/objects/define.js";

/**
 * Returns the error text for such a part, or undefined if there is none. All methods of the type must then fail, also
 * for existing objects: their states hold the getter's first value, which no command updates. `defineObject` does not
 * throw instead, because that would stop the host with all its other types.
 */
export function findInitialLoss({ name, initial }: ObjectDefinition): string | undefined {
  let state: unknown;
  try {
    state = initial();
    copyStateAsStored(state, `${name}: the initial state`, { strict: true });
    return undefined;
  } catch (error) {
    // An exception of `initial` itself is reported by the calls that need the initial state.
    return state !== undefined && isOpError(error) ? errorDetailOf(error) : undefined;
  }
}
