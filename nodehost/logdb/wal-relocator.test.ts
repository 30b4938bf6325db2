/**
 * Moving live blocks out of the oldest segment: limited disk use, concurrent reads, damaged blocks, and old formats.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { A, B, create, entry, Host } from "../../test/kit/logdb/log-host.js";
import { SimDisk } from "../testkit/files/sim-disk.js";
import {
  dumpLogDb,
  hardStateOf,
  LogModel,
  makeEntryBlock,
  makeSnapshotMeta,
  runPendingCallbacks,
} from "../testkit/logdb/support.js";
import type { ReplicaKey } from "./port.js";
import type { WalLogDb } from "./wal-logdb.js";

const FAST = { relocation: { above: 2, bytesPerSecond: Number.POSITIVE_INFINITY, delayMs: 0 } };
const QUIET_ENTRIES = 20;

/** A is written once and stays live; B is written and compacted all the time. */
async function quietAndBusy(db: WalLogDb, rounds: number, model?: LogModel): Promise<void> {
  const write = async (updates: Parameters<WalLogDb["append"]>[0]): Promise<void> => {
    model?.apply(updates);
    await db.append(updates);
  };
  await write([create(A), create(B)]);
  for (let index = 1; index <= QUIET_ENTRIES; index++) await write([entry(A, index, 500)]);
  for (let index = 1; index <= rounds; index++) {
    await write([entry(B, index, 8000)]);
    if (index % 5 === 0) await write([compacted(B, index)]);
  }
}

function compacted(key: ReplicaKey, index: number) {
  return {
    ...key,
    hardState: hardStateOf(1, index),
    snapshot: { meta: makeSnapshotMeta(key.shardId, index, 1), reset: false },
    compactTo: index,
  };
}

test("a quiet replica does not pin the log: its blocks move, and are found after a restart", async () => {
  const host = new Host();
  const model = new LogModel();
  const db = await host.open(FAST);
  await quietAndBusy(db, 200, model);
  const { segments, relocatedBytes, bytesWritten } = db.metrics();
  assert.ok(segments <= 4, `${segments} segments`);
  assert.ok(relocatedBytes >= QUIET_ENTRIES * 500, `${relocatedBytes} bytes moved`);
  // The idle blocks are a twentieth of a whole cycle through the log, and must be moved once per cycle at most.
  assert.ok(relocatedBytes < bytesWritten / 8, `${relocatedBytes} of ${bytesWritten} bytes`);
  assert.equal(await dumpLogDb(db), model.text());
  await db.close();
  const again = await host.open(FAST);
  assert.equal(await dumpLogDb(again), model.text());
  assert.deepEqual(
    again.list().present.map((key) => again.state(key)?.damage),
    [undefined, undefined],
  );
  await again.close();
});

test("without relocation the same run fills one segment after another", async () => {
  const host = new Host();
  const db = await host.open({ relocation: { above: 1000, bytesPerSecond: Number.POSITIVE_INFINITY, delayMs: 0 } });
  await quietAndBusy(db, 200);
  assert.ok(db.metrics().segments > 8, `${db.metrics().segments} segments`);
  assert.deepEqual(db.pinning(), [A]);
  await db.close();
});

test("a rate-limited relocation progresses over time, and stops when the log closes", async () => {
  const host = new Host();
  const db = await host.open({ relocation: { above: 2, bytesPerSecond: 10_000, delayMs: 0 } });
  await quietAndBusy(db, 60);
  const early = db.metrics().relocatedBytes;
  for (let i = 0; i < 400; i++) {
    host.clock.advance(50);
    await db.append([{ ...B, hardState: hardStateOf(1, 60) }]);
  }
  const late = db.metrics().relocatedBytes;
  assert.ok(late > early, `${early} and then ${late} bytes`);
  assert.ok(db.metrics().segments <= 5, `${db.metrics().segments} segments`);
  await db.close();
});

test("every entry stays readable while its block moves and its old segment is reused", async () => {
  const host = new Host();
  const db = await host.open(FAST);
  await quietAndBusy(db, 10);
  let reads = 0;
  for (let index = 11; index <= 200; index++) {
    const reading = db.read(A, 1, QUIET_ENTRIES, 1_000_000);
    await db.append([entry(B, index, 8000)]);
    if (index % 5 === 0) await db.append([compacted(B, index)]);
    const blocks = await reading;
    assert.equal(blocks.length, QUIET_ENTRIES);
    reads += 1;
  }
  assert.equal(reads, 190);
  assert.ok(db.metrics().relocatedBytes > 0);
  await db.close();
});

test("entries that are truncated or compacted before their record is written are not moved", async () => {
  const host = new Host();
  const model = new LogModel();
  const db = await host.open(FAST);
  const write = async (updates: Parameters<WalLogDb["append"]>[0]): Promise<void> => {
    model.apply(updates);
    await db.append(updates);
  };
  await write([create(A), create(B)]);
  for (let index = 1; index <= QUIET_ENTRIES; index++)
    await write([{ ...entry(A, index, 500), hardState: hardStateOf(1, 0) }]);
  for (let index = 1; index <= 150; index++) {
    // Not awaited one by one, so that relocations are queued between these appends.
    const jobs = [[entry(B, index, 8000)]];
    if (index % 5 === 0) jobs.push([compacted(B, index)]);
    if (index === 40)
      jobs.push([{ ...A, blocks: [makeEntryBlock(A.shardId, 12, 2, { count: 2 })], hardState: hardStateOf(2, 3) }]);
    if (index === 41) jobs.push([{ ...compacted(A, 4), hardState: hardStateOf(2, 4) }]);
    for (const updates of jobs) model.apply(updates);
    await Promise.all(jobs.map((updates) => db.append(updates)));
  }
  assert.equal(await dumpLogDb(db), model.text());
  await db.close();
  const again = await host.open(FAST);
  assert.equal(await dumpLogDb(again), model.text());
  await again.close();
});

test("a damaged block stays in place, is named, and does not prevent other moves", async () => {
  const host = new Host(new SimDisk());
  const db = await host.open(FAST);
  await db.append([create(A), create(B)]);
  for (let index = 1; index <= QUIET_ENTRIES; index++) await db.append([entry(A, index, 500)]);
  const frame = (await host.frames()).find(({ header }) => header.recordCount === 1);
  assert.ok(frame);
  // A position within the payload of A's first block.
  host.disk.flip(frame.path, frame.header.startBlock * 4096 + 64 + 32 + 32 + 24 + 200);
  for (let index = 1; index <= 60; index++) {
    await db.append([entry(B, index, 8000)]);
    if (index % 5 === 0) await db.append([compacted(B, index)]);
  }
  assert.ok(db.metrics().relocatedBytes > 0);
  await assert.rejects(db.read(A, 1, 1, 1_000_000), {
    code: "DL_ERR_LOGDB_CORRUPT",
    message: /wal-0000000001\.seg at offset \d+/,
  });
  assert.equal((await db.read(A, 2, QUIET_ENTRIES, 1_000_000)).length, QUIET_ENTRIES - 1);
  await db.close();
});

test("a full disk postpones a move, which continues when there is space", async () => {
  const host = new Host();
  const db = await host.open(FAST);
  await quietAndBusy(db, 20);
  // The disk is full: neither an append nor a move gets a new segment.
  host.disk.capacityBytes = host.disk.usedBytes;
  let refused = 0;
  for (let attempt = 0; attempt < 100 && refused < 5; attempt++) {
    await db.append([entry(B, (db.state(B)?.last ?? 0) + 1, 8000)]).catch((error: unknown) => {
      assert.equal((error as { code?: string }).code, "DL_ERR_DISK_FULL");
      refused += 1;
    });
    host.clock.advance(1_000);
  }
  assert.equal(refused, 5);
  const before = db.metrics().relocatedBytes;
  host.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  host.clock.advance(5_000);
  const last = db.state(B)?.last ?? 0;
  for (let index = last + 1; index <= last + 100; index++) {
    await db.append([entry(B, index, 8000)]);
    if (index % 5 === 0) await db.append([compacted(B, index)]);
    host.clock.advance(50);
  }
  assert.ok(db.metrics().relocatedBytes > before);
  assert.equal((await db.read(A, 1, QUIET_ENTRIES, 1_000_000)).length, QUIET_ENTRIES);
  await db.close();
});

test("a segment full of live blocks is skipped while others free space, and moved if none does", async () => {
  const host = new Host();
  const delayMs = 1_000;
  const db = await host.open({ relocation: { above: 2, bytesPerSecond: Number.POSITIVE_INFINITY, delayMs } });
  await db.append([create(A), create(B)]);
  let index = 0;
  const fill = async (): Promise<void> => {
    const { segments } = db.metrics();
    while (db.metrics().segments === segments) await db.append([entry(A, ++index, 20_000)]);
  };
  for (let i = 0; i < 4; i++) await fill();
  assert.equal(db.metrics().relocatedBytes, 0, "it may go by itself");
  // A is compacted step by step, so each check finds a shrinking segment.
  for (let to = 1; to <= 3; to++) {
    host.clock.advance(delayMs - 1);
    await db.append([compacted(A, to)]);
  }
  assert.equal(db.metrics().relocatedBytes, 0, "others free space");
  // No append comes any more: the blocks must be moved all the same.
  host.clock.advance(delayMs);
  for (let i = 0; i < 200; i++) await runPendingCallbacks();
  assert.ok(db.metrics().relocatedBytes > 20_000, "nothing else freed space");
  await db.close();
});

test("the last few blocks of a segment are moved only after it has stopped shrinking", async () => {
  const host = new Host();
  const delayMs = 1_000;
  const db = await host.open({ relocation: { above: 3, bytesPerSecond: Number.POSITIVE_INFINITY, delayMs } });
  const small: ReplicaKey[] = Array.from({ length: 8 }, (_, i) => ({ shardId: 100 + i, replicaId: 1 }));
  await db.append([create(A), ...small.map(create)]);
  let index = 0;
  const fill = async (): Promise<void> => {
    const { segments } = db.metrics();
    while (db.metrics().segments === segments) await db.append([entry(A, ++index, 20_000)]);
  };
  await db.append(small.map((key) => entry(key, 1, 100)));
  await fill();
  await db.append(small.map((key) => entry(key, 2, 100)));
  for (let i = 0; i < 2; i++) await fill();
  // A is compacted completely, so little is left in the two oldest segments.
  await db.append([compacted(A, index)]);
  const before = db.metrics().segments;
  assert.ok(before > 3 && before <= 5, `too many, and no hurry: ${before} segments`);
  assert.equal(db.metrics().relocatedBytes, 0, "they may go by themselves");
  for (const key of small.slice(0, 6)) {
    host.clock.advance(delayMs - 1);
    await db.append([compacted(key, 2)]);
    for (let i = 0; i < 20; i++) await runPendingCallbacks();
  }
  assert.equal(db.metrics().relocatedBytes, 0, "they become emptier");
  host.clock.advance(delayMs);
  for (let i = 0; i < 200; i++) await runPendingCallbacks();
  assert.ok(db.metrics().relocatedBytes >= 2 * 100, "the last two stay as they are");
  assert.ok(db.metrics().segments < before);
  await db.close();
});

test("a log full of live blocks is moved no more than new writes need", async () => {
  const host = new Host();
  const above = 4;
  const db = await host.open({ relocation: { above, bytesPerSecond: Number.POSITIVE_INFINITY, delayMs: 0 } });
  await db.append([create(A), create(B)]);
  // Five such entries fill a segment.
  for (let index = 1; db.metrics().segments < above + 6; index++) await db.append([entry(A, index, 24_000)]);
  const kept = db.use().neededBytes;
  const rest = async (): Promise<number> => {
    for (let i = 0; i < 5; i++) {
      host.clock.advance(10_000);
      await db.append([{ ...B, hardState: hardStateOf(1, 0) }]);
      for (let turn = 0; turn < 200; turn++) await runPendingCallbacks();
    }
    return db.metrics().relocatedBytes;
  };
  await rest();
  const packed = await rest();
  assert.ok(packed <= kept * 1.1, `${packed} of ${kept} bytes moved to pack them`);
  assert.equal(await rest(), packed, "moved for nothing");

  const before = db.metrics();
  for (let index = 1; index <= 500; index++) {
    await db.append([entry(B, index, 8000)]);
    if (index % 5 === 0) await db.append([compacted(B, index)]);
  }
  const after = db.metrics();
  const moved = after.relocatedBytes - before.relocatedBytes;
  const others = after.bytesWritten - before.bytesWritten - moved;
  assert.ok(moved > 0, "B's space is won back");
  assert.ok(moved <= 5 * others + kept, `${moved} bytes moved for ${others} written`);
  assert.ok(after.segments <= before.segments * 2, `${after.segments} segments, ${before.segments} of them A's`);
  await db.close();
});
