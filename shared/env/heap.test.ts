import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { eventually } from "../../test/kit/wait.js";
import { oldGenerationLimitBytes, realHeap, warnIfHeapsExceedMemory } from "./heap.js";

const MIB = 2 ** 20;

test("the old generation's limit is the heap limit minus the young generation", () => {
  const old = (wholeMib: number, flags: string): number => oldGenerationLimitBytes(wholeMib * MIB, flags) / MIB;
  assert.equal(old(448, "--max-semi-space-size=64"), 256);
  assert.equal(old(448, "--max_semi_space_size 48"), 256);
  assert.equal(old(448, "--max-old-space-size=100 --max-old-space-size=256"), 256);
  assert.equal(old(4_192, ""), 4_096);
  assert.equal(old(4_192, "--max-old-space-size-percentage=50 --max-old-space-size=256"), 4_096);
  assert.equal(old(4_192, "--max-old-space-size=256 --max-old-space-size-percentage=0.5"), 4_096);
  // Flags that were set for children.
  assert.equal(old(200, "--max-old-space-size=4096 --max-semi-space-size=128"), 180);
});

test("flags of the young generation do not change the limit", () => {
  const program = `import(${JSON.stringify(new URL("heap.js", import.meta.url))}).then((m) => console.log(m.realHeap.limitBytes()))`;
  const limit = (...flags: string[]): number => Number(execFileSync(process.execPath, [...flags, "-e", program]));
  const exact = limit("--max-semi-space-size=64");
  assert.equal(limit("--max-semi-space-size=8"), exact);
  assert.ok(limit() <= exact && limit() >= 0.89 * exact, `${limit()} of ${exact}`);
});

test("hosts whose heaps leave too little memory for the rest of their processes get a warning with a size that fits", () => {
  const process = { limitBytes: () => 8_192 * MIB, residentBytes: () => 0 };
  const texts: string[] = [];
  const logger = { warn: (_: object, text: string) => void texts.push(text) };
  for (const count of [1, 2, 3])
    warnIfHeapsExceedMemory(count, logger, { ...realHeap, limitBytes: () => 4_096 * MIB, process });
  assert.deepEqual(
    texts.map((text) => text.split("=").at(-1)),
    ["3072", "2048"],
  );
});

test("a requested collection reports that the live heap has shrunk", async (t) => {
  const sizes: number[] = [];
  const collections = realHeap.onCollected((bytes) => sizes.push(bytes));
  t.after(() => collections.cancel());
  const measured = (isRight: (bytes: number) => boolean) =>
    eventually("a collection", () => {
      realHeap.collect?.();
      return sizes.splice(0).find(isRight);
    });
  const kept = Array.from({ length: 40 }, () => Array<number>(MIB / 8).fill(0.5));
  const full = await measured((bytes) => bytes > 40 * MIB);
  kept.length = 0;
  await measured((bytes) => bytes < full - 35 * MIB);
});
