/**
 * Runs a type's `migrate` on a stored state, with the help of the shard's record of releases (state/formats/shapes.ts).
 *
 * Invariant: a step that reads an added field gets the value that a query of the previous version got, even if the
 * object has never stored that field.
 */

import { copyStateAsStored, type ObjectDefinition } from "../../../shared/objects/define.js";
import { migrationStepsOf, type StepRunner } from "../../../shared/objects/migration.js";
import {
  copyValue,
  decodeValue,
  isPlain,
  type PlainObject,
  type PlainObjectOrArray,
} from "../../../shared/objects/value.js";
import { Mistake } from "../drafts/draft-node.js";
import { requireSync } from "../method-runs/require-sync.js";
import { hasField, isNested, keyOf, lacksField, parentIn } from "../state/formats/field-paths.js";
import {
  type Baseline,
  baselineOf,
  DELETED_FIELDS_KEY,
  deletionsOf,
  listedDeletionsOf,
} from "../state/formats/shapes.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { shallowCopy } from "../state/values/layered.js";

/** Returns a stored state in the version of the definition. Throws what `migrate` throws, or if a step is missing. */
export function migratedStateOf(
  { key, version: from, state: stored }: Pick<StoredObject, "key" | "version" | "state">,
  { name, version, migrate }: Pick<ObjectDefinition, "name" | "version" | "migrate">,
  baselines: readonly Baseline[],
): PlainObjectOrArray {
  const listed = Array.isArray(stored) ? undefined : listedDeletionsOf(stored);
  const state = Array.isArray(stored) || listed === undefined ? stored : withoutList(stored);
  if (from === version) return state;
  const steps = migrate === undefined ? [] : migrationStepsOf(migrate);
  const lost = baselines.find(
    (one) => one.hasStep && one.version > from && one.version <= version && steps?.includes(one.version) === false,
  );
  if (lost !== undefined) {
    const problem = `${name}.migrate has lost its step ${lost.version}, which this object of version ${from} still needs`;
    throw new Mistake(`${problem}: put the step back, or write ${lost.version}: (old) => old if nothing must change`);
  }
  if (migrate === undefined) return state;
  const runStep: StepRunner = (value, to, step) => {
    const encoded = baselines.findLast((baseline) => baseline.version < to)?.defaults;
    if (encoded === undefined || !isPlain(value)) return step(value);
    const deleted = deletionsOf(listed, baselineOf(baselines, from) ?? []);
    const defaults = Object.entries(Object(decodeValue(encoded))).filter(
      ([field]) => lacksField(value, field) && !hasField(Object(state), field) && !deleted.includes(field),
    );
    return runWithDefaults(
      step,
      defaults.some(([field]) => isNested(field)) ? copyValue(value) : { ...value },
      defaults,
    );
  };
  const old = copyValue(state);
  const migrated =
    steps === undefined
      ? runStep(old, from + 1, (given) => Reflect.apply(migrate, undefined, [given, from, { key }]))
      : Reflect.apply(migrate, undefined, [old, from, { key }, runStep]);
  return copyStateAsStored(requireSync(migrated, `${name}.migrate`), `${name}: the migrated state`, { strict: true });
}

/**
 * Runs a step on `old`, which gets each default when the step first uses that field. A field that the step does not
 * name, as in `{ ...old }`, stays unstored, and so keeps following `initial`.
 */
function runWithDefaults(step: (old: unknown) => unknown, old: PlainObject, defaults: [string, unknown][]): unknown {
  const places = defaults.map(([field, fallback]) => ({
    parent: parentIn(old, field) ?? {},
    key: keyOf(field),
    fallback,
  }));
  for (const { parent, key, fallback } of places) {
    const set = (value: unknown): unknown => {
      Reflect.defineProperty(parent, key, { value, enumerable: true, writable: true, configurable: true });
      return value;
    };
    Object.defineProperty(parent, key, { configurable: true, get: () => set(fallback), set });
  }
  const migrated = step(old);
  for (const { parent, key } of places)
    if (Object.getOwnPropertyDescriptor(parent, key)?.enumerable === false) Reflect.deleteProperty(parent, key);
  return migrated;
}

function withoutList(state: PlainObject): PlainObject {
  const copy = shallowCopy(state);
  delete copy[DELETED_FIELDS_KEY];
  return copy;
}
