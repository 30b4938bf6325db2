/** Tests typical failures that operators would try first, on virtual time, from the detection to the last action. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { HostRequest } from "../../shared/types/host-request.js";
import { CONFIG } from "../../test/sim/planner/planner-data-plane.js";
import { specOf, TIMING, World } from "../../test/sim/planner/planner-world.js";
import { deriveDetectorTiming } from "../detect/index.js";
import { StateEvents } from "../loop/state-events.js";
import { derivePlanConfig, explainShard, runPlanningPass } from "./index.js";
import { describeWaitReasons } from "./pass/wait-text.js";

const LONG_MS = 240_000;
const MINUTE_MS = 60_000;
const many = (count: number) => Array.from({ length: count }, () => ({}));

function explained(world: World): string {
  return [...world.state.shards.values()].flatMap((s) => explainShard(world.view(), 0, s.shardId)).join("\n");
}

function ready(hosts: number, shards: number, labels?: (i: number) => Record<string, string>): World {
  const world = World.ready(hosts, many(shards), labels);
  assert.ok(
    world.runUntil(() => world.whole, LONG_MS),
    explained(world),
  );
  world.run(2 * CONFIG.calmMs);
  return world;
}

function membersOf(world: World, shardId: number): string[] {
  return [...(world.shards.get(shardId)?.membership.voters.values() ?? [])];
}

function opened(world: World, from = 0): string[] {
  return world.commands.slice(from).flatMap((c) => (c.kind === "openOperation" ? [`${c.operation} ${c.shardId}`] : []));
}

/** Fails if there is still an action after a long time. */
function quiet(world: World): void {
  world.run(TIMING.zombieHoldMs + 20_000);
  for (let i = 0; i < 10; i++) assert.deepEqual(world.step().actions, []);
}

function requestsOf(world: World): HostRequest[] {
  return world.lastPlan?.actions.flatMap((a) => (a.kind === "request" ? [a.request] : [])) ?? [];
}

test("NATS is down for 10 minutes: zero repairs, then and afterwards", () => {
  const world = ready(5, 6);
  const before = [world.commands.length, world.requests.length];
  world.linkMasters(false);
  world.run(10 * MINUTE_MS);
  assert.equal(world.view().detector.mode, "observer");
  world.linkMasters(true);
  world.run(MINUTE_MS);
  assert.deepEqual([world.commands.length, world.requests.length], before);
  assert.equal(world.view().detector.mode, "normal");
});

test("half of the hosts vanish: observe only, with an alarm; they return: everything is as before", () => {
  const world = ready(6, 6);
  const news = new StateEvents();
  const reported = (): string[] =>
    news.of(world.view(), runPlanningPass(world.view(), world.view().detector.effectiveMs, 1)).flatMap((c) => {
      return c.kind === "appendEvent" ? [`${c.severity} ${c.event}`] : [];
    });
  assert.deepEqual(reported(), []);
  const from = world.commands.length;
  for (const i of [1, 2, 3]) world.kill(i);
  const seen = new Set<string>();
  for (let i = 0; i < 60; i++) {
    world.step();
    for (const line of reported()) seen.add(line);
  }
  assert.ok(seen.has("alert mode.observer"), [...seen].join("; "));
  assert.ok(seen.has("warning host.disconnected"));
  world.run(10 * MINUTE_MS);
  assert.deepEqual(opened(world, from), []);
  for (const i of [1, 2, 3]) world.start(i);
  assert.ok(world.runUntil(() => world.whole && world.view().detector.mode === "normal", LONG_MS));
  assert.ok(reported().includes("info mode.normal"));
  assert.deepEqual(opened(world, from), []);
  quiet(world);
});

for (const [hosts, lost] of [
  [4, 1],
  [5, 2],
] as const) {
  test(`${lost} of ${hosts} hosts lost: what has a quorum is repaired, the others are listed as quorum-lost`, () => {
    const world = ready(hosts, 12);
    const gone = new Set(Array.from({ length: lost }, (_, i) => `h${i + 1}`));
    const left = (shardId: number) => membersOf(world, shardId).filter((h) => !gone.has(h)).length;
    const doomed = [...world.shards.keys()].filter((shardId) => left(shardId) < 2);
    for (let i = 1; i <= lost; i++) world.kill(i);
    const saved = [...world.shards.keys()].filter((shardId) => !doomed.includes(shardId));
    assert.ok(saved.length > 0 && (lost === 1) === (doomed.length === 0));
    const repaired = (): boolean =>
      saved.every((id) => world.isWhole(id) && !membersOf(world, id).some((h) => gone.has(h)));
    assert.ok(world.runUntil(repaired, LONG_MS), explained(world));
    const listed = world.lastPlan?.shards.filter((s) => s.health === "quorumLost").map((s) => s.shardId);
    assert.deepEqual(listed, doomed);
    for (const shardId of doomed) assert.equal(world.shards.get(shardId)?.membership.removed.size, 0);
    assert.deepEqual(world.violations, []);
    quiet(world);
  });
}

test("1 of 3 hosts lost: there is no replacement, which is reported, and nothing moves", () => {
  const world = ready(3, 4);
  const from = world.commands.length;
  world.kill(2);
  world.run(5 * MINUTE_MS);
  assert.deepEqual(opened(world, from), []);
  for (const { health, waits } of world.lastPlan?.shards ?? []) {
    assert.equal(health, "unplaceable");
    assert.match(describeWaitReasons(waits), /no host may take a replica: 3 already hold a replica or its data/);
  }
  const { length } = world.commands;
  world.run(5 * MINUTE_MS);
  assert.equal(world.commands.length, length);
  world.start(2);
  assert.ok(world.runUntil(() => world.whole, LONG_MS));
  assert.deepEqual(opened(world, from), []);
});

const THIRDS = (i: number): Record<string, string> => ({ zone: `z${i % 3}` });

test("a whole zone is lost and returns: nothing moves during the hold, whose length is shown", () => {
  const world = ready(9, 8, THIRDS);
  const from = world.commands.length;
  for (const i of [3, 6, 9]) world.kill(i);
  world.run(TIMING.zoneHoldMs - 5_000);
  assert.match(
    describeWaitReasons(world.view().detector.reasons),
    /zone z0 is down: nothing there is replaced for \d+ s more/,
  );
  for (const i of [3, 6, 9]) world.start(i);
  assert.ok(world.runUntil(() => world.whole, LONG_MS));
  assert.deepEqual(opened(world, from), []);
  quiet(world);
});

test("a zone that stays away is replaced after the hold, a single host of it immediately", () => {
  const world = ready(12, 8, THIRDS);
  world.kill(3);
  assert.ok(
    world.runUntil(
      () => world.whole && ![...world.shards.keys()].some((s) => membersOf(world, s).includes("h3")),
      TIMING.zoneHoldMs,
    ),
  );
  const from = world.commands.length;
  for (const i of [6, 9, 12]) world.kill(i);
  world.run(TIMING.zoneHoldMs - 2_000);
  assert.deepEqual(opened(world, from), []);
  const away = (): boolean => [...world.shards.keys()].every((s) => world.isWhole(s));
  assert.ok(world.runUntil(away, LONG_MS), explained(world));
  assert.ok(opened(world, from).length > 0);
  assert.deepEqual(world.violations, []);
});

test("the leading master stalls for 30 s: its outdated plan is refused, and nothing is done twice", () => {
  const world = ready(4, 6);
  world.kill(1);
  assert.ok(world.runUntil(() => world.state.operations.size > 0, LONG_MS));
  const late: HostRequest[] = [];
  world.lose = (what) => what === "request";
  for (let i = 0; i < 8; i++) {
    world.step();
    late.push(...requestsOf(world));
  }
  world.lose = () => false;
  assert.ok(late.some((r) => r.action.kind === "addNonVoting" || r.action.kind === "join"));
  const old = world.master();
  world.failover(1);
  const whole = (): boolean => world.whole && ![...world.shards.keys()].some((s) => membersOf(world, s).includes("h1"));
  assert.ok(world.runUntil(whole, LONG_MS));
  const before = [...world.shards.values()].map((s) => s.membership);
  let refused = 0;
  for (const request of late) {
    const host = world.hosts.get(request.fence.hostId);
    if (host?.up === true && !world.execute(host, request).ok) refused += 1;
  }
  assert.equal(refused, late.filter((r) => world.hosts.get(r.fence.hostId)?.up === true).length);
  assert.deepEqual(
    [...world.shards.values()].map((s) => s.membership),
    before,
  );
  old.detector.onStall(30_000, world.nowMs);
  assert.equal(old.detector.view().mayPlan, false, "it does not lead any more");
  assert.deepEqual(world.violations, []);
  quiet(world);
});

test("leadership moves every 2 minutes: a dead host is still repaired within Down and a minute (default times)", () => {
  const config = derivePlanConfig(deriveDetectorTiming());
  const { downMs, warmUpCapMs } = config.timing;
  const world = World.ready(4, many(2), undefined, config);
  world.run(warmUpCapMs);
  assert.ok(world.whole);
  const victim = membersOf(world, 1)[0] ?? "";
  world.kill(Number(victim.slice(1)));
  const diedMs = world.nowMs;
  const gone = (): boolean => world.whole && ![1, 2].some((s) => membersOf(world, s).includes(victim));
  for (let n = 1; !gone() && world.nowMs < diedMs + downMs + MINUTE_MS; n++) {
    world.runUntil(gone, Math.min(2 * MINUTE_MS, diedMs + downMs + MINUTE_MS - world.nowMs));
    if (!gone()) world.failover(n % 3);
  }
  assert.ok(gone(), explained(world));
  assert.ok(world.nowMs - diedMs >= downMs);
});

test("a CREATE arrives after its replica was replaced: the replica is no member, is stopped and cleaned up", () => {
  const world = ready(4, 0);
  const late: HostRequest[] = [];
  const { id } = world.createShard();
  const bootstrap = world.state.shards.get(id)?.bootstrap ?? [];
  const place = bootstrap[2];
  assert.ok(place !== undefined);
  const host = world.hosts.get(place.hostId);
  assert.ok(host !== undefined);
  host.linked = false;
  world.run(1_000);
  late.push(...requestsOf(world).filter((r) => r.fence.hostId === host.hostId));
  assert.ok(late.some((r) => r.action.kind === "create"));
  const replaced = (): boolean => world.isWhole(id) && !membersOf(world, id).includes(host.hostId);
  assert.ok(world.runUntil(replaced, LONG_MS), explained(world));
  for (const request of late) world.execute(host, request);
  assert.ok(host.replica(id, place.replicaId) !== undefined, "the host cannot know");
  host.linked = true;
  assert.ok(world.runUntil(() => host.replicas.size === 0, LONG_MS));
  assert.ok(world.requests.some((r) => r.action.kind === "removeData" && r.action.replicaId === place.replicaId));
  assert.deepEqual(world.state.shards.get(id)?.bootstrap, bootstrap, "the initial members are never edited");
  assert.deepEqual(world.violations, []);
  quiet(world);
});

test("a wiped host: its replicas are replaced under new ids, and the old ones never start again", () => {
  const world = ready(5, 6);
  const old = new Map([...world.host(2).replicas].map(([shardId, replicas]) => [shardId, [...replicas.keys()]]));
  assert.ok(old.size > 0);
  const from = world.requests.length;
  world.kill(2);
  world.start(2, true);
  assert.ok(world.runUntil(() => world.state.operations.size > 0, TIMING.suspectMs));
  assert.ok(world.runUntil(() => world.whole, LONG_MS));
  for (const [shardId, ids] of old) {
    for (const id of ids) {
      assert.ok(world.shards.get(shardId)?.membership.removed.has(id));
      const started = world.requests
        .slice(from)
        .filter((r) => r.shardId === shardId && r.action.replicaId === id && /join|restart|create/.test(r.action.kind));
      assert.deepEqual(started, []);
    }
  }
  assert.deepEqual(world.violations, []);
  quiet(world);
});

test("a host that is restarted gracefully for 10 minutes causes nothing but its restarts", () => {
  const world = ready(5, 8);
  const from = world.commands.length;
  for (let i = 0; i < 50; i++) {
    world.host(3).stopping = true;
    world.step();
    world.kill(3);
    world.run(4_000 + (i % 3) * 300);
    world.host(3).stopping = false;
    world.start(3);
    world.run(8_000);
  }
  assert.deepEqual(opened(world, from), []);
  assert.ok(world.runUntil(() => world.whole, LONG_MS));
  quiet(world);
  assert.deepEqual(opened(world, from), []);
});

test("one shard that cannot be placed does not delay the repair of 100 others", () => {
  const timeOf = (withOne: boolean): number => {
    const world = World.ready(5, many(100));
    assert.ok(world.runUntil(() => world.whole, LONG_MS));
    if (withOne) {
      world.commit({ kind: "updateSpec", shardId: 1, spec: specOf({ placement: ["member=3;gpu"] }), atMs: 0 });
      world.commit({ kind: "updateSpec", shardId: 2, spec: specOf({ voters: 6 }), atMs: 0 });
    }
    world.run(2 * CONFIG.calmMs);
    world.kill(4);
    const diedMs = world.nowMs;
    const rest = [...world.shards.keys()].filter((id) => id > 2);
    const done = (): boolean => rest.every((id) => world.isWhole(id) && !membersOf(world, id).includes("h4"));
    assert.ok(world.runUntil(done, LONG_MS), explained(world).slice(0, 2_000));
    assert.deepEqual(world.violations, []);
    return world.nowMs - diedMs;
  };
  const [alone, beside] = [timeOf(false), timeOf(true)];
  assert.ok(beside <= alone + 2_000, `${beside} ms, ${alone} ms without`);
});
