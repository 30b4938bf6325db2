/** Finds out which top-level fields a type's `initial` has, and which of them get another value in each call. */

import { isDeepStrictEqual } from "node:util";
import { crc32 } from "node:zlib";
import { copyStateAsStored, initialStateAtLoadOf, type ObjectDefinition } from "../../../shared/objects/define.js";
import {
  EXACT_ENCODING,
  encodeWith,
  type PlainObject,
  type PlainObjectOrArray,
  ValueReader,
  ValueTag,
} from "../../../shared/objects/value.js";
import { isRepeatable } from "./repeatable.js";

/** A field that picks one of two values at random passes as constant once in 2^32 processes. */
const SAMPLES = 32;

/** Source text that reads the clock. */
const READS_CLOCK = /\bDate\s*\.\s*now\b|\bnew\s+Date\b(?!\s*\(\s*[^\s)])|\bTemporal\s*\.\s*Now\b/;

const CACHE = new WeakMap<ObjectDefinition, InitialFields>();

/** Runs `initial`, and returns a copy that the application does not share. */
export function initialStateOf({ name, initial }: ObjectDefinition): PlainObjectOrArray {
  // `strict` rejects a state with parts that encoding would lose, such as a getter. It is off for the initial state,
  // because initial-loss.ts checks for such parts.
  return copyStateAsStored(initial(), `${name}: the initial state`, { strict: false });
}

/** The top-level fields of one definition's `initial`. A state that is an array has none. */
export class InitialFields {
  readonly names: readonly string[];
  readonly #nameSet: ReadonlySet<string>;
  readonly #definition: ObjectDefinition;
  /** The result of `initial` when the module was loaded. A time differs from it, even if two later calls agree. */
  readonly defaults: PlainObject;
  readonly #varying = new Set<string>();
  #isSampled = false;

  static of(definition: ObjectDefinition): InitialFields {
    let fields = CACHE.get(definition);
    if (fields === undefined) {
      fields = new InitialFields(definition);
      CACHE.set(definition, fields);
    }
    return fields;
  }

  private constructor(definition: ObjectDefinition) {
    this.#definition = definition;
    const { state, fields } = initialStateAtLoadOf(definition);
    this.defaults = Array.isArray(state) ? {} : state;
    this.names = fields;
    this.#nameSet = new Set(fields);
    // A coarse time, such as today's date, stays the same for so long that no comparison of two calls reveals it.
    if (!READS_CLOCK.test(String(definition.initial))) return;
    for (const name of fields)
      if (!isRepeatable(this.defaults[name], () => this.defaults[name])) this.#varying.add(name);
  }

  /** Runs `initial`. `varying` names the fields whose values are made up, such as ids and times. */
  sample(): { readonly values: PlainObject; readonly varying: ReadonlySet<string> } {
    for (let left = this.#isSampled ? 0 : SAMPLES; left > 0; left--) this.#run();
    this.#isSampled = true;
    return { values: this.#run(), varying: this.#varying };
  }

  /** True if the encoded state has all fields, or is an array. It decodes no value, because imports call it. */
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
    try {
      if (names.length > 0 && !this.#isSampled) this.sample();
    } catch {
      // The calls that need an initial value report the exception.
      return undefined;
    }
    const constant = names.filter((name) => !this.#varying.has(name)).map((name) => [name, this.defaults[name]]);
    if (constant.length === 0) return undefined;
    return encodeWith(Object.fromEntries(constant), "the initial state", EXACT_ENCODING);
  }

  /** A checksum of the fields and their constant values. */
  checksum(): number {
    const { values, varying } = this.sample();
    const fields = this.names.toSorted().map((name) => (varying.has(name) ? [name] : [name, values[name]]));
    return crc32(encodeWith(fields, "the initial state", EXACT_ENCODING));
  }

  #run(): PlainObject {
    const state = initialStateOf(this.#definition);
    const values = Array.isArray(state) ? {} : state;
    for (const name of this.names) if (!isDeepStrictEqual(values[name], this.defaults[name])) this.#varying.add(name);
    return values;
  }
}

/**
 * Returns a checksum that changes when a release adds a field to `initial` or changes a default, and so may change what
 * code sees of a stored state. It does not depend on the source text. Throws what `initial` throws.
 */
export function initialChecksumOf(definition: ObjectDefinition): number {
  return InitialFields.of(definition).checksum();
}
