/** Tests what masters do about hosts and copies that never get better, and what they leave alone. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CONFIG, type WorldReplica } from "../../test/sim/planner/planner-data-plane.js";
import { STEP_MS, specOf, TIMING, World } from "../../test/sim/planner/planner-world.js";
import { stepTargetOf } from "../db/index.js";
import { summarizeHostFaults } from "../views/host-notes.js";

const D = TIMING.downMs;

function ready(hosts: number, shards: number): World {
  const world = World.ready(
    hosts,
    Array.from({ length: shards }, () => ({})),
  );
  assert.ok(world.runUntil(() => world.whole, 10 * D));
  world.balanceUntilMs = 0;
  return world;
}

const numberOf = (hostId: string): number => Number(hostId.slice(1));
const votersOf = (world: World, shardId = 1): number[] =>
  [...(world.shards.get(shardId)?.membership.voters.values() ?? [])].map(numberOf);
const holds = (world: World, host: number): boolean =>
  [...world.shards.keys()].some((id) => votersOf(world, id).includes(host));
const opened = (world: World) => world.commands.flatMap((c) => (c.kind === "openOperation" ? c : []));
const seen = (world: World, host: number) => world.view().detector.hosts.get(`h${host}`) ?? assert.fail();
const waitKinds = (world: World): string[] =>
  world.lastPlan?.notDone.flatMap(({ waits }) => waits.map((w) => w.kind)) ?? [];

type Fault = (world: World, host: number, isOn: boolean) => void;
const crash: Fault = (world, host, isOn) => (isOn ? world.kill(host) : world.start(host));
const freeze: Fault = (world, host, isOn) => {
  if (isOn) world.kill(host);
  else world.host(host).up = true;
};
const unlink: Fault = (world, host, isOn) => {
  world.host(host).linked = !isOn;
};
const stop: Fault = (world, host, isOn) => {
  world.host(host).stopping = isOn;
  if (isOn) world.step();
  crash(world, host, isOn);
};

/** Returns a function to call before each step. The fault is on for the first `illMs` of each period. */
function loop(world: World, host: number, fault: Fault, { illMs = 1_000, wellMs = 1_000, delayMs = 0 }): () => void {
  const startMs = world.nowMs + delayMs;
  let isOn = false;
  return () => {
    const isDue = world.nowMs >= startMs && (world.nowMs - startMs) % (illMs + wellMs) < illMs;
    if (isDue !== isOn) fault(world, host, isDue);
    isOn = isDue;
  };
}

/** Returns the time until `isDone`; Infinity if that is more than `limitMs`. */
function runWith(
  world: World,
  faults: readonly (() => void)[],
  limitMs: number,
  isDone = (): boolean => false,
): number {
  const startMs = world.nowMs;
  while (!isDone() && world.nowMs - startMs < limitMs) {
    for (const fault of faults) fault();
    world.step();
  }
  assert.deepEqual(world.violations, []);
  return isDone() ? world.nowMs - startMs : Number.POSITIVE_INFINITY;
}

/** The replica that the open operation of shard 1 adds, once its host has it. */
function newMember(world: World): { readonly host: number; readonly replica: WorldReplica } | undefined {
  const operation = world.state.operations.get(world.state.shards.get(1)?.operationId ?? 0);
  const place = operation && stepTargetOf(operation, "join");
  const replica = place && world.hosts.get(place.hostId)?.replica(1, place.replicaId);
  return place && replica && { host: numberOf(place.hostId), replica };
}

/** Lets `send` decide the progress of each copy to the first host that a repair of shard 1 chooses. */
function firstTarget(world: World, send: (replica: WorldReplica, host: number) => void) {
  let first: number | undefined;
  const fault = (): void => {
    const found = newMember(world);
    first ??= found?.host;
    if (found !== undefined && found.host === first) send(found.replica, found.host);
  };
  return { fault, host: () => first ?? assert.fail("no repair has begun") };
}

for (const [name, fault, illMs, wellMs] of [
  ["crashes every second", crash, 250, 750],
  ["crashes and is away for nearly downAfter", crash, 4_000, 500],
  ["is frozen most of the time", freeze, 2_500, 500],
  ["is frozen for nearly downAfter at a time", freeze, 4_500, 500],
] as const) {
  test(`a host that ${name} has soon lost its replicas, but not before downAfter`, () => {
    const world = ready(5, 6);
    const faults = [loop(world, 1, fault, { illMs, wellMs })];
    runWith(world, faults, D - STEP_MS);
    assert.deepEqual(opened(world), []);
    // The second long freeze is the first evidence, and its replicas are replaced while it is frozen again.
    const limitMs = fault === crash ? D : 1.5 * D;
    assert.ok(runWith(world, faults, limitMs, () => !holds(world, 1)) <= limitMs);
    assert.match(
      summarizeHostFaults(world.view()).lines.join(),
      /^host h1: .*(crashed|was unreachable for its peers) \d+ times/,
    );
    assert.doesNotMatch(summarizeHostFaults(world.view()).lines.join(), /times in a row/, "this is its first failure");
    assert.ok(runWith(world, faults, 2 * D, () => world.whole) <= 2 * D);
  });
}

test("a failing host gives up its leaderships, and keeps its replicas while no other host is free", () => {
  const world = ready(3, 6);
  runWith(world, [loop(world, 1, crash, { illMs: 250, wellMs: 3_000 })], 3 * D);
  assert.equal(seen(world, 1).fails, true);
  assert.deepEqual(opened(world), []);
  const shard = world.shards.get(1) ?? assert.fail();
  shard.leader = [...shard.membership.voters].find(([, hostId]) => hostId === "h1")?.[0] ?? 0;
  world.run(1_000);
  assert.equal(world.transfers.at(-1)?.from, "h1");
  assert.ok(
    world.runUntil(() => world.lastPlan?.unhealthyShards === 0, TIMING.steadyMs + D),
    "it is not held for long",
  );
});

test("a non-voting member takes the place of a voter on a failing host", () => {
  const world = World.ready(4, [{ nonVotings: 1 }]);
  assert.ok(world.runUntil(() => world.whole, 10 * D));
  const [first = 0] = votersOf(world);
  const faults = [loop(world, first, freeze, { illMs: 2_500, wellMs: 1_000 })];
  assert.ok(runWith(world, faults, 4 * D, () => !holds(world, first)) <= 4 * D);
  assert.equal(votersOf(world).length, 3);
});

test("a damaged follower that cannot apply stays while its leader is damaged too, and has no intact snapshot to send", () => {
  const world = ready(4, 1);
  const shard = world.shards.get(1) ?? assert.fail();
  const replicas = [...shard.membership.voters].map(([id, hostId]) => {
    const replica = world.hosts.get(hostId)?.replica(1, id) ?? assert.fail();
    const servesOn = id === shard.leader;
    replica.trouble = { kind: "damaged", index: 1, lastIndex: 1, canRestart: false, damage: "a record", servesOn };
    return replica;
  });
  world.run(2 * D);
  assert.deepEqual(opened(world), []);
  for (const replica of replicas) if (replica.trouble?.servesOn) delete replica.trouble;
  assert.ok(world.runUntil(() => opened(world).length > 0, D));
});

test("a host that never stays up loses the data of its former replicas", () => {
  const world = ready(5, 3);
  const faults = [loop(world, 1, crash, { illMs: 2_500, wellMs: 1_000 })];
  assert.ok(runWith(world, faults, 3 * D, () => !holds(world, 1)) <= 3 * D);
  const tookMs = runWith(world, faults, 3 * D, () => world.host(1).replicas.size === 0);
  assert.ok(tookMs >= TIMING.zombieHoldMs && tookMs <= 3 * D, `${tookMs} ms`);
});

test("a host that has stopped failing is the last resort of a repair", () => {
  const world = ready(4, 1);
  const [first = 0, second = 0] = votersOf(world);
  runWith(world, [loop(world, first, crash, { illMs: 250 })], 4 * D, () => !holds(world, first));
  if (!world.host(first).up) world.start(first);
  world.kill(second);
  assert.ok(world.runUntil(() => holds(world, first), 3 * D));
  assert.equal(seen(world, first).state, "Failing");
});

test("nothing moves for graceful restarts, one crash, a bus that flaps, or crashes during a maintenance", () => {
  const cases: Record<string, (world: World) => void> = {
    restarts: (world) => runWith(world, [loop(world, 1, stop, { illMs: 2_000, wellMs: 1_000 })], 10 * 3_000),
    crash: (world) => runWith(world, [loop(world, 1, crash, { illMs: D - 500, wellMs: 100 * D })], D),
    bus: (world) => runWith(world, [loop(world, 1, unlink, { illMs: 4_000, wellMs: 500 })], 10 * 4_500),
    maintenance: (world) => {
      world.commit({ kind: "setMaintenance", hostId: "h1", untilMs: world.nowMs + 4 * D + 500, reason: "", atMs: 0 });
      runWith(world, [loop(world, 1, crash, {})], 4 * D);
    },
  };
  for (const [name, run] of Object.entries(cases)) {
    const world = ready(5, 6);
    run(world);
    if (!world.host(1).up) world.start(1);
    world.run(3 * D);
    assert.deepEqual([name, opened(world), seen(world, 1).state], [name, [], "Up"]);
  }
});

for (const [illMs, wellMs] of [
  [500, 1_500],
  [1_500, 6_000],
] as const) {
  test(`nothing moves while every host crashes each ${illMs + wellMs} ms; a host that alone keeps crashing is replaced`, () => {
    const world = ready(5, 6);
    const faults = [1, 2, 3, 4, 5].map((host) =>
      loop(world, host, crash, { illMs, wellMs, delayMs: host * (wellMs / 6) }),
    );
    runWith(world, faults, 10 * D);
    assert.deepEqual(opened(world), []);
    assert.ok(waitKinds(world).includes("failingAlike"));
    for (const host of [2, 3, 4, 5]) if (!world.host(host).up) world.start(host);
    assert.ok(runWith(world, faults.slice(0, 1), 7 * D, () => !holds(world, 1)) <= 7 * D);
    assert.deepEqual(
      new Set(opened(world).map(({ steps }) => steps.find((s) => s.kind === "remove")?.targets[0]?.hostId)),
      new Set(["h1"]),
    );
  });
}

test("crashes that follow a replica to its new host spread no further", () => {
  const world = ready(8, 1);
  const [first = 0] = votersOf(world);
  const before = votersOf(world);
  const hit = new Set([first]);
  const faults = [loop(world, first, crash, { illMs: 250 })];
  faults.push(() => {
    const host = newMember(world)?.host;
    if (host === undefined || hit.has(host)) return;
    hit.add(host);
    faults.push(loop(world, host, crash, { illMs: 250 }));
  });
  runWith(world, faults, 15 * D);
  assert.equal(hit.size, 2);
  assert.ok(waitKinds(world).includes("crashesFollow"));
  assert.equal(votersOf(world).filter((host) => before.includes(host)).length >= 2, true);
});

function crashThrice(world: World, hosts: readonly number[]): void {
  const faults = hosts.map((host) => loop(world, host, crash, { illMs: 250 }));
  runWith(world, faults, 3 * 1_250);
}

test("a shard is not blamed for crashes that ended before it was created", () => {
  const world = ready(3, 1);
  crashThrice(world, [1, 2, 3]);
  assert.ok(world.runUntil(() => [1, 2, 3].every((host) => seen(world, host).state === "Up"), D));
  world.createShard({ voters: 2 });
  world.commit({ kind: "updateSpec", shardId: 1, spec: specOf({ voters: 4 }), atMs: 0 });
  world.commit({ kind: "updateSpec", shardId: 2, spec: specOf({ voters: 3 }), atMs: 0 });
  assert.ok(world.runUntil(() => votersOf(world, 2).length === 3, 3 * D));
  assert.ok(waitKinds(world).includes("crashesFollow"), "the older shard is still blamed");
});

test("a removed host does not count among the hosts that keep failing together", () => {
  const world = ready(4, 1);
  crashThrice(world, [1, 2, 3]);
  assert.deepEqual(world.view().detector.failingAlike, ["h1", "h2", "h3"]);
  world.kill(3);
  world.commit({ kind: "removeHost", hostId: "h3", reason: "", atMs: world.nowMs });
  world.step();
  assert.deepEqual(world.view().detector.failingAlike, ["h1", "h2"]);
});

test("a large outage ends when it has been small for downAfter, although a host stays dead", () => {
  const world = ready(4, 8);
  world.kill(3);
  world.kill(4);
  assert.ok(world.runUntil(() => world.view().detector.mode === "observer", D));
  world.run(2 * D);
  world.start(3);
  world.run(D - STEP_MS);
  assert.equal(world.view().detector.mode, "observer");
  assert.ok(world.runUntil(() => world.whole, 3 * D));
});

const BAD_COPIES: Record<string, (world: World) => Parameters<typeof firstTarget>[1]> = {
  "begins again and again": () => (replica) => {
    replica.copiedBytes = ((replica.copiedBytes ?? 0) + 1e8) % 1e9;
  },
  crawls: () => (replica) => {
    replica.bytesPerSecond = 4_000;
    replica.copiedBytes = (replica.copiedBytes ?? 0) + 1_000;
  },
};

for (const [name, make] of Object.entries(BAD_COPIES)) {
  test(`a transfer that ${name} moves to a free host, and its target is named and avoided`, () => {
    const world = ready(5, 1);
    world.kill(votersOf(world)[0] ?? 0);
    const target = firstTarget(world, make(world));
    assert.ok(runWith(world, [target.fault], 6 * D, () => world.whole) <= 6 * D);
    assert.equal(holds(world, target.host()), false);
    assert.match(
      summarizeHostFaults(world.view()).lines.join(),
      new RegExp(`host h${target.host()} is avoided, because a copy`),
    );
    world.run(4 * D);
    assert.equal(summarizeHostFaults(world.view()).badTargets, 0);
  });

  test(`the only possible transfer is not given up although it ${name}`, () => {
    const world = ready(4, 1);
    world.kill(votersOf(world)[0] ?? 0);
    runWith(world, [firstTarget(world, make(world)).fault], 10 * D);
    assert.equal(opened(world).length, 1);
  });
}

test("a long transfer keeps its target while it is fast, through new leaders, and while it loads", () => {
  const world = ready(5, 1);
  const shard = world.shards.get(1) ?? assert.fail();
  Object.assign(shard, { writesPerSecond: 0, sizeBytes: 9e9 });
  world.kill(votersOf(world)[0] ?? 0);
  const sending = firstTarget(world, (replica) => {
    replica.copiedBytes = (replica.copiedBytes ?? 0) + 1e6;
  });
  for (let leaders = 0; leaders < 2; leaders++) {
    runWith(world, [sending.fault], (4 - leaders) * D);
    shard.term += 1;
    (newMember(world) ?? assert.fail()).replica.copiedBytes = 0;
  }
  const { replica } = newMember(world) ?? assert.fail();
  delete replica.copiedBytes;
  replica.restoring = true;
  world.run(5 * D);
  replica.restoring = false;
  assert.ok(world.runUntil(() => world.whole, D));
  assert.equal(opened(world).length, 1);
});

test("a voter that stays behind is replaced, but not one that follows heavy writes at a distance", () => {
  for (const isStuck of [false, true]) {
    const world = ready(4, 1);
    const shard = world.shards.get(1) ?? assert.fail();
    const [id, hostId] = [...shard.membership.voters].find(([voter]) => voter !== shard.leader) ?? assert.fail();
    const lagging = world.hosts.get(hostId)?.replica(1, id) ?? assert.fail();
    const write = (): void => {
      shard.commit += 2 * CONFIG.catchUpEntries;
      for (const host of world.hosts.values())
        for (const replica of world.replicasOn(host)) replica.match = shard.commit;
      lagging.match = isStuck ? 1 : shard.commit - 2 * CONFIG.catchUpEntries;
      if (isStuck) lagging.behindMs = (lagging.behindMs ?? 0) + STEP_MS;
    };
    runWith(world, [write], 4 * D);
    assert.equal(holds(world, numberOf(hostId)), !isStuck);
  }
});

test("a voter that runs on a healthy host, but is not heard by its leader, stays until its replacement votes", (t) => {
  const world = ready(4, 1);
  const shard = world.shards.get(1) ?? assert.fail();
  const [id, hostId] = [...shard.membership.voters].find(([voter]) => voter !== shard.leader) ?? assert.fail();
  const heardMs = world.nowMs;
  t.mock.method(shard.heardMs, "get", (replicaId: number) => (replicaId === id ? heardMs : world.nowMs));
  const { leader } = shard;
  const check = (): void => {
    assert.ok(votersOf(world).length >= 3, `${votersOf(world)}`);
    if (newMember(world) !== undefined) assert.notEqual(shard.leader, leader, "another leader sends the copy");
  };
  runWith(world, [check], 5 * D);
  assert.equal(holds(world, numberOf(hostId)), false);
});

test("a new replica that lacks a few large entries for long is not promoted, and moves to a free host", () => {
  const world = ready(5, 1);
  const shard = world.shards.get(1) ?? assert.fail();
  world.kill(votersOf(world)[0] ?? 0);
  const target = firstTarget(world, (replica) => {
    Object.assign(replica, { copiedBytes: 0, match: shard.commit - 1, behindMs: (replica.behindMs ?? 0) + STEP_MS });
  });
  assert.ok(runWith(world, [target.fault], 6 * D, () => world.whole) <= 6 * D);
  assert.equal(holds(world, target.host()), false);
});

test("a host that answers without NATS loses a member that its leader misses, but not while it is only starting", () => {
  const world = ready(5, 1);
  const { membership, leader } = world.shards.get(1) ?? assert.fail();
  const [, hostId = ""] = [...membership.voters].find(([replicaId]) => replicaId !== leader) ?? [];
  const host = numberOf(hostId);
  world.host(host).linked = false;
  for (const replica of world.replicasOn(world.host(host))) replica.running = false;
  world.run(2 * D);
  const { dataSetId } = world.host(host);
  const answer = () => world.master().detector.onApiProbe(hostId, { kind: "answered", dataSetId, replicas: new Map() });
  const isLeaving = (): boolean => opened(world).some(({ reason }) => reason.includes("does not catch up"));
  runWith(world, [answer], D / 2);
  assert.equal(isLeaving(), false);
  assert.ok(runWith(world, [answer], D, isLeaving) <= D);
});

const standing = (replica: WorldReplica): void => void Object.assign(replica, { copiedBytes: 100, match: 0 });

test("the host of a wiped voter gets the new replica when the only spare makes no progress", () => {
  const world = ready(4, 1);
  const [wiped = 0] = votersOf(world);
  world.kill(wiped);
  world.start(wiped, true);
  const target = firstTarget(world, standing);
  runWith(world, [target.fault], D);
  assert.ok(runWith(world, [target.fault], 6 * D, () => world.whole) <= 6 * D);
  assert.deepEqual([holds(world, wiped), holds(world, target.host())], [true, false]);
});

test("when the transfers to two hosts have failed, another leader sends the next one", () => {
  const world = ready(7, 1);
  const shard = world.shards.get(1) ?? assert.fail();
  const sender = shard.leader;
  const [, lost = ""] = [...shard.membership.voters].find(([replicaId]) => replicaId !== sender) ?? [];
  world.kill(numberOf(lost));
  const thinLeader = (): void => {
    const found = newMember(world);
    if (found !== undefined && shard.leader === sender) standing(found.replica);
  };
  assert.ok(runWith(world, [thinLeader], 12 * D, () => world.whole && !holds(world, numberOf(lost))) <= 12 * D);
  assert.equal(world.state.history.filter(({ state }) => state === "failed").length, 2);
});

test("a replica that only its leader's report shows as stalled is replaced at the first attempt", () => {
  const world = ready(4, 1);
  const { membership, leader } = world.shards.get(1) ?? assert.fail();
  const [replicaId = 0, hostId = ""] = [...membership.voters].find(([id]) => id !== leader) ?? [];
  const replica = world.hosts.get(hostId)?.replica(1, replicaId) ?? assert.fail();
  replica.trouble = { kind: "stuck", index: 1, lastIndex: 1, canRestart: false };
  assert.ok(runWith(world, [], 3 * D, () => !holds(world, numberOf(hostId))) <= 3 * D);
  assert.deepEqual(
    opened(world).map(({ operation }) => operation),
    ["replace"],
  );
});

for (const symptom of ["applies slowly", "falls behind"] as const) {
  test(`a follower that ${symptom} under overload is replaced only if that continues afterwards`, () => {
    const world = ready(4, 1);
    const shard = world.shards.get(1) ?? assert.fail();
    const [id, hostId] = [...shard.membership.voters].find(([voter]) => voter !== shard.leader) ?? assert.fail();
    const replica = world.hosts.get(hostId)?.replica(1, id) ?? assert.fail();
    const { disk: load } = world.host(numberOf(shard.membership.voters.get(shard.leader) ?? ""));
    Object.assign(load, { overload: { rejectedPerSecond: 100, busyPercent: 90, shardIds: [1] } });
    const write = (): void => {
      shard.commit += 2 * CONFIG.catchUpEntries;
      for (const host of world.hosts.values()) for (const other of world.replicasOn(host)) other.match = shard.commit;
      if (symptom === "applies slowly") replica.trouble = { kind: "slow", index: 1, lastIndex: 1, canRestart: false };
      else Object.assign(replica, { match: shard.commit >> 1, behindMs: (replica.behindMs ?? 0) + STEP_MS });
    };
    runWith(world, [write], 4 * D);
    assert.deepEqual(opened(world), []);
    Object.assign(load, { overload: undefined });
    assert.ok(runWith(world, [write], 3 * D, () => opened(world).length > 0) <= 3 * D);
  });
}

test("a shard whose new hosts die before they have caught up gets no third one", () => {
  const world = ready(8, 1);
  world.kill(votersOf(world)[0] ?? 0);
  const killTarget = (): void => {
    const host = newMember(world)?.host;
    if (host !== undefined && world.host(host).up) world.kill(host);
  };
  runWith(world, [killTarget], 10 * D);
  assert.equal([...world.hosts.values()].filter(({ up }) => !up).length, 3);
  assert.ok(waitKinds(world).includes("crashesFollow"));
});
