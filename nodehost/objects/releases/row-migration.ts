/**
 * Uses a collection's `migrate` function to convert rows that an older version has written.
 */

import { LIMITS } from "../../../shared/limits.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import type { RowKey } from "../../../shared/objects/order.js";
import { detectThenableAndIgnoreRejection } from "../../../shared/objects/schemas.js";
import { decodeValue, ValueWriter } from "../../../shared/objects/value.js";
import { Mistake } from "../drafts/draft-node.js";
import { MigrationObserver } from "./made-up.js";

/** An encoded row, and the version that wrote it. */
export interface RowToMigrate {
  readonly key: RowKey;
  readonly bytes: Uint8Array;
  readonly from: number;
}

/** By the collection's definition. */
const OBSERVERS = new WeakMap<object, MigrationObserver>();

/** True if the collection `name` has a `migrate` function for its rows. */
export function hasCollectionMigration({ collections }: ObjectDefinition, name: string): boolean {
  return collections?.[name]?.migrate !== undefined;
}

/**
 * Converts a row's value to the format of `definition.version`, and returns it encoded. `isMadeUp` says that it may be
 * different the next time. Errors that the application throws are passed on.
 */
export function migrateRow(
  definition: ObjectDefinition,
  name: string,
  row: RowToMigrate,
): { readonly value: Uint8Array; readonly isMadeUp: boolean } {
  const observer = OBSERVERS.getOrInsertComputed(
    definition.collections?.[name] ?? definition,
    () => new MigrationObserver(),
  );
  return observer.run(row.from, () => migrateAndEncode(definition, name, row));
}

function migrateAndEncode(definition: ObjectDefinition, name: string, { key, bytes, from }: RowToMigrate): Uint8Array {
  const value = decodeValue(bytes);
  const row = `row ${JSON.stringify(key)} of ${definition.name}.${name}`;
  if (from > definition.version) {
    throw new Mistake(
      `version ${from} wrote ${row}, and this host has version ${definition.version}: deploy the newer code`,
    );
  }
  const migrate = from < definition.version ? definition.collections?.[name]?.migrate : undefined;
  const migrated: unknown = migrate === undefined ? value : migrate(value, from, key);
  if (migrated === undefined) throw new Mistake(`migrate returned undefined for ${row}: return the value, or null`);
  if (detectThenableAndIgnoreRejection(migrated))
    throw new Mistake(`migrate returned a promise for ${row}, but must be synchronous`);
  const encoding = { exact: true, strict: true, draft: undefined };
  return new ValueWriter(8 * LIMITS.objectRowBytesMax).begin(`the migrated ${row}`, encoding).value(migrated).finish();
}
