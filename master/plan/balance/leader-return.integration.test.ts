/** Tests which hosts get leaders without waiting for a calm cluster, and what still holds them back. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { apart, leaders, many } from "../../../test/sim/planner/balance-kit.js";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { World } from "../../../test/sim/planner/planner-world.js";
import type { ShardSpec } from "../../db/index.js";

/** Ordinary balancing never starts in these worlds. */
function ready(spec: Partial<ShardSpec> = {}): World {
  const labels = (host: number) => ({ site: host === 1 ? "far" : "near" });
  return World.ready(
    3,
    many(12).map(() => spec),
    labels,
    { ...CONFIG, calmMs: 1e9, coolMs: 600_000 },
  );
}

function leadAllFrom(world: World, hostId: string): void {
  for (const shard of world.shards.values()) {
    shard.leader = [...shard.membership.voters].find(([, at]) => at === hostId)?.[0] ?? 0;
    shard.term += 1;
  }
}

/** Restarts h1, and returns how many shards it leads five seconds later. */
function restart(world: World, { isOrderly = true, meanwhile = (): unknown => undefined } = {}): number | undefined {
  world.host(1).stopping = isOrderly;
  world.step();
  world.kill(1);
  leadAllFrom(world, "h2");
  meanwhile();
  world.run(2_000);
  world.requestedLeaders = new Map();
  world.start(1);
  world.run(5_000);
  assert.deepEqual(world.violations, []);
  return leaders(world).get("h1");
}

test("a host gets its share after each orderly restart, but not after a crash", () => {
  const world = ready();
  for (let restarts = 0; restarts < 4; restarts++) assert.ok((restart(world) ?? 0) >= 4);
  assert.equal(restart(world, { isOrderly: false }), 0);
});

test("a host gets its share at the end of a maintenance", () => {
  const world = ready();
  world.run(60_000);
  world.commit({ kind: "setMaintenance", hostId: "h1", untilMs: world.nowMs + 3_000, reason: "", atMs: 0 });
  world.run(2_500);
  assert.equal(leaders(world).get("h1"), 0);
  world.run(3_000);
  assert.equal(apart(leaders(world)), 0);
});

test("the leaders of new shards are spread, and those of older shards wait for ordinary balancing", () => {
  const world = ready();
  leadAllFrom(world, "h1");
  assert.ok(world.runUntil(() => apart(leaders(world)) <= 2, 3_000));
  world.run(60_000);
  leadAllFrom(world, "h2");
  world.run(3_000);
  assert.equal(leaders(world).get("h2"), 12);
});

const OBSTACLES: Record<string, (world: World) => unknown> = {
  "a closed balance window": (world) => Object.assign(world, { balanceUntilMs: 0 }),
  "a paused scheduler": (world) => world.commit({ kind: "setScheduler", paused: true, reason: "", atMs: 0 }),
  "an operator's choice of leaders": (world) =>
    Object.assign(world, {
      requestedLeaders: new Map([...world.shards].map(([shardId, { leader }]) => [shardId, leader])),
    }),
};

for (const [name, setUp] of Object.entries(OBSTACLES)) {
  test(`${name} keeps the leaders from returning`, () => {
    const world = ready();
    assert.equal(restart(world, { meanwhile: () => setUp(world) }), 0);
  });
}

for (const rule of ["balance=off", "leader=site=near"]) {
  test(`the rule ${rule} keeps the leaders from returning`, () => {
    assert.equal(restart(ready({ placement: [rule] })), 0);
  });
}

test("a host that keeps giving its leaders away is offered each of them once", () => {
  const world = ready();
  restart(world);
  for (let round = 0; round < 4; round++) {
    leadAllFrom(world, "h2");
    world.run(3_000);
  }
  assert.equal(leaders(world).get("h1"), 0);
});
