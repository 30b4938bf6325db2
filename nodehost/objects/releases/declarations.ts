/**
 * Derives two things from object definitions: the indexes that a shard must maintain, and the versions that a replica
 * announces.
 */
import { crc32 } from "node:zlib";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { unwrapIndexDefinition } from "../../../shared/objects/index-definition.js";
import { shardSupports } from "../../../shared/types/features.js";
import type { IndexDeclaration, ObjectIndexValues } from "../state/formats/data-changes.js";
import type { TypeVersions } from "../state/formats/entry.js";
import type { BaseObjectMachine } from "../state/machine.js";
import type { StoredIndex } from "../state/stores/index-sets.js";
import { initialChecksumOf } from "./initial-fields.js";

/** Separates a type name from an index name. No type name contains this character. */
const SEPARATOR = "/";

/** Returns the names and versions of a definition's indexes. */
export function indexDeclarationOf({ version, indexes = {} }: ObjectDefinition): IndexDeclaration {
  const sorted = Object.entries(indexes).sort(([a], [b]) => (a < b ? -1 : 1));
  const versions = sorted.map(([, index]) => unwrapIndexDefinition(index).version);
  const hasOwn = versions.some((own) => own > 0);
  return { version, names: sorted.map(([name]) => name), versions: hasOwn ? versions : undefined };
}

/** Returns a checksum of the source code of each index function, ignoring white space. A checksum is never 0. */
export function indexSourceChecksumsOf({ indexes = {} }: ObjectDefinition, { names }: IndexDeclaration): number[] {
  const texts = new Map(
    Object.entries(indexes).map(([name, index]) => [name, String(unwrapIndexDefinition(index).value)]),
  );
  return names.map((name) => crc32(texts.get(name)?.replace(/\s+/g, "") ?? "") || 1);
}

/** Like `initialChecksumOf`, but 0 if `initial` throws. The calls that need an initial value report that exception. */
export function defaultsChecksumOf(definition: ObjectDefinition): number {
  try {
    return initialChecksumOf(definition);
  } catch {
    return 0;
  }
}

const INDEX_CODES = new WeakMap<ObjectDefinition, number>();

/**
 * Returns a checksum of all that decides a type's index values: the index functions, and the code that makes the states
 * that they read. It is small enough for four bytes of each outcome. White space counts, because it may be in a string.
 */
export function indexCodeOf(definition: ObjectDefinition): number {
  let code = INDEX_CODES.get(definition);
  if (code === undefined) {
    const { version, indexes = {}, migrate } = definition;
    const texts = Object.entries(indexes).map(([name, index]) => `${name} ${unwrapIndexDefinition(index).value}`);
    code = crc32([version, migrate, ...texts.sort()].join("\n"), defaultsChecksumOf(definition)) >>> 4;
    INDEX_CODES.set(definition, code);
  }
  return code;
}

/** Adds the code that has computed an object's index values, if the shard's feature level allows it. */
export function withIndexCode(
  indexed: ObjectIndexValues,
  definition: ObjectDefinition | undefined,
  level: number,
): ObjectIndexValues {
  if (definition === undefined || !shardSupports(level, "indexScans")) return indexed;
  const { version, names, versions, values } = indexed;
  return { version, names, versions, values, code: indexCodeOf(definition) };
}

/**
 * Returns the versions that a replica announces in the log: the type versions, and the index versions under keys of the
 * form "type/index". If the replicas announce different versions, a replica with the older versions becomes the runner
 * (runner-election.ts).
 *
 * Index versions are included so that this also holds in a rolling restart that changes only an index. A replica with
 * the old code then keeps running the commands during the restart, so the shard switches to the new code only once,
 * instead of whenever its leader changes.
 */
export function typeAndIndexVersionsOf(definitions: BaseObjectMachine["definitions"]): TypeVersions {
  const versions = new Map<string, number>();
  for (const [type, { version, indexes = {} }] of definitions) {
    versions.set(type, version);
    for (const [name, index] of Object.entries(indexes)) {
      const own = unwrapIndexDefinition(index).version;
      if (own > 0) versions.set(type + SEPARATOR + name, own);
    }
  }
  return versions;
}

/** Returns only the versions of object types, without the "type/index" entries that `typeAndIndexVersionsOf` adds. */
export function withoutIndexVersions(versions: TypeVersions): [type: string, version: number][] {
  return [...versions].filter(([name]) => !name.includes(SEPARATOR));
}

/**
 * True if some replica's definitions still have this index in this version. If none do, the stored index is about to be
 * replaced.
 */
export function isIndexDefinedByAnyReplica(
  machine: BaseObjectMachine,
  type: string,
  { name, version, isPlain }: StoredIndex,
): boolean {
  return [typeAndIndexVersionsOf(machine.definitions), ...machine.versionsOfOthers()].some((versions) => {
    const own = versions.get(type + SEPARATOR + name);
    return isPlain === (own === undefined) && version === (own ?? versions.get(type));
  });
}
