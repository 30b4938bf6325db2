/**
 * Damaged frames, missing files and wrong directories: recovery removes torn writes, reports lost data for the affected
 * replicas only, and never invents data (P48).
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { A, B, C, damages, entry, Host, SEGMENT_BYTES, sixFrames } from "../../test/kit/logdb/log-host.js";
import { hardStateOf, makeSnapshotMeta, runPendingCallbacks } from "../testkit/logdb/support.js";
import { FrameKind, frameLayout, WAL_BLOCK_BYTES } from "./wal-format.js";
import { segmentFileName } from "./wal-segments.js";

test("P48: a damaged last frame without a successor counts as torn: removed, and its sequence reused", async () => {
  for (const parts of [["head"], ["body"], ["head", "body", "trailer"], ["body", "trailer"]] as const) {
    const host = new Host();
    const { last } = await sixFrames(host);
    host.kill();
    await host.damage(last, parts);
    const db = await host.open();
    assert.deepEqual(damages(db), [], parts.join());
    assert.deepEqual([db.state(B)?.last, db.state(C)?.last], [2, 1]);
    assert.equal(db.recovery().walSequence, last - 1);
    assert.equal(await db.append([entry(C, 2)]), last);
    host.kill();
    assert.equal((await host.open()).state(C)?.last, 2);
  }
});

test("remains of a torn frame never count as part of a later one", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  const torn = await db.append([entry(A, 3, 30_000)]);
  host.kill();
  await host.damage(torn, ["body"]);
  const next = await host.open();
  assert.equal(await next.append([entry(B, 3)]), torn);
  // Too large for the rest of the segment, so the next frame is the checkpoint of the next segment.
  await next.append([entry(C, 3, 100_000)]);
  host.kill();
  await host.damage(torn, ["head", "trailer"]);
  // The torn frame's remains name A. They must not be taken for the lost frame, which was B's.
  assert.deepEqual(damages(await host.open()), ["2"]);
});

test("a damaged trailer alone has no effect and is rewritten", async () => {
  const host = new Host();
  const { last } = await sixFrames(host);
  host.kill();
  await host.damage(last, ["trailer"]);
  const db = await host.open();
  assert.equal(db.state(C)?.last, 2);
  host.kill();
  await host.damage(last, ["head"]);
  const again = await host.open();
  assert.equal(again.recovery().walSequence, last - 1, "only the trailer was left of it, so it was whole");
});

test("P48: a damaged frame in the middle damages the replicas that it names, the others run", async () => {
  for (const parts of [["body"], ["head"], ["head", "body"], ["body", "trailer"]] as const) {
    const host = new Host();
    const { last } = await sixFrames(host);
    host.kill();
    await host.damage(last - 2, parts);
    for (let life = 0; life < 3; life++) {
      const db = await host.open();
      assert.deepEqual(damages(db), ["1"], `${parts.join()} in life ${life}`);
      assert.match(db.state(A)?.damage ?? "", /lost in frames/);
      await assert.rejects(db.read(A, 1, 1, 100), { code: "DL_ERR_LOGDB_CORRUPT" });
      await assert.rejects(db.append([entry(A, 3)]), { code: "DL_ERR_LOGDB_CORRUPT" });
      await db.append([entry(B, 3 + life), entry(C, 3 + life)]);
      if (life < 2) host.kill(life);
      else await db.append([{ ...A, remove: true }]);
    }
    host.kill();
    const db = await host.open();
    assert.deepEqual(damages(db), []);
    assert.deepEqual(db.list(), { present: [B, C], removed: [A] });
    assert.equal(db.state(B)?.last, 5);
  }
});

test("P48: a seal makes damage of the last frame detectable", async () => {
  for (const how of ["idle", "close"]) {
    const host = new Host();
    const { db, last } = await sixFrames(host);
    if (how === "idle") {
      host.clock.advance(9);
      await runPendingCallbacks();
      assert.equal(db.durableSequence(), last);
      host.clock.advance(2);
      await runPendingCallbacks();
      host.clock.advance(1000);
      await runPendingCallbacks();
    } else await db.close();
    assert.equal(db.durableSequence(), last + 1, "sealed once");
    host.kill();
    await host.damage(last, ["body"]);
    assert.deepEqual(damages(await host.open()), ["3"], how);
  }
});

test("P48: an idle log seals its last frame, wherever in the segment it ends", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  for (let index = 3; index < 40; index++) {
    await db.append([entry(A, index, 6000 + index * 10)]);
    // Several times, because the log also moves live entries of old segments, with appends of its own.
    for (let i = 0; i < 10; i++) {
      await runPendingCallbacks();
      host.clock.advance(11);
    }
    await runPendingCallbacks();
    assert.equal((await host.frames()).at(-1)?.header.kind, FrameKind.Seal, `after entry ${index}`);
  }
  assert.ok((host.used().at(-1)?.id ?? 0) >= 3);
});

test("P48: a last frame without a seal after a crash gets one after the next start", async () => {
  const host = new Host();
  const { last } = await sixFrames(host);
  host.kill();
  await host.open();
  host.clock.advance(11);
  await runPendingCallbacks();
  host.kill();
  await host.damage(last, ["head", "body", "trailer"]);
  const db = await host.open();
  assert.equal(db.recovery().walSequence, last + 1);
  assert.notEqual(db.recovery().incomplete, undefined);
});

test("P48: an unreadable frame of unknown replicas: those with a later record are complete", async () => {
  const host = new Host();
  const { last } = await sixFrames(host);
  host.kill();
  await host.damage(last - 1, ["head", "trailer"]);
  const db = await host.open();
  // B's second record is lost. C has a later record that refers to its first one; A and B have none.
  assert.deepEqual(damages(db), ["1", "2"]);
  assert.match(db.recovery().incomplete ?? "", /frames/);
  host.kill();
  assert.match((await host.open()).recovery().incomplete ?? "", /frames/, "not forgotten");
});

test("a missing record is detected by the chain, even if its frame left no trace and no entry is missing", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  const lost = await db.append([{ ...B, hardState: hardStateOf(5, 1, 3) }]);
  await db.append([{ ...entry(B, 3), hardState: hardStateOf(5, 2, 3) }]);
  await db.append([entry(A, 3), entry(C, 3)]);
  host.kill();
  await host.damage(lost, ["head", "trailer"]);
  const again = await host.open();
  assert.deepEqual(damages(again), ["2"], "a vote may be lost");
  assert.equal(again.state(A)?.last, 3);
});

test("damage in an old segment does not affect a replica that has only later data", async () => {
  const host = new Host();
  const { db, last } = await sixFrames(host);
  // Fill a segment with entries of A, then compact B, so that it does not need the older segment.
  for (let i = 3; i <= 7; i++) await db.append([entry(A, i, 8000)]);
  assert.equal(host.used().length >= 2, true);
  const meta = makeSnapshotMeta(B.shardId, 2, 1);
  await db.append([{ ...B, hardState: hardStateOf(1, 2), snapshot: { meta, reset: false }, compactTo: 2 }]);
  await db.append([entry(B, 3)]);
  host.kill();
  await host.damage(last - 1, ["body"]);
  const again = await host.open();
  assert.deepEqual(damages(again), []);
  assert.equal(again.state(B)?.first, 3);
});

test("damage found by a read is an error of that range only, not a crash", async () => {
  const host = new Host();
  const { db, last } = await sixFrames(host);
  await host.damage(last, ["body"]);
  const frame = (await host.frames()).find(({ header }) => header.sequence === last);
  const bodyAt = frameLayout(1, 0).bodyOffset + (frame?.header.startBlock ?? 0) * WAL_BLOCK_BYTES;
  host.disk.flip(frame?.path ?? "", bodyAt + (frame?.header.bodyBytes ?? 0) - 1);
  await assert.rejects(db.read(C, 2, 2, 100), { code: "DL_ERR_LOGDB_CORRUPT" });
  assert.equal((await db.read(C, 1, 1, 100)).length, 1);
  assert.deepEqual(host.fatal, []);
});

test("missing, short and outdated segments count as damage", async () => {
  const long = async (host: Host) => {
    const { db } = await sixFrames(host);
    for (let i = 3; i <= 20; i++) await db.append([entry(A, i, 8000)]);
    await db.close();
    host.kill();
    return host.used();
  };
  const missing = new Host();
  const first = (await long(missing))[0];
  await missing.disk.remove(`/wal/${segmentFileName(first?.id ?? 0)}`);
  const db = await missing.open();
  assert.deepEqual(damages(db), ["1", "2", "3"], "their entries were in it");

  const short = new Host();
  const middle = (await long(short))[1];
  const handle = await short.disk.open(`/wal/${segmentFileName(middle?.id ?? 0)}`, {});
  await handle.truncate(20_000);
  assert.deepEqual(damages(await short.open()), ["1"], "B and C are in the first segment, and checkpoints prove it");

  const older = new Host();
  const last = (await long(older)).at(-1);
  const stale = await older.disk.open(`/wal/${segmentFileName(last?.id ?? 0)}`, { durable: true });
  await stale.write(new Uint8Array(last?.length ?? 0), 0);
  const found = await older.open();
  assert.ok(found.recovery().incomplete !== undefined, "the end of the log is gone, and the floor says so");
});

test("P48: power loss while a log with losses is opened: the next start still knows them", async () => {
  let finished = false;
  for (let commits = 0; !finished; commits++) {
    for (let seed = 1; seed <= 4; seed++) {
      const host = new Host();
      const { db } = await sixFrames(host);
      // The next segment is listed before it is used, so all frames are still in the first one.
      for (let i = 3; host.used().length < 2; i++) {
        await db.append([entry(A, i, 8000)]);
        await runPendingCallbacks();
      }
      host.kill();
      host.disk.lose(`/wal/${segmentFileName(host.used()[0]?.id ?? 0)}`);
      finished = await openedOrStopped(host, commits);
      host.kill(seed);
      const again = await host.open();
      assert.match(again.recovery().incomplete ?? "", /missing segment/, `commit ${commits}, seed ${seed}`);
    }
    assert.ok(commits < 10);
  }
});

/** False if the machine stopped during the given commit. */
async function openedOrStopped(host: Host, commits: number): Promise<boolean> {
  let left = commits;
  const stopped = new Promise<boolean>((resolve) => {
    host.checkpoints.onStop = () => resolve(false);
  });
  host.checkpoints.fault = () => (left-- === 0 ? "stop" : undefined);
  return Promise.race([stopped, host.open().then(() => true)]);
}

test("an outdated list of segments is refused, because newer data would vanish", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  const rows = new Map(host.checkpoints.rows);
  for (let i = 3; i <= 20; i++) await db.append([entry(A, i, 8000)]);
  host.kill();
  host.checkpoints.restore(rows);
  const before = host.disk.peekNames("/wal");
  await assert.rejects(host.open(), { code: "DL_ERR_LOGDB_CORRUPT", message: /\/wal\/wal-\d+\.seg holds frames/ });
  assert.deepEqual(host.disk.peekNames("/wal"), before);
});

test("directories that do not belong together are refused", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  await db.close();
  await assert.rejects(host.open({ dataSetId: "set-2" }), { code: "DL_ERR_DATA_LOST" });
  await assert.rejects(host.open({ walDir: "/elsewhere" }), { code: "DL_ERR_DATA_LOST" });
  host.checkpoints.wipe();
  await assert.rejects(host.open(), { code: "DL_ERR_LOGDB_CORRUPT" });
});

test("a new log has written a frame when it opens, so a host never reports the sequence 0", async () => {
  const db = await new Host().open();
  assert.deepEqual([db.recovery().walSequence, db.durableSequence()], [0, 1]);
});

test("a log of another format version is refused", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  await db.close();
  const rows = new Map(host.checkpoints.rows);
  for (const version of [1, 3]) {
    const row = Uint8Array.from(rows.get("format") ?? []);
    row[0] = version;
    host.checkpoints.restore(new Map(rows).set("format", row));
    const message = new RegExp(`log format ${version}, expected 2`);
    await assert.rejects(host.open(), { code: "DL_ERR_VERSION", message });
  }
});

test("a replica with a commit index above its log is damaged", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  // An assertion refuses such an update. So change the update after the check, while it waits for the next segment.
  const hardState = { term: 1, vote: 0, commit: 2 };
  const appended = db.append([{ ...A, hardState }, entry(B, 3, SEGMENT_BYTES)]);
  hardState.commit = 3;
  await appended;
  await db.close();
  host.kill();
  const again = await host.open();
  assert.deepEqual(damages(again), ["1"]);
  assert.match(again.state(A)?.damage ?? "", /commit 3 is above the last index 2/);
});

test("frames are seals, checkpoints or data; each begins where the previous one ended", async () => {
  const host = new Host();
  const { db } = await sixFrames(host);
  await db.close();
  const frames = await host.frames();
  assert.equal(frames[0]?.header.kind, FrameKind.Checkpoint);
  assert.equal(frames.at(-1)?.header.kind, FrameKind.Seal);
  let next = 0;
  for (const { header } of frames) {
    assert.equal(header.startBlock, next);
    next += header.frameBlocks;
  }
  assert.deepEqual(
    frames.map(({ header }) => header.sequence),
    frames.map((_, i) => i + 1),
  );
});
