/**
 * Runs seeds of the whole system for the tests seeds-1 to seeds-4, which are separate files so that two cores can share
 * them.
 */
import assert from "node:assert/strict";
import { FAULTS, type Fault } from "./options.js";
import { systemRun } from "./seeded-run.js";

export const EVENTS = 10_000;

/** Runs the seeds. Fails at the first violation, and prints everything needed to repeat it. */
export async function runSystemSeeds(firstSeed: number, count: number): Promise<void> {
  const faults = new Map<Fault, number>();
  let acknowledged = 0;
  let changes = 0;
  for (let seed = firstSeed; seed < firstSeed + count; seed++) {
    const result = await systemRun(seed, { events: EVENTS });
    const { problem, options, log } = result;
    const how = `npm run sim -- system --seed ${seed} --steps ${EVENTS}`;
    assert.equal(problem, "", `${how}\n${JSON.stringify(options)}\n${log.slice(-60).join("\n")}`);
    acknowledged += result.acknowledged;
    changes += result.changes;
    for (const [fault, times] of result.faults) faults.set(fault, (faults.get(fault) ?? 0) + times);
  }
  // Seeds in which nothing happens prove nothing.
  assert.ok(acknowledged > 10 * count && changes > 2 * count, `${acknowledged} appends, ${changes} membership changes`);
  const kinds = FAULTS.filter((fault) => (faults.get(fault) ?? 0) > 0).length;
  assert.ok(kinds > FAULTS.length / (count < 20 ? 3 : 2), `${kinds} kinds of faults`);
}
