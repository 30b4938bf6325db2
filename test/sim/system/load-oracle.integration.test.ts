/** Drawn workloads with and without admission control (load-oracle.ts). For more seeds: npm run sim -- system-load --seeds 300. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsOf } from "../../kit/volume.js";
import { compareOrdinary, openFor, playOverload } from "./load-oracle.js";
import { describeWorkload, drawOrdinary, drawOverload, type OverloadShape } from "./load-workloads.js";

/**
 * Work after an overload, HTTP callers that hang up, flushes that become slow, a stalled log, a round trip that rises,
 * a stalled leader, and a surge just after flushes or batches have become slow.
 */
const ORDINARY_SEEDS = [1_000, 1_006, 1_010, 1_026, 1_036, 1_038, 60_396_957, 60_397_119];

const OVERLOADS: readonly Partial<OverloadShape>[] = [
  { bottleneck: "update", clients: 20 },
  { bottleneck: "log", kind: "command", clients: 1, shards: 1 },
  { bottleneck: "link", kind: "propose", clients: 0 },
];

/**
 * A stall of LMDB at the onset, a backlog in the client, a disk that leaders on three hosts share, a synchronous `update`
 * that looks like a slow flush, shards that a shared disk does not serve at all, a backlog that grows slowly, and a log
 * that is empty for a moment.
 */
const OVERLOAD_SEEDS = [20_003, 20_211, 20_467, 60_079, 80_499, 1_051, 2_087];

for (const seed of new Set([...ORDINARY_SEEDS, ...seedsOf(0, 40)])) {
  test(`O1: ordinary workload ${seed}`, async (t) => {
    const { name, run, judged, figures } = await compareOrdinary(seed, drawOrdinary(seed));
    t.diagnostic(`${name}: ${figures}`);
    assert.equal(run.result().problem, "");
    assert.ok(judged.length > 0 || !ORDINARY_SEEDS.includes(seed), figures);
  });
}

for (const shape of OVERLOADS) {
  test(`O2, O3, O4: three times the capacity, with the bottleneck "${shape.bottleneck}"`, async () => {
    const overload = drawOverload(1, { factor: 3, timeoutMs: 2_000, ...shape });
    await playOverload(await openFor(1, overload), overload);
  });
}

test("O2, O3, O4: an overload whose backlog is split between the log and the client's queue", async () => {
  const overload = drawOverload(1, { bottleneck: "update", clients: 1, factor: 3, timeoutMs: 10_000, capacity: 100 });
  await playOverload(await openFor(1, overload), overload);
});

for (const seed of [...OVERLOAD_SEEDS, ...seedsOf(0, 15)]) {
  test(`O2, O3, O4: overload ${seed}`, async (t) => {
    const overload = drawOverload(seed);
    t.diagnostic(describeWorkload(overload));
    await playOverload(await openFor(seed, overload), overload);
  });
}

/** These are listed in docs/internals/admission.md. `playOverload` checks for replaced replicas before it checks O2. */
const KNOWN_FAILURES = [
  { name: "a long batch on equally slow replicas", seed: 80_243, shape: {} },
  { name: "a very slow LMDB", seed: 1, shape: { factor: 3, bottleneck: "lmdb", clients: 1, timeoutMs: 4_000 } },
] as const;

for (const { name, seed, shape } of KNOWN_FAILURES) {
  test(`O3: ${name} gets no replica replaced, although the onset wastes work`, async () => {
    const overload = drawOverload(seed, shape);
    await assert.rejects(playOverload(await openFor(seed, overload), overload), /O2: /);
  });
}
