/** Loading a snapshot into LMDB, and damaged keys. */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { ROW_CODEC } from "../state/formats/stored-object.js";
import { DiskStore } from "./disk-store.js";
import { TableCache } from "./table-cache.js";

for (const bytes of [200, 1_300, 1_900]) {
  test(`records of ${bytes} bytes with rising keys fill their pages`, async (t) => {
    const store = await DiskStore.open(await tempDir(), new TableCache(0), () => assert.fail("damaged"));
    t.after(() => store.close());
    await store.clear();
    const [table, value, count] = [store.table(ROW_CODEC), Buffer.alloc(bytes), 1_000];
    for (let n = 0; n < count; n++) table.load({ prefix: "rows", key: `${10_000 + n}`, value }, 0);
    await store.write(false);
    assert.ok(store.usedBytes < 1.4 * count * value.length, `${store.usedBytes} bytes`);
  });
}

test("a record with a damaged key does not count as absent, in any read, change or scan", async (t) => {
  const directory = await tempDir();
  const open = () => DiskStore.open(directory, new TableCache(0), (error) => error);
  const written = await open();
  const rows = written.table(ROW_CODEC);
  for (const key of ["ann", "bob-unique", "eve"]) rows.set("rows", key, "value");
  await written.write();
  await written.close();
  const file = join(directory, "data.mdb");
  const bytes = await readFile(file);
  bytes.write("c", bytes.indexOf("bob-unique"));
  await writeFile(file, bytes);
  const store = await open();
  t.after(() => store.close());
  const table = store.table(ROW_CODEC);
  const corrupt = { code: "DL_ERR_LOGDB_CORRUPT" };
  assert.throws(() => table.get("rows", "bob-unique"), corrupt);
  assert.throws(() => table.set("rows", "bob-unique", "other"), corrupt);
  assert.throws(() => table.delete("rows", "bob-unique"), corrupt);
  for (const reverse of [false, true]) {
    assert.throws(() => table.keys("rows", { reverse }, 10), corrupt);
    assert.throws(() => table.keys("rows", { from: "b", to: "c", reverse }, 10), corrupt);
  }
  assert.equal(table.get("rows", "zoe"), undefined);
});

test("a scan that goes from small to large rows lists each once, and the reads after it see the newest rows", async (t) => {
  const store = await DiskStore.open(await tempDir(), new TableCache(0), (error) => error);
  t.after(() => store.close());
  const table = store.table(ROW_CODEC);
  const keys = ["a", "b", "c", "d", "e"];
  for (const letter of ["x", "y"]) {
    const values = [1, 1, 5_000, 1, 70_000].map((length) => letter.repeat(length));
    for (const [at, key] of keys.entries()) table.set("rows", key, values[at] ?? assert.fail());
    await store.write();
    assert.deepEqual(table.keys("rows", {}, 10), keys);
    assert.deepEqual(
      keys.map((key) => table.get("rows", key)),
      values,
    );
  }
});
