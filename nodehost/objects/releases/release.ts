/**
 * Compares the running code with the releases that a shard has recorded (state/formats/shapes.ts). Hosts and `object
 * check` share this comparison.
 *
 * A release that adds a name while it drops another may have renamed a type, a collection or a field. The record notes which
 * names each new name may replace, whether or not they have data, because old code may still write to them during a
 * rolling release. A call to the new name fails while the old name has data, until a release defines the old name again
 * or lists it as `dropped`. A rollback only brings back recorded names, so it never looks like a rename.
 */

import { EMPTY_LIST } from "../../../shared/collections/lazy-list.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { migrationStepsOf } from "../../../shared/objects/migration.js";
import { shardSupports } from "../../../shared/types/features.js";
import type { ObjectName } from "../state/expiry.js";
import { dottedNameOf, isNested } from "../state/formats/field-paths.js";
import {
  type Baseline,
  encodeShapesEntry,
  type RecordedName,
  type ShardShapes,
  type TypeShape,
} from "../state/formats/shapes.js";
import { collectionMetadataOf } from "../state/formats/stored-object.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { InitialFields } from "./initial-fields.js";

type Definitions = ReadonlyMap<string, ObjectDefinition>;

/** What the comparison needs to know about a shard. */
export interface ComparedShard {
  readonly definitions: Definitions;
  readonly shapes: ShardShapes;
  /** The number of objects of each type that has any. */
  counts(): ReadonlyMap<string, number>;
}

/** A shard, as far as the search for data under a dropped name needs it. */
export type SearchedShard = Pick<BaseObjectMachine, "shapes" | "keys" | "find">;

/** The search for data under a dropped name reads at most this many objects, because it blocks the event loop. */
export const SEARCHED_OBJECTS = 256;
/** The results of those searches, by type and collection. */
const SEARCHES = new WeakMap<ShardShapes, Map<string, boolean>>();

const NO_TYPE = { fields: [], baselines: [], collections: [] } as const;

/** Returns the log entry that records the running code, or undefined if the shard's record describes that code. */
export function encodeReleaseEntry(shard: ComparedShard & { readonly level: number }): Uint8Array | undefined {
  const { shapes } = shard;
  const types = typeShapesOf(shard, shardSupports(shard.level, "nestedFields"));
  const isSame = Buffer.compare(encodeShapesEntry({ ...shapes, types }), encodeShapesEntry(shapes)) === 0;
  return isSame ? undefined : encodeShapesEntry({ number: shapes.number + 1, types });
}

function typeShapesOf(shard: ComparedShard, hasNested: boolean): Map<string, TypeShape> {
  const { definitions, shapes } = shard;
  // Types that have objects but no definition when the record begins were dropped at some unknown time.
  const stored = shapes.number > 0 ? [] : [...shard.counts().keys()].sort();
  const recorded = [...shapes.types.values(), ...stored.map((name) => ({ name, isDefined: false, replaces: [] }))];
  const names = compareNames(recorded, [...definitions.keys()], droppedTypesOf(definitions));
  return new Map(
    names.map((name) => {
      const old = shapes.types.get(name.name) ?? NO_TYPE;
      const definition = definitions.get(name.name);
      return [name.name, { ...old, ...name, ...(definition && partsOf(definition, old, hasNested)) }];
    }),
  );
}

function partsOf(
  definition: ObjectDefinition,
  old: Omit<TypeShape, keyof RecordedName>,
  hasNested: boolean,
): typeof old {
  const { version } = definition;
  const fields = InitialFields.of(definition)
    .names.filter((name) => hasNested || !isNested(name))
    .sort();
  const steps = migrationStepsOf(definition.migrate) ?? [];
  // Until now, an object that lacks a nested field may have deleted it, so only those that are added later are filled in.
  const nested = old.fieldNames === undefined ? fields.filter(isNested) : [];
  const known = old.baselines.map((baseline) => ({ ...baseline, fields: [...baseline.fields, ...nested] }));
  const all: readonly Baseline[] = known.some((baseline) => baseline.version === version)
    ? known
    : [...known, { version, fields }].sort((a, b) => a.version - b.version);
  const added = fields.filter((name) => all.some((one) => one.version <= version && !one.fields.includes(name)));
  const baselines = all.map((baseline) => ({
    ...baseline,
    hasStep: baseline.hasStep === true || steps.includes(baseline.version),
    ...(baseline.version === version && { defaults: InitialFields.of(definition).encodeDefaults(added) }),
  }));
  const collections = compareCollections(old.collections, definition);
  const fieldNames = compareFields(old, definition);
  if (hasNested) return { fields, fieldNames, baselines, collections };
  // Level 11 cannot record a suspected rename, so the old fields stay, and every comparison finds it again.
  return { fields: fieldNames.some(isSuspect) ? old.fields : fields, baselines, collections };
}

function compareFields(shape: Omit<TypeShape, keyof RecordedName>, definition: ObjectDefinition): RecordedName[] {
  const defined = InitialFields.of(definition).names.toSorted();
  const seen = [...shape.fields, ...shape.baselines.flatMap(({ fields }) => fields), ...defined.filter(isNested)];
  const recorded =
    shape.fieldNames ??
    Array.from(new Set(seen), (name) => ({ name, isDefined: shape.fields.includes(name), replaces: [] }));
  const listed = definition.dropped?.fields ?? [];
  const isDropped = (name: string): boolean => listed.some((one) => `${dottedNameOf(name)}.`.startsWith(`${one}.`));
  return compareNames(recorded, defined, recorded.map(({ name }) => name).filter(isDropped));
}

function isSuspect({ isDefined, replaces }: RecordedName): boolean {
  return isDefined && replaces.length > 0;
}

/** Returns the fields of a definition that may be renamed ones, each with the names that it may replace. */
export function suspectFieldsOf(definition: ObjectDefinition, shapes: ShardShapes): readonly RecordedName[] {
  const shape = shapes.types.get(definition.name);
  return shape === undefined ? [] : compareFields(shape, definition).filter(isSuspect);
}

/** Returns why an object that stores the field `old` is refused instead of getting the default of `added`. */
export function renamedFieldReason(type: string, added: string, old: string): string {
  const [name, oldName] = [dottedNameOf(added), JSON.stringify(dottedNameOf(old))];
  const what = `the field ${type}.${name} is new, and ${oldName} is stored but no longer in initial`;
  const ways = "to keep its values, raise version and move them in a migrate step; if they are meant to be dropped";
  return `${what}, which looks like a rename: ${ways}, add dropped: { fields: [${oldName}] } to the definition of ${type}`;
}

function compareCollections(recorded: readonly RecordedName[], definition: ObjectDefinition): RecordedName[] {
  return compareNames(recorded, Object.keys(definition.collections ?? {}), definition.dropped?.collections ?? []);
}

function droppedTypesOf(definitions: Definitions): string[] {
  return [...definitions.values()].flatMap(({ dropped }) => dropped?.types ?? []);
}

/** Returns the recorded names as they are after a release that defines the names `defined`. */
function compareNames(
  recorded: readonly RecordedName[],
  names: readonly string[],
  dropped: readonly string[],
): RecordedName[] {
  const defined = new Set(names);
  const isUnexplained = (name: string): boolean => !defined.has(name) && !dropped.includes(name);
  const vanished = recorded
    .filter(({ name, isDefined }) => isDefined && !defined.has(name))
    .flatMap(({ name, replaces }) => [name, ...replaces]);
  const known = new Set(recorded.map(({ name }) => name));
  const added = names.filter((name) => !known.has(name)).map((name) => ({ name, replaces: [...new Set(vanished)] }));
  return [...recorded, ...added].map(({ name, replaces }) => {
    const isDefined = defined.has(name);
    // A name that is not defined keeps its suspects, because a rollback defines them only for a while.
    const left = replaces.filter(isDefined ? isUnexplained : (old) => !dropped.includes(old));
    return { name, isDefined, replaces: left };
  });
}

/** Returns why the shard refuses calls to a type that looks renamed, or undefined if it serves them. */
export function renamedTypeReason(shard: ComparedShard, type: string): string | undefined {
  const { definitions, shapes } = shard;
  const recorded = shapes.types.get(type);
  if (shapes.number === 0 || recorded?.replaces.length === 0) return undefined;
  const counts = shard.counts();
  if (recorded?.replaces.some((name) => counts.has(name)) === false) return undefined;
  const names = compareNames([...shapes.types.values()], [...definitions.keys()], droppedTypesOf(definitions));
  const old = names.find(({ name }) => name === type)?.replaces.find((name) => counts.has(name));
  if (old === undefined) return undefined;
  const what = `the type "${type}" is new, and "${old}" has objects but no definition anymore`;
  const ways = `to keep these objects, name the type "${old}" again; if they are meant to be dropped`;
  return `${what}, which looks like a rename: ${ways}, add dropped: { types: ["${old}"] } to the definition of ${type}`;
}

/** Returns the collections of a definition that may be renamed ones, each with the names that it may replace. */
export function suspectCollectionsOf(definition: ObjectDefinition, shapes: ShardShapes): readonly RecordedName[] {
  const recorded = shapes.types.get(definition.name)?.collections;
  if (recorded === undefined || isSettled(recorded, definition)) return EMPTY_LIST;
  return compareCollections(recorded, definition).filter(isSuspect);
}

/** True if all collections of the definition are recorded, and replace nothing. This runs for every call. */
function isSettled(recorded: readonly RecordedName[], { collections }: ObjectDefinition): boolean {
  for (const defined in collections)
    if (!recorded.some(({ name, replaces }) => name === defined && replaces.length === 0)) return false;
  return true;
}

/**
 * True if the object with this key has rows in a dropped collection, or one of the first objects of its type has.
 * Asking other objects keeps new objects from storing rows under a name that will soon be changed back.
 */
export function hasDroppedRows(shard: SearchedShard, { type, key }: ObjectName, collection: string): boolean {
  const hasRows = (owner: string): boolean =>
    (collectionMetadataOf(shard.find(type, owner), collection)?.size ?? 0) > 0;
  const searches = SEARCHES.get(shard.shapes) ?? new Map<string, boolean>();
  const id = `${type} ${collection}`;
  const found = searches.get(id) ?? shard.keys(type, undefined, SEARCHED_OBJECTS).some(hasRows);
  SEARCHES.set(shard.shapes, searches.set(id, found));
  return found || hasRows(key);
}

/**
 * Returns why the use of a collection from `suspectCollectionsOf` is refused, or undefined if it is not. `hasRows` says
 * whether there are rows under a name.
 */
export function renamedCollectionReason(
  type: string,
  { name, replaces }: RecordedName,
  hasRows: (collection: string) => boolean,
): string | undefined {
  const old = replaces.find(hasRows);
  if (old === undefined) return undefined;
  const what = `the collection ${type}.${name} is new, and "${old}" has rows but no definition anymore`;
  const ways = `to keep these rows, name the collection "${old}" again; if they are meant to be dropped`;
  const declaration = `dropped: { collections: ["${old}"] }`;
  return `${what}, which looks like a rename: ${ways}, add ${declaration} to the definition of ${type}`;
}
