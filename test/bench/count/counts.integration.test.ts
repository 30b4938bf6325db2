/** Bounds the work for a call. The counts are exact, because time is simulated; the bounds leave 10% of headroom. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Counts } from "./deployment.js";
import { prepare, WORKLOADS } from "./workloads.js";

const BOUNDS: Record<string, Counts & { readonly calls: number }> = {
  "objects-1": { calls: 300, turns: 8.7, messages: 6.7, sends: 7.5, flushes: 3.3, timers: 12.9 },
  "objects-16": { calls: 1_000, turns: 1.25, messages: 4.2, sends: 1.62, flushes: 0.42, timers: 2.5 },
  "objects-256": { calls: 8_000, turns: 0.08, messages: 0.42, sends: 0.106, flushes: 0.027, timers: 0.19 },
  "raw-16": { calls: 30_720, turns: 0.0043, messages: 0.069, sends: 0.0043, flushes: 0.0022, timers: 0.0058 },
};

for (const [id, { calls, ...bounds }] of Object.entries(BOUNDS)) {
  test(`${id}: a call takes no more turns, messages, writes and timers than its bounds`, async () => {
    const run = await prepare(WORKLOADS.find((one) => one.id === id) ?? assert.fail());
    // Connects, and wakes the shards.
    await run(calls);
    const counts = await run(calls);
    for (const [name, bound] of Object.entries(bounds)) {
      const count = counts[name as keyof Counts];
      assert.ok(count <= bound, `${count} ${name}, at most ${bound}`);
      assert.ok(count > bound / 2, `only ${count} ${name}: lower the bound, or find out why they are not counted`);
    }
  });
}
