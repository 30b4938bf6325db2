import assert from "node:assert/strict";
import { test } from "node:test";
import { ThroughputPlateau } from "./throughput-plateau.js";

/** Each case lists the sizes and durations of its measurements. */
const CASES = [
  { name: "a backlog in front of a busy `update`", sizes: [1, 4, 12, 33], ms: [17, 62, 182, 480], isQueue: true },
  { name: "flushes that become slow", sizes: [1, 48, 194], ms: [2, 352, 1_058], isQueue: false },
  { name: "batches that become slow", sizes: [3.3, 4.3, 7.6, 12], ms: [145, 494, 649, 600], isQueue: false },
  { name: "larger batches at the same cost", sizes: [1, 9, 26, 56], ms: [200, 600, 690, 840], isQueue: false },
  { name: "a single large batch", sizes: [1, 1, 98], ms: [2, 2, 201], isQueue: false },
];

for (const { name, sizes, ms, isQueue } of CASES) {
  test(`${name}: ${isQueue ? "a" : "no"} queue`, () => {
    const plateau = new ThroughputPlateau();
    for (const [at, size] of sizes.entries()) plateau.add(size, ms[at] ?? 0);
    assert.equal((ms.at(-1) ?? 0) >= plateau.queueFromMs(Math.min(...ms)), isQueue);
  });
}
