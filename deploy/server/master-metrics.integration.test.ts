/** Tests the metrics of the leading master on which alerts are based. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Master } from "../../master/loop/index.js";
import type { Plan } from "../../master/plan/index.js";
import type { Metrics } from "../../shared/env/env.js";
import { runAllSteps, type SteppedComputation } from "../../shared/scheduling/sliced.js";
import { TIMING, World } from "../../test/sim/planner/planner-world.js";
import { updateMasterMetrics } from "./master-metrics.js";

function masterOf(world: World, lastPlan?: Plan): Master {
  return {
    store: { leadership: () => ({ leading: true, term: 1 }), view: () => world.view().db },
    loop: { view: () => world.view(), lastPlan },
    clock: { heldMs: -60_000 },
    emptyMasters: { list: () => [] },
    backups: { endedAtMs: { complete: 2_000, failed: 0 }, schedule: { dueAtMs: 9_000 } },
    members: () => [{ reachable: true }, { reachable: false }],
    slicer: { run: async (work: SteppedComputation<unknown>) => runAllSteps(work) },
    options: { env: { now: () => 0 }, bus: { status: () => ({ connected: true }) } },
  } as unknown as Master;
}

test("the next scrape counts a full disk, and the shard that it stops", async () => {
  const world = World.ready(3, [{}]);
  for (const host of world.hosts.values()) Object.assign(host.disk, { diskSizeBytes: 1e9, diskFull: true });
  for (const host of world.hosts.values()) {
    for (const replica of world.replicasOn(host))
      replica.refusal = { accepts: "deletions", cause: "disk", peerId: "", takesEntries: true };
  }
  const lastPlan = world.step();
  const master = masterOf(world, lastPlan);
  const values = new Map<string, number>();
  const gauge = (name: string) => ({ set: (value: number) => void values.set(name, value) });
  updateMasterMetrics(master, { gauge } as unknown as Metrics);
  assert.equal(values.get("drumline_master_shards_refusing_writes"), 1);
  await new Promise(setImmediate);
  assert.equal(values.get("drumline_master_disks_nearly_full"), 3);
});

test("a shard that is only moving is not unhealthy, and unfinished replacements are counted", () => {
  const world = World.ready(4, [{}]);
  const [hostId = ""] = world.shards.get(1)?.membership.voters.values() ?? [];
  world.commit({ kind: "drainHosts", hostIds: [hostId], draining: true, reason: "", atMs: world.nowMs });
  const plan = world.step();
  assert.equal(plan?.shards[0]?.health, "moving");
  for (const [id, stage] of (["sealing", "activating", "done"] as const).entries()) {
    const replacement = { name: `t${id}`, isKeyspace: false, source: "monday", oldShardIds: [], newShardIds: [id] };
    world.state.replacements.set(id, { ...replacement, stage });
  }
  const values = new Map<string, number>();
  const gauge = (name: string) => ({ set: (value: number) => void values.set(name, value) });
  updateMasterMetrics(masterOf(world, plan), { gauge } as unknown as Metrics);
  assert.equal(values.get("drumline_master_shards_unhealthy"), 0);
  assert.equal(values.get("drumline_master_replacements_open"), 2);
});

test("scrapes within ten seconds share one capacity forecast", async () => {
  const world = World.ready(3, [{}]);
  const [master, scrapes] = [masterOf(world, world.step()), {}];
  let forecasts = 0;
  const gauge = (name: string) => ({ set: () => (forecasts += Number(name === "drumline_master_room_short")) });
  const counts: number[] = [];
  for (const nowMs of [0, 9_999, 10_000]) {
    Object.assign(master.options.env, { now: () => nowMs });
    updateMasterMetrics(master, { gauge } as unknown as Metrics, scrapes);
    await new Promise(setImmediate);
    counts.push(forecasts);
  }
  assert.deepEqual(counts, [1, 1, 2]);
});

test("a host that its peers cannot reach counts as away, although it still reports to the masters", () => {
  const world = World.ready(5);
  const master = masterOf(world);
  const values = new Map<string, number>();
  const gauge = (name: string) => ({ set: (value: number) => void values.set(name, value) });
  const hosts = (): (number | undefined)[] => {
    updateMasterMetrics(master, { gauge } as unknown as Metrics);
    return ["up", "away"].map((name) => values.get(`drumline_master_hosts_${name}`));
  };
  assert.deepEqual(hosts(), [5, 0]);
  assert.equal(values.get("drumline_master_clock_step_seconds"), -60);
  assert.equal(values.get("drumline_master_backup_complete_timestamp_seconds"), 2);
  assert.equal(values.get("drumline_master_backup_due_timestamp_seconds"), 9);
  assert.equal(values.get("drumline_master_masters_away"), 1);
  world.host(1).isolatedMs = world.nowMs;
  world.run(2 * TIMING.reachMs);
  assert.deepEqual(hosts(), [4, 1]);
});
