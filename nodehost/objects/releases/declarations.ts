/**
 * Derives two things from object definitions: the indexes that a shard must maintain, and the versions that a replica
 * announces.
 */
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { unwrapIndexDefinition } from "../../../shared/objects/index-definition.js";
import type { IndexDeclaration } from "../state/formats/data-changes.js";
import type { TypeVersions } from "../state/formats/entry.js";
import type { BaseObjectMachine } from "../state/machine.js";
import type { StoredIndex } from "../state/stores/index-sets.js";

/** Separates a type name from an index name. No type name contains this character. */
const SEPARATOR = "/";

/** Returns the names and versions of a definition's indexes. */
export function indexDeclarationOf({ version, indexes = {} }: ObjectDefinition): IndexDeclaration {
  const sorted = Object.entries(indexes).sort(([a], [b]) => (a < b ? -1 : 1));
  const versions = sorted.map(([, index]) => unwrapIndexDefinition(index).version);
  const hasOwn = versions.some((own) => own > 0);
  return { version, names: sorted.map(([name]) => name), versions: hasOwn ? versions : undefined };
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
