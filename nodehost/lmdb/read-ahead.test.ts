/** These tests fail if a new version of lmdb changes the layout of its pages. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { fc } from "../../test/kit/fast-check.js";
import { tempDir } from "../../test/kit/temp.js";
import { LargeValueLoader } from "./large-values.js";
import { openLmdb } from "./open.js";
import { readPagesInWindows, withReadAhead } from "./read-ahead.js";

const NEVER = new AbortController().signal;

/** The order of the file differs from that of the keys. Each value ends with its number. */
async function fileOf(count: number, sizeOf: (n: number) => number): Promise<string> {
  const directory = await tempDir();
  const db = await openLmdb<Buffer, Buffer>(directory, { keyEncoding: "binary" });
  await db.batch(() => {
    for (let at = 0; at < count; at++) {
      const n = (at * 7_919) % count;
      void db.put(Buffer.from(`${n}`.padStart(200, "0")), Buffer.from(`<${n}>`.padStart(sizeOf(n))));
    }
  });
  await db.close();
  return join(directory, "data.mdb");
}

for (const [name, sizeOf] of [
  ["small", () => 900],
  ["large", () => 4_090],
  ["uneven", (n: number) => (n < 20 ? 200_000 : 10)],
] as const) {
  test(`each window has the next records in the order of their keys: ${name} values`, async (t) => {
    const file = await fileOf(1_000, sizeOf);
    const content = readFileSync(file, "latin1");
    const handle = await open(file);
    await handle.close();
    const { mock } = t.mock.method(Object.getPrototypeOf(handle) as FileHandle, "read");
    const seen = new Set<number>();
    let records = 0;
    for await (const count of readPagesInWindows(file, 64 * 1_024, NEVER)) {
      for (const call of mock.calls) {
        const [, , length = 0, position = 0] = call.arguments as unknown as number[];
        for (const [, n] of content.slice(position, position + length).matchAll(/<(\d+)>/g)) seen.add(Number(n));
      }
      mock.resetCalls();
      if (records === 0) assert.ok(seen.size < 1_000, "the first window is only a part");
      for (const end = records + count; records < end; records++) assert.ok(seen.has(records), `record ${records}`);
    }
    assert.equal(records, 1_000);
  });
}

test("a scan completes regardless of the file's content", async () => {
  const file = await fileOf(40, (n) => (n % 8 === 0 ? 5_000 : 100));
  const intact = readFileSync(file);
  const scan = (path: string) => withReadAhead(path, async (pass) => await pass(Number.MAX_SAFE_INTEGER));
  const offset = fc.oneof(fc.nat(160), fc.nat(4_095));
  const changes = fc.array(fc.tuple(fc.nat(intact.length / 4_096 - 1), offset, fc.nat(255)), {
    minLength: 8,
    maxLength: 40,
  });
  await fc.assert(
    fc.property(changes, async (some) => {
      const damaged = Buffer.from(intact);
      for (const [page, at, byte] of some) damaged[4_096 * page + at] = byte;
      writeFileSync(file, damaged);
      await scan(file);
    }),
  );
  await scan(`${file}.missing`);
});

test("the loader of large values finds exactly the bytes of each, and survives damaged pages", async () => {
  const sizeOf = (n: number) => (n === 500 ? 1_500_000 : n % 25 === 0 ? 20_000 : 10);
  const [file, loader] = [await fileOf(1_000, sizeOf), new LargeValueLoader()];
  const content = readFileSync(file);
  const load = (n: number | string) => loader.load(file, Buffer.from(`${n}`.padStart(200, "0")));
  for (let n = 0; n < 1_000; n++) {
    const found = load(n);
    const expected = n % 25 === 0 ? `<${n}>`.padStart(sizeOf(n)) : undefined;
    assert.ok((found && content.toString("latin1", found.start, found.end)) === expected, `record ${n}`);
  }
  assert.deepEqual([load(5_000), load("!")], [undefined, undefined]);
  const damage = fc.property(fc.nat(160), fc.nat(255), (offset, byte) => {
    const damaged = Buffer.from(content);
    for (let at = offset; at < damaged.length; at += 4_096) damaged[at] = byte;
    writeFileSync(file, damaged);
    assert.ok((load(25)?.end ?? 0) <= content.length);
  });
  await fc.assert(damage, { numRuns: 30 });
});

test("nothing is read until it is needed, even if that is in the middle of the scan", async (t) => {
  const file = await fileOf(100, () => 900);
  const handle = await open(file);
  await handle.close();
  const { mock } = t.mock.method(Object.getPrototypeOf(handle) as FileHandle, "read");
  let isNeeded = false;
  const scan: Parameters<typeof withReadAhead>[1] = async (pass) => {
    await pass(10);
    assert.equal(mock.callCount(), 0);
    isNeeded = true;
    await pass(20);
    const reads = await Promise.all(mock.calls.map(({ result }) => result));
    assert.ok(reads.reduce((sum, read) => sum + (read?.bytesRead ?? 0), 0) >= 80 * 900);
  };
  await withReadAhead(file, scan, () => isNeeded);
});
