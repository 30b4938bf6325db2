/** Tests that deleted shards are removed from shard 0 only when none of their data can return. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { World } from "../../../test/sim/planner/planner-world.js";

const LONG_MS = 240_000;
const config = { ...CONFIG, forgetMs: 30_000 };

test("a deleted shard is forgotten when every host that may return has reported that it has no data of it", () => {
  const world = World.ready(4, [{}, {}], undefined, config);
  assert.ok(world.runUntil(() => world.whole, LONG_MS));
  const [first = ""] = world.shards.get(1)?.membership.voters.values() ?? [];
  const away = Number(first.slice(1));
  world.kill(away);
  const tombstone = { kind: "tombstoneShard", shardId: 1, reason: "", atMs: world.nowMs } as const;
  assert.equal(world.commit(tombstone).code, "ok");
  world.run(3 * config.forgetMs);
  assert.ok(world.state.shards.has(1), "its data is on a host that may come back");
  world.start(away);
  assert.ok(
    world.runUntil(() => world.host(away).replicas.get(1) === undefined, LONG_MS),
    "cleared away",
  );
  world.run(config.forgetMs / 2);
  assert.ok(world.state.shards.has(1), "a late request may still arrive");
  assert.ok(world.runUntil(() => !world.state.shards.has(1), 2 * config.forgetMs));
  assert.ok(world.state.shards.has(2));
  assert.deepEqual(world.violations, []);
});

test("a permanently removed host is not waited for", () => {
  const world = World.ready(4, [{}], undefined, config);
  assert.ok(world.runUntil(() => world.whole, LONG_MS));
  const [first = ""] = world.shards.get(1)?.membership.voters.values() ?? [];
  world.kill(Number(first.slice(1)));
  world.commit({ kind: "tombstoneShard", shardId: 1, reason: "", atMs: world.nowMs });
  world.commit({ kind: "removeHost", hostId: first, reason: "", atMs: world.nowMs });
  assert.ok(world.runUntil(() => !world.state.shards.has(1), LONG_MS + 2 * config.forgetMs));
});

test("a host that has long been silent delays only the deleted shards that it may hold", () => {
  const world = World.ready(6, [{}, {}], undefined, config);
  assert.ok(world.runUntil(() => world.whole, LONG_MS));
  const hostsOf = (shardId: number): string[] => [...(world.shards.get(shardId)?.membership.voters.values() ?? [])];
  const away = hostsOf(1).find((hostId) => !hostsOf(2).includes(hostId)) ?? assert.fail();
  world.kill(Number(away.slice(1)));
  for (const shardId of [1, 2]) world.commit({ kind: "tombstoneShard", shardId, reason: "", atMs: world.nowMs });
  assert.ok(world.runUntil(() => !world.state.shards.has(2), LONG_MS));
  world.run(2 * config.forgetMs);
  assert.ok(world.state.shards.has(1));
});
