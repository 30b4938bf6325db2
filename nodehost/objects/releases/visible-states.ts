/**
 * The one place where a stored state becomes the state that the application sees, and the way back. A stored state is
 * migrated first. Then it gets those top-level fields of `initial` that did not exist when it was last written.
 *
 * Invariants:
 * - A field that a command or `migrate` has deleted stays deleted. So do the fields of a baseline
 *   (state/formats/shapes.ts), because nobody knows why an object from before the record lacks them.
 * - No caller learns a filled value that is made up, such as an id or a time, unless the value gets stored.
 * - If nothing differs, the visible state is the stored state itself, and not a copy.
 */

import type { ObjectDefinition } from "../../../shared/objects/define.js";
import type { PlainObject, PlainObjectOrArray } from "../../../shared/objects/value.js";
import { formatPropertyPath } from "../../../shared/objects/value-kinds.js";
import { Mistake } from "../drafts/draft-node.js";
import {
  type Baseline,
  baselineOf,
  DELETED_FIELDS_KEY,
  listedDeletionsOf,
  type ShardShapes,
} from "../state/formats/shapes.js";
import { applyChanges, Op } from "../state/formats/state-changes.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { shallowCopy } from "../state/values/layered.js";
import { InitialFields, initialStateOf } from "./initial-fields.js";
import { migratedStateOf } from "./state-migration.js";

/**
 * Who gets a state, which decides what becomes of a filled value that is made up. A command gets the value, and stores
 * it. Code that only reads fails when it touches the field. For the feed, the field is left out.
 */
export type StateUse = "command" | "read" | "feed";

type Stored = Pick<StoredObject, "key" | "version" | "state">;

const CACHE = new WeakMap<ShardShapes, WeakMap<ObjectDefinition, VisibleStates>>();

/** Returns the state that code sees of an object. Throws what `initial` or `migrate` throws. */
export function visibleStateOf(
  stored: Stored | undefined,
  definition: ObjectDefinition,
  shapes: ShardShapes,
  use: StateUse = "read",
): PlainObjectOrArray {
  return VisibleStates.of(definition, shapes).show(stored, use);
}

/** Describes a `migrate` that has left out a stored field. */
export function omittedFieldReason(field: string): string {
  const problem = `migrate leaves out the stored field "${field}", which initial still has`;
  return `${problem}: copy it, as in { ...old }, or set it to undefined if that is meant`;
}

/** Converts the states of one type between their stored form and the form that one definition sees. */
export class VisibleStates {
  readonly #definition: ObjectDefinition;
  readonly #initial: InitialFields;
  readonly #baselines: readonly Baseline[];
  /** The baseline of the definition's own version. */
  readonly #baseline: readonly string[];
  /** The fields of `initial` that `#baseline` lacks. */
  readonly #added: readonly string[];
  /** True if `initial` has exactly the fields of `#baseline`. */
  readonly #isBaseline: boolean;
  /** The states that commands have received with a made-up value. */
  #madeUp: WeakSet<object> | undefined;

  static of(definition: ObjectDefinition, shapes: ShardShapes): VisibleStates {
    const cached = CACHE.get(shapes)?.get(definition);
    if (cached !== undefined) return cached;
    const states = new VisibleStates(definition, shapes);
    CACHE.set(shapes, (CACHE.get(shapes) ?? new WeakMap()).set(definition, states));
    return states;
  }

  private constructor(definition: ObjectDefinition, shapes: ShardShapes) {
    this.#definition = definition;
    this.#initial = InitialFields.of(definition);
    const { names } = this.#initial;
    const recorded = shapes.types.get(definition.name)?.baselines ?? [];
    this.#baselines = recorded.length > 0 ? recorded : [{ version: definition.version, fields: names }];
    const baseline = this.#baselineOf(definition.version);
    const known = new Set(baseline);
    this.#baseline = baseline;
    this.#added = names.filter((name) => !known.has(name));
    this.#isBaseline = this.#added.length === 0 && baseline.length === names.length;
  }

  /** Returns the state that code sees: the initial state if the object does not exist. */
  show(stored: Stored | undefined, use: StateUse): PlainObjectOrArray {
    if (stored === undefined) return initialStateOf(this.#definition);
    const { state, version } = stored;
    if (Array.isArray(state)) return migratedStateOf(stored, this.#definition, this.#baselines);
    const listed = listedDeletionsOf(state);
    if (listed === undefined && version === this.#definition.version && hasAll(state, this.#added)) return state;
    const migrated = migratedStateOf(stored, this.#definition, this.#baselines);
    if (Array.isArray(migrated)) return migrated;
    const deleted = listed ?? this.#baselineOf(version);
    const missing = this.#initial.names.filter((name) => {
      if (ownValueOf(migrated, name) !== undefined) return false;
      if (Object.hasOwn(state, name)) return !Object.hasOwn(migrated, name) && this.#hasReturned(name, stored);
      if (deleted.includes(name)) return false;
      if (Object.hasOwn(migrated, name)) this.#checkIsCopied(name, stored);
      return true;
    });
    return missing.length === 0 ? migrated : this.#filled(migrated, missing, use);
  }

  /**
   * `migrate` has left out a stored field of `initial`. Returns true if that is because a later version lacked the
   * field at first. Otherwise a field of the baseline stays deleted, and an added one was overlooked, so this throws.
   */
  #hasReturned(name: string, { version, state }: Stored): boolean {
    const later = this.#baselines.filter((one) => one.version > version && one.version <= this.#definition.version);
    if (later.some(({ fields }) => !fields.includes(name))) return true;
    if (this.#baselineOf(version).includes(name) || Object(state)[name] === undefined) return false;
    throw new Mistake(`${this.#definition.name}: ${omittedFieldReason(name)}`);
  }

  /**
   * `migrate` has set a field that is due to be filled in to `undefined`. Throws unless it has only copied the missing
   * field, because a default would hide a misspelled name.
   */
  #checkIsCopied(name: string, { key, version, state }: Stored): void {
    const fallback = this.#initial.defaults[name];
    if (fallback === undefined) return;
    const probe = { key, version, state: { ...state, [name]: fallback } };
    if (Object(migratedStateOf(probe, this.#definition, this.#baselines))[name] !== undefined) return;
    const problem = `${this.#definition.name}.migrate sets state${formatPropertyPath([name])} to undefined`;
    throw new Mistake(`${problem}: correct the name that it reads, or give the value a default with ??`);
  }

  /** True if `show` has made up a value of this state, so that a command must store the state before it answers. */
  hasMadeUpValue(state: PlainObjectOrArray): boolean {
    return this.#madeUp?.has(state) === true;
  }

  /**
   * Returns what to store for `state`, which commands have made from `before`. That is `state` itself, unless it needs
   * its own list of deleted fields.
   */
  toStored(state: PlainObjectOrArray, before: Stored | undefined): PlainObjectOrArray {
    if (Array.isArray(state) || (before === undefined && this.#isBaseline)) return state;
    const lacks = (name: string): boolean => !Object.hasOwn(state, name);
    const deleted = new Set([...this.#initial.names, ...this.#deletedIn(before)].filter(lacks));
    return withDeletions(state, deleted, this.#baseline.filter(lacks));
  }

  /**
   * True if `changes` leave a state that needs its own list of deleted fields, so that they cannot be stored as mere
   * changes of `before`.
   */
  needsList(state: PlainObjectOrArray, changes: Uint8Array | undefined, before: Stored | undefined): boolean {
    // Most commands delete nothing, which shows without applying their changes.
    const mayDelete =
      this.#added.length > 0 && changes !== undefined && (changes.includes(Op.Delete) || changes.includes(Op.Remove));
    if (before === undefined || (!mayDelete && before.version === this.#definition.version)) return false;
    const next = changes === undefined ? state : applyChanges(state, changes);
    return this.toStored(next, before) !== next;
  }

  /**
   * Returns what to store for an imported state of this version, which has deleted only the fields `deleted`. That is
   * `state` itself, unless this shard's baseline would tell otherwise.
   */
  toImported(state: PlainObject, version: number, deleted: readonly string[]): PlainObject {
    if (listedDeletionsOf(state) !== undefined) return state;
    const lacks = (name: string): boolean => !Object.hasOwn(state, name);
    return withDeletions(state, new Set(deleted.filter(lacks)), this.#baselineOf(version).filter(lacks));
  }

  #deletedIn(stored: Stored | undefined): readonly string[] {
    if (stored === undefined) return [];
    const { state, version } = stored;
    if (Array.isArray(state)) return [];
    const deleted = listedDeletionsOf(state) ?? this.#baselineOf(version);
    // A field that `migrate` has dropped is forgotten, or else every migrated object would need a list.
    return version === this.#definition.version ? deleted : deleted.filter((name) => !Object.hasOwn(state, name));
  }

  #baselineOf(version: number): readonly string[] {
    return baselineOf(this.#baselines, version) ?? [];
  }

  #filled(migrated: PlainObject, missing: readonly string[], use: StateUse): PlainObject {
    const { values, varying } = this.#initial.sample();
    const state = shallowCopy(migrated);
    for (const name of missing) {
      if (!Object.hasOwn(values, name)) continue;
      if (!varying.has(name)) state[name] = values[name];
      else if (use === "command") {
        state[name] = values[name];
        this.#madeUp ??= new WeakSet();
        this.#madeUp.add(state);
      } else if (use === "read") {
        Object.defineProperty(state, name, { enumerable: true, configurable: true, get: () => this.#refuse(name) });
      }
    }
    return state;
  }

  #refuse(field: string): never {
    const what = `${this.#definition.name}: state${formatPropertyPath([field])} is not stored in this object yet`;
    const why = "and initial gives it another value each time";
    throw new Mistake(`${what}, ${why}: call any command of the object first, or give the field a constant default`);
  }
}

/** Gives a state its own list of deleted fields, unless they are those that the shard assumes anyway. */
function withDeletions(state: PlainObject, deleted: ReadonlySet<string>, assumed: readonly string[]): PlainObject {
  if (assumed.length === deleted.size && assumed.every((name) => deleted.has(name))) return state;
  return Object.assign(shallowCopy(state), { [DELETED_FIELDS_KEY]: [...deleted] });
}

function hasAll(state: PlainObject, names: readonly string[]): boolean {
  for (const name of names) if (!Object.hasOwn(state, name)) return false;
  return true;
}

function ownValueOf(state: PlainObject, name: string): unknown {
  return Object.hasOwn(state, name) ? state[name] : undefined;
}
