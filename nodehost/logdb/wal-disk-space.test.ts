/**
 * Disk space: a full checkpoint store refuses appends without stopping the log, and unused disk space is returned on
 * request. Also progress messages of recovery, and that recovered data is made durable.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpError } from "../../shared/errors.js";
import { A, B, C, create, entry, Host, sixFrames } from "../../test/kit/logdb/log-host.js";
import { SimDisk } from "../testkit/files/sim-disk.js";
import { dumpLogDb, hardStateOf, makeSnapshotMeta, runPendingCallbacks } from "../testkit/logdb/support.js";
import type { ReplicaKey } from "./port.js";
import type { WalLogDb } from "./wal-logdb.js";
import { zeroFillStepBytes } from "./wal-segments.js";

const MIB = 1024 * 1024;

function compacted(key: ReplicaKey, index: number) {
  const snapshot = { meta: makeSnapshotMeta(key.shardId, index, 1), reset: false };
  return { ...key, hardState: hardStateOf(1, index), snapshot, compactTo: index };
}

async function settled(): Promise<void> {
  for (let i = 0; i < 50; i++) await runPendingCallbacks();
}

/** Appends entries of A until the log has this number of segments. Resolves to the last index. */
async function fill(db: WalLogDb, from: number, segments: number): Promise<number> {
  let index = from - 1;
  while (db.metrics().segments < segments) await db.append([entry(A, ++index, 8_000)]);
  return index;
}

test("a disk without space for a regular segment gets a shorter one, with a reserve for terms and votes", async () => {
  const host = new Host();
  host.clock.earlyMs = 0.5;
  const sizes = { firstBytes: MIB, maxBytes: 64 * MIB };
  const db = await host.open({ segmentSizes: sizes });
  await db.append([create(A)]);
  // The next segment would have 2 MiB.
  host.disk.capacityBytes = host.disk.usedBytes + 1.5 * MIB;
  let index = 0;
  while (db.room?.() === "ample") {
    await db.append([entry(A, ++index, 30_000)]);
    await settled();
  }
  assert.deepEqual(
    host.used().map(({ length }) => length),
    [MIB, MIB],
  );
  while (db.room?.() === "short") await db.append([entry(A, ++index, 30_000)]);
  for (let term = 2; term < 10; term++) await db.append([{ ...A, hardState: hardStateOf(term, index) }]);
  assert.equal(db.state(A)?.hardState.term, 9);
  host.disk.capacityBytes = Number.POSITIVE_INFINITY;
  host.clock.advance(1_001);
  await settled();
  assert.equal(db.room?.(), "ample", "by itself: nothing was appended");
  await db.append([{ ...entry(A, index + 1, 30_000), hardState: hardStateOf(9, index) }]);
  await db.close();
  assert.deepEqual(host.fatal, []);
});

test("a full checkpoint store refuses appends before anything is written, and the log resumes later", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  host.checkpoints.fault = () => "full";
  let index = 2;
  let full: unknown;
  while (full === undefined && index < 100) {
    await db.append([entry(A, index + 1, 8_000)]).then(
      () => {
        index += 1;
      },
      (error: unknown) => {
        full = error;
      },
    );
  }
  assert.ok(isOpError(full) && full.code === "DL_ERR_DISK_FULL", String(full));
  const listed = host.used().length;
  assert.equal(db.metrics().segments, listed, "what is not listed is not in use");
  // Reads still work, and so do appends that only free space.
  assert.equal((await db.read(A, 1, index, 1)).length, 1);
  await db.append([compacted(B, 2)]);
  assert.equal(db.state(A)?.last, index);
  assert.deepEqual(host.fatal, []);
  host.checkpoints.fault = undefined;
  host.clock.advance(1_001);
  index = await fill(db, index + 1, 4);
  const text = await dumpLogDb(db);
  host.kill();
  assert.equal(await dumpLogDb(await host.open()), text);
});

test("a checkpoint store that is full when segments are released keeps them, and forgets no removal", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  const index = await fill(db, 3, 4);
  host.checkpoints.fault = () => "full";
  await db.append([{ ...B, remove: true }]);
  await db.append([compacted(A, index), compacted(C, 2)]);
  await settled();
  assert.equal(db.metrics().segments, 4, "kept");
  assert.deepEqual(host.fatal, []);
  host.checkpoints.fault = undefined;
  host.clock.advance(1_001);
  await db.append([entry(C, 3)]);
  await settled();
  assert.ok(db.metrics().segments < 4, "gone");
  assert.ok(host.checkpoints.rows.has(`removed/${B.shardId}/${B.replicaId}`), "before the frame that says so");
  await db.close();
  assert.deepEqual((await host.open()).list().removed, [B]);
});

test("a log closes properly with a full checkpoint store", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  await db.append([{ ...B, remove: true }]);
  const text = await dumpLogDb(db);
  host.checkpoints.fault = () => "full";
  await db.close();
  assert.deepEqual(host.fatal, []);
  host.checkpoints.fault = undefined;
  const again = await host.open();
  assert.equal(await dumpLogDb(again), text);
  assert.deepEqual(again.list().removed, [B]);
});

test("disk space without live data is returned on request, and the log continues without it", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  const index = await fill(db, 3, 5);
  await db.append([compacted(A, index), compacted(B, 2), compacted(C, 2)]);
  await settled();
  const before = { used: host.disk.usedBytes, reported: db.metrics().diskBytes };
  host.checkpoints.fault = () => "full";
  await assert.rejects(db.returnDisk(), { code: "DL_ERR_DISK_FULL" });
  assert.equal(host.disk.usedBytes, before.used);
  host.checkpoints.fault = undefined;
  await db.returnDisk();
  const { segments } = db.metrics();
  assert.ok(host.disk.usedBytes <= before.used - 2 * 128 * 1024, `${host.disk.usedBytes} of ${before.used} bytes`);
  assert.ok(db.metrics().diskBytes < before.reported);
  await db.returnDisk();
  await fill(db, index + 1, segments + 2);
  const text = await dumpLogDb(db);
  host.kill();
  assert.equal(await dumpLogDb(await host.open()), text);
});

test("zeros are written twice as fast as the log fills its segment, in steps of 1 MiB while that suffices", () => {
  const MiB = 2 ** 20;
  assert.equal(zeroFillStepBytes({ zerosLeft: 64 * MiB, spaceLeft: 32 * MiB, filled: 0 }), MiB);
  assert.equal(zeroFillStepBytes({ zerosLeft: 64 * MiB, spaceLeft: 32 * MiB, filled: MiB / 8 }), MiB);
  assert.equal(zeroFillStepBytes({ zerosLeft: 64 * MiB, spaceLeft: 32 * MiB, filled: 2 * MiB }), 8 * MiB);
  // The log is already waiting for the segment.
  assert.equal(zeroFillStepBytes({ zerosLeft: 10 * MiB, spaceLeft: 0, filled: 4 * MiB }), 20 * MiB);
  assert.equal(zeroFillStepBytes({ zerosLeft: 200 * MiB, spaceLeft: 0, filled: 0 }), 32 * MiB);
});

for (const [what, before] of [
  ["is begun for it", 0],
  ["was begun ahead", 5],
] as const) {
  test(`an append that does not fit waits few event loop iterations for a segment that ${what}`, async () => {
    const host = new Host();
    const db = await host.open({ segmentSizes: { firstBytes: 16 * MIB, maxBytes: 32 * MIB } });
    await db.append([create(A), create(B), create(C)]);
    let syncs = 0;
    host.disk.fault = ({ kind }) => {
      if (kind === "sync") syncs += 1;
      return undefined;
    };
    const fill = (key: ReplicaKey, count: number) =>
      db.append(Array.from({ length: count }, (_, i) => entry(key, i + 1, 2 * MIB)));
    await Promise.all([fill(A, before), fill(B, 9)]);
    assert.equal(host.used()[1]?.length, 32 * MIB);
    assert.ok(syncs <= 6, `${syncs} steps`);
    await db.close();
  });
}

test("the zeros of a new segment are written in parallel, because each wait costs an event loop iteration", async () => {
  const host = new Host();
  const { disk } = host;
  const open = disk.open.bind(disk);
  let running = 0;
  let most = 0;
  disk.open = async (path, options) => {
    const handle = await open(path, options);
    const write = handle.write.bind(handle);
    handle.write = async (bytes, position) => {
      running += 1;
      most = Math.max(most, running);
      await write(bytes, position);
      running -= 1;
    };
    return handle;
  };
  const { db } = await sixFrames(host);
  assert.equal(most, 4, "a segment of 128 KiB in pieces of 32");
  await db.close();
});

test("recovery logs its progress once per second, and nothing if it is quick", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  await fill(db, 3, 6);
  const reading = async (readMs: number): Promise<unknown[]> => {
    host.kill();
    host.disk.fault = ({ kind }) => {
      if (kind === "read") host.clock.advance(readMs);
      return undefined;
    };
    const reported: unknown[] = [];
    const info = (facts: object, message: string): void => {
      if (message === "reading the log") reported.push(facts);
    };
    const { env } = host.clock;
    await host.open({ env: { ...env, logger: { ...env.logger, info } } });
    return reported;
  };
  assert.deepEqual(await reading(0), []);
  assert.deepEqual(await reading(600), [
    { segmentsRead: 2, segments: 6, elapsedMs: 1_200 },
    { segmentsRead: 4, segments: 6, elapsedMs: 2_400 },
  ]);
});

test("data read by a start is made durable first: a power loss afterwards loses none of it", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    const host = new Host(new SimDisk());
    const { db } = await sixFrames(host);
    host.disk.fault = ({ kind }) => (kind === "write" ? "stop" : undefined);
    // The frame is written, but the process ends before the write is confirmed as durable.
    db.append([entry(A, 3)]).catch(() => undefined);
    await host.disk.whenStopped();
    host.disk.kill();
    const found = await dumpLogDb(await host.open());
    host.kill(seed);
    const again = await host.open();
    assert.equal(again.state(A)?.last, 3, `seed ${seed}`);
    assert.equal(await dumpLogDb(again), found);
  }
});
