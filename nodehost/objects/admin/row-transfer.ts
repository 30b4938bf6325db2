/**
 * One shard's part in exporting and importing rows. A small collection travels with its object. The rows of a large one
 * are staged first, and the object takes them in the step that creates it, so nobody sees half of a collection.
 */

import { invalid } from "../../../shared/codec/arguments.js";
import { PHRASES } from "../../../shared/codec/older-peers.js";
import { invalidBecause, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import { countOf } from "../../../shared/objects/collection.js";
import { isPartName, type ObjectDefinition } from "../../../shared/objects/define.js";
import {
  type CollectionSizes,
  type EncodedCollection,
  type EncodedRow,
  PAGE,
  sizeOfRow,
} from "../../../shared/objects/operations.js";
import { decodeRowKey, encodeRowKey, justAfter, shown } from "../../../shared/objects/order.js";
import { checkLevel, decodeValue, isPlain, type Plain } from "../../../shared/objects/value.js";
import { commit, type ReplicaPort, shardTime } from "../run/replica-port.js";
import { type CollectionChange, type RowChange, stageEntry } from "../state/data-changes.js";
import type { ShardMachine } from "../state/machine.js";
import { bytesOfRow, collectionOf, latin1Of, type Stored } from "../state/stored-object.js";

const PAGE_ROWS = 4_096;

/** The collections of an object, with the rows of those that fit into one page together. */
export function exportedCollections(machine: ShardMachine, stored: Stored): EncodedCollection[] {
  let bytes = 0;
  return (stored.refs?.collections ?? []).map(({ name, id, size, last }) => {
    const rows = size > PAGE_ROWS || bytes >= PAGE.bytes ? [] : pageOfRows(machine, id, "");
    bytes += rows.reduce((sum, row) => sum + sizeOfRow(row), 0);
    return rows.length === size && bytes < PAGE.bytes ? { name, last, rows } : { name, last, rows: [], isLarge: true };
  });
}

export function sizesOf(stored: Stored | undefined): CollectionSizes {
  return (stored?.refs?.collections ?? []).map(({ name, size }) => [name, size]);
}

export function exportedRows(machine: ShardMachine, { type, key, collection, after }: Plain): EncodedRow[] {
  const head = collectionOf(machine.find(String(type), String(key)), String(collection));
  const from = after === undefined ? "" : justAfter(encodeRowKey(after, "after"));
  return head === undefined ? [] : pageOfRows(machine, head.id, from);
}

function pageOfRows({ data }: ShardMachine, id: number, from: string): EncodedRow[] {
  const rows: EncodedRow[] = [];
  let bytes = 0;
  for (const key of data.rowKeys(id, { from }, PAGE_ROWS)) {
    const row: EncodedRow = [decodeRowKey(key), bytesOfRow(data.row(id, key) ?? "")];
    rows.push(row);
    bytes += sizeOfRow(row);
    if (bytes >= PAGE.bytes) break;
  }
  return rows;
}

/** Without rows it only checks that the type has the collection. */
export async function stageRows(replica: ReplicaPort, fields: Plain, timeoutMs: number | undefined): Promise<void> {
  const { definitions } = replica.machine;
  const type = String(fields["type"]);
  const definition = definitions.get(type);
  if (definition === undefined) {
    throw invalidBecause("unknownRecordType", PHRASES.unknownRecordType(type) + [...definitions.keys()].join(" or "));
  }
  const rows = changesOf(
    fields["rows"],
    checkedName(definition, fields["collection"], fields["isRetired"]),
    replica.machine.level,
  );
  if (rows.length === 0) return;
  const [id, part] = [String(fields["id"]), countOf(fields["part"], "part")];
  const timeMs = replica.knowsTime() ? shardTime(replica) : replica.machine.answers.timeMs;
  await commit(replica, stageEntry({ timeMs, id, part, rows }), timeoutMs);
}

export function importedCollections(
  definition: ObjectDefinition,
  level: number,
  collections: unknown = [],
): CollectionChange[] {
  if (!Array.isArray(collections)) throw invalid(`the collections of ${definition.name} must be an array`);
  return collections.map((collection) => {
    const { name: given, last, rows, staged, isRetired } = isPlain(collection) ? collection : {};
    const name = checkedName(definition, given, isRetired);
    return {
      name,
      isCleared: true,
      last: countOf(last, `last of ${name}`),
      staged: isPlain(staged) ? { id: stagedId(staged["id"]), parts: countOf(staged["parts"], "parts") } : undefined,
      rows: changesOf(rows, name, level),
    };
  });
}

function stagedId(id: unknown): string {
  if (typeof id === "string") return id;
  throw invalid(`the id of staged rows is ${shown(id)}, expected a string`);
}

/** A retired collection is stored like any other, and commands see it again when the definition names it. */
function checkedName({ name: type, collections = {} }: ObjectDefinition, name: unknown, isRetired: unknown): string {
  if (typeof name !== "string")
    throw invalid(`the name of a collection of ${type} is ${shown(name)}, expected a string`);
  if (Object.hasOwn(collections, name) || (isRetired === true && isPartName(name))) return name;
  const names = Object.keys(collections).join(" or ") || "none";
  throw invalid(`${type} has no collection ${JSON.stringify(name)}, expected ${names}`);
}

function changesOf(rows: unknown, name: string, level: number): RowChange[] {
  if (!Array.isArray(rows)) throw invalid(`the rows of ${name} must be an array`);
  return rows.map((row) => {
    const [key, value] = Array.isArray(row) ? row : [];
    if (!(value instanceof Uint8Array) || decodeValue(value) === undefined)
      throw invalid(`a row of ${name} has no value`);
    checkLevel(value, `a row of ${name}`, level);
    if (value.length <= LIMITS.objectRowBytesMax) return [encodeRowKey(key, `a key of ${name}`), latin1Of(value)];
    const what = `a row of ${name} has ${value.length} bytes, at most ${LIMITS.objectRowBytesMax}`;
    throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", what);
  });
}
