/** Tests the time of the deployment. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CLOCK_JUMP_ACCEPT_AFTER_MS, DeploymentClock } from "./deployment-clock.js";

const NOON = 1_800_000_000_000;
const HOUR = 3_600_000;

test("the median counts, so that one wrong clock changes nothing", () => {
  const clock = new DeploymentClock();
  assert.equal(clock.time(5), 0, "no host has reported");
  clock.observe("a", { clockMs: 0 }, 10);
  assert.equal(clock.time(2_000), 0, "a host of version 0.1 reports no clock");
  clock.observe("a", { clockMs: NOON }, 3_000);
  clock.observe("b", { clockMs: NOON + 40 }, 3_000);
  clock.observe("c", { clockMs: NOON + HOUR }, 3_000);
  assert.equal(clock.time(4_000), NOON + 40 + 1_000);
  clock.observe("c", { clockMs: NOON - HOUR }, 4_000);
  assert.equal(clock.time(5_500), NOON + 2_500);
});

test("silent hosts are forgotten", () => {
  const clock = new DeploymentClock();
  clock.observe("a", { clockMs: NOON }, 0);
  clock.observe("b", { clockMs: NOON + HOUR }, 100_000);
  assert.equal(clock.time(100_000), NOON + HOUR);
});

test("the first host of a new deployment does not set the time, unless it stays alone", () => {
  const clock = new DeploymentClock();
  clock.observe("a", { clockMs: NOON + HOUR }, 0);
  assert.equal(clock.time(100), 0);
  assert.equal(clock.time(5_000), NOON + HOUR + 5_000);
});

test("hosts that join outvote the clock of one that was alone", () => {
  const clock = new DeploymentClock();
  clock.observe("a", { clockMs: NOON + HOUR }, 0);
  clock.observe("a", { clockMs: NOON + HOUR + 5_000, timeMs: clock.time(5_000) }, 5_000);
  for (const hostId of ["b", "c"]) clock.observe(hostId, { clockMs: NOON + 6_000 }, 6_000);
  assert.equal(clock.time(6_000), NOON + 6_000);
});

/** A master whose shards have members on these hosts. The letter of a host is its machine. */
function withMembers(...hostIds: string[]) {
  const placed = (hostId: string) => ({ hostId, raftAddress: `machine-${hostId[0]}:${7000 + hostId.length}` });
  const clock = new DeploymentClock({ members: () => hostIds.map(placed) });
  /** The hosts report with these errors of their clocks. Returns the error of the time; undefined if there is none. */
  const errorAt = (nowMs: number, errors: Record<string, number>): number | undefined => {
    for (const [hostId, errorMs] of Object.entries(errors)) {
      clock.observe(hostId, { ...placed(hostId), clockMs: NOON + nowMs + errorMs }, nowMs);
    }
    const timeMs = clock.time(nowMs);
    return timeMs === 0 ? undefined : timeMs - NOON - nowMs;
  };
  return { clock, errorAt };
}

test("one machine of several never sets the time, however many hosts it has, and of two the earlier counts", () => {
  const { errorAt } = withMembers("a", "a2", "a33", "b", "c");
  const ahead = { a: HOUR, a2: HOUR, a33: HOUR };
  assert.deepEqual([errorAt(0, ahead), errorAt(HOUR, ahead)], [undefined, undefined]);
  assert.equal(errorAt(HOUR + 1, { b: 0 }), 0);
});

test("the hosts of a single machine have a time without the one that is silent", () => {
  const { errorAt } = withMembers("a", "a2", "a33");
  assert.deepEqual([errorAt(0, { a: 7 }), errorAt(4_000, { a: 7 })], [undefined, 7]);
});

for (const stepMs of [HOUR, -HOUR]) {
  test(`a step of ${stepMs} ms on two of five machines is never followed, even while two others are silent`, () => {
    const { errorAt } = withMembers("a", "b", "c", "d", "e");
    assert.equal(errorAt(0, { a: 0, b: 0, c: 0, d: 0, e: 0 }), 0);
    for (let nowMs = 0; nowMs < 3 * CLOCK_JUMP_ACCEPT_AFTER_MS; nowMs += 30_000) {
      assert.equal(errorAt(nowMs, { a: stepMs, b: stepMs, c: 0 }), 0);
    }
  });
}

test("a second machine corrects the first one in the reply to its first report, also under a new master", () => {
  const { errorAt } = withMembers("a");
  assert.deepEqual([errorAt(0, { a: HOUR }), errorAt(5_000, { a: HOUR })], [undefined, HOUR]);
  assert.equal(errorAt(5_001, { b: 0 }), 0);
  const next = new DeploymentClock();
  next.observe("a", { clockMs: NOON + HOUR, timeMs: NOON + HOUR }, 0);
  for (const hostId of ["b", "c"]) next.observe(hostId, { clockMs: NOON }, 0);
  assert.equal(next.time(0), NOON);
});

test("a master's own clock is replaced only if it is far from the time of the deployment", () => {
  const { clock, errorAt } = withMembers("a", "b", "c");
  assert.equal(clock.checked(NOON + HOUR, 0), NOON + HOUR, "there is no time yet");
  errorAt(0, { a: 0, b: 0, c: 0 });
  const checked = [HOUR, -HOUR, 500].map((errorMs) => clock.checked(NOON + errorMs, 0));
  assert.deepEqual(checked, [NOON, NOON, NOON + 500]);
});

/** Hosts that report once a second, and take the time of the replies. */
function deployment(hosts: number, wrongMs = 0) {
  const steps: string[] = [];
  const master = (): DeploymentClock =>
    new DeploymentClock({ onStep: ({ kind, stepMs }) => steps.push(`${kind} ${stepMs}`) });
  /** `errorMs` is that of the hosts' time; `lostMs` is what the master's steady clock has missed. */
  const state = { clock: master(), nowMs: 0, lostMs: 0, wrongMs, errorMs: undefined as number | undefined };
  const run = (ms: number): number | undefined => {
    for (const endMs = state.nowMs + ms; state.nowMs < endMs; state.nowMs += 1_000) {
      const { clock, nowMs, lostMs, errorMs } = state;
      const report = {
        clockMs: NOON + nowMs + state.wrongMs,
        timeMs: errorMs === undefined ? 0 : NOON + nowMs + errorMs,
      };
      for (let i = 0; i < hosts; i++) clock.observe(`h${i}`, report, nowMs - lostMs);
      const timeMs = clock.time(nowMs - lostMs);
      if (timeMs > 0) state.errorMs = timeMs - NOON - nowMs;
    }
    return state.errorMs;
  };
  run(10_000);
  return { state, steps, run, master };
}

for (const [hosts, stepMs] of [
  [3, 24 * HOUR],
  [3, -24 * HOUR],
  [1, 60_000],
] as const) {
  test(`a step of ${stepMs} ms on ${hosts} hosts changes nothing if the clocks return, also with a new master`, () => {
    const { state, steps, run, master } = deployment(hosts);
    state.wrongMs = stepMs;
    assert.deepEqual([run(CLOCK_JUMP_ACCEPT_AFTER_MS - 5_000), state.clock.heldMs], [0, stepMs]);
    state.clock = master();
    assert.equal(run(10_000), 0);
    state.wrongMs = 0;
    assert.deepEqual([run(2 * CLOCK_JUMP_ACCEPT_AFTER_MS), state.clock.heldMs], [0, 0]);
    assert.deepEqual(steps, [`held ${stepMs}`, `held ${stepMs}`, `returned ${stepMs}`]);
  });

  test(`the time follows ${hosts} wrong clocks that are corrected by ${stepMs} ms`, () => {
    const { state, steps, run } = deployment(hosts, -stepMs);
    state.wrongMs = 0;
    assert.equal(run(CLOCK_JUMP_ACCEPT_AFTER_MS), -stepMs);
    assert.deepEqual([run(1_000), state.clock.heldMs], [0, 0]);
    assert.deepEqual(steps, [`held ${stepMs}`, `followed ${stepMs}`]);
  });
}

test("a small step is followed immediately, and a master that was suspended sets no host's time back", () => {
  const { state, steps, run } = deployment(3);
  state.wrongMs = 2_000;
  assert.equal(run(1_000), 2_000);
  state.nowMs += 40_000;
  state.lostMs = 40_000;
  assert.deepEqual([run(1_000), steps], [2_000, []]);
});
