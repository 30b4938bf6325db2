/** Reads archives and exports into a form that tests can compare. */
import assert from "node:assert/strict";
import { tmpdir } from "node:os";
import { type ArchiveSelection, prepareArchiveExport } from "../../deploy/cli/object/archive/export.js";
import type { Mark } from "../../deploy/cli/object/archive/format.js";
import { LineSorter } from "../../deploy/cli/object/archive/line-sorter.js";
import { ArchiveReader } from "../../deploy/cli/object/archive/reader.js";
import { type ObjectRecord, valueFromJson } from "../../nodehost/objects.js";

export function readerOf(directory: string): ArchiveReader {
  return new ArchiveReader(directory, "main", () => {});
}

export function marksOf(directory: string): Mark[] {
  const reader = readerOf(directory);
  return reader.bases.flatMap((base) => [...reader.checkpoints(base)].flatMap(({ mark }) => mark ?? []));
}

export function exportOf(directory: string, selection: ArchiveSelection, memoryChars?: number) {
  const sorter = new LineSorter(tmpdir(), memoryChars);
  const [notes, absent]: [string[], string[]] = [[], []];
  try {
    const { fold, mark } = prepareArchiveExport(readerOf(directory), selection, sorter, (text) => notes.push(text));
    const lines = fold.lines(selection.changedAfter !== undefined, {
      onExported() {},
      onAbsent: ({ key }) => absent.push(key),
    });
    const records = Array.from(lines, (line) => valueFromJson(line, "a line") as ObjectRecord);
    return { objects: joined(records), records, mark, notes, absent };
  } finally {
    sorter.close();
  }
}

/** The objects by key, each with the rows and timers of the lines before it. */
export function joined(records: Iterable<ObjectRecord>): Map<string, ObjectRecord> {
  const objects = new Map<string, ObjectRecord>();
  let parts: ObjectRecord[] = [];
  for (const { separateRows = {}, separateTimers = 0, revision: _, deleted: __, ...record } of records) {
    parts.push(record);
    if (record.state === undefined) continue;
    const timers = parts.flatMap((part) => part.timers ?? []).sort((a, b) => (a.name < b.name ? -1 : 1));
    assert.equal(timers.length - (record.timers?.length ?? 0), separateTimers);
    const collections = Object.entries(record.collections ?? {}).map(([name, { last, rows = [] }]) => {
      const before = parts.flatMap((part) => (part.collection === name ? (part.rows ?? []) : []));
      assert.equal(before.length, separateRows[name] ?? 0);
      return [name, { last, rows: [...before, ...rows] }];
    });
    assert.ok(!objects.has(record.key), `${record.key} occurs twice`);
    objects.set(record.key, { ...record, timers, collections: Object.fromEntries(collections) });
    parts = [];
  }
  assert.deepEqual(parts, []);
  return objects;
}
