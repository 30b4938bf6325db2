/** Workloads with and without admission control (load-oracle.ts): fixed ones against their figures, new ones by rate. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { longTest, seedsOf, volume } from "../../kit/volume.js";
import { FIXED_WORKLOADS, GATE_WORKLOADS, lineOf, readFigures } from "./load-figures.js";
import { measureOrdinary, measureOverload } from "./load-oracle.js";
import { drawOrdinary, drawOverload } from "./load-workloads.js";

const RECORDED = readFigures();

for (const workload of volume(GATE_WORKLOADS, FIXED_WORKLOADS)) {
  const { id } = workload;
  test(`${id} keeps the invariants, and agrees with its recorded figures`, async (t) => {
    const measured = await workload.measure();
    const [line, recorded = ""] = [lineOf(id, measured), RECORDED.get(id)];
    const again = `again: npm run sim -- load-figures --only ${id}`;
    t.diagnostic(`${measured.name}: ${measured.figures}`);
    assert.equal(measured.run.result().problem, "", again);
    assert.ok(measured.isJudged || !GATE_WORKLOADS.includes(workload), `${line}; ${again}`);
    // Any change of the masters' messages shifts the figures a little, so the gate only refuses new misses.
    const isNoWorse = measured.misses.every((miss) => recorded.includes(miss));
    assert.ok(volume(isNoWorse, line === recorded), `- ${recorded}\n+ ${line}\n${again} [--rewrite]`);
  });
}

/**
 * About one in 200 ordinary workloads misses O1, and one in ten overloads misses O2 or O4. At those rates, chance alone
 * reaches `failsFrom` in about one run of 900 and of 450.
 */
const DRAWS = [
  { kind: "ordinary", seeds: 40, failsFrom: 3, measure: (seed: number) => measureOrdinary(seed, drawOrdinary(seed)) },
  { kind: "overload", seeds: 15, failsFrom: 6, measure: (seed: number) => measureOverload(seed, drawOverload(seed)) },
];

for (const { kind, seeds, failsFrom, measure } of DRAWS) {
  longTest(
    `fewer than ${failsFrom} of ${seeds} new ${kind} workloads miss an outcome, and none collapses`,
    async (t) => {
      const missed: string[] = [];
      for (const seed of seedsOf(0, seeds)) {
        const measured = await measure(seed);
        const line = `${lineOf(`${kind}-${seed}`, measured)}; again: npm run sim -- system-${kind} --seed ${seed}`;
        assert.equal(measured.run.result().problem, "", line);
        assert.ok(!measured.misses.includes("collapse"), line);
        if (measured.misses.length > 0) missed.push(line);
      }
      t.diagnostic([`${missed.length} of ${seeds} missed`, ...missed].join("\n"));
      assert.ok(missed.length < failsFrom, missed.join("\n"));
    },
  );
}
