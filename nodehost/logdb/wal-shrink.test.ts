/** A log gives its space back on request, and loses nothing if that fails or is cut short. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { A, create, entry, Host } from "../../test/kit/logdb/log-host.js";
import { hardStateOf, makeSnapshotMeta, runPendingCallbacks } from "../testkit/logdb/support.js";
import type { WalLogDb } from "./wal-logdb.js";
import { segmentFileName } from "./wal-segments.js";

const KIB = 1024;
const LONG = { segmentSizes: { firstBytes: 1024 * KIB, maxBytes: 1024 * KIB } };
const SHORT_BYTES = 128 * KIB;
const LAST = 40;

/** A log in its second segment, with the third one ready. */
async function longLog(): Promise<{ readonly host: Host; readonly db: WalLogDb }> {
  const host = new Host();
  const db = await host.open(LONG);
  await db.append([create(A)]);
  for (let index = 1; index <= LAST; index++) await db.append([entry(A, index, 35_000)]);
  for (let i = 0; i < 50; i++) await runPendingCallbacks();
  assert.equal(host.used().length, 3);
  return { host, db };
}

async function assertWhole(db: WalLogDb, last: number): Promise<void> {
  assert.deepEqual([db.state(A)?.last, db.state(A)?.damage], [last, undefined]);
  assert.equal((await db.read(A, 1, last, Number.POSITIVE_INFINITY)).length, last);
}

test("a log whose entries are compacted shrinks to one short segment, and stays within its limit", async () => {
  const { host, db } = await longLog();
  db.limitSegments(SHORT_BYTES);
  await db.shrink(SHORT_BYTES);
  await assertWhole(db, LAST);
  const snapshot = { meta: makeSnapshotMeta(A.shardId, LAST, 1), reset: false };
  await db.append([{ ...A, hardState: hardStateOf(1, LAST), snapshot, compactTo: LAST }]);
  await db.shrink(SHORT_BYTES);
  assert.equal((await host.disk.list("/wal")).length, 1);
  for (let index = LAST + 1; index <= LAST + 20; index++) await db.append([entry(A, index, 8_000)]);
  assert.deepEqual([...new Set(host.used().map(({ length }) => length))], [SHORT_BYTES]);
  host.kill();
  assert.equal((await host.open(LONG)).state(A)?.last, LAST + 20);
});

test("without space for the short segment, the log continues in the long one", async () => {
  const { host, db } = await longLog();
  host.disk.capacityBytes = host.disk.usedBytes;
  await assert.rejects(db.shrink(SHORT_BYTES), { code: "DL_ERR_DISK_FULL" });
  for (let index = LAST + 1; index <= LAST + 20; index++) await db.append([entry(A, index, 35_000)]);
  await assertWhole(db, LAST + 20);
  assert.deepEqual(host.fatal, []);
});

test("a crash at any moment of the shrinking keeps every entry", async () => {
  for (let turns = 0, isDone = false; !isDone; turns += 3) {
    const { host, db } = await longLog();
    void db.shrink(SHORT_BYTES).then(
      () => {
        isDone = true;
      },
      () => {},
    );
    for (let i = 0; i < turns; i++) await Promise.resolve();
    assert.ok(turns < 3_000, "it does not end");
    host.kill(turns);
    const recovered = await host.open(LONG);
    for (let index = LAST + 1; index <= LAST + 3; index++) await recovered.append([entry(A, index, 300_000)]);
    host.kill(turns);
    await assertWhole(await host.open(LONG), LAST + 3);
  }
});

test("shrinking keeps the last checkpoint while an append begins the next segment", async () => {
  for (let turns = 0; turns < 30; turns++) {
    const host = new Host();
    const db = await host.open(LONG);
    await db.append([create(A)]);
    for (let index = 1; index <= 4; index++) await db.append([entry(A, index, 200_000)]);
    for (let i = 0; i < 50; i++) await runPendingCallbacks();
    const snapshot = { meta: makeSnapshotMeta(A.shardId, 4, 1), reset: false };
    await db.append([{ ...A, hardState: hardStateOf(1, 4), snapshot, compactTo: 4 }]);
    const next = `/wal/${segmentFileName(host.used()[1]?.id ?? 0)}`;
    let hasBegunNext = false;
    host.disk.fault = ({ kind, path }) => {
      if (kind !== "write" || path !== next) return undefined;
      hasBegunNext = true;
      return "stuck";
    };
    void db.shrink(1024 * KIB).catch(() => {});
    for (let i = 0; i < turns; i++) await Promise.resolve();
    void db.append([entry(A, 5, 300_000)]).catch(() => {});
    for (let i = 0; i < 50; i++) await runPendingCallbacks();
    assert.ok(hasBegunNext);
    // The write that is in flight does not reach the disk.
    host.disk.crash(() => 0);
    host.kill();
    const state = (await host.open(LONG)).state(A);
    assert.deepEqual([state?.hardState, state?.damage], [hardStateOf(1, 4), undefined], `after ${turns} turns`);
  }
});
