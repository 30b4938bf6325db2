/**
 * Uses a collection's `migrate` function to convert rows that an older version has written. Nothing is written back.
 */
import { LIMITS } from "../../../shared/limits.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import type { RowKey } from "../../../shared/objects/order.js";
import { detectThenableAndIgnoreRejection } from "../../../shared/objects/schemas.js";
import { ValueWriter } from "../../../shared/objects/value.js";
import { featureLevelNeededMessage } from "../../../shared/types/features.js";
import { Mistake } from "../state/draft-node.js";
import type { StoredObject } from "../state/stored-object.js";

/** A decoded row, and the version that wrote it. */
export interface RowToMigrate {
  readonly key: RowKey;
  readonly value: unknown;
  readonly from: number;
}

/** True if the collection `name` has a `migrate` function for its rows. */
export function hasCollectionMigration({ collections }: ObjectDefinition, name: string): boolean {
  return collections?.[name]?.migrate !== undefined;
}

/**
 * Converts a row's value to the format of `definition.version`, and returns it encoded. Errors that the application
 * throws are passed on.
 */
export function migrateAndEncodeRow(
  definition: ObjectDefinition,
  name: string,
  { key, value, from }: RowToMigrate,
): Uint8Array {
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

/**
 * Throws if a command would raise the version of an object that has rows to migrate. Below feature level 4, a row
 * stores no version and is assumed to have its object's version. Raising the object's version would make the old rows
 * look as if they had been converted.
 */
export function checkRowMigrationSupported(stored: StoredObject | undefined, definition: ObjectDefinition): void {
  if (stored === undefined || stored.version === definition.version) return;
  const head = stored.refs?.collections.find(({ name, size }) => size > 0 && hasCollectionMigration(definition, name));
  if (head !== undefined)
    throw new Mistake(featureLevelNeededMessage(`migrate of ${definition.name}.${head.name}`, "rowVersions"));
}
