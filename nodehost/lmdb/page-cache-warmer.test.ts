import assert from "node:assert/strict";
import { type FileHandle, open, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { tempDir } from "../../test/kit/temp.js";
import { PageCacheWarmer } from "./page-cache-warmer.js";

const MIB = 1024 * 1024;

async function rig(t: TestContext) {
  const directory = await tempDir();
  const handle = await open(directory);
  await handle.close();
  const { mock } = t.mock.method(Object.getPrototypeOf(handle) as FileHandle, "read");
  let [nowMs, faults] = [0, 7];
  const cache = new PageCacheWarmer({ now: () => nowMs, faults: () => faults, availableBytes: () => 16 * MIB });
  return {
    cache,
    async add(name: string, mib: number) {
      const file = join(directory, name);
      await writeFile(file, Buffer.alloc(mib * MIB));
      cache.add(file, mib * MIB);
      return file;
    },
    isColdAfter(more: { faults?: number; reads?: number; ms?: number }) {
      for (let n = 0; n < (more.reads ?? 0); n++) cache.countRead();
      nowMs += more.ms ?? 10;
      faults += more.faults ?? 0;
      return cache.isCold();
    },
    async loadedMiB() {
      await cache.loading;
      const reads = await Promise.all(mock.calls.map(({ result }) => result));
      mock.resetCalls();
      return reads.reduce((sum, read) => sum + (read?.bytesRead ?? 0), 0) / MIB;
    },
  };
}

test("the page cache is cold while a meaningful share of the reads fault, and after a pause", async (t) => {
  const { isColdAfter } = await rig(t);
  for (let n = 0; n < 100; n++) assert.equal(isColdAfter({ reads: 100, faults: 1 }), false);
  for (let n = 0; n < 100; n++) assert.equal(isColdAfter({ reads: 100, faults: 10 }), true);
  assert.equal(isColdAfter({ reads: 2_000 }), false);
  assert.equal(isColdAfter({ ms: 60_000 }), true);
});

test("a file is loaded if all open files fit into half of the available memory", async (t) => {
  const { cache, add, loadedMiB } = await rig(t);
  const first = await add("a", 5);
  assert.deepEqual([cache.isCold(), await loadedMiB()], [true, 5]);
  await add("b", 4);
  assert.equal(await loadedMiB(), 0);
  cache.remove(first);
  await add("c", 4);
  assert.equal(await loadedMiB(), 4);
});

test("evicted files are loaded again after enough faults, unless they have outgrown the memory", async (t) => {
  const { add, isColdAfter, loadedMiB } = await rig(t);
  const file = await add("a", 0);
  await truncate(file, 4 * MIB);
  const loadedAfter = (faults: number) => {
    isColdAfter({ faults });
    return loadedMiB();
  };
  assert.deepEqual([await loadedAfter(40), await loadedAfter(40), await loadedAfter(40)], [0, 4, 0]);
  await truncate(file, 9 * MIB);
  assert.equal(await loadedAfter(10_000), 0);
});

test("a file that is closed or missing is not loaded, and does not stop the others", async (t) => {
  const { cache, add, loadedMiB } = await rig(t);
  cache.remove(await add("a", 2));
  cache.add("missing", MIB);
  await add("b", 1);
  assert.equal(await loadedMiB(), 1);
});
