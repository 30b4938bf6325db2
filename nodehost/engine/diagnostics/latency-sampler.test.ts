/** LatencySampler: one sample at a time, and a new one after a sample was lost. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createLatencyMeters, LatencySampler } from "./latency-sampler.js";

for (const [kind, ask, answer] of [
  ["proposal", "proposed", "answered"],
  ["read", "readAsked", "readConfirmed"],
] as const) {
  test(`a lost ${kind} ends its sample at the next answer, and an earlier answer does not`, () => {
    const samples: number[] = [];
    let nowMs = 0;
    const metrics = { histogram: () => ({ observe: (tookMs: number) => samples.push(tookMs) }) };
    const probe = new LatencySampler(createLatencyMeters(metrics as never), () => nowMs);
    probe[ask](1, 0);
    probe[ask](2, 10);
    probe[ask](3, 10);
    nowMs = 20;
    probe[answer](2);
    assert.deepEqual(samples, []);
    probe[ask](4, 20);
    probe[answer](3);
    nowMs = 25;
    probe[answer](4);
    assert.deepEqual(samples, [5]);
  });
}
