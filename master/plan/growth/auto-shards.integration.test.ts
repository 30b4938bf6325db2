/** The policy of `--shards auto`, asked about keyspaces that it does not change. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { WorldHost } from "../../../test/sim/planner/planner-data-plane.js";
import { specOf, World } from "../../../test/sim/planner/planner-world.js";
import type { KeyspaceRecord, ShardSpec } from "../../db/index.js";
import { PlanContext } from "../pass/plan-context.js";
import { describeWaitReasons } from "../pass/wait-text.js";
import { type AutoSplitDecision, chooseAutoSplit, initialShardCount } from "./auto-shards.js";

const MB = 1_000_000;

/** A calm world with a keyspace whose shards 1, 2, … have these sizes in MB. */
function worldWith(hosts: number, sizes: readonly number[], spec: Partial<ShardSpec> = {}): World {
  const world = World.ready(hosts, [], (i) => (i <= 4 ? { disk: "ssd" } : {}));
  const shardIds = sizes.map(() => 0);
  world.commit({ kind: "createKeyspace", spec: specOf({ name: "main", ...spec }), shardIds, atMs: world.nowMs });
  assert.ok(world.runUntil(() => world.whole && world.shards.size === sizes.length, 20_000));
  for (const [i, size] of sizes.entries()) {
    Object.assign(world.shards.get(i + 1) ?? {}, { writesPerSecond: 1, sizeBytes: size * MB });
  }
  world.run(world.config.calmMs + 5_000);
  return world;
}

function ask(world: World, change: Partial<KeyspaceRecord> = {}): AutoSplitDecision | undefined {
  const view = world.view();
  const keyspace = view.db.keyspaces.get("main");
  assert.ok(keyspace !== undefined);
  return chooseAutoSplit(new PlanContext(view, view.detector.effectiveMs, 0), { ...keyspace, ...change });
}

function waiting(world: World): string {
  const answer = ask(world);
  assert.ok(answer !== undefined && "kind" in answer, JSON.stringify(answer));
  return describeWaitReasons([answer]);
}

test("a keyspace begins with one shard for each host that can lead one", () => {
  const world = World.ready(6, [], (i) => ({ disk: i <= 4 ? "ssd" : "hdd", zone: i <= 2 ? "a" : "b" }));
  const count = (spec: Partial<ShardSpec>): number => initialShardCount(world.view(), specOf(spec));
  assert.equal(count({}), 6);
  assert.equal(count({ placement: ["member=3;disk=ssd"] }), 4);
  assert.equal(count({ placement: ["leader=zone=a"] }), 2);
  assert.equal(count({ placement: ["leader=zone=c"] }), 6);
  assert.equal(count({ app: "unknown" }), 1);
  world.kill(6);
  world.run(world.config.timing.suspectMs + 1_000);
  assert.equal(count({}), 5);
});

test("it stops splitting at as many shards as hosts, however hot one of them is", () => {
  const world = worldWith(3, [1, 1, 1]);
  Object.assign(world.shards.get(2) ?? {}, { writesPerSecond: 100_000 });
  world.run(world.config.calmMs + 5_000);
  assert.equal(ask(world), undefined);
  assert.equal(ask(worldWith(6, [1, 1, 1, 1], { placement: ["member=3;disk=ssd"] })), undefined);
});

test("with more hosts than shards it splits the shard with the most slots", () => {
  const world = worldWith(4, [1, 1, 1]);
  const ranges = [0, 1_000, 15_000].map((firstSlot, i) => ({ firstSlot, shardId: i + 1 }));
  assert.deepEqual(ask(world, { ranges }), { shardId: 2, toward: 4, reason: "there are 4 hosts for 3 shards" });
  assert.equal(ask(world, { isCopy: true }), undefined);
  world.balanceUntilMs = 0;
  assert.match(waiting(world), /waits for its window$/);
});

test("a host counts only when it has been up for a while", () => {
  const world = worldWith(3, [1, 1, 1]);
  world.hosts.set("h4", new WorldHost("h4"));
  world.run(world.config.calmMs / 2);
  assert.match(
    waiting(world),
    /^keyspace main is not split although there are 4 hosts for 3 shards: a host counts when/,
  );
  world.kill(4);
  world.run(world.config.calmMs);
  assert.equal(ask(world), undefined);
});

test("it splits the largest shard that has reached the limit", () => {
  assert.equal(ask(worldWith(3, [49, 49, 49])), undefined);
  assert.deepEqual(ask(worldWith(3, [50, 60, 40])), {
    shardId: 2,
    reason: "shard 2 has grown to 60 MB",
  });
  assert.deepEqual(ask(worldWith(1, [50], { voters: 1 })), {
    shardId: 1,
    reason: "shard 1 has grown to 50 MB",
  });
});

test("it leaves alone shards that a few objects make large", () => {
  assert.match(waiting(worldWith(3, [60, 1, 1])), /shard 1 has grown to 60 MB: .* a few large objects/);
  assert.match(waiting(worldWith(3, [60, 70, 1])), /shard 2 has grown .* a few large objects/);
});

test("it leaves a long pause to the operator, and splits the other shards meanwhile", () => {
  assert.match(waiting(worldWith(3, [900, 40, 40])), /about \d+ s; .* drumline shard split 1 --allow-pause$/);
  assert.deepEqual(ask(worldWith(3, [900, 40, 50])), {
    shardId: 3,
    reason: "shard 3 has grown to 50 MB",
  });
});

test("it splits nothing while the scheduler is paused or a host is missing, nor a shard that is held", () => {
  const world = worldWith(5, [50, 30, 30, 30, 30]);
  const { nowMs: atMs } = world;
  world.commit({ kind: "setScheduler", paused: true, reason: "test", atMs });
  assert.match(waiting(world), /: the scheduler is paused$/);
  world.commit({ kind: "setScheduler", paused: false, reason: "", atMs });
  world.commit({ kind: "holdShard", shardId: 1, untilMs: atMs + 1_000, reason: "test", atMs });
  assert.match(waiting(world), /: shard 1 is held by an operator: test$/);
  world.run(2_000);
  assert.deepEqual(ask(world), { shardId: 1, reason: "shard 1 has grown to 50 MB" });
  const other = [...world.hosts.values()].findIndex(({ replicas }) => !replicas.has(1)) + 1;
  world.kill(other);
  world.run(world.config.timing.suspectMs + 1_000);
  assert.match(waiting(world), /: host h\d is Suspect$/);
});
