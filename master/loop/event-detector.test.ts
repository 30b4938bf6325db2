/** Tests which changes create events. While hosts cannot be heard, there are no events about shards. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TIMING, World, WorldMaster } from "../../test/planner/planner-world.js";
import type { Plan, PlanView } from "../plan/index.js";
import { EventDetector } from "./event-detector.js";

function events(news: EventDetector, view: PlanView, plan: Plan | undefined): string[] {
  assert.ok(plan !== undefined);
  return news.of(view, plan).flatMap((c) => (c.kind === "appendEvent" ? [`${c.event} ${c.subject}`] : []));
}

test("after a broker outage no shard is reported as without quorum, except those that lost it", () => {
  const world = World.ready(4, [{}, {}, {}]);
  const news = new EventDetector();
  const reported: string[] = [];
  const run = (forMs: number): void => {
    for (let passed = 0; passed < forMs; passed += 250) {
      world.step();
      reported.push(...events(news, world.view(), world.lastPlan));
    }
  };
  run(10_000);
  const linkHosts = (linked: boolean): void => {
    for (const host of world.hosts.values()) host.linked = linked;
  };
  world.linkMasters(false);
  linkHosts(false);
  run(60_000);
  world.linkMasters(true);
  run(1_000);
  linkHosts(true);
  run(60_000);
  const ofShards = (): string[] => reported.filter((line) => line.startsWith("shard."));
  assert.deepEqual(ofShards(), []);
  assert.ok(reported.includes("mode.observer "), "the outage itself is told");
  const [first = "", second = ""] = world.shards.get(1)?.membership.voters.values() ?? [];
  for (const hostId of [first, second]) world.kill(Number(hostId.slice(1)));
  run(60_000);
  assert.ok(ofShards().includes("shard.quorumLost shard:1"));
});

for (const [name, voters] of [
  ["members", 3],
  ["no members", 2],
] as const) {
  test(`after a power cut new masters do not wait for a host with ${name} that died long before`, () => {
    const world = World.ready(3, [{ voters }]);
    const news = new EventDetector();
    const old = [1, 2, 3].find((i) => world.host(i).replicas.size === 0) ?? 3;
    const others = [1, 2, 3].filter((i) => i !== old);
    world.kill(old);
    for (let passed = 0; passed < 2 * TIMING.outageWindowMs; passed += 250) {
      const plan = world.step();
      for (const command of news.of(world.view(), plan)) world.commit(command);
    }
    assert.equal(world.commands.filter((c) => c.kind === "acknowledgeLoss").length, voters - 2);
    for (const i of others) world.kill(i);
    world.masters[1] = new WorldMaster(TIMING, world.nowMs);
    world.failover(1);
    world.run(2 * TIMING.downMs);
    assert.match(world.view().detector.reasons.join(), new RegExp(`waiting for h${others.join(", h")}$`));
    for (const i of others) world.start(i);
    assert.ok(world.runUntil(() => world.view().detector.mode === "normal", 3 * TIMING.downMs));
  });
}
