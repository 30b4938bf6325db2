/**
 * Explores all states of small clusters (test/sim/exhaustive): every order of deliveries, writes, crashes, elections and
 * membership changes.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { volume } from "../../test/kit/volume.js";
import { explore } from "../../test/sim/exhaustive/explore.js";
import { WORLDS } from "../../test/sim/exhaustive/worlds.js";

/** Quick runs skip clusters with more states, because these take most of the time. */
const STATES_MAX = volume(400, Number.POSITIVE_INFINITY);

for (const { name, bounds, statesMin, quick, reaches = [] } of WORLDS) {
  if (!quick || statesMin > STATES_MAX) continue;
  test(`all states: ${name}`, () => {
    const explored = explore(bounds);
    assert.ok(explored.complete);
    assert.ok(explored.states >= statesMin, `${explored.states} states`);
    for (const leadership of reaches) assert.ok(explored.leaderships.has(leadership), `never reached: ${leadership}`);
  });
}
