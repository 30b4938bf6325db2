/** Tests which changes create events. While hosts cannot be heard, there are no events about shards. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TIMING, World, WorldMaster } from "../../test/sim/planner/planner-world.js";
import { truncateCommandText } from "../db/index.js";
import { OutageEvents, OutageEvidence } from "../outages/index.js";
import { describeWaitReasons } from "../plan/index.js";
import { StateEvents } from "./state-events.js";

/** Returns a function that lists the new events after each step of the world. */
function eventsOf(world: World): () => string[] {
  const news = new StateEvents();
  const outages = new OutageEvents(new OutageEvidence(world.master().reports, TIMING.reportIntervalMs));
  return () => {
    const [view, plan] = [world.view(), world.lastPlan ?? assert.fail()];
    const commands = [...news.of(view, plan), ...outages.of(view, plan, world.nowMs)];
    for (const command of commands) if (command.kind === "recordOutages") world.commit(command);
    return commands.flatMap((c) =>
      c.kind === "appendEvent" || c.kind === "recordOutages" ? [`${c.event} ${c.subject}`] : [],
    );
  };
}

test("after a broker outage no shard is reported as without quorum, except those that lost it", () => {
  const world = World.ready(4, [{}, {}, {}]);
  const events = eventsOf(world);
  const reported: string[] = [];
  const run = (forMs: number): void => {
    for (let passed = 0; passed < forMs; passed += 250) {
      world.step();
      reported.push(...events());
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
  assert.ok(ofShards().some((line) => line.startsWith("shard.unavailable")));
});

for (const [name, voters] of [
  ["members", 3],
  ["no members", 2],
] as const) {
  test(`after a power cut new masters do not wait for a host with ${name} that died long before`, () => {
    const world = World.ready(3, [{ voters }]);
    const news = new StateEvents();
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
    assert.match(describeWaitReasons(world.view().detector.reasons), new RegExp(`waiting for h${others.join(", h")}$`));
    for (const i of others) world.start(i);
    assert.ok(world.runUntil(() => world.view().detector.mode === "normal", 3 * TIMING.downMs));
  });
}

/** Steps a world, and collects the events about shards and the highest number of unavailable ones. */
function watched(world: World) {
  const events = eventsOf(world);
  const seen = { events: [] as string[], unavailable: 0 };
  const run = (forMs: number): void => {
    for (let passed = 0; passed < forMs; passed += 250) {
      const plan = world.step();
      seen.events.push(...events().filter((line) => line.startsWith("shard.")));
      seen.unavailable = Math.max(seen.unavailable, plan.unavailableShards);
    }
  };
  return { seen, run };
}

test("a NATS failover makes no shard unavailable, whoever has to reconnect", () => {
  for (const ofMasters of [true, false]) {
    for (const hosts of [[1], [1, 2], [2, 3], [1, 2, 3]]) {
      const world = World.ready(3, [{}, {}, {}, { voters: 1 }]);
      const { seen, run } = watched(world);
      for (const i of hosts) world.host(i).linked = false;
      world.linkMasters(!ofMasters);
      run(250);
      world.linkMasters(true);
      run(TIMING.disconnectedMs - 500);
      for (const i of hosts) world.host(i).linked = true;
      run(1_000);
      assert.deepEqual(seen, { events: [], unavailable: 0 }, `hosts ${hosts}, masters ${ofMasters}`);
      assert.equal(world.lastPlan?.healthyShards, 4);
    }
  }
});

test("a shard whose leader hears a quorum has not lost it, however long the reports of the others are missing", () => {
  const world = World.ready(3, [{}]);
  const { seen, run } = watched(world);
  const leader = world.shards.get(1)?.leader ?? 0;
  for (const host of world.hosts.values()) host.linked = host.replica(1, leader) !== undefined;
  run(4 * TIMING.downMs);
  assert.deepEqual(seen, { events: [], unavailable: 0 });
});

test("a real loss of the quorum is reported once, also across a NATS failover", () => {
  for (const [dead, withinMs] of [
    [[1, 2], TIMING.suspectMs],
    [[1, 2, 3], TIMING.disconnectedMs],
  ] as const) {
    const world = World.ready(3, [{}]);
    const { seen, run } = watched(world);
    for (const i of dead) world.kill(i);
    run(withinMs + 250);
    assert.deepEqual(seen, { events: ["shard.unavailable shard:1"], unavailable: 1 });
    run(TIMING.downMs);
    world.linkMasters(false);
    world.linkMasters(true);
    run(TIMING.downMs);
    assert.deepEqual(seen.events, ["shard.unavailable shard:1"]);
  }
});

test("the text of an event that is too long for shard 0 ends after a whole word", () => {
  const world = World.ready(3, [{}]);
  world.step();
  const evidence = "a-long-word ".repeat(100);
  const status = { shardId: 1, health: "inconsistent", unavailable: true, margin: -1, doing: "" } as const;
  const shards = [{ ...status, waits: [{ kind: "inconsistent", text: evidence } as const] }];
  const [event] = new StateEvents().of(world.view(), { ...(world.lastPlan ?? assert.fail()), shards });
  assert.ok(event?.kind === "appendEvent");
  assert.match(event.text, /^(a-long-word )+a-long-word…$/);
  assert.equal(truncateCommandText(event.text), event.text);
});
