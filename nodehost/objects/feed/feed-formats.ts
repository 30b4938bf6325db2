/**
 * Decides when the change feed must deliver the objects of a type again. A reader gets states and rows as a query sees
 * them, so a release can change them without an item in the change log. The reader's position therefore records the
 * "format" in which it got each type. That is a checksum of the type's version and defaults, and of its epoch, which rises
 * when `migrate` gives another result than a reader has got (state/stores/feed-fingerprints.ts).
 *
 * Invariant: a reader gets no value of a new format before it has a position that records that format. So a reader that
 * crashes in the middle of a batch still lists again if the release is rolled back.
 */
import { crc32 } from "node:zlib";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { shardSupports } from "../../../shared/types/features.js";
import { InitialFields } from "../releases/initial-fields.js";
import type { BaseObjectMachine } from "../state/machine.js";
import type { FeedFormat, FeedProgress } from "./feed-position.js";

const CHECKSUMS = new WeakMap<ObjectDefinition, number>();

/** Returns the format in which this replica delivers a type. A type without a definition is delivered as stored. */
export function feedFormatOf({ definitions, data, level }: BaseObjectMachine, type: string): number {
  const definition = definitions.get(type);
  if (definition === undefined) return 0;
  const checksum = CHECKSUMS.getOrInsertComputed(definition, () =>
    crc32([definition.version, ...migrationsOf(definition).sort()].join("\n"), InitialFields.of(definition).checksum()),
  );
  // What was migrated below level 12 has no fingerprints, so it is delivered again at that level.
  if (!shardSupports(level, "feedFingerprints"))
    return migrationsOf(definition).length > 0 ? crc32("-1", checksum) : checksum;
  const epoch = data.fingerprints.epochOf(type);
  return epoch === 0 ? checksum : crc32(String(epoch), checksum);
}

/**
 * Returns the formats for a reader's next position: one for each wanted type of which the shard has objects. `changed`
 * names the types that the reader has in another format.
 */
export function compareFeedFormats(
  machine: BaseObjectMachine,
  { formats: known, listing }: FeedProgress,
  wanted: readonly string[] | undefined,
): { readonly formats: readonly FeedFormat[]; readonly changed: readonly string[] } {
  const formats: FeedFormat[] = [];
  const changed: string[] = [];
  // Sorted, because the client takes an unchanged position to mean that nothing has changed.
  for (const [type, count] of [...machine.counts()].sort(([a], [b]) => (a < b ? -1 : 1))) {
    if (count === 0 || wanted?.includes(type) === false) continue;
    const checksum = feedFormatOf(machine, type);
    // If `known` lacks a type, all its objects are newer than the position, and arrive through the change log.
    const old = known?.find((format) => format.type === type);
    const hasChanged = known === undefined ? converts(machine, type) : old !== undefined && old.checksum !== checksum;
    const isListed = known === undefined ? listing !== undefined : old?.isListed === true;
    if (hasChanged) changed.push(type);
    formats.push({ type, checksum, isListed: isListed || hasChanged });
  }
  return { formats, changed };
}

/** True if a query may see something else than the stored values, which a position without formats may stand for. */
function converts({ definitions, shapes }: BaseObjectMachine, type: string): boolean {
  const definition = definitions.get(type);
  if (definition === undefined) return false;
  const { names } = InitialFields.of(definition);
  const baselines = shapes.types.get(type)?.baselines ?? [];
  const fills = baselines.some(({ fields }) => names.some((name) => !fields.includes(name)));
  return fills || migrationsOf(definition).length > 0;
}

/** Names the collections that have a `migrate`, and the state as "". */
function migrationsOf({ migrate, collections = {} }: ObjectDefinition): string[] {
  const owners = [["", { migrate }] as const, ...Object.entries(collections)];
  return owners.flatMap(([name, owner]) => (owner.migrate === undefined ? [] : name));
}
