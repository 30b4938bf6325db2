import assert from "node:assert/strict";
import { test } from "node:test";
import { tempDir } from "../../test/kit/temp.js";
import { LmdbKeyPrefetcher } from "./key-prefetcher.js";
import { openLmdb } from "./open.js";

test("keys of any length share a few threads, and nothing is read after the close", async (t) => {
  const db = await openLmdb<Buffer, Buffer>(await tempDir(), { keyEncoding: "binary" });
  t.after(() => db.close());
  const keys = Array.from({ length: 1_816 }, (_, at) => Buffer.alloc(at + 1, 1 + (at % 255)));
  await db.batch(() => {
    for (const key of keys) void db.put(key, key);
  });
  const { mock } = t.mock.method(db, "prefetch");
  const prefetcher = new LmdbKeyPrefetcher(db);
  await Promise.all(keys.map((key) => prefetcher.fetch(key)));
  await prefetcher.close();
  await prefetcher.fetch(Buffer.of(1));
  assert.deepEqual(
    mock.calls.map(({ error }) => error),
    Array(4).fill(undefined),
  );
  assert.deepEqual(
    mock.calls.flatMap((call) => call.arguments[0]),
    keys,
  );
});
