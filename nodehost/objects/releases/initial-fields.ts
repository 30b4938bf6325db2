/** Finds out which fields a type's `initial` has, and which of them it makes up, such as ids and times. */

import { isDeepStrictEqual } from "node:util";
import { crc32 } from "node:zlib";
import { copyStateAsStored, initialStateAtLoadOf, type ObjectDefinition } from "../../../shared/objects/define.js";
import {
  EXACT_ENCODING,
  encodeWith,
  isPlain,
  type PlainObject,
  type PlainObjectOrArray,
  ValueReader,
  ValueTag,
} from "../../../shared/objects/value.js";
import { fieldsOf, hasField, isNested, pathOf, valueOfField } from "../state/formats/field-paths.js";
import { shallowCopy } from "../state/values/layered.js";
import { awaitNextMillisecond, SAMPLES, SourceObserver } from "./made-up.js";

/** Each sample turns the clock back by a further 400 days, 1 hour, 1 minute, 1 second and 1 ms, which changes every unit. */
const SHIFT_MS = 400 * 86_400_000 + 3_661_001;

const CACHE = new WeakMap<ObjectDefinition, InitialFields>();

/** Runs `initial`, and returns a copy that the application does not share. */
export function initialStateOf({ name, initial }: ObjectDefinition): PlainObjectOrArray {
  // `strict` rejects a state with parts that encoding would lose, such as a getter. It is off for the initial state,
  // because initial-loss.ts checks for such parts.
  return copyStateAsStored(initial(), `${name}: the initial state`, { strict: false });
}

/** The fields of one definition's `initial` (state/formats/field-paths.ts). A state that is an array has none. */
export class InitialFields {
  /** A key that differs from call to call, such as today's date, is no field. */
  readonly names: readonly string[];
  /** The result of `initial` when the module was loaded. */
  readonly defaults: PlainObject;
  /** The fields whose values are made up, and the fields that contain them. */
  readonly madeUp: ReadonlySet<string>;
  /** True if any part of the initial state is made up. */
  readonly isMadeUp: boolean;
  readonly #nameSet: ReadonlySet<string>;
  readonly #definition: ObjectDefinition;

  static of(definition: ObjectDefinition): InitialFields {
    return CACHE.getOrInsertComputed(definition, () => new InitialFields(definition));
  }

  private constructor(definition: ObjectDefinition) {
    const state = initialStateAtLoadOf(definition);
    const defaults = Array.isArray(state) ? {} : state;
    const madeUp = new Set<string>();
    let names = fieldsOf(state);
    let isMadeUp = false;
    for (const sample of samplesOf(definition)) {
      if (isDeepStrictEqual(sample, state)) continue;
      isMadeUp = true;
      if (isPlain(sample)) names = names.filter((name) => hasField(sample, name));
      for (const name of names)
        if (!isPlain(sample) || !isDeepStrictEqual(valueOfField(sample, name), valueOfField(defaults, name)))
          madeUp.add(name);
    }
    this.#definition = definition;
    this.#nameSet = new Set(names);
    this.names = names;
    this.defaults = defaults;
    this.madeUp = madeUp;
    this.isMadeUp = isMadeUp;
  }

  /** Returns a copy of the state that has these fields from a new run of `initial`. It shares all other parts. */
  fill(state: PlainObject, missing: readonly string[]): PlainObject {
    const values = Object(initialStateOf(this.#definition));
    const withValue = (parent: PlainObject, [key = "", ...rest]: readonly string[], value: unknown): PlainObject => {
      const copy = shallowCopy(parent);
      copy[key] = rest.length === 0 ? value : withValue(Object(parent[key]), rest, value);
      return copy;
    };
    return missing
      .filter((name) => hasField(values, name))
      .reduce((filled, name) => withValue(filled, pathOf(name), valueOfField(values, name)), state);
  }

  /**
   * True if the encoded state certainly has all fields, or is an array. It decodes no value, because imports call it,
   * so it is false for a type with nested fields.
   */
  areAllIn(state: Uint8Array): boolean {
    const r = new ValueReader(state);
    if (r.u8() === ValueTag.Array) return true;
    let missing = this.names.length;
    for (let left = r.count(); left > 0 && missing > 0; left--) {
      if (this.#nameSet.has(r.key())) missing -= 1;
      r.skipValue();
    }
    return missing === 0;
  }

  /** Encodes those of these fields whose values are constant. Returns undefined if there are none. */
  encodeDefaults(names: readonly string[]): Uint8Array | undefined {
    const constant = names.filter((name) => !this.madeUp.has(name));
    if (constant.length === 0) return undefined;
    const entries = constant.map((name) => [name, valueOfField(this.defaults, name)]);
    return encodeWith(Object.fromEntries(entries), "the initial state", EXACT_ENCODING);
  }

  /** A checksum of the fields and their constant values, which decide what is filled into a stored state. */
  checksum(): number {
    const fields = this.names
      .filter((name) => !isNested(name) || this.madeUp.has(pathOf(name)[0] ?? ""))
      .toSorted()
      .map((name) => (this.madeUp.has(name) ? [name] : [name, valueOfField(this.defaults, name)]));
    return crc32(encodeWith(fields, "the initial state", EXACT_ENCODING));
  }
}

/** Yields results of `initial` under other clocks. A run that throws yields undefined, which casts doubt on every field. */
function* samplesOf(definition: ObjectDefinition): Iterable<PlainObjectOrArray | undefined> {
  const sources = new SourceObserver();
  awaitNextMillisecond();
  for (let at = 0; at < SAMPLES; at++) {
    try {
      yield sources.runWithIntl(() => initialStateOf(definition), at * SHIFT_MS).value;
    } catch {
      yield undefined;
    }
  }
}
