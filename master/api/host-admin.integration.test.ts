/** Tests commands for hosts that reach the leading master before the reports that would decide them. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { createRealEnv } from "../../shared/env/real-env.js";
import { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import { isRefusedPlan } from "../../shared/text/refusal.js";
import { TIMING, World } from "../../test/sim/planner/planner-world.js";
import { ReportStore } from "../detect/index.js";
import type { Master } from "../loop/index.js";
import { forecastSpecChange } from "../plan/index.js";
import { toHostMessages } from "../views/views.js";
import { setHostState } from "./host-admin.js";

const REQUEST = { hostId: "", durationMs: 60_000, labels: {}, dryRun: false, force: false, reason: "", by: "test" };
const WARMING_UP = { code: "DL_ERR_WARMING_UP", retryable: true };

function electWithoutReports(world: World) {
  Object.assign(world.master(1), { reports: new ReportStore(TIMING.reportIntervalMs) });
  world.failover(1);
}

/** Four hosts and six shards, whose leading master has just been elected and has no reports of replicas yet. */
function afterElection() {
  const world = World.ready(4, [{}, {}, {}, {}, {}, {}]);
  electWithoutReports(world);
  assert.equal(world.view().detector.mode, "warming");
  return world;
}

function set(world: World, hostIds: string[], wanted: string, more: Partial<typeof REQUEST> = {}) {
  const env = createRealEnv();
  const master = {
    slicer: new TimeSlicer(env, 500),
    store: { commit: world.commit.bind(world) },
    loop: { view: () => world.view(), poke: () => {} },
  } as unknown as Master;
  return setHostState({ env, master, view: world.view() }, { ...REQUEST, hostIds, wanted, ...more });
}

function endWarmUp(world: World) {
  assert.ok(world.runUntil(() => world.view().detector.mode === "normal", TIMING.warmUpCapMs));
}

describe("commands for hosts during the warm-up of a new leading master", () => {
  it("a safe drain gets a retryable error, and is accepted once the reports have arrived", async () => {
    const world = afterElection();
    await assert.rejects(set(world, ["h1"], "draining"), WARMING_UP);
    endWarmUp(world);
    await set(world, ["h1"], "draining");
    assert.equal(world.view().db.hosts.get("h1")?.draining, true);
  });

  it("an unsafe maintenance is not accepted, and is refused as unsafe once the reports have arrived", async () => {
    const world = afterElection();
    await assert.rejects(set(world, ["h1", "h2"], "maintenance"), WARMING_UP);
    endWarmUp(world);
    await assert.rejects(set(world, ["h1", "h2"], "maintenance"), { code: "DL_ERR_UNSAFE" });
  });

  it("a new leader that has just reconnected to NATS also waits for reports", async () => {
    const world = World.ready(4, [{}, {}, {}, {}, {}, {}]);
    world.linkMasters(false);
    world.run(2 * TIMING.linkGapMs);
    world.linkMasters(true);
    world.step();
    electWithoutReports(world);
    assert.deepEqual(world.view().detector.reasons, [{ kind: "reconnected" }]);
    await assert.rejects(set(world, ["h1"], "draining"), WARMING_UP);
    await assert.rejects(set(world, ["h1", "h2"], "maintenance"), WARMING_UP);
  });

  it("dead hosts can be put into maintenance while they prolong the warm-up", async () => {
    const world = afterElection();
    world.kill(1);
    world.kill(2);
    world.run(TIMING.warmUpMs + 1_000);
    assert.equal(world.view().detector.mode, "warming");
    await set(world, ["h1", "h2"], "maintenance");
    assert.ok((world.view().db.hosts.get("h1")?.maintenanceUntilMs ?? 0) > 0);
  });

  it("a dry run and a forced command do not wait, and say that reports are missing", async () => {
    const world = afterElection();
    const preview = await set(world, ["h1"], "draining", { dryRun: true });
    assert.match(preview.plan[0] ?? "", /^warning: the leading master is new/);
    assert.match(preview.plan.at(-1) ?? "", /^refused: \d+ members .* could not leave/);
    await set(world, ["h1"], "draining", { force: true });
    assert.equal(world.view().db.hosts.get("h1")?.draining, true);
  });

  it("verdicts that do not depend on reports are given immediately", async () => {
    const world = afterElection();
    await assert.rejects(set(world, ["h1"], "removed"), { code: "DL_ERR_UNSAFE" });
    const shard = world.view().db.shards.get(1) ?? assert.fail();
    assert.equal(forecastSpecChange(world.view(), shard, { ...shard.spec, nonVotings: 1 }).against, "");
  });
});

describe("a host that has just died or left", () => {
  it("counts as down for a maintenance as soon as its peers have reported, in every shard", async () => {
    const world = World.ready(3, [{}, {}, {}, {}, {}, {}]);
    assert.equal(isRefusedPlan((await set(world, ["h2"], "maintenance", { dryRun: true })).plan), false);
    world.kill(1);
    world.step();
    assert.equal(world.view().detector.hosts.get("h1")?.state, "Up");
    const { plan } = await set(world, ["h2"], "maintenance", { dryRun: true });
    assert.ok(isRefusedPlan(plan));
    assert.match(plan.join(), /without these hosts 6 shards/);
  });

  it("is listed without the replicas that it keeps after a drain", async () => {
    const world = World.ready(4, [{}, {}, {}, {}]);
    await set(world, ["h1"], "draining");
    assert.ok(world.runUntil(() => world.state.placedCount("h1") === 0 && world.whole, 30_000));
    assert.ok((world.view().reports.of("h1")?.load.replicas ?? 0) > 0);
    const [listed] = toHostMessages(world.view(), [world.state.hosts.get("h1") ?? assert.fail()]);
    assert.equal(listed?.load?.replicas, 0);
  });
});
