/** Transfers with several pages in flight, on a link in virtual time. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { importTargetOf } from "../../../test/kit/import-target.js";
import { OpError } from "../../errors.js";
import {
  type CallShardOperation,
  type EncodedRecord,
  EXPORT_PAGE_LIMITS,
  type ExportPageRequest,
  type ImportPage,
} from "../../objects/operations.js";
import { encodeValue } from "../../objects/value.js";
import { InFlightPageWindow, RowPagePrefetcher } from "./page-window.js";
import { readShardPages, readShardPagesWithPrefetch } from "./successors.js";
import { exportShards, importRecords } from "./transfer.js";

/** Carries one page at a time, each in `pageMs`. */
function lineOf(t: TestContext, roundTripMs: number, pageMs: number) {
  const seen = { nowMs: 0, open: 0, mostOpen: 0, longestMs: 0 };
  let freeMs = 0;
  const now = t.mock.method(performance, "now", () => seen.nowMs);
  t.after(() => now.mock.restore());
  const carry = async (pages = 1): Promise<void> => {
    freeMs = Math.max(freeMs, seen.nowMs) + pages * pageMs;
    const dueMs = freeMs + roundTripMs;
    seen.longestMs = Math.max(seen.longestMs, dueMs - seen.nowMs);
    seen.mostOpen = Math.max(seen.mostOpen, ++seen.open);
    await new Promise(setImmediate);
    seen.open -= 1;
    seen.nowMs = Math.max(seen.nowMs, dueMs);
  };
  return { seen, carry };
}

/** Checks that each row comes once, in order. `spanAt` resolves to the number of rows in a page. */
async function readAll(last: number, spanAt: (after: number, isGuess: boolean) => Promise<number>, onPage = () => {}) {
  const ahead = new RowPagePrefetcher();
  let position = 0;
  const read = async (after: number) => {
    const upTo = Math.min(last, after + (await spanAt(after, after !== position)));
    return { upTo, last, rows: Array.from({ length: upTo - after }, (_, i) => [after + i + 1] as const) };
  };
  for (; position < last; onPage()) {
    for (const [key] of (await ahead.page(position, read)).rows) assert.equal(key, ++position);
  }
}

test("a reader fills a high-latency link with a bounded number of pages", async (t) => {
  const { seen, carry } = lineOf(t, 120, 1);
  await readAll(20_000, () => carry().then(() => 100));
  assert.equal(seen.mostOpen, 31);
  assert.ok(seen.nowMs < 15 * 120, `200 pages in ${seen.nowMs} ms`);
});

test("on a slow link, a page waits for less than half the limit of an attempt", async (t) => {
  const { seen, carry } = lineOf(t, 120, 100);
  await readAll(20_000, () => carry().then(() => 100));
  assert.ok(seen.longestMs < 1_000, `${seen.longestMs} ms`);
});

test("a slow reader holds few pages, so that its rows are not old", async (t) => {
  const { seen, carry } = lineOf(t, 120, 1);
  let [held, mostHeld] = [0, 0];
  const spanAt = () => {
    mostHeld = Math.max(mostHeld, ++held);
    return carry().then(() => 100);
  };
  await readAll(20_000, spanAt, () => {
    held -= 1;
    seen.nowMs += 1_000;
  });
  assert.equal(mostHeld, 4);
});

test("guesses that are wrong or fail lose no row and repeat none", async (t) => {
  const { carry } = lineOf(t, 120, 1);
  await readAll(20_000, async (after, isGuess) => {
    await carry();
    if (isGuess && after % 7 === 0) throw new Error("busy");
    return 1 + ((after * 37) % 101);
  });
});

test("shards that are read ahead give their pages and errors in the order of shards that are not", async (t) => {
  const { seen, carry } = lineOf(t, 120, 1);
  const window = new InFlightPageWindow();
  const successors = async (shardId: number, error: unknown) => (shardId === 4 ? [5, 6] : Promise.reject(error));
  const read = async (shardId: number, from = 0) => {
    await window.carry(1, carry());
    if (from === 2 && [4, 7].includes(shardId)) throw new Error(`${shardId} fails`);
    return { page: `${shardId}.${from}`, next: from < shardId ? from + 1 : undefined };
  };
  const listOf = async (pages: AsyncIterable<string>): Promise<string[]> => {
    const list: string[] = [];
    await assert.rejects(async () => {
      for await (const page of pages) list.push(page);
    }, /7 fails/);
    return list;
  };
  const shardIds = [2, 1, 4, 3, 7, 8];
  const inOrder = await listOf(readShardPages(successors, shardIds, read));
  assert.deepEqual(await listOf(readShardPagesWithPrefetch(successors, shardIds, read, window)), inOrder);
  assert.ok(seen.mostOpen > 1 && seen.mostOpen <= 4, `${seen.mostOpen} requests`);
});

/** The first 6,000 objects are tiny, and the last 300 have 20 kB each. */
const stateAt = (at: number) => ({ text: "x".repeat(at < 6_000 ? 1 : 20_000) });
const OBJECTS = 6_300;
const bytesIn = (records: readonly EncodedRecord[]) => records.reduce((sum, { state }) => sum + state.length, 0);

/** Exports four shards, by default with these objects. */
async function exportOver({ carry }: ReturnType<typeof lineOf>, objects = OBJECTS, stateOf = stateAt): Promise<void> {
  const operate = async (_: number, __: string, { after, records = 0, bytes = 0 }: ExportPageRequest) => {
    const page: EncodedRecord[] = [];
    for (let at = Number(after ?? -1) + 1, size = 0; at < objects && page.length < records && size < bytes; at++) {
      const state = encodeValue(stateOf(at), "state");
      page.push({ type: "note", key: `${at}`, state });
      size += state.length;
    }
    await carry(bytesIn(page) / EXPORT_PAGE_LIMITS.bytes);
    return page;
  };
  let count = 0;
  for await (const { key } of exportShards(operate as CallShardOperation, [1, 2, 3, 4], "note")) {
    assert.equal(key, `${count++ % objects}`);
  }
  assert.equal(count, 4 * objects);
}

/** Shards that have objects, accept every check, and have suspended nothing. */
const ACCEPTING = importTargetOf((async (_, name) =>
  name === "heldObjects" ? [] : { isEmpty: false, progress: "" }) as CallShardOperation);

/** Imports these objects into twelve shards. */
async function importOver({ carry }: ReturnType<typeof lineOf>): Promise<void> {
  const records = Array.from({ length: OBJECTS }, (_, at) => ({ type: "note", key: `${at}`, state: stateAt(at) }));
  const counts = await importRecords(records.values(), {
    ...ACCEPTING,
    shardOf: async (key) => Number(key) % 12,
    write: (_, page) => carry(bytesIn(page) / EXPORT_PAGE_LIMITS.bytes).then(() => new Uint8Array(page.length)),
  });
  assert.deepEqual(counts, { imported: OBJECTS, skipped: 0 });
}

for (const [name, transfer, pages] of [["export", exportOver, 180] as const, ["import", importOver, 48] as const]) {
  test(`an ${name} of objects takes less than a third of a round trip for each page`, async (t) => {
    const line = lineOf(t, 120, 1);
    await transfer(line);
    assert.ok(line.seen.nowMs < (pages / 3) * 120, `${line.seen.nowMs} ms`);
  });

  test(`at 3 Mbit/s, no request of an ${name} exceeds the time limit of an attempt when its objects become large`, async (t) => {
    const line = lineOf(t, 120, 700);
    await transfer(line);
    assert.ok(line.seen.longestMs < 2_000, `${line.seen.longestMs} ms`);
  });
}

test("at 3 Mbit/s, an export reads shards whose objects are larger than a page one by one", async (t) => {
  const line = lineOf(t, 120, 700);
  await exportOver(line, 2, () => ({ text: "x".repeat(600_000) }));
  assert.equal(line.seen.mostOpen, 1);
});

test("after a page of an import has failed, no further one is sent, and the error counts those in flight", async () => {
  const events: string[] = [];
  const write = async (shardId: number, page: readonly EncodedRecord[]): Promise<Uint8Array> => {
    events.push(`${shardId} begins`);
    // The page that was sent first ends last.
    for (let turn = shardId; turn < 4; turn++) await new Promise(setImmediate);
    if (shardId === 2) return new Uint8Array(page.length);
    throw new OpError("DL_ERR_TIMEOUT", "no answer", { outcome: "unknown" });
  };
  const records = Array.from({ length: 3_000 }, (_, at) => ({ type: "note", key: `${at}`, state: {} }));
  const target = {
    ...ACCEPTING,
    shardOf: async (key: string) => 1 + (Number(key) % 3),
    write,
  };
  await assert.rejects(
    importRecords(records.values(), target),
    /begins at record 1: .*; 254 objects were imported, and perhaps the 254 of this page and 254 of other pages$/,
  );
  assert.deepEqual(events, ["1 begins", "2 begins", "3 begins"]);
});

test("an import sends no page while it looks for the record that a shard has refused", async () => {
  const wrong = new OpError("DL_ERR_INVALID_ARGUMENT", "an index function threw");
  const written: number[] = [];
  const write = async (shardId: number, page: readonly EncodedRecord[]): Promise<Uint8Array> => {
    if (shardId === 1) throw wrong;
    written.push(shardId);
    return new Uint8Array(page.length);
  };
  const operate = async (_: number, __: string, { records }: Partial<ImportPage>) => {
    await new Promise(setImmediate);
    if (records?.[0]?.key === "200") throw wrong;
    return { isEmpty: false, progress: "" };
  };
  const records = Array.from({ length: 2_000 }, (_, at) => ({ type: "note", key: `${at}`, state: {} }));
  const target = {
    ...ACCEPTING,
    shardOf: async (key: string) => (Number(key) < 255 ? 1 : 2),
    write,
    operate: operate as CallShardOperation,
  };
  await assert.rejects(importRecords(records.values(), target), /record 201: .*; nothing was imported$/);
  assert.deepEqual(written, []);
});
