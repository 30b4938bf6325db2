/**
 * Moves in the whole system: they survive the loss of a failure domain (M21, V12), and use joint consensus only when all
 * hosts support it (M22). For more seeds: npm run sim -- system-moves --seeds 200.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsOf } from "../../kit/volume.js";
import { type DomainLoss, DomainLossRun, drawDomainLoss } from "./domain-loss-run.js";
import type { SystemOptions } from "./options.js";

async function runWith(seed: number, given: Partial<DomainLoss>, options: Partial<SystemOptions>) {
  const loss = drawDomainLoss(seed, given);
  const run = new DomainLossRun({ ...loss, options: { ...loss.options, ...options } });
  const { problem, log } = await run.run();
  assert.equal(problem, "", `seed ${seed}: ${run.summary}\n${log.slice(-40).join("\n")}`);
  return run;
}

test("the masters finish the replacement of one of them without the zone in which it happens", async () => {
  for (const seed of seedsOf(1, 10)) {
    const given = { cause: "masterReplace", steps: ["remove"], hitsMoves: true } as const;
    await runWith(seed, given, { hosts: 6, shards: 1, voters: 3, witnesses: 0 });
  }
});
