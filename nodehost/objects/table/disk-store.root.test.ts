/** Loading a snapshot into LMDB on a full disk. The test runner fails a test that leaves a rejection unhandled. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { noSmallDisk, SmallDisk } from "../../../test/kit/small-disk.js";
import { ROW_CODEC } from "../state/formats/stored-object.js";
import { DiskStore } from "./disk-store.js";
import { TableCache } from "./table-cache.js";

test("a full disk rejects only the write, which can be repeated", { skip: noSmallDisk }, async (t) => {
  const disk = await SmallDisk.mount(t, "tmpfs", 8);
  t.mock.method(console, "error", () => {});
  const store = await DiskStore.open(disk.path, new TableCache(0), () => assert.fail("damaged"));
  await store.clear();
  const table = store.table(ROW_CODEC);
  const keys = Array.from({ length: 100 }, (_, n) => `${100 + n}`);
  for (const [n, key] of keys.entries()) table.load({ prefix: "rows", key, value: Buffer.alloc(10 * n) }, 0);
  disk.fill();
  await assert.rejects(store.write(false), { code: "DL_ERR_DISK_FULL" });
  disk.free();
  await store.write(false);
  assert.deepEqual(table.keys("rows", {}, 1_000), keys);
  await store.close();
});
