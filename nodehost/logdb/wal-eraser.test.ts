/** The entries of a removed replica leave the log's files, and those of the other replicas survive that. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { readWholeFile } from "../../shared/files/port.js";
import { A, B, C, create, entry, Host, SEGMENT_BYTES } from "../../test/kit/logdb/log-host.js";
import { hardStateOf, makeSnapshotMeta, runPendingCallbacks } from "../testkit/logdb/support.js";
import type { WalLogDb } from "./wal-logdb.js";
import { ERASED_ROW_KEY } from "./wal-rows.js";

const ERASE_AFTER_MS = 500;
const OPTIONS = {
  eraseAfterMs: ERASE_AFTER_MS,
  relocation: { above: 100, bytesPerSecond: Number.POSITIVE_INFINITY, delayMs: 0 },
};
const LAST = 12;

/** A log of several segments, in which A and B take turns. B is removed. `holders` counts the files with its blocks. */
async function logWithRemoval() {
  const host = new Host();
  const db = await host.open(OPTIONS);
  await db.append([create(A), create(B)]);
  for (let index = 1; index <= LAST; index++) await db.append([entry(A, index, 8_000), entry(B, index, 8_000)]);
  const secrets = (await db.read(B, 1, LAST, Number.POSITIVE_INFINITY)).map(({ bytes }) => Buffer.from(bytes));
  await db.append([{ ...B, remove: true }]);
  const holders = async (): Promise<number> => {
    let count = 0;
    for (const name of await host.disk.list("/wal")) {
      const file = Buffer.from(await readWholeFile(host.disk, `/wal/${name}`));
      if (secrets.some((secret) => file.includes(secret))) count += 1;
    }
    return count;
  };
  assert.ok((await holders()) > 1);
  return { host, db, holders };
}

async function passDelay(host: Host): Promise<void> {
  host.clock.advance(ERASE_AFTER_MS);
  for (let i = 0; i < 20; i++) await runPendingCallbacks();
}

async function assertWhole(db: WalLogDb, last = LAST): Promise<void> {
  assert.deepEqual([db.state(A)?.last, db.state(A)?.damage, db.isRemoved(B)], [last, undefined, true]);
  assert.equal((await db.read(A, 1, last, Number.POSITIVE_INFINITY)).length, last);
}

test("an idle log erases a removed replica once, and keeps the length of its segments", async () => {
  const { host, db, holders } = await logWithRemoval();
  await passDelay(host);
  assert.equal(await holders(), 0);
  await assertWhole(db);
  assert.ok(host.used().every(({ length }) => length === SEGMENT_BYTES));
  host.kill();
  const reopened = await host.open(OPTIONS);
  await passDelay(host);
  await assertWhole(reopened);
  assert.equal(reopened.metrics().relocatedBytes, 0);
  assert.deepEqual(host.fatal, []);
});

test("spare and reused files are erased too", async () => {
  const { host, db, holders } = await logWithRemoval();
  const snapshot = { meta: makeSnapshotMeta(A.shardId, LAST, 1), reset: false };
  await db.append([{ ...A, hardState: hardStateOf(1, LAST), snapshot, compactTo: LAST }]);
  await db.append([create(C)]);
  for (let index = 1; index <= 4; index++) await db.append([entry(C, index, 20_000)]);
  assert.ok((await holders()) > 0);
  await passDelay(host);
  assert.equal(await holders(), 0);
  assert.equal((await db.read(C, 1, 4, Number.POSITIVE_INFINITY)).length, 4);
});

test("appends continue during the run", async () => {
  const { host, db, holders } = await logWithRemoval();
  host.clock.advance(ERASE_AFTER_MS);
  for (let index = LAST + 1; index <= LAST + 30; index++) await db.append([entry(A, index, 8_000)]);
  for (let i = 0; i < 20; i++) await runPendingCallbacks();
  assert.equal(await holders(), 0);
  host.kill();
  await assertWhole(await host.open(OPTIONS), LAST + 30);
});

test("a full disk postpones the run, and does not stop the log", async () => {
  const { host, db, holders } = await logWithRemoval();
  host.disk.capacityBytes = host.disk.usedBytes;
  await passDelay(host);
  assert.ok(!host.checkpoints.rows.has(ERASED_ROW_KEY));
  host.disk.capacityBytes = Number.POSITIVE_INFINITY;
  // The log pauses for a second before it tries to create another segment.
  await passDelay(host);
  await passDelay(host);
  await passDelay(host);
  assert.equal(await holders(), 0);
  await assertWhole(db);
  assert.deepEqual(host.fatal, []);
});

for (const how of ["crash", "close"]) {
  test(`after a ${how} at any moment of the run, every other entry is kept, and the run is repeated`, async () => {
    for (let turns = 0, isDone = false; !isDone; turns += 23) {
      assert.ok(turns < 10_000, "it does not end");
      const { host, db, holders } = await logWithRemoval();
      host.clock.advance(ERASE_AFTER_MS);
      for (let i = 0; i < turns; i++) await Promise.resolve();
      isDone = host.checkpoints.rows.has(ERASED_ROW_KEY);
      if (how === "close") await db.close();
      assert.deepEqual(host.fatal, []);
      host.kill(turns);
      const recovered = await host.open(OPTIONS);
      await passDelay(host);
      assert.equal(await holders(), 0, `after ${turns} turns`);
      await assertWhole(recovered);
    }
  });
}
