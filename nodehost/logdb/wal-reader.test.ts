/** The memory of blocks that are read from a log which several replicas share. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { A, B, create, entry, Host } from "../../test/kit/logdb/log-host.js";

const LAST = 200;

test("blocks that were read are as written, and keep nothing alive of what lay between them", async () => {
  const db = await new Host().open();
  await db.append([create(A), create(B)]);
  const updates = Array.from({ length: LAST }, (_, at) => entry(A, at + 1, at));
  // Some gaps are too long to be read, so spans have one block or many, and differ in length.
  for (const [at, update] of updates.entries())
    await db.append([update, entry(B, at + 1, at % 23 < 2 ? 40_000 : 3_000)]);

  const read = (await db.read(A, 1, LAST, Number.POSITIVE_INFINITY)).map(({ bytes }) => bytes);
  const written = updates.flatMap(({ blocks = [] }) => blocks.map(({ bytes }) => new Uint8Array(bytes)));
  assert.deepEqual(read, written);
  const kept = [...new Set(read.map(({ buffer }) => buffer))].reduce((sum, { byteLength }) => sum + byteLength, 0);
  assert.equal(kept, Buffer.concat(written).length);
});

test("after a start, the newest small blocks come from memory for a minute, and all others from the disk", async () => {
  const host = new Host();
  const before = await host.open();
  const updates = Array.from({ length: LAST }, (_, at) => entry(A, at + 1, at % 50 === 0 ? 3_000 : 1_500 + at));
  await before.append([create(A)]);
  for (const update of updates) await before.append([update]);
  host.kill();
  const db = await host.open();
  const read = async (first: number) => (await db.read(A, first, LAST, 1e9)).map(({ bytes }) => bytes);
  const written = updates.flatMap(({ blocks = [] }) => blocks.map(({ bytes }) => new Uint8Array(bytes)));
  assert.deepEqual(await read(1), written);

  await host.clock.run(1_000);
  for (const { path } of await host.frames()) await (await host.disk.open(path, {})).truncate(0);
  assert.deepEqual(await read(LAST - 20), written.slice(-21));
  await host.clock.run(60_000);
  await assert.rejects(read(LAST - 20), { code: "DL_ERR_LOGDB_CORRUPT" });
});
