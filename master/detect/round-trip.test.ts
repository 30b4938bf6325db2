import assert from "node:assert/strict";
import { test } from "node:test";
import { type RoundTripEstimate, updateRoundTripEstimate } from "./round-trip.js";

/** The round trip after runs of reports that each have the same measurement. */
function roundTripAfter(...runs: (readonly [reports: number, micros: number])[]): number | undefined {
  let line: RoundTripEstimate | undefined;
  for (const [reports, roundTripMicros] of runs) {
    const contact = { hostId: "far", connected: true, failingMs: 0, why: "", roundTripMicros };
    for (let i = 0; i < reports; i++) line = updateRoundTripEstimate(contact, line);
  }
  return line?.roundTripMicros;
}

test("a connection has no round trip before a whole period is measured", () => {
  assert.equal(roundTripAfter([5, 0], [59, 120]), 0);
  assert.equal(roundTripAfter([5, 0], [60, 120]), 120);
});

test("the round trip rises only after a whole period of longer ones, and falls immediately", () => {
  assert.equal(roundTripAfter([61, 80], [118, 300]), 80);
  assert.equal(roundTripAfter([61, 80], [119, 300]), 300);
  assert.equal(roundTripAfter([60, 300], [1, 80]), 80);
});
