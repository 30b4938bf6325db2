/**
 * What a shard records about the releases of the application that it has run, from feature level 11 on: the top-level
 * fields of each type's `initial`, and the names of types and collections. The record is part of the replicated state.
 * releases/release.ts compares the running code with it, and releases/visible-states.ts fills in fields by it.
 *
 *   shapes  varint number; varint count, types
 *   type    name; texts `fields`; varint count, a base for each version; varint count, a name for each collection
 *   base    varint version, texts `fields`, u8 flags (1: `hasStep`, 2: `defaults` follow), bytes `defaults`
 *   name    text, u8 1 if `isDefined`, texts `replaces`
 *   texts   varint count, each a text
 *
 * The log entry `shapes` holds a whole record, and applies only if its number follows that of the shard's record.
 *
 * Invariant: the fields of a baseline never change once they are recorded.
 */
import type { PlainObject, PlainObjectOrArray, ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import { shallowCopy } from "../values/layered.js";
import { beginEntry, EntryKind } from "./entry.js";
import type { StoredObject } from "./stored-object.js";

/** The name of a type or of a collection that some release has defined. */
export interface RecordedName {
  readonly name: string;
  /** True if the latest release defines the name. */
  readonly isDefined: boolean;
  /** The names that vanished in the release that added this name, unless a release has explained their absence. */
  readonly replaces: readonly string[];
}

/** The top-level fields that `initial` had when a version of the type first ran. */
export interface Baseline {
  readonly version: number;
  readonly fields: readonly string[];
  /** True if some release has had a `migrate` step that converts to this version. */
  readonly hasStep?: boolean;
  /** An encoded object with the constant defaults that the version's latest release fills in, if there are any. */
  readonly defaults?: Uint8Array | undefined;
}

/** What a shard has recorded about one type. */
export interface TypeShape extends RecordedName {
  /** The top-level fields of `initial` in the latest release that defines the type. */
  readonly fields: readonly string[];
  /** Ascending by version. Empty if no release has defined the type since the record began. */
  readonly baselines: readonly Baseline[];
  readonly collections: readonly RecordedName[];
}

/** A shard's record of releases. It is never changed in place. */
export interface ShardShapes {
  /** Counts the changes of the record. It is 0 until the first release is recorded. */
  readonly number: number;
  readonly types: ReadonlyMap<string, TypeShape>;
}

const HAS_STEP = 1;
const HAS_DEFAULTS = 2;

export const NO_SHAPES: ShardShapes = { number: 0, types: new Map() };

/**
 * A stored state may list under this key the fields that it lacks on purpose, so that they are not filled in. Without
 * the key, those are the fields of the baseline of its version, so only exceptional objects need it. The list is part
 * of the state because backups, archives, exports and imports then carry it. The application never sees it.
 */
export const DELETED_FIELDS_KEY = "$drumline:deleted";

/** Returns the state's own list of deleted fields, if it has one. */
export function listedDeletionsOf(state: PlainObject): readonly string[] | undefined {
  const listed = state[DELETED_FIELDS_KEY];
  return Array.isArray(listed) && listed.every((field) => typeof field === "string") ? listed : undefined;
}

/**
 * Returns the fields that an object of this version is assumed to have had. A version that never ran on the shard gets
 * the baseline of the next lower version, or else the first baseline.
 */
export function baselineOf(baselines: readonly Baseline[], version: number): readonly string[] | undefined {
  return (baselines.findLast((baseline) => baseline.version <= version) ?? baselines[0])?.fields;
}

/**
 * Returns the stored state for an export or an archive. The state may be imported into a keyspace with other baselines,
 * so a state that still awaits a field gets its own list of deleted fields.
 */
export function exportedStateOf({ type, version, state }: StoredObject, shapes: ShardShapes): PlainObjectOrArray {
  const shape = shapes.types.get(type);
  const baseline = shape && baselineOf(shape.baselines, version);
  if (shape === undefined || baseline === undefined || Array.isArray(state)) return state;
  const lacks = (field: string): boolean => !Object.hasOwn(state, field);
  const awaitsField = shape.fields.some((field) => lacks(field) && !baseline.includes(field));
  if (!awaitsField || listedDeletionsOf(state) !== undefined) return state;
  return Object.assign(shallowCopy(state), { [DELETED_FIELDS_KEY]: baseline.filter(lacks) });
}

/**
 * Returns the field `deleted` for the export of `state`, which `exportedStateOf` has returned. It tells an import that
 * all other missing fields were added later. There is none if the state has its own list, or the shard has no record.
 */
export function exportedDeletionsOf(
  { type, version }: StoredObject,
  state: PlainObjectOrArray,
  shapes: ShardShapes,
): { readonly deleted?: readonly string[] } {
  const baseline = baselineOf(shapes.types.get(type)?.baselines ?? [], version);
  if (baseline === undefined || Array.isArray(state) || listedDeletionsOf(state) !== undefined) return {};
  return { deleted: baseline.filter((field) => !Object.hasOwn(state, field)) };
}

export function encodeShapesEntry(shapes: ShardShapes): Uint8Array {
  return writeShapes(beginEntry(EntryKind.Shapes), shapes).finish();
}

export function writeShapes(w: ValueWriter, { number, types }: ShardShapes): ValueWriter {
  w.varint(number).varint(types.size);
  for (const type of types.values()) {
    writeTexts(writeName(w, type), type.fields).varint(type.baselines.length);
    for (const baseline of type.baselines) writeBaseline(w, baseline);
    w.varint(type.collections.length);
    for (const collection of type.collections) writeName(w, collection);
  }
  return w;
}

export function readShapes(r: ValueReader): ShardShapes {
  const number = r.varint();
  const types = r.items(() => ({
    ...readName(r),
    fields: readTexts(r),
    baselines: r.items(readBaseline),
    collections: r.items(readName),
  }));
  return { number, types: new Map(types.map((type) => [type.name, type])) };
}

function writeBaseline(w: ValueWriter, { version, fields, hasStep, defaults }: Baseline): void {
  writeTexts(w.varint(version), fields).u8((hasStep ? HAS_STEP : 0) | (defaults ? HAS_DEFAULTS : 0));
  if (defaults !== undefined) w.blob(defaults);
}

function readBaseline(r: ValueReader): Baseline {
  const [version, fields, flags] = [r.varint(), readTexts(r), r.u8()];
  // The bytes are copied, because the record outlives the buffer of its log entry.
  const defaults = flags & HAS_DEFAULTS ? Uint8Array.from(r.blob()) : undefined;
  return { version, fields, hasStep: (flags & HAS_STEP) !== 0, defaults };
}

function writeName(w: ValueWriter, { name, isDefined, replaces }: RecordedName): ValueWriter {
  return writeTexts(w.text(name).u8(Number(isDefined)), replaces);
}

function readName(r: ValueReader): RecordedName {
  return { name: r.text(), isDefined: r.u8() === 1, replaces: readTexts(r) };
}

function writeTexts(w: ValueWriter, texts: readonly string[]): ValueWriter {
  w.varint(texts.length);
  for (const text of texts) w.text(text);
  return w;
}

function readTexts(r: ValueReader): string[] {
  return r.items(() => r.text());
}
