/** The contract of an app's `whileLeader`, case by case. Real engine, virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type App, type LeaderContext, noOpSession } from "../../../nodehost/index.js";
import { type Logger, silentLogger } from "../../../shared/env/env.js";
import { JOURNAL, linesOf } from "./journal.js";
import { SHARD, SimCluster } from "./sim-cluster.js";

const NOT_LEADER = { code: "DL_ERR_NOT_LEADER", outcome: "rejected" };

interface Scene {
  readonly cluster: SimCluster;
  readonly app: App;
  readonly runs: LeaderContext[];
  /** The stacks that were logged as errors. */
  readonly stacks: string[];
  readonly leader: number;
}

async function started(body: (context: LeaderContext) => unknown): Promise<Scene> {
  const runs: LeaderContext[] = [];
  const stacks: string[] = [];
  const error = (fields: object): void => void stacks.push(String(Object(fields).err?.stack));
  const logger: Logger = { ...silentLogger, error, child: () => logger };
  const cluster = await SimCluster.open({ logger: () => logger });
  const whileLeader = (context: LeaderContext): unknown => {
    runs.push(context);
    return body(context);
  };
  const app = { ...JOURNAL, whileLeader };
  await cluster.startKv(3, { quiesce: true }, SHARD, app);
  await cluster.world.when("the first run", () => runs.length > 0);
  return { cluster, app, runs, stacks, leader: cluster.leaderNow() };
}

function metric({ cluster }: Scene, number: number, name: string): number {
  return Number(new RegExp(`^${name} (\\d+)$`, "m").exec(cluster.host(number).writeHealthMetrics())?.[1]);
}

function reportedFailures({ cluster, leader }: Scene): number | undefined {
  return cluster.host(leader).getNodeHostInfo().clusterInfo[0]?.leaderRunFailures;
}

function untilAborted({ signal }: LeaderContext): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
}

test("a run follows the leadership, sees all earlier entries, and is rejected after its abort", async () => {
  const applied: number[] = [];
  const scene = await started(async (context) => {
    await context.propose(`term ${context.term}`);
    applied.push(linesOf(await context.read("")).length);
    await untilAborted(context);
  });
  const { cluster, runs, stacks, leader } = scene;
  const next = (leader + 1) % 3;
  await cluster.world.when("the first read", () => applied.length === 1);
  assert.equal(metric(scene, leader, "drumline_leader_runs"), 1);
  const { term } = await cluster.world.until(cluster.host(leader).syncRequestLeaderTransfer(SHARD, next + 1));
  await cluster.world.when("the second read", () => applied.length === 2);
  assert.deepEqual(applied, [1, 2]);
  assert.deepEqual(
    runs.map((run) => [run.shardId, run.term, run.signal.aborted]),
    [
      [SHARD, term - 1, true],
      [SHARD, term, false],
    ],
  );
  const [old] = runs;
  assert.ok(old !== undefined);
  await assert.rejects(cluster.world.until(old.propose("late")), NOT_LEADER);
  await assert.rejects(cluster.world.until(old.read("")), NOT_LEADER);
  assert.deepEqual(
    [0, 1].map((i) => metric(scene, (leader + i) % 3, "drumline_leader_runs")),
    [0, 1],
  );
  await cluster.close();
  assert.equal(runs[1]?.signal.aborted, true);
  assert.deepEqual(stacks, []);
});

test("a run that returns is not repeated in its term, and its shard quiesces", async () => {
  const { cluster, runs, leader } = await started(() => {});
  await cluster.world.until(cluster.host(leader).syncPropose(noOpSession(SHARD), "a"));
  await cluster.world.when("quiescence", () => cluster.host(leader).engineStats().resting === 1);
  await cluster.world.until(cluster.host(leader).syncPropose(noOpSession(SHARD), "b"));
  await cluster.world.run(2_000);
  assert.deepEqual(
    runs.map(({ signal }) => signal.aborted),
    [false],
  );
  await cluster.close();
});

test("a run that throws is logged with its stack, counted, aborted, and repeated with a backoff", async () => {
  const scene = await started(function brokenWork() {
    throw new Error("a bug");
  });
  const { cluster, runs, stacks, leader } = scene;
  await cluster.world.run(500 + 1_000 + 2_000 + 100);
  assert.equal(runs.length, 4);
  assert.ok(runs.every(({ signal, term }) => signal.aborted && term === runs[0]?.term));
  assert.equal(stacks.filter((stack) => /a bug\n.*brokenWork/.test(stack)).length, 4);
  assert.equal(metric(scene, leader, "drumline_leader_run_errors_total"), 4);
  assert.equal(reportedFailures(scene), 4);
  await cluster.close();
  await cluster.world.run(10_000);
  assert.equal(runs.length, 4);
});

test("a run that ignores its signal delays no handover or stop, and a restarted replica runs again", async () => {
  const { cluster, app, runs, leader } = await started(() => new Promise(() => {}));
  const { world } = cluster;
  const host = cluster.host(leader);
  assert.deepEqual(await world.until(host.drain(), 100), { moved: 1, steppedDown: 0 });
  host.undrain();
  await world.until(host.stopShard(SHARD), 100);
  await world.until(host.restartReplica(SHARD, leader + 1, new Map([[app.name, app]])));
  await world.run(500);
  const { term } = await world.until(cluster.host(cluster.leaderNow()).syncRequestLeaderTransfer(SHARD, leader + 1));
  await world.when("its run", () => runs.at(-1)?.term === term);
  await world.until(host.close(), 100);
  assert.ok(runs.every(({ signal }) => signal.aborted));
  await cluster.close();
});

test("a run's proposals outlast a transfer that is abandoned", async () => {
  const { cluster, runs, leader } = await started(untilAborted);
  const target = (leader + 1) % 3;
  cluster.crash(target);
  cluster.host(leader).requestLeaderTransfer(SHARD, target + 1);
  await cluster.world.run(1);
  assert.equal((await cluster.world.until(Promise.resolve(runs[0]?.propose("a"))))?.value, 1);
  await cluster.close();
});

test("an app whose whileLeader is no function does not start", async () => {
  const cluster = await SimCluster.open({ hosts: 1 });
  const app = Object.assign({}, JOURNAL, JSON.parse('{ "whileLeader": 5 }'));
  await assert.rejects(cluster.startKv(1, {}, SHARD, app), { code: "DL_ERR_APP_INVALID" });
  await cluster.close();
});

for (const [what, body, afterMs] of [
  ["returns", () => {}, 600],
  ["lasts for a minute", untilAborted, 61_000],
] as const) {
  test(`a failure is no longer reported when the next run ${what}`, async () => {
    let count = 0;
    const scene = await started((context) => (++count === 1 ? assert.fail("a bug") : body(context)));
    await scene.cluster.world.run(100);
    assert.equal(reportedFailures(scene), 1);
    await scene.cluster.world.run(afterMs);
    assert.equal(reportedFailures(scene), undefined);
    await scene.cluster.close();
  });
}

test("a run's watch follows the state beside the host's watches, lets the shard quiesce, and ends with the run", async () => {
  const seen: number[] = [];
  let ended: unknown;
  const { cluster, runs, stacks, leader } = await started(async ({ watch }) => {
    try {
      for await (const { value } of watch?.("") ?? []) seen.push(linesOf(value).length);
    } catch (error) {
      ended ??= error;
    }
  });
  const { world } = cluster;
  const host = cluster.host(leader);
  await world.when("the first value", () => seen.length === 1);
  for await (const _ of runs[0]?.watch?.("", { signal: AbortSignal.abort() }) ?? []) assert.fail("a value");
  const other = host.watch(SHARD, "")[Symbol.asyncIterator]();
  await world.until(other.next());
  await world.until(Promise.resolve(other.return?.()));
  await world.when("quiescence", () => host.engineStats().resting === 1);
  for (let second = 0; second < 30; second++) {
    await world.run(1_000);
    assert.equal(host.engineStats().resting, 1);
  }
  await world.until(cluster.host((leader + 1) % 3).syncPropose(noOpSession(SHARD), "a"));
  await world.when("the change", () => seen.at(-1) === 1);
  await world.until(host.syncRequestLeaderTransfer(SHARD, ((leader + 1) % 3) + 1));
  await world.when("the end of the watch", () => ended !== undefined);
  await assert.rejects(Promise.reject(ended), NOT_LEADER);
  assert.deepEqual(stacks, []);
  await cluster.close();
});
