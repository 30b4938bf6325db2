/** Tests when a new leader reads reports instead of planning. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { World } from "../../test/sim/planner/planner-world.js";
import type { DetectorMode } from "../detect/index.js";
import { InitialReportPhase } from "./initial-report-phase.js";

const VIEW = World.ready(3, [{}]).view();
const { suspectMs } = VIEW.config.timing;

/** Returns a function that asks at this time, with this many of 100 hosts read. */
function intakeOf(size: number, mode: DetectorMode = "warming", hasPlanned = false) {
  const intake = new InitialReportPhase();
  const db = { ...VIEW.db, shards: Object.create(VIEW.db.shards, { size: { value: size } }) };
  return (effectiveMs: number, reported: number): boolean => {
    const view = { ...VIEW, db, detector: { ...VIEW.detector, mode, effectiveMs } };
    return intake.update(view, { reported, deltaOnlyHosts: 100 - reported }, hasPlanned);
  };
}

test("the intake of reports lasts while reports arrive, and one cycle longer", () => {
  const at = intakeOf(10_001);
  const step = suspectMs - 1;
  const answers = [at(0, 0), at(step, 0), at(2 * step, 50), at(3 * step, 99), at(4 * step, 100), at(5 * step, 100)];
  assert.deepEqual(answers, [true, true, true, true, true, false]);
});

test("a host that never sends its report does not stop planning", () => {
  const at = intakeOf(10_001);
  assert.deepEqual([at(0, 99), at(suspectMs, 99), at(suspectMs + 1, 99)], [true, true, false]);
});

test("small deployments, leaders that have all reports, and leaders that have planned before plan immediately", () => {
  assert.equal(intakeOf(10_000)(0, 0), false);
  assert.equal(intakeOf(10_001)(0, 100), false);
  assert.equal(intakeOf(10_001, "normal", true)(0, 99), false);
});
