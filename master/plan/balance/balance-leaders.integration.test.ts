/** Tests what holds leader balancing back, and what `plan` says then. The oracle in test/sim/planner checks the outcomes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { apart, leaders, many } from "../../../test/sim/planner/balance-kit.js";
import { CONFIG, WorldHost } from "../../../test/sim/planner/planner-data-plane.js";
import { specOf, World } from "../../../test/sim/planner/planner-world.js";
import type { ShardSpec } from "../../db/index.js";
import { describeWaitReasons } from "../pass/wait-text.js";

/** No replica ever moves in these worlds, and the backoff after a crash never ends. */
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

function explained(world: World): string {
  return world.lastPlan?.notDone.map(({ waits }) => describeWaitReasons(waits)).join("\n") ?? "";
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
  assert.match(explained(world), /host h1 gets no leaders for now: it has recently crashed/);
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

test("leaders are spread within seconds, however they became uneven", () => {
  const world = ready();
  world.run(60_000);
  leadAllFrom(world, "h2");
  assert.ok(world.runUntil(() => apart(leaders(world)) === 0, 3_000));
});

test("while repairs run, a shard that waits for its own keeps its leader", () => {
  const world = ready();
  world.commit({ kind: "setLimits", limits: { ...world.state.limits, repairsMax: 1 } });
  world.run(60_000);
  world.kill(1);
  world.run(2 * CONFIG.timing.downMs);
  // The first repair never gets its new member, so the other shards stay queued.
  const execute = world.execute.bind(world);
  world.execute = (host, request) =>
    request.action.kind === "join"
      ? { requestId: request.requestId, hostId: host.hostId, ok: true, code: "", detail: "" }
      : execute(host, request);
  world.hosts.set("h4", new WorldHost("h4"));
  assert.ok(world.runUntil(() => world.state.operations.size > 0, 60_000));
  leadAllFrom(world, "h2");
  world.run(3_000);
  assert.deepEqual([world.state.operations.size, leaders(world).get("h2")], [1, 12]);
});

test("a replacement host gets its first leaders only after its repairs", () => {
  const world = ready();
  world.run(60_000);
  world.kill(1);
  // The repair of one shard waits for its new member, and all others finish.
  const [stuck] = world.shards.keys();
  const execute = world.execute.bind(world);
  world.execute = (host, request) =>
    request.action.kind === "join" && request.shardId === stuck
      ? { requestId: request.requestId, hostId: host.hostId, ok: true, code: "", detail: "" }
      : execute(host, request);
  world.run(2 * CONFIG.timing.downMs);
  world.hosts.set("h4", new WorldHost("h4"));
  world.run(CONFIG.coldMs + 10_000);
  assert.deepEqual([world.state.operations.size, leaders(world).get("h4") ?? 0], [1, 0]);
  world.execute = execute;
  assert.ok(world.runUntil(() => world.state.operations.size === 0 && (leaders(world).get("h4") ?? 0) > 0, 300_000));
});

test("a new leader stays until the former leader has reported whether a program chose it", () => {
  const world = ready();
  world.run(60_000);
  world.host(1).linked = false;
  const before = leaders(world).get("h2") ?? 0;
  for (const shard of world.shards.values()) {
    if (shard.membership.voters.get(shard.leader) !== "h1") continue;
    shard.leader = [...shard.membership.voters].find(([, at]) => at === "h2")?.[0] ?? 0;
    shard.term += 1;
  }
  world.run(1_200);
  assert.equal(leaders(world).get("h2"), 2 * before);
  world.host(1).linked = true;
  assert.ok(world.runUntil(() => apart(leaders(world)) === 0, 3_000));
});

test("leaders stay while overloaded hosts write their logs too slowly for an election", () => {
  const overload = { rejectedPerSecond: 100, busyPercent: 5, shardIds: [] };
  const isSpreadWith = (load: object): boolean => {
    const world = ready();
    for (const host of world.hosts.values()) Object.assign(host.disk, load);
    world.run(60_000);
    leadAllFrom(world, "h2");
    const isSpread = world.runUntil(() => apart(leaders(world)) === 0, 10_000);
    if (!isSpread) assert.match(explained(world), /write their logs too slowly/);
    return isSpread;
  };
  const loads = [{ diskWriteMs: 600, overload }, { diskWriteMs: 600 }, { diskWriteMs: 20, overload }];
  assert.deepEqual(loads.map(isSpreadWith), [false, true, true]);
});

test("two keyspaces that have swapped their leaders are spread, although no host's total has changed", () => {
  const world = World.ready(3);
  for (const name of ["a", "b", "c"])
    world.commit({ kind: "createKeyspace", spec: specOf({ name }), shardIds: [0, 0, 0], atMs: world.nowMs });
  world.run(20_000);
  const keyspaces = [...world.state.keyspaces.values()].map(({ ranges }) =>
    ranges.map(({ shardId }) => world.shards.get(shardId) ?? assert.fail()),
  );
  for (const [at, shards] of keyspaces.entries()) {
    for (const shard of shards) {
      shard.leader = [...shard.membership.voters].find(([, hostId]) => hostId === `h${at + 1}`)?.[0] ?? 0;
      shard.term += 1;
    }
  }
  const before = world.transfers.length;
  world.run(5_000);
  for (const shards of keyspaces)
    assert.equal(new Set(shards.map(({ membership, leader }) => membership.voters.get(leader))).size, 3);
  assert.equal(world.transfers.length - before, 6);
});

test("a drain hands each leader straight to a host that its rule prefers", () => {
  const zoneOf = (host: number) => ({ zone: host === 3 ? "b" : "a" });
  const world = World.ready(
    3,
    many(12).map(() => ({ placement: ["leader=zone=a"] })),
    zoneOf,
  );
  assert.deepEqual([...leaders(world).values()], [6, 6, 0]);
  assert.match(
    explained(world),
    /leaders of all shards are uneven \(h\d leads 6, h3 leads 0\): .* breaks a placement rule/,
  );
  const before = world.transfers.length;
  world.commit({ kind: "setDraining", hostId: "h1", draining: true, atMs: world.nowMs });
  world.run(5_000);
  assert.deepEqual(
    world.transfers.slice(before).map(({ to }) => to),
    Array(6).fill("h2"),
  );
});

const OBSTACLES: Record<string, readonly [(world: World) => unknown, RegExp]> = {
  "a closed balance window": [(world) => Object.assign(world, { balanceUntilMs: 0 }), /uneven .* waits for its window/],
  "a paused scheduler": [
    (world) => world.commit({ kind: "setScheduler", paused: true, reason: "", atMs: 0 }),
    /paused/,
  ],
  "a hold": [
    (world) =>
      [...world.shards.keys()].map((shardId) =>
        world.commit({ kind: "holdShard", shardId, untilMs: 1e9, reason: "", atMs: 0 }),
      ),
    /uneven \(h2 leads 12, h\d leads 0\): shards are held/,
  ],
  "an operator's choice of leaders": [
    (world) =>
      Object.assign(world, {
        requestedLeaders: new Map([...world.shards].map(([shardId, { leader }]) => [shardId, leader])),
      }),
    /uneven .* an operator or a program has recently chosen leaders/,
  ],
};

for (const [name, [setUp, explanation]] of Object.entries(OBSTACLES)) {
  test(`${name} keeps the leaders from returning`, () => {
    const world = ready();
    assert.equal(restart(world, { meanwhile: () => setUp(world) }), 0);
    assert.match(explained(world), explanation);
  });
}

for (const rule of ["balance=off", "leader=site=near"]) {
  test(`the rule ${rule} keeps the leaders from returning`, () => {
    assert.equal(restart(ready({ placement: [rule] })), 0);
  });
}

test("a host that keeps giving its leaders away is tried less and less often, until it restarts", () => {
  const world = ready();
  restart(world);
  const offeredMs: number[] = [];
  world.runUntil(() => {
    for (const shard of world.shards.values()) {
      if (shard.membership.voters.get(shard.leader) !== "h1") continue;
      if (offeredMs.at(-1) !== world.nowMs) offeredMs.push(world.nowMs);
      shard.leader = [...shard.membership.voters].find(([, at]) => at === "h2")?.[0] ?? 0;
      shard.term += 1;
    }
    return false;
  }, 80_000);
  const pausesMs = offeredMs.slice(1).map((atMs, at) => atMs - (offeredMs[at] ?? 0));
  assert.ok(pausesMs.length <= 4 && (pausesMs.at(-1) ?? 0) >= 16_000, `${pausesMs}`);
  assert.match(explained(world), /host h1 gets no leaders for now: it has refused leaders, or lost them again/);
  assert.equal(restart(world), 4);
});
