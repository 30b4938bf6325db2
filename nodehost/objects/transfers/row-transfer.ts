/**
 * One shard's part in exporting and importing rows. A small collection travels with its object. The rows of a large
 * collection are uploaded first ("staged"), and the object adopts these rows in the same step in which the object is
 * created, so nobody sees half of a collection.
 */

import { invalidArgumentWithReason, OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { LIMITS } from "../../../shared/limits.js";
import { checkWholeNumber } from "../../../shared/objects/collection.js";
import { isValidDefinitionPartName, type ObjectDefinition } from "../../../shared/objects/define.js";
import {
  type CollectionRowCounts,
  type EncodedCollection,
  type EncodedRow,
  EXPORT_PAGE_LIMITS,
  maxEncodedRowBytes,
  type ShardOperationSignatures,
} from "../../../shared/objects/operations.js";
import { decodeRowKey, describeWithoutContent, encodeRowKey, successorKey } from "../../../shared/objects/order.js";
import { decodeValue, isPlain, type PlainObject } from "../../../shared/objects/value.js";
import { commitEntry, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import { type CollectionChange, encodeStageRowsEntry, type RowChange } from "../state/formats/data-changes.js";
import {
  bytesOfRow,
  collectionMetadataOf,
  fallbackTypeVersionOf,
  latin1Of,
  type StoredObject,
  valueOfRow,
  versionOfRow,
  withRowVersion,
} from "../state/formats/stored-object.js";
import type { BaseObjectMachine } from "../state/machine.js";

/**
 * Returns an object's collections for an export. The collections that together fit into one page include their rows.
 * The other collections are marked `isLarge`.
 */
export function readCollectionsForExport(machine: BaseObjectMachine, stored: StoredObject): EncodedCollection[] {
  let bytes = 0;
  return (stored.refs?.collections ?? []).map(({ name, id, size, last }) => {
    const rows =
      size > EXPORT_PAGE_LIMITS.rows || bytes >= EXPORT_PAGE_LIMITS.bytes
        ? []
        : pageOfRows(machine, stored, id, { from: "", version: stored.version });
    bytes += rows.reduce((sum, row) => sum + maxEncodedRowBytes(row), 0);
    return rows.length === size && bytes < EXPORT_PAGE_LIMITS.bytes
      ? { name, last, rows }
      : { name, last, rows: [], isLarge: true };
  });
}

/** Returns the name and the number of rows of each of the object's collections. */
export function collectionSizesOf(stored: StoredObject | undefined): CollectionRowCounts {
  return (stored?.refs?.collections ?? []).map(({ name, size }) => [name, size]);
}

/** Returns one page of a collection's rows for an export, beginning after the key `after`. */
export function readRowPageForExport(
  machine: BaseObjectMachine,
  { type, key, collection, after, version }: ShardOperationSignatures["rows"][0],
): EncodedRow[] {
  const stored = machine.find(type, key);
  const head = collectionMetadataOf(stored, collection);
  const from = after === undefined ? "" : successorKey(encodeRowKey(after, "after"));
  return stored === undefined || head === undefined ? [] : pageOfRows(machine, stored, head.id, { from, version });
}

/** Returns a page of a collection. A row includes its own type version only if that differs from `version`. */
function pageOfRows(
  { data }: BaseObjectMachine,
  stored: StoredObject,
  id: number,
  { from, version }: { readonly from: string; readonly version: number | undefined },
): EncodedRow[] {
  const rows: EncodedRow[] = [];
  let bytes = 0;
  for (const key of data.rowKeys(id, { from }, EXPORT_PAGE_LIMITS.rows)) {
    const text = data.row(id, key) ?? "";
    const own = versionOfRow(text, fallbackTypeVersionOf(stored));
    const bare = [decodeRowKey(key), bytesOfRow(valueOfRow(text))] as const;
    const row: EncodedRow = own === version ? bare : [...bare, own];
    rows.push(row);
    bytes += maxEncodedRowBytes(row);
    if (bytes >= EXPORT_PAGE_LIMITS.bytes) break;
  }
  return rows;
}

/**
 * Stores one part of a large collection's rows ahead of their object. Without rows, it only checks that the type has
 * the collection.
 */
export async function stageImportedRows(
  replica: ReplicaPort,
  fields: PlainObject,
  timeoutMs: number | undefined,
): Promise<true> {
  const definition = importedDefinitionOf(replica.machine, String(fields["type"]));
  const name = checkedName(definition, fields["collection"], fields["isRetired"]);
  const rows = changesOf(definition, fields["rows"], name);
  if (fields["rowVersion"] !== undefined) checkedVersion(definition, fields["rowVersion"], name);
  if (rows.length === 0) return true;
  const [id, part] = [String(fields["id"]), checkWholeNumber(fields["part"], "part")];
  // There is no need to wait until the host has synchronized its clock with the masters. This timestamp tells the
  // cleanup of abandoned rows how old they are, and the cleanup reads the same clock.
  const timeMs = shardTime(replica);
  await commitEntry(replica, encodeStageRowsEntry({ timeMs, id, part, rows }), timeoutMs);
  return true;
}

/** Returns the definition of an imported record's type. `what` names the record in the error. */
export function importedDefinitionOf({ definitions }: BaseObjectMachine, type: string, what = type): ObjectDefinition {
  const definition = definitions.get(type);
  if (definition !== undefined) return definition;
  throw invalidArgumentWithReason(
    "unknownRecordType",
    `${what}: expected type ${[...definitions.keys()].join(" or ")}`,
  );
}

/** Validates the collections of an imported record, and converts them to changes that replace the stored rows. */
export function parseImportedCollections(definition: ObjectDefinition, collections: unknown = []): CollectionChange[] {
  if (!Array.isArray(collections)) throw invalidArgument(`the collections of ${definition.name} must be an array`);
  return collections.map((collection) => {
    const { name: given, last, rows, staged, isRetired } = isPlain(collection) ? collection : {};
    const name = checkedName(definition, given, isRetired);
    return {
      name,
      isCleared: true,
      last: checkWholeNumber(last, `last of ${name}`),
      staged: isPlain(staged)
        ? { id: stagedId(staged["id"]), parts: checkWholeNumber(staged["parts"], "parts") }
        : undefined,
      rows: changesOf(definition, rows, name),
    };
  });
}

function stagedId(id: unknown): string {
  if (typeof id === "string") return id;
  throw invalidArgument(`the id of staged rows is ${describeWithoutContent(id)}, expected a string`);
}

/**
 * Validates a collection's name. A retired collection (one that the definition no longer declares) is stored like any
 * other, and commands see it again once the definition declares it again.
 */
function checkedName({ name: type, collections = {} }: ObjectDefinition, name: unknown, isRetired: unknown): string {
  if (typeof name !== "string")
    throw invalidArgument(`the name of a collection of ${type} is ${describeWithoutContent(name)}, expected a string`);
  if (Object.hasOwn(collections, name) || (isRetired === true && isValidDefinitionPartName(name))) return name;
  const names = Object.keys(collections).join(" or ") || "none";
  throw invalidArgument(`${type} has no collection ${JSON.stringify(name)}, expected ${names}`);
}

function checkedVersion({ version: highest }: ObjectDefinition, version: unknown, name: string): number {
  if (typeof version === "number" && Number.isInteger(version) && version >= 1 && version <= highest) return version;
  throw invalidArgument(
    `a row of ${name} has version ${describeWithoutContent(version)}, expected 1 to ${highest}, which the hosts have`,
  );
}

function changesOf(definition: ObjectDefinition, rows: unknown, name: string): RowChange[] {
  if (!Array.isArray(rows)) throw invalidArgument(`the rows of ${name} must be an array`);
  return rows.map((row) => {
    const [key, value, version] = Array.isArray(row) ? row : [];
    if (!(value instanceof Uint8Array) || decodeValue(value) === undefined)
      throw invalidArgument(`a row of ${name} has no value`);
    const text = latin1Of(value);
    const stored = version === undefined ? text : withRowVersion(text, checkedVersion(definition, version, name));
    if (value.length <= LIMITS.objectRowBytesMax) return [encodeRowKey(key, `a key of ${name}`), stored];
    const what = `a row of ${name} has ${value.length} bytes, at most ${LIMITS.objectRowBytesMax}`;
    throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", what);
  });
}
