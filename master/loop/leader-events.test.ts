/** Tests that the leader transfers of the balancer leave events, but few. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LONG_MS, many, settled } from "../../test/sim/planner/balance-kit.js";
import { World } from "../../test/sim/planner/planner-world.js";
import { LeaderEvents } from "./leader-events.js";

test("every shard whose leader the balancer moves is counted in an event, and many share one", () => {
  const world = World.ready(3, many(30));
  settled(world);
  world.kill(1);
  world.run(3_000);
  world.start(1);
  const detector = new LeaderEvents();
  const moved = new Set<number>();
  const texts: string[] = [];
  const observe = (): boolean => {
    const plan = world.lastPlan;
    if (plan === undefined) return false;
    for (const action of plan.actions) {
      if (action.kind === "request" && action.request.action.kind === "transferLeader") moved.add(action.shardId);
    }
    for (const c of detector.of(world.view(), plan)) {
      if (c.kind === "appendEvent" && c.event === "shard.leader") texts.push(c.text);
    }
    return false;
  };
  world.runUntil(observe, LONG_MS);
  const counted = texts.reduce((sum, text) => sum + Number(/leaders of (\d+) shards/.exec(text)?.[1] ?? 1), 0);
  assert.ok(moved.size >= 5, `${moved.size} leaders moved`);
  assert.equal(counted, moved.size);
  assert.ok(texts.length < moved.size / 2, texts.join("\n"));
  assert.match(texts[0] ?? "", /moving the leader to replica \d+ on h1/);
});
