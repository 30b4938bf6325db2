/** Tests when a split begins and when it is given up, with the reports of a model. The system simulator runs whole splits. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { HostLoad } from "../../../shared/types/host-report.js";
import { emptyMembership } from "../../../shared/types/membership.js";
import type { ClusterInfo, ShardLoad } from "../../../shared/types/replica-report.js";
import type { SplitReport } from "../../../shared/types/split.js";
import { specOf, World } from "../../../test/sim/planner/planner-world.js";
import type { MasterCommand } from "../../db/index.js";
import type { ReportView } from "../../detect/index.js";
import { forecastKeyspaceGrowth, type PlanView, planRequestedSplit, runPlanningPass } from "../index.js";
import { PlanContext } from "../pass/plan-context.js";
import { describeWaitReasons } from "../pass/wait-text.js";
import { whyNoCapacityForSplit } from "./split-capacity.js";

const MB = 1_000_000;

/** A keyspace of one shard that is to have three. The model knows no objects, so this adds them to its reports. */
class Growing {
  readonly world = World.ready(3);
  sizeBytes = MB;
  shardLoad: Partial<ShardLoad> = {};
  load: Partial<HostLoad> = {};
  split: SplitReport = { splitId: 0, phase: "open" };
  view: Partial<PlanView> = {};
  /** If set, the children of shard 1 run, and their replicas report this. */
  children: Pick<ClusterInfo, "split"> | undefined;

  constructor(names = ["main"]) {
    const { world } = this;
    for (const name of names) world.commit({ kind: "createKeyspace", spec: specOf({ name }), shardIds: [0], atMs: 0 });
    world.run(10_000);
    world.commit({ kind: "setFeatureLevel", level: 4 });
    for (const name of names) this.want(false, name);
  }

  want(allowsPause: boolean, keyspace = "main"): void {
    this.world.commit({ kind: "setWantedShards", keyspace, wanted: 3, allowsPause, reason: "", atMs: 0 });
  }

  seen(): PlanView {
    const view = this.world.view();
    const [real, { children }] = [view.reports, this];
    const load = { writesPerSecond: 0, readsPerSecond: 0, bytesPerSecond: 0, sizeBytes: this.sizeBytes };
    const row = (info: ClusterInfo): ClusterInfo => ({
      ...info,
      load: { ...load, ...this.shardLoad },
      split: this.split,
    });
    const own: Partial<ReportView> = {
      leaderOf(shardId, fresh) {
        const claim = real.leaderOf(children ? 1 : shardId, fresh);
        return claim && { ...claim, info: row(claim.info) };
      },
      replicaOn(hostId, shardId, replicaId) {
        if (children === undefined || shardId === 1) return real.replicaOn(hostId, shardId, replicaId);
        return { ...(real.lastLeaderOf(1)?.info ?? assert.fail()), ...children };
      },
      lastLeaderOf: (shardId) => own.leaderOf?.(shardId, () => true),
      replicasOf: (shardId) => real.replicasOf(shardId).map((one) => ({ ...one, info: one.info && row(one.info) })),
      of: (hostId) => {
        const report = real.of(hostId);
        return report && { ...report, load: { ...report.load, ...this.load } };
      },
    };
    const reports = new Proxy(real, {
      get(_, name) {
        const value = Reflect.get(own, name) ?? Reflect.get(real, name);
        return typeof value === "function" ? value.bind(real) : value;
      },
    });
    return { ...view, reports, ...this.view };
  }

  /** Commits what a plan records, `afterMs` after the last report. Returns its actions and reasons as text. */
  step(afterMs = 0): string {
    const view = this.seen();
    const { actions, notDone, memory } = runPlanningPass(view, view.detector.effectiveMs + afterMs, 1);
    this.view = { ...this.view, memory };
    const commands = actions.flatMap((action): MasterCommand[] => (action.kind === "commit" ? [action.command] : []));
    for (const command of commands) this.world.commit(command);
    const kinds = actions.map((action) =>
      action.kind === "commit" ? action.command.kind : action.request.action.kind,
    );
    return kinds.length > 0 ? kinds.join(" ") : notDone.map(({ waits }) => describeWaitReasons(waits)).join("; ");
  }

  get lastNote(): string {
    return this.world.state.history.at(-1)?.note ?? "";
  }
}

const OBSTACLES: readonly (readonly [RegExp, (g: Growing) => void])[] = [
  [/a backup is in progress/, (g) => Object.assign(g.view, { isBackingUp: true })],
  [/paused: night/, (g) => g.world.commit({ kind: "setScheduler", paused: true, reason: "night", atMs: 1 })],
  [/held by an operator/, (g) => g.world.commit({ kind: "holdShard", shardId: 1, untilMs: 1e9, reason: "", atMs: 1 })],
  [/not healthy/, (g) => g.world.commit({ kind: "setDraining", hostId: "h2", draining: true, atMs: 1 })],
  [/more than 5 s: accept that with --allow-pause/, (g) => Object.assign(g, { sizeBytes: 2_000 * MB })],
  [/of free disk space/, (g) => Object.assign(g.load, { diskSizeBytes: 9 * MB, diskFreeBytes: MB / 2 })],
  [
    /of free heap.*max-old-space-size/,
    (g) => Object.assign(g.load, { heapLimitBytes: 100 * MB, heapLiveBytes: 80 * MB }),
  ],
];

test("a split waits for what excludes it, and the masters say what that is", () => {
  for (const [reason, arrange] of OBSTACLES) {
    const g = new Growing();
    g.load = { diskSizeBytes: 1e12, diskFreeBytes: 1e12 };
    arrange(g);
    const { notDone } = runPlanningPass(g.seen(), g.world.view().detector.effectiveMs, 1);
    assert.match(
      describeWaitReasons(
        notDone.find(({ waits }) => describeWaitReasons(waits).startsWith("keyspace main is not split"))?.waits ?? [],
      ),
      reason,
    );
  }
});

test("waiting work and stored answers need memory with either storage, and answers that are copied need more", () => {
  const g = new Growing();
  g.load = { diskSizeBytes: 1e12, diskFreeBytes: 1e12, heapLimitBytes: 512 * MB, heapLiveBytes: 250 * MB };
  for (const storage of ["memory", "disk"] as const) {
    const lack = (workBytes: number, copiedBytes: number): string => {
      g.shardLoad = { workBytes, copiedBytes, heapBytes: storage === "memory" ? workBytes : 0 };
      const ctx = new PlanContext(g.seen(), g.seen().detector.effectiveMs, 0);
      return whyNoCapacityForSplit(ctx, "h1", ctx.current.leaderOf(1)?.info.load, storage) ?? "";
    };
    assert.equal(lack(40 * MB, MB), "");
    assert.match(lack(40 * MB, 40 * MB), /another copy of 40 MB of stored answers/);
    assert.match(lack(200 * MB, 0), /of free heap/);
  }
});

test("a split needs a share of the heap that shards take, not of what the process takes anyway", () => {
  const g = new Growing();
  g.sizeBytes = 2 * MB;
  const lack = (heapDataBytes: number): string => {
    g.load = { heapLimitBytes: 100 * MB, heapLiveBytes: 45 * MB, heapDataBytes };
    const ctx = new PlanContext(g.seen(), g.seen().detector.effectiveMs, 0);
    return whyNoCapacityForSplit(ctx, "h1", ctx.current.leaderOf(1)?.info.load, "memory") ?? "";
  };
  assert.equal(lack(4 * MB), "");
  assert.match(lack(44 * MB), /of free heap/);
});

test("a host makes the children of one split at a time, even for different keyspaces", () => {
  const g = new Growing(["main", "other"]);
  assert.deepEqual([g.step(), g.step()], ["beginSplit", "freeze"]);
  assert.deepEqual([g.step(6_000), g.step()], ["finishOperation", "thaw"]);
});

test("a shard that is not prepared serves for a while after its birth, so that no call waits through two pauses", () => {
  const g = new Growing();
  const { state, nowMs } = g.world;
  const children = [{ shardId: 1, firstSlot: 0, lastSlot: 0, membership: emptyMembership(), places: [] }];
  const times = { pauseMaxMs: 1, begunAtMs: 0, changedAtMs: g.seen().wallClockMs - 1_000 };
  state.splits.set(9, { shardId: 9, splitId: 1, keyspace: "main", stage: "done", children, ...times });
  assert.match(g.step(), /shard 1 first answers the calls of its own split/);
  g.view = { wallClockMs: nowMs + 1_000 };
  assert.equal(g.step(), "beginSplit");
});

test("from feature level 12, objects get their children first, and the pause grows with their writes", () => {
  const g = new Growing();
  g.world.raiseFeatureLevel();
  g.sizeBytes = 2_000 * MB;
  g.shardLoad = { items: 2_000_000, writesPerSecond: 5_000 };
  assert.match(g.step(), /accept that with --allow-pause/);
  g.shardLoad = { items: 2_000_000, writesPerSecond: 100 };
  assert.deepEqual([g.step(), g.step()], ["beginSplit", "createChildren createChildren createChildren"]);
  g.children = {};
  assert.doesNotMatch(g.step(), /publishSplit/, "a child that reports no phase may be incomplete");
  g.children = { split: { splitId: 2, phase: "born" } };
  assert.equal(g.step(), "publishSplit");
});

test("an operator may request a second split on the same hosts, if they have capacity for both", () => {
  const g = new Growing(["main", "other"]);
  assert.equal(g.step(), "beginSplit");
  const { keyspaces, splits } = g.world.state;
  const keyspace = [...keyspaces.values()].find(({ ranges }) => !splits.has(ranges[0]?.shardId ?? 0)) ?? assert.fail();
  const split = () => planRequestedSplit(g.seen(), { keyspace, shardId: keyspace.ranges[0]?.shardId ?? 0, reason: "" });
  assert.match(split().lines.join(), /warning: h1 is splitting shard \d, so both pauses get longer/);
  g.load = { diskSizeBytes: 1e12, diskFreeBytes: 2.5 * MB };
  assert.throws(split, /of free disk space/);
});

test("many small objects and waiting work make the expected pause longer", () => {
  for (const shardLoad of [{ items: 2_000_000 }, { workBytes: 200 * MB }]) {
    assert.match(Object.assign(new Growing(), { shardLoad }).step(), /more than 5 s/);
  }
});

test("auto splits a shard of small objects while its pause is below 3 s, and none for the bytes of a backlog", () => {
  const g = new Growing();
  const keyspace = g.world.state.keyspaces.get("main") ?? assert.fail();
  const forecast = (wanted: 2 | "auto"): string => forecastKeyspaceGrowth(g.seen(), keyspace, wanted).lines.join();
  g.shardLoad = { items: 249_000, workBytes: 60 * MB };
  assert.doesNotMatch(forecast("auto"), /has grown/);
  g.shardLoad = { items: 250_000 };
  assert.match(forecast("auto"), /shard 1 is split: shard 1 has grown to 250000 objects, rows and tasks/);
  assert.match(forecast(2), /about 2.8 s/);
});

test("a long pause is announced, and is accepted on request", () => {
  const g = new Growing();
  Object.assign(g, { sizeBytes: 2_000 * MB, load: { diskSizeBytes: 1e12, diskFreeBytes: 1e12 } });
  const keyspace = g.world.state.keyspaces.get("main") ?? assert.fail();
  assert.match(forecastKeyspaceGrowth(g.seen(), keyspace, 3).against, /pause shard 1 for about \d+/);
  g.want(true);
  assert.equal(g.step(), "beginSplit");
  assert.equal(g.world.state.splits.get(1)?.children[1]?.firstSlot, 5_461, "after a third, for three equal shards");
});

test("a shard that cannot empty its outbox is thawed after the abort is recorded, and the next split waits", () => {
  const g = new Growing();
  assert.deepEqual([g.step(), g.step()], ["beginSplit", "freeze"]);
  g.split = { splitId: 2, phase: "draining" };
  assert.deepEqual([g.step(4_000), g.step(6_000), g.step()], ["freeze", "finishOperation", "thaw"]);
  assert.match(g.lastNote, /timed out after \d+ ms waiting for its messages to reach the other shards/);
  g.split = { splitId: 2, phase: "open" };
  assert.equal(g.step(), "endSplit");
  assert.match(g.step(), /the last split was aborted \(timed out .*\), and the next one waits/);
  g.view = { wallClockMs: g.world.nowMs + 600_000 };
  assert.equal(g.step(), "beginSplit");
});

test("a split that has begun continues during a backup, which waits for it, and while the scheduler is paused", () => {
  const early = new Growing();
  early.step();
  early.view = { isBackingUp: true };
  assert.equal(early.step(), "freeze");

  const late = new Growing();
  late.step();
  late.split = { splitId: 2, phase: "sealed" };
  late.view = { isBackingUp: true };
  late.world.commit({ kind: "setScheduler", paused: true, reason: "", atMs: 1 });
  assert.equal(late.step(), "createChildren createChildren createChildren advanceOperation");
});

test("a shard that is frozen by a split that the masters have lost is thawed only if all its hosts report", () => {
  const g = new Growing();
  g.split = { splitId: 77, phase: "sealed" };
  assert.equal(g.step(), "thaw");
  const follower = [1, 2, 3].find((i) => g.world.view().reports.leaderOf(1, () => true)?.hostId !== `h${i}`) ?? 0;
  g.world.kill(follower);
  g.world.run(g.world.config.timing.suspectMs + 1_000);
  assert.match(g.step(), /frozen by split 77, which the masters do not know/);
});
