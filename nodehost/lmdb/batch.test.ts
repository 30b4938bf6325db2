/** An error while a transaction is prepared never leaves a part of it in a file that opens. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { tempDir } from "../../test/kit/temp.js";
import { KvDiskTable } from "../apps/kv-disk/pair-table.js";
import { ROW_CODEC } from "../objects/state/formats/stored-object.js";
import { DiskStore } from "../objects/table/disk-store.js";
import { TableCache } from "../objects/table/table-cache.js";
import { openLmdb, writeLmdbBatch } from "./index.js";

const LARGE = "x".repeat(7_777);

/** Makes the allocation of the record for `LARGE` fail. */
function failAllocation(t: TestContext): void {
  const { allocUnsafe } = Buffer;
  t.mock.method(Buffer, "allocUnsafe", (size: number) => {
    if (size > LARGE.length && size < LARGE.length + 100) throw new RangeError("allocation failed");
    return allocUnsafe(size);
  });
}

test("kv-disk writes nothing if a pair cannot be encoded", async (t) => {
  const directory = await tempDir();
  const table = await KvDiskTable.open(directory);
  for (const value of ["small", LARGE]) table.set(value.slice(0, 5), value, Buffer.from(value));
  await table.applied(1);
  failAllocation(t);
  await assert.rejects(table.flush(), RangeError);
  t.mock.restoreAll();
  await table.close();
  const reopened = await KvDiskTable.open(directory);
  t.after(() => reopened.close());
  assert.deepEqual([reopened.index, reopened.get("small")], [0, undefined]);
});

test("a store of objects writes nothing if a record cannot be encoded", async (t) => {
  const directory = await tempDir();
  const open = () => DiskStore.open(directory, new TableCache(0), (error) => error);
  const store = await open();
  const rows = store.table(ROW_CODEC);
  for (const value of ["small", LARGE]) rows.set("rows", value.slice(0, 5), value);
  failAllocation(t);
  await assert.rejects(store.write(), RangeError);
  t.mock.restoreAll();
  await store.close();
  const reopened = await open();
  t.after(() => reopened.close());
  assert.deepEqual(reopened.table(ROW_CODEC).keys("rows", {}, 10), []);
});

test("a batch that lmdb breaks off leaves no summary", async (t) => {
  const db = await openLmdb<Buffer, Buffer>(await tempDir(), { keyEncoding: "binary" });
  t.after(() => db.close());
  const record = (key: string) => ({ key: Buffer.from(key), value: Buffer.of(1) });
  const summary = record("summary");
  await writeLmdbBatch(db, { summary });
  assert.throws(() => writeLmdbBatch(db, { changes: [record("written"), record(LARGE)], summary }));
  await db.committed;
  assert.deepEqual([...db.getKeys()].map(String), ["written"]);
});
