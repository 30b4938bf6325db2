/** The capacity rule, with disks and with heaps: what is copied, what is relieved, and what `status` says. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runAllSteps } from "../../../shared/scheduling/sliced.js";
import { join, many, moves } from "../../../test/sim/planner/balance-kit.js";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { STEP_MS, specOf, TIMING, World } from "../../../test/sim/planner/planner-world.js";
import type { ShardSpec } from "../../db/index.js";
import { collectShardWarnings } from "../../views/shard-views.js";
import { buildCapacityStatus, forecastDrain, prepareReplicaMove } from "../index.js";
import { CapacityTracker } from "./capacity-tracker.js";
import { DISK_RESOURCE, type HostResourceName } from "./resources.js";

const MB = 1_000_000;
const LIMIT = 10_000 * MB;

/** Each replica takes 5 % of one resource. Balancing never begins, so every move is a relief. */
class Sized {
  readonly world: World;
  /** The share that others use, by host. */
  readonly others = new Map<string, number>();
  readonly #name: HostResourceName;

  constructor(
    name: HostResourceName,
    hosts: number,
    specs: readonly Partial<ShardSpec>[],
    zoneOf?: (i: number) => string,
  ) {
    this.#name = name;
    this.world = World.ready(hosts, specs, zoneOf && ((i) => ({ zone: zoneOf(i) })), { ...CONFIG, calmMs: 1e9 });
    for (const shard of this.world.shards.values()) {
      Object.assign(shard, { writesPerSecond: 0, sizeBytes: LIMIT / 20 }, name === "heap" && { heapBytes: LIMIT / 20 });
    }
  }

  shareOf(hostId: string): number {
    return (this.others.get(hostId) ?? 0) + (this.world.hosts.get(hostId)?.replicas.size ?? 0) / 20;
  }

  fill(share: number, ...hostIds: string[]): void {
    for (const hostId of hostIds) this.others.set(hostId, share - this.shareOf(hostId));
    this.run(STEP_MS);
  }

  run(forMs: number, isDone = (): boolean => false): boolean {
    return this.world.runUntil(() => {
      for (const [hostId, { disk, replicas }] of this.world.hosts) {
        const share = this.shareOf(hostId);
        const heap = { heapLimitBytes: LIMIT, heapLiveBytes: share * LIMIT, heapFull: share >= 0.85 };
        if (this.#name === "heap") Object.assign(disk, heap, { heapDataBytes: (0.2 + replicas.size / 20) * LIMIT });
        else Object.assign(disk, { diskSizeBytes: LIMIT, diskFreeBytes: (1 - share) * LIMIT, diskFull: share > 0.99 });
      }
      return isDone();
    }, forMs);
  }

  get leading() {
    return { view: this.world.view(), plan: this.world.lastPlan ?? assert.fail() };
  }

  get notes(): string {
    return runAllSteps(buildCapacityStatus(this.leading.view, this.leading.plan))[this.#name].lines.join("\n");
  }
}

const MARKS = { disk: { tight: 0.88, relief: 0.9, full: 0.995 }, heap: { tight: 0.748, relief: 0.75, full: 0.87 } };

for (const name of ["disk", "heap"] as const) {
  const { tight, relief, full } = MARKS[name];

  test(`${name}: a repair that does not fit is predicted, waits and says so, and ends when a host joins`, () => {
    const s = new Sized(name, 4, many(4));
    s.fill(tight, "h1", "h2", "h3", "h4");
    assert.match(
      s.notes,
      new RegExp(`if the machine of host h\\d is lost, the others have no free space .n their ${name}s`),
    );
    s.world.kill(1);
    s.run(3 * TIMING.downMs);
    assert.match(
      s.notes,
      new RegExp(`no host has free space .n its ${name} for the replicas that 3 shards lack: add a host`),
    );
    assert.deepEqual([s.world.state.operations.size, s.world.state.history.at(-1)?.kind], [0, "create"]);
    join(s.world, 5);
    assert.ok(s.run(30_000, () => s.world.whole));
  });

  test(`${name}: a full host is relieved immediately, by no more moves than it needs`, () => {
    const s = new Sized(name, 5, many(10));
    const { hostId, replicas } =
      s.world.hosts.get(s.leading.view.reports.leaderOf(1, () => true)?.hostId ?? "") ?? assert.fail();
    const before = replicas.size;
    s.fill(full, hostId);
    s.run(3 * TIMING.zombieHoldMs);
    assert.ok(s.shareOf(hostId) <= relief && s.shareOf(hostId) > relief - 0.06, `${s.shareOf(hostId)}`);
    assert.equal(moves(s.world), before - replicas.size);
    assert.equal(collectShardWarnings(s.leading).shardsRefusingWrites, 0);
  });
}

test("the free space of a reserved host counts only for its own shards", () => {
  const s = new Sized("disk", 4, many(4));
  s.world.raiseFeatureLevel();
  join(s.world, 5, { pool: "big" });
  s.world.host(5).reserved = "pool=big";
  s.fill(MARKS.disk.tight, "h1", "h2", "h3", "h4");
  s.run(TIMING.warmUpMs);
  assert.match(s.notes, /if the machine of host h\d is lost, the others have no free space/);
  s.world.start(5);
  s.world.host(5).reserved = undefined;
  s.run(TIMING.warmUpMs);
  assert.doesNotMatch(s.notes, /is lost/);
});

test("the sizes of shards still count in forecasts while the shards have no leader", () => {
  const leaderless = (share: number): Sized => {
    const s = new Sized("disk", 4, many(4));
    s.fill(share, "h1", "h2", "h3", "h4");
    const { reports } = s.world.master();
    for (const shard of s.world.shards.values()) shard.leader = 0;
    for (const host of s.world.hosts.values()) reports.onReport(s.world.reportOf(host));
    assert.ok(!reports.leaderOf(1, () => true));
    return s;
  };
  assert.match(leaderless(0.88).notes, /if the machine of host h\d is lost, the others have no free space/);
  const { world } = leaderless(0.5);
  const { arrivals } = runAllSteps(forecastDrain(world.view(), world.nowMs, ["h1"]));
  const bytes = [...arrivals.values()].map(({ bytes }) => bytes);
  assert.deepEqual(bytes, [500 * MB, 500 * MB, 500 * MB]);
});

test("transfers in progress count, so that a host is not filled by several at once", () => {
  const s = new Sized("disk", 3, many(4));
  join(s.world, 4);
  s.fill(0.82, "h4");
  s.world.kill(1);
  s.run(4 * TIMING.downMs);
  assert.equal(s.world.host(4).replicas.size, 1);
});

test("a transfer in progress still counts while its shard elects a leader", () => {
  const s = new Sized("disk", 4, many(1));
  s.run(STEP_MS);
  const shard = s.world.shards.get(1) ?? assert.fail();
  const comingBytes = (): number => {
    const capacity = new CapacityTracker(s.leading.view.reports);
    capacity.countSnapshotTransfer("h4", 1);
    return capacity.comingBytes("h4", DISK_RESOURCE);
  };
  assert.equal(comingBytes(), LIMIT / 10);
  // With one voter left, the leader steps down.
  for (const [replicaId, hostId] of shard.membership.voters) {
    if (replicaId !== shard.leader) s.world.kill(Number(hostId.slice(1)));
  }
  assert.ok(s.run(TIMING.downMs, () => s.leading.view.reports.leaderOf(1, () => true) === undefined));
  assert.equal(comingBytes(), LIMIT / 10);
});

test("a repair uses the last twentieth of a large disk, and a small disk of the log does not stop it", () => {
  const disks = [
    { diskSizeBytes: 1e12, diskFreeBytes: 3e10 },
    { diskSizeBytes: 9e8, diskFreeBytes: 8e8, dataSizeBytes: 1e12, dataFreeBytes: 9e11 },
  ];
  for (const disk of disks) {
    const { world } = new Sized("disk", 3, many(1));
    join(world, 4);
    Object.assign(world.host(4).disk, disk);
    world.kill(1);
    assert.ok(world.runUntil(() => world.host(4).replicas.size === 1, 3 * TIMING.downMs));
  }
});

test("a disk that is above the mark for a moment, or for the peak of a transfer, is not relieved", () => {
  const s = new Sized("disk", 5, many(3));
  s.fill(0.93, "h1");
  s.others.clear();
  s.run(2_000);
  const [shardId, shard] = [...s.world.shards].find(([id]) => !s.world.host(1).replicas.has(id)) ?? assert.fail();
  const [from = ""] = shard.membership.voters.values();
  s.world.commit(prepareReplicaMove(s.leading.view, { shardId, from, to: "h1", why: "" }).command ?? assert.fail());
  s.run(3_000, () => s.world.host(1).replicas.has(shardId));
  Object.assign([...(s.world.host(1).replicas.get(shardId)?.values() ?? [])][0] ?? assert.fail(), {
    copiedBytes: 1,
    match: 0,
  });
  s.fill(0.93, "h1");
  s.run(3 * TIMING.suspectMs);
  assert.deepEqual([moves(s.world), s.world.state.operations.size], [0, 1]);
});

test("a move whose transfer was given up does not exclude its shard from relief permanently", () => {
  const s = new Sized("disk", 3, many(1));
  join(s.world, 4);
  s.fill(0.95, "h1");
  const added = () => [...s.world.replicasOn(s.world.host(4))][0];
  assert.ok(s.run(10_000, () => added() !== undefined));
  Object.assign(added() ?? {}, { running: false, fault: "a copy of shard 1 does not fit" });
  assert.ok(s.run(2_000, () => s.world.state.shards.get(1)?.failure !== undefined));
  assert.ok(s.run(4 * CONFIG.coolMs, () => s.world.host(1).replicas.size === 0));
});

test("relief does not wait for a dead host whose replica has no place", () => {
  const s = new Sized("heap", 5, [{ voters: 5 }, ...many(5)]);
  s.world.kill(5);
  s.run(3 * TIMING.downMs);
  assert.deepEqual(
    s.leading.plan.shards.map(({ health }) => health),
    ["unplaceable"],
  );
  s.fill(0.78, "h1");
  assert.ok(s.run(2 * TIMING.zombieHoldMs, () => s.shareOf("h1") < 0.75));
});

test("relief keeps the spread and obeys operators, and status names what is in the way", () => {
  const cases: readonly (readonly [RegExp, Partial<ShardSpec>, (world: World) => unknown])[] = [
    [/no other host can take them/, {}, () => {}],
    [/its rule is balance=off/, { placement: ["balance=off"] }, () => {}],
    [/balanceWindow/, {}, (world) => Object.assign(world, { balanceUntilMs: 0 })],
    [/paused: night/, {}, (world) => world.commit({ kind: "setScheduler", paused: true, reason: "night", atMs: 1 })],
  ];
  for (const [reason, spec, arrange] of cases) {
    const s = new Sized("disk", 4, [spec], (i) => `z${Math.min(i, 3)}`);
    arrange(s.world);
    s.fill(0.95, "h1");
    s.run(2_000);
    assert.match(s.notes, new RegExp(`host h1: disk nearly full: \\d % free; its replicas stay: .*${reason.source}`));
    assert.equal(moves(s.world) + s.world.state.operations.size, 0);
  }
});

test("an operator's move and drain are accepted with a warning where the masters would wait", () => {
  const s = new Sized("disk", 3, many(1));
  join(s.world, 4);
  s.fill(0.88, "h4");
  s.run(2_000);
  const { view } = s.leading;
  const { command, lines } = prepareReplicaMove(view, { shardId: 1, from: "h1", to: "h4", why: "" });
  assert.ok(command !== undefined);
  assert.match(lines.join(), /warning: the disk of h4 may be too small for shard 1/);
  const { blocked, delayed, short } = runAllSteps(forecastDrain(view, view.detector.effectiveMs, ["h1"]));
  assert.deepEqual([blocked, short.size], [[], 0]);
  assert.match(delayed[0]?.text ?? "", /without enough disk space/);
});

test("status warns if the writes during a backup of objects on disk would fill a disk", () => {
  const sized = new Sized("disk", 3, []);
  const { world } = sized;
  world.commit({ kind: "createKeyspace", spec: specOf({ name: "main" }), shardIds: [0, 0], atMs: world.nowMs });
  assert.ok(sized.run(20_000, () => world.whole && world.shards.size === 2));
  sized.fill(0.8, "h2");
  const keyspace = world.state.keyspaces.get("main") ?? assert.fail();
  const warned = (app: string, writesPerSecond: number): string[] => {
    for (const shard of world.shards.values()) Object.assign(shard, { writesPerSecond, sizeBytes: 500 * MB });
    sized.run(5_000);
    world.state.keyspaces.set("main", { ...keyspace, spec: { ...keyspace.spec, app } });
    return [...(sized.notes.match(/h\d(?=: during a backup)/g) ?? [])];
  };
  assert.deepEqual([warned("a:disk", 500), warned("a:disk", 5_000), warned("a", 5_000)], [[], ["h2"], []]);
});

test("status says whether the data fits after the loss of one machine", () => {
  const verdictOf = (hosts: number, share: number): string => {
    const s = new Sized("disk", hosts, many(4));
    s.fill(share, ...s.world.hosts.keys());
    return runAllSteps(buildCapacityStatus(s.leading.view, s.leading.plan)).machineLoss;
  };
  assert.match(verdictOf(4, 0.3), /^the data fits on the other machines/);
  assert.match(verdictOf(4, MARKS.disk.tight), /^the data does not fit .* lack disk space$/);
  assert.match(verdictOf(3, 0.3), /^4 shards have no spare host/);
});
