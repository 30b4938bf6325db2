/**
 * Moves in the whole system survive the loss of a failure domain (M21, V12). For more seeds:
 * npm run sim -- system-moves --seeds 200.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { longTest, seedsOf } from "../../kit/volume.js";
import { type DomainLoss, DomainLossRun, drawDomainLoss } from "./domain-loss-run.js";
import type { SystemOptions } from "./options.js";

/** Two hosts in each of three zones. Host `n` shares its zone with host `n + 3`. */
const ZONES = { hosts: 6, zones: 3, shards: 1, voters: 3, witnesses: 0 };

async function assertSurvives(seed: number, given: Partial<DomainLoss> = {}, options: Partial<SystemOptions> = {}) {
  const loss = drawDomainLoss(seed, given);
  const run = new DomainLossRun({ ...loss, options: { ...loss.options, ...options } });
  const { problem, log } = await run.run();
  assert.equal(problem, "", `seed ${seed}: ${run.summary}\n${log.slice(-40).join("\n")}`);
}

test("a shard loses the zone in which its voter moves, with the leading master and NATS, and is repaired", async () => {
  const complications = ["brokerDown", "leadingMaster"] as const;
  await assertSurvives(1, { cause: "drain", steps: ["remove"], hitsMoves: true, complications }, ZONES);
});

test("a shard loses a zone with data while its witness moves, and is repaired", async () => {
  const given = { cause: "drain", steps: ["remove"], hitsMoves: false, movesWitness: true, complications: [] } as const;
  await assertSurvives(1, given, { ...ZONES, voters: 2, witnesses: 1 });
});

test("the masters finish the replacement of one of them without the zone in which it happens", async () => {
  await assertSurvives(1, { cause: "masterReplace", steps: ["remove"], hitsMoves: true }, ZONES);
});

test("the replacement of a master ends although NATS is down, and the masters keep passing on the leadership", async () => {
  await assertSurvives(305_480_018);
});

longTest("M21 and V12 hold in seeded runs that lose a failure domain", async () => {
  for (const seed of seedsOf(1, 30)) await assertSurvives(seed);
});
