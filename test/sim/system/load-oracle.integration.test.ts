/** Drawn workloads against the model queues (load-oracle.ts). For more seeds: npm run sim -- system-load --seeds 300. */
import { test } from "node:test";
import { seedsOf } from "../../kit/volume.js";
import { openFor, playOrdinary, playOverload } from "./load-oracle.js";
import { describeWorkload, drawOrdinary, drawOverload, type OverloadShape } from "./load-workloads.js";

/** Between them, these have bursts on a warm host, slow flushes, pools, mixed costs, and commands of 4 MB. */
const ORDINARY_SEEDS = [9, 13, 34, 45, 52, 109, 20_037, 20_050, 20_706, 30_154, 30_254, 50_116, 50_164, 90_476];

const OVERLOADS: readonly Partial<OverloadShape>[] = [
  { bottleneck: "update", clients: 20 },
  { bottleneck: "log", kind: "command", clients: 1, shards: 1 },
  { bottleneck: "lmdb", clients: 1, timeoutMs: 4_000 },
  { bottleneck: "link", kind: "propose", clients: 0 },
];

/**
 * A stall of LMDB at the onset, a backlog in the client, a disk that leaders on three hosts share, a synchronous `update`
 * that looks like a slow flush, a long batch on equally slow replicas, and shards that a shared disk does not serve at all.
 */
const OVERLOAD_SEEDS = [20_003, 20_211, 20_467, 60_079, 80_243, 80_499];

for (const seed of new Set([...ORDINARY_SEEDS, ...seedsOf(0, 40)])) {
  test(`O1: ordinary workload ${seed}`, async (t) => {
    const workload = drawOrdinary(seed);
    t.diagnostic(describeWorkload(workload));
    await playOrdinary(await openFor(seed, workload), workload);
  });
}

// The timeouts are shorter than the drawn ones. They lack the model's extra margin for an asynchronous `update`.
for (const [seed, ...timeoutsMs] of [
  [60_104, 6_989, 3_816],
  [60_698, 2_809, 12_933],
] as const) {
  test(`O1: when flushes become slow, the log's limit grows before waiting commands time out (${seed})`, async () => {
    const drawn = drawOrdinary(seed);
    const streams = drawn.streams.map((stream, i) => ({ ...stream, timeoutMs: timeoutsMs[i] ?? 0 }));
    const workload = { ...drawn, streams };
    await playOrdinary(await openFor(seed, workload), workload);
  });
}

for (const shape of OVERLOADS) {
  test(`O2, O3, O4: three times the capacity, with the bottleneck "${shape.bottleneck}"`, async () => {
    const overload = drawOverload(1, { factor: 3, timeoutMs: 2_000, ...shape });
    await playOverload(await openFor(1, overload), overload);
  });
}

for (const seed of [...OVERLOAD_SEEDS, ...seedsOf(0, 15)]) {
  test(`O2, O3, O4: overload ${seed}`, async (t) => {
    const overload = drawOverload(seed);
    t.diagnostic(describeWorkload(overload));
    await playOverload(await openFor(seed, overload), overload);
  });
}
