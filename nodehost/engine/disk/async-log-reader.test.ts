/** AsyncLogReader: entries are "pending", then read, then returned. They may be rewritten or compacted in between. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OpError } from "../../../shared/errors.js";
import type { EntryBlock } from "../../../shared/raft/block.js";
import type { LogDb } from "../../logdb/port.js";
import { createMemoryLogDb } from "../../testkit/logdb/memory-logdb.js";
import {
  hardStateOf,
  makeEntryBlock,
  runPendingCallbacks,
  SAMPLE_BOOTSTRAP_RECORD,
} from "../../testkit/logdb/support.js";
import { AsyncLogReader } from "./async-log-reader.js";

const KEY = { shardId: 7, replicaId: 3 };

async function setup(blocks: readonly EntryBlock[]) {
  const db = createMemoryLogDb();
  await db.append([{ ...KEY, bootstrap: SAMPLE_BOOTSTRAP_RECORD, blocks, hardState: hardStateOf(1, 0) }]);
  const reported = { fetched: 0, errors: [] as unknown[], reads: 0 };
  const counting: LogDb = Object.create(db, {
    read: {
      value: (...args: Parameters<LogDb["read"]>) => {
        reported.reads += 1;
        return db.read(...args);
      },
    },
    term: { value: (...args: Parameters<LogDb["term"]>) => db.term(...args) },
  });
  const reader = new AsyncLogReader(counting, KEY, {
    entriesFetched: () => {
      reported.fetched += 1;
    },
    readFailed: (error) => reported.errors.push(error),
  });
  return { db, reader, reported };
}

function ranges(found: readonly EntryBlock[] | "pending" | "compacted"): unknown {
  return typeof found === "string" ? found : found.map((b) => [b.first, b.last, b.term]);
}

test("the first request starts one read, the next one after it gets the entries", async () => {
  const { reader, reported } = await setup([
    makeEntryBlock(7, 1, 1, { count: 3 }),
    makeEntryBlock(7, 4, 2, { count: 2 }),
  ]);
  assert.equal(reader.slice(2, 5, 1_000_000), "pending");
  assert.equal(reader.slice(2, 5, 1_000_000), "pending");
  assert.equal(reported.reads, 1);
  await runPendingCallbacks();
  assert.equal(reported.fetched, 1);
  assert.deepEqual(ranges(reader.slice(2, 5, 1_000_000)), [
    [2, 3, 1],
    [4, 5, 2],
  ]);
  assert.equal(reader.slice(2, 5, 1_000_000), "pending", "kept for one ask only");
});

test("fetched entries are limited to the requested range", async () => {
  const { reader } = await setup([makeEntryBlock(7, 1, 1, { count: 5 })]);
  reader.slice(2, 5, 1_000_000);
  await runPendingCallbacks();
  assert.deepEqual(ranges(reader.slice(2, 3, 1_000_000)), [[2, 3, 1]]);
});

test("entries that were rewritten after the read are not returned (P27)", async () => {
  const { db, reader, reported } = await setup([makeEntryBlock(7, 1, 1, { count: 5 })]);
  reader.slice(2, 5, 1_000_000);
  await runPendingCallbacks();
  await db.append([{ ...KEY, blocks: [makeEntryBlock(7, 4, 3, { count: 1 })], hardState: hardStateOf(3, 3) }]);
  assert.equal(reader.slice(2, 4, 1_000_000), "pending");
  await runPendingCallbacks();
  assert.equal(reported.fetched, 2);
  assert.deepEqual(ranges(reader.slice(2, 4, 1_000_000)), [
    [2, 3, 1],
    [4, 4, 3],
  ]);
});

test("compacted entries are reported as such, before and after a read (P29)", async () => {
  const { db, reader } = await setup([makeEntryBlock(7, 1, 1, { count: 5 })]);
  reader.slice(2, 5, 1_000_000);
  await runPendingCallbacks();
  await db.append([{ ...KEY, compactTo: 3 }]);
  assert.equal(reader.slice(2, 5, 1_000_000), "compacted");
  assert.equal(reader.slice(4, 5, 1_000_000), "pending", "the term before index 4 is still known");
  assert.equal(reader.term(3), 1);
  assert.equal(reader.term(2), undefined);
});

test("a range that disappears before it is read is requested again, without an error", async () => {
  const { reader, reported } = await setup([makeEntryBlock(7, 1, 1, { count: 3 })]);
  assert.equal(reader.slice(2, 9, 1_000_000), "pending");
  await runPendingCallbacks();
  assert.deepEqual([reported.fetched, reported.errors.length], [1, 0]);
  assert.equal(reader.slice(2, 3, 1_000_000), "pending");
  await runPendingCallbacks();
  assert.deepEqual(ranges(reader.slice(2, 3, 1_000_000)), [[2, 3, 1]]);
});

test("a failed read is reported (P48)", async () => {
  const damaged = new OpError("DL_ERR_LOGDB_CORRUPT");
  const { db } = await setup([makeEntryBlock(7, 1, 1, { count: 3 })]);
  const broken: LogDb = Object.create(db, {
    read: { value: () => Promise.reject(damaged) },
    term: { value: (...args: Parameters<LogDb["term"]>) => db.term(...args) },
  });
  const errors: unknown[] = [];
  const reader = new AsyncLogReader(broken, KEY, {
    entriesFetched: () => assert.fail("nothing was fetched"),
    readFailed: (error) => errors.push(error),
  });
  assert.equal(reader.slice(2, 3, 1_000_000), "pending");
  await runPendingCallbacks();
  assert.deepEqual(errors, [damaged]);
});
