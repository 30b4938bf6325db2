/**
 * The one place where a stored state becomes the state that the application sees, and the way back. A stored state is
 * migrated first. Then it gets those fields of `initial` that did not exist when it was last written.
 *
 * Invariants:
 * - A field that a command or `migrate` has deleted stays deleted. So do the fields of a baseline
 *   (state/formats/shapes.ts), because nobody knows why an object from before the record lacks them.
 * - A field that looks renamed (release.ts) never gets its default in the place of a stored value.
 * - `isMadeUp` is true for every state that may be different the next time, such as one with a new id or the time.
 * - If nothing differs, the visible state is the stored state itself, and not a copy.
 */

import type { ObjectDefinition } from "../../../shared/objects/define.js";
import type { PlainObject, PlainObjectOrArray } from "../../../shared/objects/value.js";
import { formatPropertyPath } from "../../../shared/objects/value-kinds.js";
import { Mistake } from "../drafts/draft-node.js";
import {
  COVERS_NESTED,
  dottedNameOf,
  hasField,
  isNested,
  lacksField,
  parentIn,
  pathOf,
  valueOfField,
} from "../state/formats/field-paths.js";
import {
  type Baseline,
  baselineOf,
  deletionListOf,
  deletionsOf,
  listedDeletionsOf,
  type RecordedName,
  type ShardShapes,
  withDeletionList,
} from "../state/formats/shapes.js";
import { applyChanges, Op } from "../state/formats/state-changes.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { InitialFields, initialStateOf } from "./initial-fields.js";
import { MigrationObserver } from "./made-up.js";
import { renamedFieldReason, SEARCHED_OBJECTS, type SearchedShard, suspectFieldsOf } from "./release.js";
import { migratedStateOf } from "./state-migration.js";

type Stored = Pick<StoredObject, "key" | "version" | "state">;

const CACHE = new WeakMap<ShardShapes, WeakMap<ObjectDefinition, VisibleStates>>();
const OBSERVERS = new WeakMap<ObjectDefinition, MigrationObserver>();

/** Refuses an object that stores a field which the release seems to have renamed. */
export class RenamedField extends Mistake {}

/** Describes a `migrate` that has left out a stored field. */
export function omittedFieldReason(field: string): string {
  const problem = `migrate leaves out the stored field "${dottedNameOf(field)}", which initial still has`;
  return `${problem}: copy it, as in { ...old }, or set it to undefined if that is meant`;
}

/** Converts the states of one type between their stored form and the form that one definition sees. */
export class VisibleStates {
  readonly #definition: ObjectDefinition;
  readonly #initial: InitialFields;
  /** False while the shard's record is from level 11. Nested fields are then neither filled in nor listed as deleted. */
  readonly #hasNested: boolean;
  /** The fields of `initial` that count. */
  readonly #names: readonly string[];
  readonly #baselines: readonly Baseline[];
  /** The baseline of the definition's own version. */
  readonly #baseline: readonly string[];
  /** The fields of `initial` that `#baseline` lacks. */
  readonly #added: readonly string[];
  readonly #addsNested: boolean;
  /** True if `initial` has exactly the fields of `#baseline`. */
  readonly #isBaseline: boolean;
  readonly #suspects: readonly RecordedName[];
  /** The result of the search in `checkCanCreate`. */
  #renamed: { readonly reason: string | undefined } | undefined;
  /** The results of `show` that have a made-up value. */
  readonly #madeUp = new WeakSet<object>();
  /** The stored states for which `migrate` has made up nothing, so that further reads need to run it only once. */
  readonly #repeatable = new WeakSet<object>();

  static of(definition: ObjectDefinition, shapes: ShardShapes): VisibleStates {
    const cached = CACHE.get(shapes)?.get(definition);
    if (cached !== undefined) return cached;
    const states = new VisibleStates(definition, shapes);
    CACHE.set(shapes, (CACHE.get(shapes) ?? new WeakMap()).set(definition, states));
    return states;
  }

  private constructor(definition: ObjectDefinition, shapes: ShardShapes) {
    const { baselines: recorded = [], fieldNames } = shapes.types.get(definition.name) ?? {};
    this.#definition = definition;
    this.#initial = InitialFields.of(definition);
    // An import may come before the first record, and must not lose what it knows about nested fields.
    this.#hasNested = fieldNames !== undefined || recorded.length === 0;
    const names = this.#initial.names.filter((name) => this.#hasNested || !isNested(name));
    this.#names = names;
    this.#baselines = recorded.length > 0 ? recorded : [{ version: definition.version, fields: names }];
    const baseline = this.#baselineOf(definition.version);
    const known = new Set(baseline);
    this.#baseline = baseline;
    this.#added = names.filter((name) => !known.has(name));
    this.#addsNested = this.#added.some(isNested);
    this.#isBaseline = this.#added.length === 0 && baseline.length === names.length;
    this.#suspects = suspectFieldsOf(definition, shapes);
  }

  /**
   * Returns the state that code sees: the initial state if the object does not exist. Throws what `initial` or `migrate`
   * throws. Ask `isMadeUp` before anything from the state reaches a caller.
   */
  show(stored: Stored | undefined): PlainObjectOrArray {
    if (stored === undefined) return initialStateOf(this.#definition);
    const { state, version } = stored;
    if (Array.isArray(state)) return this.#migrated(stored);
    const listed = listedDeletionsOf(state);
    if (listed === undefined && version === this.#definition.version && !lacksAny(state, this.#added)) return state;
    const migrated = this.#migrated(stored);
    if (Array.isArray(migrated)) return migrated;
    const deleted = deletionsOf(listed, this.#baselineOf(version));
    const missing = this.#names.filter((name) => {
      if (valueOfField(migrated, name) !== undefined || parentIn(migrated, name) === undefined) return false;
      if (hasField(state, name)) return !hasField(migrated, name) && this.#hasReturned(name, stored);
      if (deleted.includes(name)) return false;
      if (hasField(migrated, name)) this.#checkIsCopied(name, stored);
      return true;
    });
    if (missing.length === 0) return migrated;
    const renamed = this.#renamedIn(migrated, missing);
    if (renamed !== undefined) throw new RenamedField(renamed);
    const filled = this.#initial.fill(migrated, missing);
    if (this.#madeUp.has(migrated) || missing.some((name) => this.#initial.madeUp.has(name))) this.#madeUp.add(filled);
    return filled;
  }

  /** True if `show` has made up a value of this state of an existing object, so that the state must be stored. */
  isMadeUp(state: PlainObjectOrArray): boolean {
    return this.#madeUp.has(state);
  }

  #migrated(stored: Stored): PlainObjectOrArray {
    const definition = this.#definition;
    const { state, version } = stored;
    if (version === definition.version || definition.migrate === undefined || this.#repeatable.has(state))
      return migratedStateOf(stored, definition, this.#baselines);
    const observer = OBSERVERS.getOrInsertComputed(definition, () => new MigrationObserver());
    const { value, isMadeUp } = observer.run(version, () => migratedStateOf(stored, definition, this.#baselines));
    if (isMadeUp) this.#madeUp.add(value);
    else this.#repeatable.add(state);
    return value;
  }

  /** Returns the reason if one of the fields `missing` may replace a field that the state has. */
  #renamedIn(state: PlainObject, missing: readonly string[]): string | undefined {
    for (const { name, replaces } of this.#suspects) {
      const old = missing.includes(name) ? replaces.find((one) => valueOfField(state, one) !== undefined) : undefined;
      if (old !== undefined) return renamedFieldReason(this.#definition.name, name, old);
    }
    return undefined;
  }

  /**
   * Throws if one of the first objects of the type is refused for a renamed field. A new object would have the new name
   * under the old version, so both a rollback and the step that converts the others would lose its value.
   */
  checkCanCreate(shard: SearchedShard): void {
    if (this.#suspects.length === 0) return;
    const { name: type, version } = this.#definition;
    const reasonOf = (key: string): string | undefined => {
      const stored = shard.find(type, key);
      const state = stored?.version === version ? stored.state : [];
      if (Array.isArray(state)) return undefined;
      return this.#renamedIn(
        state,
        this.#added.filter((name) => lacksField(state, name)),
      );
    };
    this.#renamed ??= { reason: shard.keys(type, undefined, SEARCHED_OBJECTS).values().map(reasonOf).find(Boolean) };
    if (this.#renamed.reason !== undefined) throw new RenamedField(this.#renamed.reason);
  }

  /**
   * `migrate` has left out a stored field of `initial`. Returns true if that is because a later version lacked the
   * field at first. Otherwise a field of the baseline stays deleted, and an added one was overlooked, so this throws.
   */
  #hasReturned(name: string, { version, state }: Stored): boolean {
    const later = this.#baselines.filter((one) => one.version > version && one.version <= this.#definition.version);
    if (later.some(({ fields }) => !fields.includes(name))) return true;
    if (this.#baselineOf(version).includes(name) || valueOfField(Object(state), name) === undefined) return false;
    throw new Mistake(`${this.#definition.name}: ${omittedFieldReason(name)}`);
  }

  /**
   * `migrate` has set a field that is due to be filled in to `undefined`. Throws unless it has only copied the missing
   * field, because a default would hide a misspelled name.
   */
  #checkIsCopied(name: string, { key, version, state }: Stored): void {
    if (valueOfField(this.#initial.defaults, name) === undefined) return;
    const probe = { key, version, state: this.#initial.fill(Object(state), [name]) };
    if (valueOfField(Object(migratedStateOf(probe, this.#definition, this.#baselines)), name) !== undefined) return;
    const problem = `${this.#definition.name}.migrate sets state${formatPropertyPath(pathOf(name))} to undefined`;
    throw new Mistake(`${problem}: correct the name that it reads, or give the value a default with ??`);
  }

  /**
   * Returns what to store for `state`, which commands have made from `before`. That is `state` itself, unless it needs
   * its own list of deleted fields.
   */
  toStored(state: PlainObjectOrArray, before: Stored | undefined): PlainObjectOrArray {
    if (Array.isArray(state) || (before === undefined && this.#isBaseline)) return state;
    return this.#withDeletions(state, [...this.#names, ...this.#deletedIn(before)], this.#baseline);
  }

  /**
   * True if `changes` leave a state that needs its own list of deleted fields, so that they cannot be stored as mere
   * changes of `before`.
   */
  needsList(state: PlainObjectOrArray, changes: Uint8Array | undefined, before: Stored | undefined): boolean {
    // Most commands delete nothing, which shows without applying their changes. But an assignment can delete a nested
    // field, by replacing the object that contains it.
    const mayDelete =
      this.#added.length > 0 &&
      changes !== undefined &&
      (this.#addsNested || changes.includes(Op.Delete) || changes.includes(Op.Remove));
    if (before === undefined || (!mayDelete && before.version === this.#definition.version)) return false;
    const next = changes === undefined ? state : applyChanges(state, changes);
    if (before.version === this.#definition.version && !lacksAny(Object(next), this.#added)) return false;
    return this.toStored(next, before) !== next;
  }

  /**
   * Returns what to store for an imported state of this version, which has deleted only the fields `deleted`. That is
   * `state` itself, unless this shard's baseline would tell otherwise.
   */
  toImported(state: PlainObject, version: number, deleted: readonly string[]): PlainObject {
    if (listedDeletionsOf(state) !== undefined) return state;
    const baseline = this.#baselineOf(version);
    return this.#withDeletions(state, deletionsOf(deleted, baseline), baseline);
  }

  /** Gives a state its own list of deleted fields, unless they are those that the shard assumes anyway. */
  #withDeletions(state: PlainObject, deleted: readonly string[], baseline: readonly string[]): PlainObject {
    const list = deletionListOf(state, deleted, this.#hasNested);
    const assumed = baseline.filter((name) => lacksField(state, name));
    const count = list.length - Number(list.includes(COVERS_NESTED));
    return count === assumed.length && assumed.every((name) => list.includes(name))
      ? state
      : withDeletionList(state, list);
  }

  #deletedIn(stored: Stored | undefined): readonly string[] {
    if (stored === undefined) return [];
    const { state, version } = stored;
    if (Array.isArray(state)) return [];
    const deleted = deletionsOf(listedDeletionsOf(state), this.#baselineOf(version));
    // A field that `migrate` has dropped is forgotten, or else every migrated object would need a list.
    return version === this.#definition.version ? deleted : deleted.filter((name) => lacksField(state, name));
  }

  #baselineOf(version: number): readonly string[] {
    return baselineOf(this.#baselines, version) ?? [];
  }
}

function lacksAny(state: PlainObject, names: readonly string[]): boolean {
  for (const name of names) if (lacksField(state, name)) return true;
  return false;
}
