/** Tests that the planner creates the shards of keyspaces, whatever interrupts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { specOf, World } from "../../../test/sim/planner/planner-world.js";
import { describeWaitReasons } from "../pass/wait-text.js";

const SHARDS = 20;

function createKeyspace(world: World, app = "kv"): void {
  const spec = specOf({ name: "accounts", app });
  world.commit({ kind: "createKeyspace", spec, shardIds: new Array<number>(SHARDS).fill(0), atMs: world.nowMs });
}

function shardIds(world: World): number[] {
  return (world.state.keyspaces.get("accounts")?.ranges ?? []).map((range) => range.shardId).sort((a, b) => a - b);
}

test("a keyspace gets a shard for each range, spread over the hosts, and then nothing more is done", () => {
  const world = World.ready(6);
  createKeyspace(world);
  assert.ok(world.runUntil(() => world.whole && world.shards.size === SHARDS, 20_000));
  assert.deepEqual(
    shardIds(world),
    Array.from({ length: SHARDS }, (_, i) => i + 1),
  );
  const counts = [...world.hosts.values()].map((host) => host.replicas.size);
  assert.deepEqual(counts, [10, 10, 10, 10, 10, 10]);
  world.run(20_000);
  assert.deepEqual([world.step().actions, world.lastPlan?.notDone, world.violations], [[], [], []]);
});

test("a keyspace becomes complete although commands are lost and masters change; no range gets two shards", () => {
  const world = World.ready(4);
  createKeyspace(world);
  let proposals = 0;
  world.lose = (what) => {
    proposals += 1;
    return what === "commit" && proposals % 3 !== 0;
  };
  for (const master of [1, 2, 0]) {
    world.run(500);
    world.failover(master);
  }
  assert.ok(world.runUntil(() => !shardIds(world).includes(0), 60_000));
  assert.equal(new Set(shardIds(world)).size, SHARDS);
  assert.equal(world.state.shards.size, SHARDS);
});

test("while no host has the app, the plan says what the keyspace lacks", () => {
  const world = World.ready(3);
  createKeyspace(world, "accounts");
  const { notDone, actions } = world.step();
  assert.deepEqual(actions, []);
  assert.match(
    describeWaitReasons(notDone[0]?.waits ?? []),
    /^keyspace accounts lacks shards: 0 of 3 voters placed; .* without app accounts/,
  );
});
