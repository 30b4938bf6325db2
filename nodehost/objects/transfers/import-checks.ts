/** Compares imported records with the definition and with the stored objects, to find mistakes before they are written. */
import { invalidArgument } from "../../../shared/input/arguments.js";
import { initialStateAtLoadOf, type ObjectDefinition } from "../../../shared/objects/define.js";
import {
  type CollectionRowCounts,
  type ShardOperationSignatures,
  TIMER_COUNT_KEY,
} from "../../../shared/objects/operations.js";
import { findSpelledValue, hasSpelledValue, isPlainContainer } from "../../../shared/objects/spelled-values.js";
import type { PlainObject } from "../../../shared/objects/value.js";
import type { ReplicaPort } from "../ports/replica-port.js";
import { initialStateOf } from "../releases/initial-fields.js";
import { countTimers } from "../state/apply-import.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { exportedRevisionOf } from "./revision.js";
import { collectionSizesOf } from "./row-transfer.js";

/** Counts the rows and the timers that each of these objects would lose if an import replaced it. */
export function countReplaceable(
  replica: ReplicaPort,
  { objects, withTimers }: ShardOperationSignatures["sizes"][0],
): CollectionRowCounts[] {
  const { machine } = replica;
  return objects.map((object): CollectionRowCounts => {
    const stored = machine.find(object.type, object.key);
    const { ifRevision } = object;
    if (stored === undefined) return [];
    if (ifRevision !== undefined && ifRevision !== exportedRevisionOf(machine, replica.lineage(), stored)) return [];
    return [
      ...collectionSizesOf(stored),
      ...(withTimers ? [[TIMER_COUNT_KEY, countTimers(machine, object)] as const] : []),
    ];
  });
}

/**
 * Throws if the imported state has a string such as "12" where `initial` has a number, a boolean or a Date, or
 * an array where `initial` has a Set.
 *
 * A field may legitimately hold either kind, and every export must be importable. So a record with a `version` is
 * trusted, unless it is a correction that puts such a string in the place of a stored value of the right kind.
 */
export function checkImportedKinds(
  machine: BaseObjectMachine,
  definition: ObjectDefinition,
  imported: StoredObject,
  record: PlainObject,
): void {
  const { type, key, version } = imported;
  const isExported = record["version"] !== undefined;
  const before = isExported && record["ifRevision"] !== undefined ? machine.find(type, key) : undefined;
  if (isExported && (before?.version !== version || version !== definition.version)) return;
  const { state } = imported;
  if (!isExported) checkContainers(definition, imported);
  if (!hasSpelledValue(state)) return;
  const found = findSpelledValue(state, [initialOrNothing(definition), ...(before ? [before.state] : [])]);
  if (found === undefined) return;
  const what = `the state of ${type} ${JSON.stringify(key)} has a string in ${found.path}, but initial has ${found.expected}`;
  const otherwise = isExported ? "change it with a command" : `add "version":${version} to the record`;
  throw invalidArgument(`${what}: convert it, or ${otherwise} if the string is meant`);
}

/** Throws if the state, or one of its top-level fields, is a plain container of another kind than in `initial`. */
function checkContainers(definition: ObjectDefinition, { type, key, version, state }: StoredObject): void {
  const initial = initialStateAtLoadOf(definition);
  const refuse = (problem: string): never => {
    const next = `convert it, or add "version":${version} to the record if that is meant`;
    throw invalidArgument(`the state of ${type} ${JSON.stringify(key)} ${problem}: ${next}`);
  };
  const kindOf = (value: unknown): string => (Array.isArray(value) ? "an array" : "an object");
  if (kindOf(state) !== kindOf(initial)) refuse(`is ${kindOf(state)}, but initial is ${kindOf(initial)}`);
  if (Array.isArray(state) || Array.isArray(initial)) return;
  for (const [name, model] of Object.entries(initial)) {
    if (!(model instanceof Set || model instanceof Map) || !isPlainContainer(state[name])) continue;
    const expected =
      model instanceof Set
        ? 'a Set, which a line writes as {"$set":[…]}'
        : 'a Map, which a line writes as {"$map":[…]}';
    refuse(`has ${kindOf(state[name])} in ${name}, but initial has ${expected}`);
  }
}

function initialOrNothing(definition: ObjectDefinition): unknown {
  try {
    return initialStateOf(definition);
  } catch {
    // An import does not need `initial`, so its failure is left to the calls that do.
    return undefined;
  }
}
