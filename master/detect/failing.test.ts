/** Tests whom the masters believe when one host misses another. master/plan/permanent-faults.integration.test.ts has the consequences. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { recordUnreachable } from "./failing.js";
import { deriveDetectorTiming } from "./timing.js";
import { TrackedHost } from "./tracked-host.js";

const TIMING = deriveDetectorTiming(10_000);
const NOW_MS = 20_000;

/** Returns the number of absences that the target has after one accusation. */
function accuse(isolated: readonly string[]): number {
  const witness = new TrackedHost("witness", TIMING, 0, 0);
  const target = new TrackedHost("target", TIMING, 0, 0);
  for (const host of [witness, target]) if (isolated.includes(host.hostId)) host.setIsolation("no route", 0);
  recordUnreachable(witness, target, { target: target.hostId, silentMs: 5_000, unreachable: true }, NOW_MS);
  return target.failureHistory.summary(NOW_MS).absences;
}

test("a host that is cut off does not make a healthy one look failing", () => {
  assert.deepEqual([[], ["witness"], ["target"], ["witness", "target"]].map(accuse), [1, 0, 1, 1]);
});

test("a host that has recently kept failing is believed about a silent peer, but not about one that reports", () => {
  const nowMs = TIMING.steadyMs + TIMING.downMs;
  const absences = [0, nowMs].map((reportedMs) => {
    const witness = new TrackedHost("witness", TIMING, 0, 0);
    witness.failureHistory.recordCrash(0, 1);
    witness.fail(1);
    assert.deepEqual([witness.fails(nowMs), witness.isAvoided(nowMs)], [false, true]);
    const target = Object.assign(new TrackedHost("target", TIMING, 0, 0), { reportedMs });
    recordUnreachable(witness, target, { target: target.hostId, silentMs: 5_000, unreachable: true }, nowMs);
    return target.failureHistory.summary(nowMs).absences;
  });
  assert.deepEqual(absences, [1, 0]);
});
