/**
 * How the log encodes changes to collections and indexes.
 *
 * An outcome (outcome.ts) has its changes in a `data` block, which is made of the three blocks that follow it here:
 *
 *   data        u8 flags (1: the object's collections are removed first, 2: `indexed` has versions, 4: it has a
 *               code); varint count, each a `collection`; `indexed`
 *   collection  text name; u8 1 if its rows are removed first; varint last key of `append`; text id of the staged rows
 *               that replace its rows ("": none), varint number of their parts; `rows`
 *   rows        varint count, each a text key (order.ts) and the bytes of the value. An empty value deletes the row
 *   indexed     varint version of the definition (0: it has no indexes); varint count, each a text name and a text
 *               value (order.ts; "": the object is not in this index); with flag 2, a varint version for each index
 *               (0: the index is a plain function, without an explicit version); with flag 4, varint code
 *
 * A value in `indexed` may also be "!", followed by the reason why the index value could not be calculated. Such a
 * value needs feature level 4, and so does flag 2. Flag 4 needs level 11.
 *
 * There are also eight kinds of entries:
 *
 *   fill        text type, varint version, varint count and texts of the index names; varint id of the indexes (0: the
 *               entry only declares them), text first key of the page, text first key of the next page ("": none);
 *               varint count, each a text key, varint revision, text of the failure, varint count and texts of the
 *               values
 *   stage       varint time, text id, varint number of the part from 0; `rows`
 *   sweep       varint count, texts with the ids of staged rows to discard. It also removes some unreferenced rows
 *   declare     text type, varint version; varint count, each a text name, varint version and varint checksum
 *   indexPage   text type; varint count and texts of the indexes' key prefixes; u8 1 if the index build advances, and
 *               then the first keys of this page and the next as in `fill`; varint count, each a text key, varint
 *               revision, varint count and texts of the values
 *   recount     text type
 *   indexCode   varint code; the fields of `declare`
 *   indexScan   varint number of the scan, varint number of objects that the page covers; the fields of `indexPage`,
 *               with only those objects whose values differ from the stored ones
 */

import type { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import { type Infer, list, orUndefined, record, text, texts, varint } from "./codecs.js";
import { beginEntry, EntryKind, encodeEntry } from "./entry.js";
import { bytesOfRow } from "./stored-object.js";

/**
 * A change to one row: the row's encoded key, and its value as a string with one character per byte. An empty value
 * deletes the row.
 */
export type RowChange = readonly [key: string, value: string];

/** The changes that one outcome makes to one collection of an object. */
export interface CollectionChange {
  readonly name: string;
  readonly isCleared: boolean;
  readonly last: number;
  /**
   * Identifies rows that an import has uploaded in earlier entries. These staged rows replace the collection's rows.
   */
  readonly staged: { readonly id: string; readonly parts: number } | undefined;
  readonly rows: readonly RowChange[];
}

/** The indexes of one version of a type. */
export interface IndexDeclaration {
  readonly version: number;
  /** The index names, sorted. */
  readonly names: readonly string[];
  /**
   * The explicit version of each index, or 0 for an index without one. The whole list is undefined if no index has an
   * explicit version, and is always undefined below feature level 4.
   */
  readonly versions?: readonly number[] | undefined;
  /** From feature level 11 on, identifies the code that computes the values (`RunnerElection.code`). */
  readonly code?: number | undefined;
}

/** An index declaration. Only entries of version 0.11 and earlier have checksums of the index functions' source code. */
export interface IndexDeclareEntry extends IndexDeclaration {
  readonly type: string;
  readonly checksums: readonly number[];
}

/**
 * This marker is stored in place of an index value that could not be calculated. The reason for the failure follows the
 * marker. The marker sorts before all real values.
 */
export const INDEX_FAILURE_MARKER = "!";

/**
 * From feature level 11 on, the shard stores this marker for an object whose value could not be calculated, and `find`
 * fails while an index has one. `INDEX_FAILURE_MARKER` then remains only for the objects that the index has left out
 * since an earlier level. Log entries always have `INDEX_FAILURE_MARKER`.
 */
export const INDEX_BLOCKER_MARKER = " ";

/** True if an index value is one of the two markers. Both sort before all real values. */
export function isIndexFailure(value: string | undefined): boolean {
  return value?.[0] === INDEX_FAILURE_MARKER || value?.[0] === INDEX_BLOCKER_MARKER;
}

const IndexPage = record({
  type: text,
  /** The key prefixes (`StoredIndex.start`) of the indexes that the values are for. */
  starts: texts,
  /**
   * The key range by which this page advances the index build. Undefined if the build is already past the objects of
   * this page, as when the page retries objects whose index values could not be calculated.
   */
  step: orUndefined(record({ from: text, next: text })),
  /** The index values that an index build has computed for each object, at this revision. */
  objects: list(record({ key: text, revision: varint, values: texts })),
});
/** The `IndexSet.scan` that an `indexScan` entry advances, and how many objects it has looked at. */
const IndexScan = record({ number: varint, seen: varint });

/**
 * The content of an `indexPage` or `indexScan` entry: the index values of a page of objects, for some of a type's
 * indexes. Such entries exist from feature level 4 on.
 */
export type IndexBuildPage = Infer<typeof IndexPage> & { readonly scan?: Infer<typeof IndexScan> | undefined };

/** The index values of one object, in the order of `names`. */
export interface ObjectIndexValues extends IndexDeclaration {
  readonly values: readonly string[];
}

/** The changes that one outcome makes to an object's collections and index values. */
export interface CollectionAndIndexChanges {
  /** True if the object was removed and created again, or was replaced by an import. */
  readonly isReset: boolean;
  /**
   * If true, a reset (`isReset`) removes only the collections, and keeps the object's tasks. This flag is not encoded
   * with the other fields: it comes from the `ImportRule` (apply-import.ts).
   */
  readonly keepsIncarnation?: boolean;
  readonly collections: readonly CollectionChange[];
  readonly indexed: ObjectIndexValues | undefined;
}

/**
 * The content of a `fill` entry: the index values of a page of objects, for all indexes of a type. Only feature level 3
 * uses this entry; later levels use `IndexPage`.
 */
export const LegacyIndexBuildPage = record({
  type: text,
  version: varint,
  names: texts,
  id: varint,
  from: text,
  next: text,
  /** `error` is the reason why an object's index values could not be calculated, or "" if they could. */
  objects: list(record({ key: text, revision: varint, error: text, values: texts })),
});
export type LegacyIndexBuildPage = Infer<typeof LegacyIndexBuildPage>;

const Rows = list<RowChange>({
  write: (w, [key, value]) => w.text(key).blob(bytesOfRow(value)),
  read: (r) => [r.text(), r.latin1()],
});

/**
 * The content of a `stage` entry: one part of an imported object's rows. An import uploads the rows of a large
 * collection before it writes the object.
 */
export const StagedRowsPart = record({ timeMs: varint, id: text, part: varint, rows: Rows });
export type StagedRowsPart = Infer<typeof StagedRowsPart>;

const Flag = { Reset: 1, Versions: 2, Code: 4 } as const;
const NO_DATA: CollectionAndIndexChanges = { isReset: false, collections: [], indexed: undefined };

/** Encodes an outcome's changes to collections and index values. */
export function writeCollectionAndIndexChanges(
  w: ValueWriter,
  { isReset, collections, indexed }: CollectionAndIndexChanges = NO_DATA,
): void {
  const { version = 0, names = [], values = [], versions, code } = indexed ?? {};
  const flags = (versions === undefined ? 0 : Flag.Versions) | (code === undefined ? 0 : Flag.Code);
  w.u8((isReset ? Flag.Reset : 0) | flags).varint(collections.length);
  for (const { name, isCleared, last, staged, rows } of collections) {
    w.text(name).u8(Number(isCleared)).varint(last);
    Rows.write(w.text(staged?.id ?? "").varint(staged?.parts ?? 0), rows);
  }
  w.varint(version).varint(names.length);
  for (const [at, name] of names.entries()) w.text(name).text(values[at] ?? "");
  if (versions !== undefined) for (const own of versions) w.varint(own);
  if (code !== undefined) w.varint(code);
}

/** Decodes an outcome's changes to collections and index values. */
export function readCollectionAndIndexChanges(r: ValueReader): CollectionAndIndexChanges {
  const flags = r.u8();
  const collections = r.items(readCollection);
  const version = r.varint();
  const values: string[] = [];
  const names = r.items(() => {
    const name = r.text();
    values.push(r.text());
    return name;
  });
  const versions = (flags & Flag.Versions) === 0 ? undefined : names.map(() => r.varint());
  const code = (flags & Flag.Code) === 0 ? undefined : r.varint();
  const indexed = version === 0 ? undefined : { version, names, versions, code, values };
  return { isReset: (flags & Flag.Reset) !== 0, collections, indexed };
}

function readCollection(r: ValueReader): CollectionChange {
  const [name, isCleared, last, id, parts] = [r.text(), r.u8() === 1, r.varint(), r.text(), r.varint()];
  return { name, isCleared, last, staged: id === "" ? undefined : { id, parts }, rows: Rows.read(r) };
}

/** Builds the log entry that declares the indexes of a type. */
export function encodeIndexDeclareEntry(entry: IndexDeclareEntry): Uint8Array {
  const { type, version, names, versions, checksums, code } = entry;
  const w = code === undefined ? beginEntry(EntryKind.Declare) : beginEntry(EntryKind.IndexCode).varint(code);
  w.text(type).varint(version).varint(names.length);
  for (const [at, name] of names.entries())
    w.text(name)
      .varint(versions?.[at] ?? 0)
      .varint(checksums[at] ?? 0);
  return w.finish();
}

export function readIndexDeclareEntry(r: ValueReader, kind: number): IndexDeclareEntry {
  const code = kind === EntryKind.IndexCode ? r.varint() : undefined;
  const [type, version] = [r.text(), r.varint()];
  const indexes = r.items(() => ({ name: r.text(), own: r.varint(), checksum: r.varint() }));
  const [names, versions] = [indexes.map(({ name }) => name), indexes.map(({ own }) => own)];
  return { type, version, names, versions, code, checksums: indexes.map(({ checksum }) => checksum) };
}

/** Builds the log entry with the index values of one page of objects. */
export function encodeIndexBuildEntry(page: IndexBuildPage): Uint8Array {
  const w =
    page.scan === undefined
      ? beginEntry(EntryKind.IndexPage)
      : IndexScan.write(beginEntry(EntryKind.IndexScan), page.scan);
  return IndexPage.write(w, page).finish();
}

export function readIndexBuildPage(r: ValueReader, kind: number): IndexBuildPage {
  const scan = kind === EntryKind.IndexScan ? IndexScan.read(r) : undefined;
  return { ...IndexPage.read(r), scan };
}

/** Builds the entry that counts the next page of a type's objects by version (version-counts.ts). */
export function encodeRecountVersionsEntry(type: string): Uint8Array {
  return beginEntry(EntryKind.Recount).text(type).finish();
}

/** Builds the log entry that uploads one part of an imported object's rows, before the object itself is written. */
export function encodeStageRowsEntry(part: StagedRowsPart): Uint8Array {
  return encodeEntry(EntryKind.Stage, StagedRowsPart, part);
}

/**
 * Builds the entry that discards the staged rows with these ids. Staged rows are rows that an import has uploaded
 * before their object. The entry also removes some of the rows that nothing refers to anymore.
 */
export function encodeSweepRowsEntry(stagedIds: readonly string[]): Uint8Array {
  return encodeEntry(EntryKind.Sweep, texts, stagedIds);
}
