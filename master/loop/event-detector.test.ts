/** Tests which changes create events. While hosts cannot be heard, there are no events about shards. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { World } from "../../test/planner/planner-world.js";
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
