/**
 * Keeps made-up values, such as an id from `migrate`, from reaching a reader before they are stored. A read is one
 * synchronous step. It runs inside `guard`, and gets its states from `stateOf`. If it has met a made-up value, its result
 * is discarded, and commands/made-up-store.ts stores the objects and repeats the read.
 *
 * Nothing is thrown while the read runs, so the application cannot catch it, and one attempt finds all objects of a page.
 */
import { assert } from "../../../shared/assert.js";
import { OpError } from "../../../shared/errors.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import type { RowKey } from "../../../shared/objects/order.js";
import type { PlainObjectOrArray } from "../../../shared/objects/value.js";
import type { ObjectName } from "../state/expiry.js";
import type { ShardShapes } from "../state/formats/shapes.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { VisibleStates } from "./visible-states.js";

/** An object's state that has a made-up value, or one of its rows that has. `bytes` is the size of the migrated row. */
export interface UnstoredValue extends ObjectName {
  readonly row?: { readonly collection: string; readonly key: RowKey; readonly bytes: number };
}

/** Ends a read that has met made-up values. */
export class UnstoredValuesError extends OpError {
  readonly values: readonly UnstoredValue[];

  constructor(values: readonly UnstoredValue[]) {
    super("DL_ERR_SHARD_NOT_READY", unstoredReason(values));
    this.values = values;
  }
}

export function unstoredReason([first]: readonly ObjectName[]): string {
  return `initial or migrate makes up a value of ${first?.type} ${JSON.stringify(first?.key)}, which must be stored before it is read`;
}

/** Collects the made-up values that the current read has met. */
export class UnstoredValues {
  readonly #met: UnstoredValue[] = [];
  #depth = 0;

  /** Returns the state that a reader sees. Throws what `initial` or `migrate` throws. */
  stateOf(stored: StoredObject | undefined, definition: ObjectDefinition, shapes: ShardShapes): PlainObjectOrArray {
    const states = VisibleStates.of(definition, shapes);
    const state = states.show(stored);
    if (stored !== undefined && state !== stored.state && states.isMadeUp(state))
      this.add({ type: stored.type, key: stored.key });
    return state;
  }

  add(value: UnstoredValue): void {
    assert(this.#depth > 0, "a read that may meet a made-up value runs inside guard or collect");
    this.#met.push(value);
  }

  /** Returns the result of `read`, or throws UnstoredValuesError, even in the place of another exception. */
  guard<T>(read: () => T): T {
    const from = this.#met.length;
    this.#depth += 1;
    try {
      const result = read();
      if (this.#met.length === from) return result;
    } catch (error) {
      if (this.#met.length === from) throw error;
    } finally {
      this.#depth -= 1;
    }
    throw new UnstoredValuesError(this.#met.splice(from));
  }

  /** Returns the result of `read`, which must reach no caller if `isMadeUp` is true. */
  collect<T>(read: () => T): { readonly value: T; readonly isMadeUp: boolean } {
    const from = this.#met.length;
    this.#depth += 1;
    try {
      return { value: read(), isMadeUp: this.#met.length > from };
    } finally {
      this.#depth -= 1;
      this.#met.length = from;
    }
  }
}
