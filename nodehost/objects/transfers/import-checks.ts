/** Compares imported records with the definition and with the stored objects, to find mistakes before they are written. */
import { invalidArgument } from "../../../shared/input/arguments.js";
import { initialStateAtLoadOf, type ObjectDefinition } from "../../../shared/objects/define.js";
import { findWrongKind } from "../../../shared/objects/field-kinds.js";
import {
  type CollectionRowCounts,
  type ShardOperationSignatures,
  TIMER_COUNT_KEY,
} from "../../../shared/objects/operations.js";
import type { PlainObject } from "../../../shared/objects/value.js";
import type { ReplicaPort } from "../ports/replica-port.js";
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

/** How a line of a file writes the kinds that JSON lacks. */
const JSON_FORMS: Readonly<Record<string, string>> = {
  "a Set": '{"$set":[…]}',
  "a Map": '{"$map":[…]}',
  "a Date": '{"$object":"2030-01-31T12:00:00Z"}',
  "a bigint": '{"$bigint":"12"}',
  bytes: '{"$bytes":"AQ=="}',
};

/**
 * Throws if a field of the imported state has another kind than in `initial`, such as "n/a" for a number.
 *
 * A field may legitimately hold either kind, and every export must be importable. So a record with a `version` is
 * trusted, unless it is a correction that replaces a stored value of the right kind.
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
  const initial = initialStateAtLoadOf(definition);
  const wrong = findWrongKind(imported.state, before === undefined ? [initial] : [initial, before.state]);
  if (wrong === undefined) return;
  const { path, found, expected } = wrong;
  const problem =
    path.length === 0
      ? `is ${found}, but initial is ${expected}`
      : `has ${found} in ${path.join(".")}, but initial has ${expected}`;
  const form = expected in JSON_FORMS ? `, which a line writes as ${JSON_FORMS[expected]}` : "";
  const otherwise = isExported ? "change it with a command" : `add "version":${version} to the record`;
  throw invalidArgument(
    `the state of ${type} ${JSON.stringify(key)} ${problem}${form}: convert it, or ${otherwise} if that is meant`,
  );
}
