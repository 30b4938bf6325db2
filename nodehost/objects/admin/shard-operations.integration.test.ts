/** Tests how much work one operation on a shard does. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { collection } from "../../../shared/objects/collection.js";
import { defineObject } from "../../../shared/objects/define.js";
import { EXPORT_PAGE_LIMITS } from "../../../shared/objects/operations.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";

const ROW_BYTES = EXPORT_PAGE_LIMITS.bytes / 8;

const Album = defineObject("album", {
  initial: () => ({}),
  collections: { photos: collection<Uint8Array>() },
  commands: { add: ({ collections }) => collections.photos.append(new Uint8Array(ROW_BYTES)) },
});

test("a page of an export counts the rows that it reads and leaves out", async (t) => {
  const shards = new ObjectShards([Album]);
  const keys = ["a", "b", "c", "d", "e"];
  for (const key of keys) for (let n = 0; n < 9; n++) await shards.call(key, "add");
  const read = t.mock.method(shards.machine().data, "row");
  const exported: string[] = [];
  for (;;) {
    read.mock.resetCalls();
    const records = await shards.operate(1, "export", { type: "album", after: exported.at(-1) });
    assert.ok(
      read.mock.callCount() * ROW_BYTES <= 2 * EXPORT_PAGE_LIMITS.bytes,
      `${read.mock.callCount()} rows in one step`,
    );
    if (records.length === 0) break;
    exported.push(...records.map(({ key }) => key));
  }
  assert.deepEqual(exported, keys);
});
