import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { TestObjects } from "drumline/objects/testing";
import { mirror } from "./mirror.js";
import { Cart } from "./objects.js";

test("the mirror follows rows and removals, and starts again after a gap", async (t) => {
  const db = new DatabaseSync(":memory:");
  t.after(() => db.close());
  const mirrored = async (objects: TestObjects) => {
    for await (const _caughtUp of mirror(objects, db)) break;
    const rows = db.prepare("SELECT key, row FROM objects FULL JOIN rows USING (type, key) ORDER BY key, row").all({});
    return rows.map(({ key, row }) => `${key} ${row}`);
  };
  const shop = new TestObjects([Cart]);
  for (const key of ["a", "b", "c"]) await shop.object(Cart, key).put("alice", "tea", 1);
  assert.deepEqual(await mirrored(shop), ["a tea", "b tea", "c tea"]);

  await shop.object(Cart, "a").put("alice", "tea", 0);
  for (const key of ["b", "c"]) await shop.object(Cart, key).discard();
  await shop.object(Cart, "c").put("bob", "coffee", 1);
  assert.deepEqual(await mirrored(shop), ["a null", "c coffee"]);

  const other = new TestObjects([Cart]);
  await other.object(Cart, "z").put("carol", "cocoa", 1);
  assert.deepEqual(await mirrored(other), ["z cocoa"]);
});
