/**
 * What a shard records about the releases of the application that it has run, from feature level 11 on: the fields of
 * each type's `initial` (field-paths.ts), and the names of types and collections. It is part of the replicated state.
 * releases/release.ts compares the running code with it, and releases/visible-states.ts fills in fields by it.
 *
 *   shapes  varint number; varint count, types
 *   type    name; texts `fields`; varint count, a base for each version; varint count, a name for each collection;
 *           with flag 2 in its name: varint count, a name for each field
 *   base    varint version, texts `fields`, u8 flags (1: `hasStep`, 2: `defaults` follow), bytes `defaults`
 *   name    text, u8 flags (1: `isDefined`, 2: `fieldNames` follow), texts `replaces`
 *   texts   varint count, each a text
 *
 * A type has `fieldNames`, and nested fields in all its lists, from the first release that defines it at level 12.
 *
 * The log entry `shapes` holds a whole record, and applies only if its number follows that of the shard's record.
 *
 * Invariant: the fields of a baseline never change once they are recorded, except that it gets its nested fields once.
 */

import {
  isPlain,
  type PlainObject,
  type PlainObjectOrArray,
  type ValueReader,
  type ValueWriter,
} from "../../../../shared/objects/value.js";
import { shallowCopy } from "../values/layered.js";
import { texts } from "./codecs.js";
import { beginEntry, EntryKind } from "./entry.js";
import { COVERS_NESTED, isNested, lacksField } from "./field-paths.js";
import type { StoredObject } from "./stored-object.js";

/** The name of a type or of a collection that some release has defined. */
export interface RecordedName {
  readonly name: string;
  /** True if the latest release defines the name. */
  readonly isDefined: boolean;
  /** The names that vanished in the release that added this name, unless a release has explained their absence. */
  readonly replaces: readonly string[];
}

/** The fields that `initial` had when a version of the type first ran. */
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
  /** The fields of `initial` in the latest release that defines the type. */
  readonly fields: readonly string[];
  /** The fields of all releases. Absent below feature level 12. */
  readonly fieldNames?: readonly RecordedName[] | undefined;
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
const IS_DEFINED = 1;
const HAS_FIELD_NAMES = 2;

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
 * Returns the fields that a stored state lacks on purpose, if it lacks them. `baseline` is from `baselineOf`. Nobody
 * knows why a state whose list is from level 11 lacks a nested field of the baseline, so that field stays absent.
 */
export function deletionsOf(listed: readonly string[] | undefined, baseline: readonly string[]): readonly string[] {
  if (listed === undefined) return baseline;
  return listed.includes(COVERS_NESTED) ? listed : [...listed, ...baseline.filter(isNested)];
}

/** Returns the list of those fields among `deleted` that the state lacks. */
export function deletionListOf(state: PlainObject, deleted: Iterable<string>, coversNested: boolean): string[] {
  const lacking = [...new Set(deleted)].filter((field) => field !== COVERS_NESTED && lacksField(state, field));
  return coversNested && Object.values(state).some(isPlain) ? [...lacking, COVERS_NESTED] : lacking;
}

export function withDeletionList(state: PlainObject, list: readonly string[]): PlainObject {
  return Object.assign(shallowCopy(state), { [DELETED_FIELDS_KEY]: list });
}

/**
 * Returns the stored state for an export or an archive. The state may be imported into a keyspace with other baselines,
 * so a state that still awaits a field gets its own list of deleted fields.
 */
export function exportedStateOf({ type, version, state }: StoredObject, shapes: ShardShapes): PlainObjectOrArray {
  const shape = shapes.types.get(type);
  const baseline = shape && baselineOf(shape.baselines, version);
  if (shape === undefined || baseline === undefined || Array.isArray(state)) return state;
  const listed = listedDeletionsOf(state);
  const awaitsField = shape.fields.some((field) => lacksField(state, field) && !baseline.includes(field));
  if (listed === undefined && !awaitsField) return state;
  return withDeletionList(state, deletionListOf(state, deletionsOf(listed, baseline), shape.fieldNames !== undefined));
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
  const { baselines = [], fieldNames } = shapes.types.get(type) ?? {};
  const baseline = baselineOf(baselines, version);
  if (baseline === undefined || Array.isArray(state) || listedDeletionsOf(state) !== undefined) return {};
  return { deleted: deletionListOf(state, baseline, fieldNames !== undefined) };
}

export function encodeShapesEntry(shapes: ShardShapes): Uint8Array {
  return writeShapes(beginEntry(EntryKind.Shapes), shapes).finish();
}

export function writeShapes(w: ValueWriter, { number, types }: ShardShapes): ValueWriter {
  w.varint(number).varint(types.size);
  for (const type of types.values()) {
    const { fields, baselines, collections, fieldNames } = type;
    texts.write(writeName(w, type, fieldNames ? HAS_FIELD_NAMES : 0), fields).varint(baselines.length);
    for (const baseline of baselines) writeBaseline(w, baseline);
    for (const names of fieldNames ? [collections, fieldNames] : [collections]) {
      w.varint(names.length);
      for (const name of names) writeName(w, name);
    }
  }
  return w;
}

export function readShapes(r: ValueReader): ShardShapes {
  const number = r.varint();
  const readNames = (): RecordedName[] => r.items(() => readName(r)[0]);
  const types = r.items((): TypeShape => {
    const [name, flags] = readName(r);
    const type = { ...name, fields: texts.read(r), baselines: r.items(readBaseline), collections: readNames() };
    return flags & HAS_FIELD_NAMES ? { ...type, fieldNames: readNames() } : type;
  });
  return { number, types: new Map(types.map((type) => [type.name, type])) };
}

function writeBaseline(w: ValueWriter, { version, fields, hasStep, defaults }: Baseline): void {
  texts.write(w.varint(version), fields).u8((hasStep ? HAS_STEP : 0) | (defaults ? HAS_DEFAULTS : 0));
  if (defaults !== undefined) w.blob(defaults);
}

function readBaseline(r: ValueReader): Baseline {
  const [version, fields, flags] = [r.varint(), texts.read(r), r.u8()];
  // The bytes are copied, because the record outlives the buffer of its log entry.
  const defaults = flags & HAS_DEFAULTS ? Uint8Array.from(r.blob()) : undefined;
  return { version, fields, hasStep: (flags & HAS_STEP) !== 0, defaults };
}

function writeName(w: ValueWriter, { name, isDefined, replaces }: RecordedName, flags = 0): ValueWriter {
  return texts.write(w.text(name).u8(flags | (isDefined ? IS_DEFINED : 0)), replaces);
}

function readName(r: ValueReader): [name: RecordedName, flags: number] {
  const [name, flags] = [r.text(), r.u8()];
  return [{ name, isDefined: (flags & IS_DEFINED) !== 0, replaces: texts.read(r) }, flags];
}
