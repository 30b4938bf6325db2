/** Tests the configuration store in this process, on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isRefusal } from "drumline/objects";
import { TestObjects } from "drumline/objects/testing";
import { LOG_LENGTH, Store } from "./objects.js";
import { followSettings } from "./settings.js";

function openStore() {
  const objects = new TestObjects([Store]);
  return { objects, store: objects.object(Store, "production") };
}

const refused = (code: string) => (error: unknown) => isRefusal(error, code);
const keysOf = (count: number, prefix: string) =>
  Array.from({ length: count }, (_, n) => ({ key: `${prefix}${n}`, value: "" }));

test("a batch has one revision, and changes nothing unless all its conditions hold", async () => {
  const { store } = openStore();
  const absent = [{ key: "a", revision: 0 }];
  assert.equal(
    await store.apply(
      [
        { key: "a", value: "1" },
        { key: "b", value: "" },
      ],
      absent,
    ),
    1,
  );
  await assert.rejects(store.apply([{ key: "b" }], absent), { data: { key: "a", revision: 1 } });
  assert.equal((await store.get("b"))?.revision, 1);
  assert.equal(await store.apply([{ key: "b" }], [{ key: "a", revision: 1 }]), 2);
  assert.equal(await store.get("b"), undefined);
  // A misspelled `value` must not delete the key.
  await assert.rejects(store.apply([JSON.parse('{ "key": "a", "val": "2" }')]), { code: "DL_ERR_INVALID_ARGUMENT" });
});

test("a lease lasts while it is renewed, and then deletes the keys that it still has", async () => {
  const { objects, store } = openStore();
  const lease = await store.grant(10_000);
  await store.apply(["a", "b", "kept"].map((key) => ({ key, value: "up", lease })));
  await store.apply([{ key: "kept", value: "without a lease" }]);
  await objects.advance(9_000);
  await store.renew(lease);
  await objects.advance(9_000);
  assert.equal((await store.list("")).rows.length, 3);

  await objects.advance(1_000);
  await assert.rejects(store.renew(lease), refused("lease ended"));
  await assert.rejects(store.apply([{ key: "kept" }, { key: "a", value: "", lease }]), refused("lease ended"));
  const { revision, rows } = await store.list("");
  assert.deepEqual([revision, rows.map(({ key }) => key), objects.failing], [3, ["kept"], []]);
});

test("the largest batch and the largest lease fit into the limits of objects", async () => {
  const { store } = openStore();
  const lease = await store.grant(10_000);
  const value = "€".repeat(2_048);
  await store.apply(keysOf(100, "€".repeat(254)).map(({ key }) => ({ key, value, lease })));
  await assert.rejects(store.apply([{ key: "more", value, lease }]), refused("lease full"));
  assert.equal((await store.list("")).rows.length, 100);
  await store.revoke(lease);
  assert.deepEqual(await store.list(""), { revision: 2, rows: [] });
});

test("a reader gets each revision in order, and starts again if the log has left it behind", async () => {
  const { objects, store } = openStore();
  for (const prefix of ["a", "b"]) await store.apply(keysOf(75, prefix));
  const settings = followSettings(objects, "production");
  const next = async () => {
    const { value } = await settings.next();
    return [value.revision, value.values.size];
  };
  assert.deepEqual(await next(), [2, 150]);
  await store.apply([{ key: "a0" }]);
  await store.apply([{ key: "a1" }, { key: "a2" }]);
  assert.deepEqual(
    [await next(), await next()],
    [
      [3, 149],
      [4, 147],
    ],
  );
  await settings.return(undefined);

  const slow = followSettings(objects, "production");
  await slow.next();
  await store.apply([{ key: "a3" }]);
  for (let left = LOG_LENGTH; left > 0; left--) await store.apply([{ key: "a4", value: `${left}` }]);
  const { value } = await slow.next();
  assert.deepEqual([value.revision, value.values.has("a3")], [5 + LOG_LENGTH, false]);
  await slow.return(undefined);
});

test("compaction leaves only the newest revision in the log", async () => {
  const { objects, store } = openStore();
  for (const change of keysOf(3, "a")) await store.apply([change]);
  await store.compact();
  const { value } = await objects.follow(Store, "production", "log").next();
  assert.deepEqual([value.key, (await store.list("")).rows.length], [3, 3]);
});

test("a reader never shows half of a batch that arrives between two pages", async (t) => {
  const { objects, store } = openStore();
  for (const prefix of ["a", "b"]) await store.apply(keysOf(100, prefix));
  const list = async (prefix: string, after?: string) => {
    if (after === "a99") await store.apply(["a0", "b0"].map((key) => ({ key, value: "new" })));
    return store.list(prefix, after);
  };
  t.mock.method(objects, "object", () => ({ list }));
  for await (const { revision, values } of followSettings(objects, "production")) {
    assert.deepEqual([revision, values.get("a0"), values.get("b0")], [3, "new", "new"]);
    break;
  }
});
