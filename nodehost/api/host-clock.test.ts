/** Tests the time on which hosts agree. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HostClock } from "./host-clock.js";

const NOON = 1_800_000_000_000;
const HOUR = 3_600_000;

function rig(wallClockMs: number) {
  const state = { nowMs: 1_000, wallMs: wallClockMs, warnings: 0 };
  const clock = new HostClock({
    now: () => state.nowMs,
    wallClockMs: () => state.wallMs,
    logger: { warn: () => (state.warnings += 1) } as never,
  });
  return { state, clock };
}

test("without masters the clock of the machine counts once, then the steady clock", () => {
  const { state, clock } = rig(NOON);
  state.nowMs += 500;
  state.wallMs += HOUR;
  assert.equal(clock.now(), NOON + 500);
  assert.deepEqual([clock.machineMs, clock.learnedMs], [NOON + HOUR, 0]);
});

test("the reply with the shortest round trip sets the time; a wrong clock is logged once a minute", () => {
  const { state, clock } = rig(NOON - HOUR);
  state.nowMs = 1_010;
  clock.learn(NOON, 1_000);
  assert.deepEqual([clock.now(), clock.learnedMs], [NOON + 5, NOON + 5]);
  state.nowMs = 2_000;
  clock.learn(NOON + 500, 1_010);
  assert.equal(clock.now(), NOON + 995, "the slow reply does not count");
  assert.equal(state.warnings, 1);
});
