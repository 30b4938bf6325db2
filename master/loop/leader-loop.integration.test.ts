/** Tests how the leading master paces its plans, and which plans it discards. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Logger, pause, silentLogger } from "../../shared/env/env.js";
import { runAllSteps, type SteppedComputation } from "../../shared/scheduling/sliced.js";
import type { ComputationPriority } from "../../shared/scheduling/time-slicer.js";
import { VirtualWorld } from "../../test/kit/virtual-world.js";
import { CONFIG, DEPLOYMENT } from "../../test/sim/planner/planner-data-plane.js";
import { World } from "../../test/sim/planner/planner-world.js";
import { OutageEvidence } from "../outages/index.js";
import { LeaderLoop } from "./leader-loop.js";

const CYCLE_MS = 100;
/** The number of shards that every plan checks in rotation (dirty-shards.ts). */
const SHARDS = 199;
const SLICES = 6;

/**
 * A leader of 3 hosts and healthy shards. A plan has several slices, and each takes `sliceMs`. `commands`: each
 * plan commits a command.
 */
function rig(sliceMs: number, commands = false, logger = silentLogger) {
  const world = new VirtualWorld(1);
  const { env } = world.hostEnv(logger);
  const planned = World.ready(
    3,
    Array.from({ length: SHARDS }, () => ({})),
  );
  if (commands) {
    planned.lose = (what) => what === "commit";
    planned.host(1).labels = { zone: "new" };
    planned.step();
  }
  const { detector } = planned.view();
  const state = { gaps: 0, stalls: false, isLarge: false, proposed: new Set<string>() };
  const view = () => {
    const db = planned.state.view();
    if (!state.isLarge) return db;
    return { ...db, shards: Object.create(db.shards, { size: { value: 300_000 } }) };
  };
  const plans: { readonly beginMs: number; readonly endMs: number }[] = [];
  const run = async <T>(work: SteppedComputation<T>, priority: ComputationPriority): Promise<T> => {
    const result = runAllSteps(work);
    for (let slice = 0; priority === "urgent" && slice < SLICES; slice++) {
      // Early in the plan, so that shard 0 confirms the leadership again long before the plan ends.
      if (state.stalls && slice === 0) state.gaps += 1;
      await pause(env.timers, sliceMs);
    }
    return result;
  };
  const loop = new LeaderLoop({
    env,
    slicer: { run },
    store: {
      leadership: () => ({ leading: true, leaderId: 1, term: 3 }),
      lineage: () => 0,
      catchUp: async () => {},
      liftToFloor: async () => {},
      view,
      commit: async () => 0,
      propose: async ({ kind }) => {
        state.proposed.add(kind);
        return { code: "ok", id: 0, detail: "" };
      },
    },
    detector: {
      onLeadership: () => {},
      gapsUntil: () => state.gaps,
      setHosts: () => {},
      setMaintenances: () => {},
      tick: () => {},
      view: () => detector,
      isWarmingUp: false,
      onCoverage: () => {},
    },
    reports: planned.master().reports,
    outages: new OutageEvidence(planned.master().reports, 1_000),
    dispatcher: { set: () => {}, refusals: new Map(), clear: () => {} },
    bootstrapGuard: {
      whyNotInitialised: () => "",
      whyObserveOnly: () => "",
      isListening: false,
      callRoll: () => {},
      stop: () => {},
    },
    promoteMasters: async () => {},
    raiseFeatureLevel: async () => {},
    config: CONFIG,
    deploymentId: DEPLOYMENT,
    cycleMs: CYCLE_MS,
    onCycle: () => {},
    onStep: (step) => {
      const endMs = world.nowMs;
      if (step === "planned") plans.push({ beginMs: endMs - SLICES * sliceMs, endMs });
    },
  });
  loop.start();
  return { world, planned, state, plans, loop };
}

test("the leader logs the events that are recorded while it leads", async () => {
  const lines: string[] = [];
  const warn: Logger["warn"] = (fields, text) => lines.push(`${text} ${JSON.stringify(fields)}`);
  const { world, planned, loop } = rig(1, false, { ...silentLogger, warn });
  await world.run(1_000);
  const event = { event: "host.down", subject: "h2", text: "silent for 5.0 s", atMs: 0 };
  planned.commit({ kind: "appendEvent", severity: "warning", ...event });
  await world.run(1_000);
  assert.deepEqual(lines, ['host.down {"subject":"h2","text":"silent for 5.0 s"}']);
  await world.until(loop.stop());
});

test("after a long plan the master pauses as long as it took, after a short one until the next cycle", async () => {
  const { world, plans, loop } = rig(100);
  await world.run(20_000);
  assert.ok(plans.length > 10);
  for (const [i, { beginMs, endMs }] of plans.entries()) {
    const next = plans[i + 1];
    const tookMs = endMs - beginMs;
    if (next === undefined) break;
    assert.ok(tookMs > CYCLE_MS);
    assert.equal(next.beginMs - endMs, tookMs);
  }
  await world.until(loop.stop());
});

test("a plan that commits commands is followed immediately by another, but not twice in a row", async () => {
  const { world, plans, loop } = rig(15, true);
  await world.run(5_000);
  const pauses = plans.slice(1).map(({ beginMs }, i) => beginMs - (plans[i]?.endMs ?? 0));
  const short = pauses.map((pauseMs) => pauseMs < CYCLE_MS / 2);
  assert.ok(short.filter((is) => is).length > 10, `${pauses}`);
  assert.ok(!short.some((is, i) => is && short[i + 1] === true), `${pauses}`);
  await world.until(loop.stop());
});

test("a long plan is executed unless the process stalled meanwhile: its view may then be outdated", async () => {
  const sliceMs = CONFIG.memberSilentMs / 2;
  const { world, state, plans, loop } = rig(sliceMs);
  const longPlans = (): number => plans.filter(({ beginMs, endMs }) => endMs - beginMs > CONFIG.memberSilentMs).length;
  await world.run(40 * sliceMs);
  const before = longPlans();
  assert.ok(before > 0);
  state.stalls = true;
  // Lets the current plan end.
  await world.run(20 * sliceMs);
  const during = longPlans();
  await world.run(80 * sliceMs);
  assert.equal(longPlans(), during);
  assert.ok(state.gaps > 1);
  state.stalls = false;
  await world.run(40 * sliceMs);
  assert.ok(longPlans() > during);
  await world.until(loop.stop());
});

test("a new leader of many shards only registers hosts while it waits for their reports", async () => {
  const { world, planned, state, plans, loop } = rig(1, true);
  const { reports } = planned.master();
  const [report = assert.fail()] = reports.all();
  const late = { ...report, hostId: "late", clusterInfo: [], logInfo: [], logInfoIncluded: true };
  reports.onDeltaOnlyHost(late);
  state.isLarge = true;
  await world.run(10 * CYCLE_MS);
  assert.deepEqual([plans.length, loop.isReadingReports, [...state.proposed]], [0, true, ["registerHost"]]);
  reports.onReport(late);
  state.isLarge = false;
  await world.run(10 * CYCLE_MS);
  assert.ok(plans.length > 0 && !loop.isReadingReports);
  await world.until(loop.stop());
});
