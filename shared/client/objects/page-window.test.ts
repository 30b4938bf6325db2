/** Transfers with several pages under way, on a line in virtual time. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { ReadAhead } from "./page-window.js";
import { NO_SUCCESSORS, pagesInTurn } from "./successors.js";

/** Carries one page at a time, each in `pageMs`. */
function lineOf(t: TestContext, roundTripMs: number, pageMs: number) {
  const seen = { nowMs: 0, open: 0, mostOpen: 0, longestMs: 0 };
  let freeMs = 0;
  const now = t.mock.method(performance, "now", () => seen.nowMs);
  t.after(() => now.mock.restore());
  const carry = async (): Promise<void> => {
    freeMs = Math.max(freeMs, seen.nowMs) + pageMs;
    const dueMs = freeMs + roundTripMs;
    seen.longestMs = Math.max(seen.longestMs, dueMs - seen.nowMs);
    seen.mostOpen = Math.max(seen.mostOpen, ++seen.open);
    await new Promise(setImmediate);
    seen.open -= 1;
    seen.nowMs = dueMs;
  };
  return { seen, carry };
}

/** Checks that each row comes once, in order. `spanAt` resolves to the number of rows in a page. */
async function readAll(last: number, spanAt: (after: number, isGuess: boolean) => Promise<number>): Promise<void> {
  const ahead = new ReadAhead();
  let position = 0;
  const read = async (after: number) => {
    const upTo = Math.min(last, after + (await spanAt(after, after !== position)));
    return { upTo, last, rows: Array.from({ length: upTo - after }, (_, i) => [after + i + 1] as const) };
  };
  while (position < last) for (const [key] of (await ahead.page(position, read)).rows) assert.equal(key, ++position);
}

test("a reader fills a long line with a bounded number of pages", async (t) => {
  const { seen, carry } = lineOf(t, 120, 1);
  await readAll(20_000, () => carry().then(() => 100));
  assert.equal(seen.mostOpen, 32);
  assert.ok(seen.nowMs < 15 * 120, `200 pages in ${seen.nowMs} ms`);
});

test("on a thin line, few pages wait ahead of other calls", async (t) => {
  const { seen, carry } = lineOf(t, 120, 100);
  await readAll(20_000, () => carry().then(() => 100));
  assert.ok(seen.longestMs <= 600, `${seen.longestMs} ms`);
});

test("guesses that are wrong or fail lose no row and repeat none", async (t) => {
  const { carry } = lineOf(t, 120, 1);
  await readAll(20_000, async (after, isGuess) => {
    await carry();
    if (isGuess && after % 7 === 0) throw new Error("busy");
    return 1 + ((after * 37) % 101);
  });
});

test("shards are read at once, and their pages come in turn", async (t) => {
  const { seen, carry } = lineOf(t, 120, 1);
  const read = (shardId: number, from = 0) =>
    carry().then(() => ({ page: `${shardId}.${from}`, next: from < shardId ? from + 1 : undefined }));
  const pages: string[] = [];
  for await (const page of pagesInTurn(NO_SUCCESSORS, [2, 1, 3], read, () => true)) pages.push(page);
  assert.equal(pages.join(" "), "2.0 1.0 3.0 2.1 1.1 3.1 2.2 3.2 3.3");
  assert.equal(seen.mostOpen, 3);
});
