/** Tests the time of the deployment. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DeploymentClock } from "./deployment-clock.js";

const NOON = 1_800_000_000_000;
const HOUR = 3_600_000;

test("the median counts, so that one wrong clock changes nothing", () => {
  const clock = new DeploymentClock();
  assert.equal(clock.time(5), 0, "no host has reported");
  clock.observe("a", 0, 10);
  assert.equal(clock.time(2_000), 0, "a host of version 0.1 reports no clock");
  clock.observe("a", NOON, 3_000);
  clock.observe("b", NOON + 40, 3_000);
  clock.observe("c", NOON + HOUR, 3_000);
  assert.equal(clock.time(4_000), NOON + 40 + 1_000);
  clock.observe("c", NOON - HOUR, 4_000);
  assert.equal(clock.time(5_500), NOON + 2_500);
});

test("silent hosts are forgotten", () => {
  const clock = new DeploymentClock();
  clock.observe("a", NOON, 0);
  clock.observe("b", NOON + HOUR, 100_000);
  assert.equal(clock.time(100_000), NOON + HOUR);
});

test("the first host that a new master hears does not set the time, unless it stays alone", () => {
  const clock = new DeploymentClock();
  clock.observe("a", NOON + HOUR, 0);
  assert.equal(clock.time(100), 0);
  assert.equal(clock.time(5_000), NOON + HOUR + 5_000);
});
