/** Loading a snapshot into LMDB. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { ROW_CODEC } from "../state/stored-object.js";
import { DiskStore } from "./disk-store.js";
import { TableCache } from "./slot-cache.js";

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
