/** A plain model of a reader of the change feed, which is compared with an export. */
import assert from "node:assert/strict";
import type { ChangeBatch, ObjectChange, ObjectRecord, ObjectTimer } from "../../nodehost/objects.js";
import type { FullRecordChange } from "../../shared/client/objects/feed-reader.js";

type Change = ObjectChange & Partial<Omit<Extract<FullRecordChange, { removed: false }>, "removed" | "collections">>;

interface Mirrored {
  /** Version and state, and in a record also alarm and expiry. */
  fields: Pick<ObjectRecord, "version" | "state" | "wakeAt" | "wakeVersion" | "wakeSeed" | "expireAt">;
  /** By collection and key. */
  readonly rows: Map<string, { readonly value: unknown; readonly version: number | undefined }>;
  readonly lasts: Map<string, unknown>;
  readonly timers: Map<string, ObjectTimer>;
}

const empty = (): Mirrored => ({ fields: {}, rows: new Map(), lasts: new Map(), timers: new Map() });

export class Mirror {
  /** By type and key. */
  readonly objects = new Map<string, Mirrored>();
  /** The revisions seen in the current `catchUp` loop. */
  readonly revisions = new Map<string, number>();
  readonly #hasRecords: boolean;

  /** `hasRecords` is true if the mirror gets its changes from `recordChanges`. */
  constructor(hasRecords = false) {
    this.#hasRecords = hasRecords;
  }

  /** Runs one loop until it has caught up, and resolves to the cursors of its batches. */
  async catchUp(batches: AsyncIterable<ChangeBatch>): Promise<string[]> {
    const cursors: string[] = [];
    this.revisions.clear();
    for await (const { changes, cursor, caughtUp } of batches) {
      this.apply(changes);
      cursors.push(cursor);
      if (caughtUp) return cursors;
    }
    return assert.fail("the feed has ended before it caught up");
  }

  apply(changes: readonly Change[]): void {
    assert.equal(new Set(changes.map(nameOf)).size, changes.length, "a batch has each object once");
    for (const change of changes) {
      const name = nameOf(change);
      assert.ok(change.revision >= (this.revisions.get(name) ?? 0), `the revision of ${name} falls`);
      this.revisions.set(name, change.revision);
      if (change.removed || change.reset === true) this.objects.delete(name);
      if (!change.removed) this.objects.set(name, this.#changed(this.objects.get(name) ?? empty(), change));
    }
  }

  #changed(object: Mirrored, change: Change & { removed: false }): Mirrored {
    const { rows, lasts, timers } = object;
    for (const [name, changed] of Object.entries(change.collections)) {
      if (changed.cleared) for (const key of rows.keys()) if (key.startsWith(`${name} `)) rows.delete(key);
      for (const { key, ...row } of changed.set) rows.set(`${name} ${JSON.stringify(key)}`, row);
      for (const key of changed.deleted) rows.delete(`${name} ${JSON.stringify(key)}`);
      if ("last" in changed) lasts.set(name, changed.last);
    }
    for (const timer of change.timers?.set ?? []) timers.set(timer.name, timer);
    for (const name of change.timers?.deleted ?? []) timers.delete(name);
    return { ...object, fields: this.#fieldsOf(change) };
  }

  #fieldsOf({ version, state, wakeAt, wakeVersion, wakeSeed, expireAt }: Mirrored["fields"]): Mirrored["fields"] {
    return Object({ version, state, ...(this.#hasRecords && { wakeAt, wakeVersion, wakeSeed, expireAt }) });
  }

  /** Each shelf (shelves.ts) must have the rows of its state. */
  checkShelves(): void {
    for (const [name, { fields, rows }] of this.objects) {
      if (!name.startsWith("shelf ")) continue;
      const sum = [...rows.values()].reduce((all, { value }) => all + Number(value), 0);
      assert.equal(sum, Object(fields.state).sum, `the mirror has rows of ${name} that are not those of its state`);
    }
  }

  async checkEquals(records: AsyncIterable<ObjectRecord>): Promise<void> {
    const names = new Set<string>();
    let parts: ObjectRecord[] = [];
    for await (const record of records) {
      parts.push(record);
      if (record.state === undefined) continue;
      const name = nameOf(record);
      assert.deepEqual([name, this.objects.get(name)], [name, this.#expected(record, parts)]);
      names.add(name);
      parts = [];
    }
    const surplus = [...this.objects.keys()].filter((name) => !names.has(name));
    assert.deepEqual(surplus, [], `the mirror has objects that the keyspace lacks: ${surplus}`);
  }

  #expected(record: ObjectRecord, parts: readonly ObjectRecord[]): Mirrored {
    const expected = { ...empty(), fields: this.#fieldsOf(record) };
    const collections = Object.entries(record.collections ?? {});
    for (const [name, { rows = [] }] of [...collections, ...parts.map((part) => [part.collection, part] as const)]) {
      for (const { key, value, version = record.version } of rows)
        expected.rows.set(`${name} ${JSON.stringify(key)}`, { value, version });
    }
    if (!this.#hasRecords) return expected;
    for (const [name, { last }] of collections) expected.lasts.set(name, last);
    for (const timer of parts.flatMap(({ timers = [] }) => timers)) expected.timers.set(timer.name, timer);
    return expected;
  }
}

function nameOf({ type, key }: Pick<ObjectRecord, "type" | "key">): string {
  return `${type} ${key}`;
}
