/** Balancing in deployments whose keyspaces have grown: retired shards, and one shard for each host. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { counts, join, leaders, many, quiet, settled } from "../../../test/sim/planner/balance-kit.js";
import { specOf, World } from "../../../test/sim/planner/planner-world.js";

const RETIRED = 11;

function leadFrom(world: World, hostId: string): void {
  for (const shard of world.shards.values()) {
    shard.leader = [...shard.membership.voters].find(([, at]) => at === hostId)?.[0] ?? shard.leader;
  }
}

function rest(world: World): void {
  world.run(3 * world.config.coolMs);
  settled(world);
  quiet(world);
}

test("retired shards are neither counted nor moved", () => {
  const world = World.ready(3, many(RETIRED + 12));
  settled(world);
  for (let shardId = 1; shardId <= RETIRED; shardId++) {
    const times = { pauseMaxMs: 1, begunAtMs: 0, changedAtMs: 0 };
    world.state.splits.set(shardId, { shardId, splitId: shardId, keyspace: "", stage: "done", children: [], ...times });
  }
  world.transfers.length = 0;
  leadFrom(world, "h1");
  join(world, 4);
  rest(world);
  const touched = [...world.transfers, ...world.state.history.filter(({ kind }) => kind === "move")];
  assert.deepEqual(
    touched.filter(({ shardId }) => shardId <= RETIRED),
    [],
  );
  for (let shardId = 1; shardId <= RETIRED; shardId++) world.shards.delete(shardId);
  const [replicas, led] = [[...counts(world).values()], [...leaders(world).values()]];
  assert.ok(Math.min(...replicas) >= 8 && Math.max(...replicas) <= 10, `replicas ${replicas}`);
  assert.ok(Math.min(...led) >= 2 && Math.max(...led) <= 4, `leaders ${led}`);
});

test("with automatic shards each host gets one to lead, and then balancing stops", () => {
  const world = World.ready(3);
  const spec = specOf({ name: "main" });
  world.commit({ kind: "createKeyspace", spec, shardIds: [0, 0, 0, 0], atMs: world.nowMs });
  world.run(5_000);
  settled(world);
  const keyspace = world.state.keyspaces.get("main") ?? assert.fail();
  const growth = {
    createdShards: 4,
    wasCreatedAuto: true,
    wanted: "auto",
    allowsPause: false,
    failures: 0,
    failedAtMs: 0,
  } as const;
  world.state.keyspaces.set("main", { ...keyspace, growth });
  leadFrom(world, "h1");
  join(world, 4);
  rest(world);
  assert.deepEqual([...counts(world).values()], [3, 3, 3, 3]);
  assert.deepEqual([...leaders(world).values()], [1, 1, 1, 1]);
});
