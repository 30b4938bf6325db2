/** Crashes and faults of the LogDb in memory. The conformance suite runs in logdb.test.ts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualClock } from "../../../test/kit/manual-clock.js";
import type { LogUpdate } from "../../logdb/port.js";
import { createMemoryLogDb, MemoryLogStore } from "./memory-logdb.js";
import { hardStateOf, makeEntryBlock, runPendingCallbacks, SAMPLE_BOOTSTRAP_RECORD } from "./support.js";

const KEY = { shardId: 1, replicaId: 1 };
const FIRST: LogUpdate = {
  ...KEY,
  bootstrap: SAMPLE_BOOTSTRAP_RECORD,
  blocks: [makeEntryBlock(1, 1, 1)],
  hardState: hardStateOf(1, 0),
};
const SECOND: LogUpdate = { ...KEY, blocks: [makeEntryBlock(1, 2, 1)], hardState: hardStateOf(1, 1) };

test("P08: a crash keeps acknowledged writes; those in progress vanish and never settle", async () => {
  const store = new MemoryLogStore();
  const clock = new ManualClock();
  const db = createMemoryLogDb({ store, env: clock.env, latencyMs: () => 5 });
  const first = db.append([FIRST]);
  clock.advance(5);
  await first;
  let settled = false;
  void db.append([SECOND]).finally(() => {
    settled = true;
  });
  clock.advance(4);
  assert.equal(db.appendAgeMs(), 4);
  store.crash();
  clock.advance(100);
  await runPendingCallbacks();
  assert.equal(settled, false);
  const again = createMemoryLogDb({ store });
  assert.equal(again.state(KEY)?.last, 1);
  await again.append([SECOND]);
  assert.equal(again.state(KEY)?.last, 2);
  await again.close();
  await db.close();
});

test("a full disk refuses one append; a failed or stuck one stops the log", async () => {
  for (const fault of ["broken", "stuck"] as const) {
    const clock = new ManualClock();
    const fatal: Error[] = [];
    let next: "full" | "broken" | "stuck" | undefined;
    const onFatal = (error: Error) => fatal.push(error);
    const db = createMemoryLogDb({ env: clock.env, onFatal, fault: () => next });
    await db.append([FIRST]);
    next = "full";
    await assert.rejects(db.append([SECOND]), { code: "DL_ERR_DISK_FULL" });
    assert.equal(db.state(KEY)?.last, 1);
    next = fault;
    const failing = [db.append([SECOND]), db.append([])];
    clock.advance(10_000);
    for (const promise of failing) await assert.rejects(promise, (error) => error === fatal[0]);
    await assert.rejects(db.append([SECOND]), (error) => error === fatal[0]);
    await assert.rejects(db.read(KEY, 1, 1, 1), (error) => error === fatal[0]);
    assert.equal(fatal.length, 1);
    await db.close();
  }
});
