/** Hosts that get more calls than they can serve. Real engine, with application code that takes virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type App, isOpError, noOpSession } from "../../../nodehost/index.js";
import { decodeValue, defineObject } from "../../../nodehost/objects.js";
import { pause } from "../../../shared/env/env.js";
import { createShardOperationCaller } from "../../../shared/objects/operations.js";
import { SimBatch } from "./sim-batch.js";
import { SHARD, SimCluster } from "./sim-cluster.js";
import { SimObjects, shardOf } from "./sim-objects.js";

/** A host serves at most 50 calls per second. Its election timeout is 200 ms. */
const WORK_MS = 20;
const TIMEOUT_MS = 2_000;
const KEYS = Array.from({ length: 200 }, (_, i) => `key-${i}`).filter((key) => shardOf(key) === SHARD);

/** An expensive call on the leader of `SHARD`. Shard 2 is on the same hosts. */
interface Subject {
  readonly cluster: SimCluster;
  /** How often the expensive code has run on the leader. */
  runs(): number;
  call(timeoutMs: number): Promise<unknown>;
}

async function openObjects(isAuthorizeSlow = false) {
  let runs = 0;
  const objects: SimObjects = await SimObjects.open(1, ({ number }) => {
    const work = (): true => {
      runs += 1;
      objects.cluster.machine(number).block(WORK_MS);
      return true;
    };
    return defineObject("counter", {
      initial: () => ({ count: 0 }),
      ...(isAuthorizeSlow && { authorize: work }),
      indexes: { count: (state) => state.count },
      effects: { slow: { run: async () => work() } },
      commands: {
        cancelEffect: ({ cancel }) => cancel?.("slow"),
        startEffect: ({ start }) => void start("slow"),
        slowAdd: ({ state }) => work() && ++state.count,
        add: ({ state }) => ++state.count,
      },
      queries: { slowCount: ({ state }) => work() && state.count, count: ({ state }) => state.count },
    });
  });
  const { cluster } = objects;
  const calls = cluster.host(await cluster.leader()).objects ?? assert.fail();
  return { objects, cluster, calls, runs: () => runs };
}

async function objectSubject(name: string, inBatches = false): Promise<Subject> {
  const { objects, cluster, calls, runs } = await openObjects(name === "count");
  let batch: SimBatch | undefined;
  const call = (timeoutMs: number): Promise<unknown> => {
    const one = objects.callOf(KEYS[0] ?? "", name);
    if (!inBatches) return calls.call(one, { timeoutMs });
    batch ??= new SimBatch(calls, SHARD, timeoutMs);
    queueMicrotask(() => {
      batch?.start();
      batch = undefined;
    });
    return batch.add(one);
  };
  return { cluster, runs, call };
}

async function machineSubject(method: "update" | "lookup" | "watch", isOnlyLeaderSlow = false): Promise<Subject> {
  const cluster = await SimCluster.open();
  let runs = 0;
  const create = (_: number, replicaId: number) => {
    const work = () => {
      if (replicaId - 1 === leader) runs += 1;
      if (!isOnlyLeaderSlow || replicaId - 1 === leader) cluster.machine(replicaId - 1).block(WORK_MS);
      return { value: 1 };
    };
    return { update: work, lookup: work, close() {}, async saveSnapshot() {}, async recoverFromSnapshot() {} };
  };
  const app: App = { name: "slow", kind: "memory", create };
  await cluster.startKv(3, {}, SHARD, app);
  await cluster.startKv(3, {}, 2);
  await cluster.leader(2);
  const leader: number = await cluster.leader();
  const host = cluster.host(leader);
  const call = async (timeoutMs: number): Promise<void> => {
    if (method === "update") await host.syncPropose(noOpSession(SHARD), "x", { timeoutMs });
    else if (method === "lookup") await host.syncRead(SHARD, "x", { timeoutMs });
    else for await (const _ of host.watch(SHARD, "x", { timeoutMs })) break;
  };
  return { cluster, runs: () => runs, call };
}

const SUBJECTS: Record<string, () => Promise<Subject>> = {
  commands: () => objectSubject("slowAdd", true),
  queries: () => objectSubject("slowCount"),
  "queries in batches": () => objectSubject("slowCount", true),
  authorize: () => objectSubject("count", true),
  update: () => machineSubject("update"),
  lookup: () => machineSubject("lookup"),
};

interface Ending {
  readonly startMs: number;
  readonly tookMs: number;
  /** "ok", "overloaded", or the text of another error. */
  readonly result: string;
}

/** Open-loop load: starts `count` calls every 100 ms. */
async function offer({ cluster, call }: Omit<Subject, "runs">, count: number, forMs: number): Promise<Ending[]> {
  const { world, env } = cluster;
  const endings: Promise<Ending>[] = [];
  for (let startMs = 0; startMs < forMs; startMs += 100) {
    const sentMs = world.nowMs;
    const end = (result: string): Ending => ({ startMs, tookMs: world.nowMs - sentMs, result });
    const fail = (error: unknown): Ending =>
      end((isOpError(error) && error.outcome === "rejected" && error.reason) || String(error));
    for (let i = 0; i < count; i++) endings.push(call(TIMEOUT_MS).then(() => end("ok"), fail));
    await pause(env.timers, 100);
  }
  return Promise.all(endings);
}

function termsOf(cluster: SimCluster): number[] {
  return cluster.machines.flatMap(({ number }) => [1, 2].map((id) => cluster.host(number).getShardInfo(id).term));
}

for (const [name, open] of Object.entries({ ...SUBJECTS, watches: () => machineSubject("watch") })) {
  test(`${name}: a burst that needs most of its timeout succeeds, and the other shard keeps answering`, async () => {
    const subject = await open();
    const { cluster } = subject;
    const host = cluster.host(cluster.leaderNow());
    const terms = termsOf(cluster);
    const other = offer({ cluster, call: () => host.readIndex(2).completed }, 1, TIMEOUT_MS);
    const burst = await cluster.world.until(offer(subject, 80, 1));
    assert.deepEqual(new Set(burst.map(({ result }) => result)), new Set(["ok"]));
    const longestMs = Math.max(...(await cluster.world.until(other)).map(({ tookMs }) => tookMs));
    assert.ok(longestMs < 10 * WORK_MS, `a read of the other shard took ${longestMs} ms`);
    assert.deepEqual(termsOf(cluster), terms);
  });
}

for (const [name, open] of Object.entries(SUBJECTS)) {
  test(`${name}: at three times the capacity, the excess is rejected early and never runs`, async () => {
    const subject = await open();
    const { cluster } = subject;
    const host = cluster.host(cluster.leaderNow());
    const all = await cluster.world.until(offer(subject, 15, 8_000));
    const lasting = all.filter(({ startMs }) => startMs >= 2 * TIMEOUT_MS);
    assert.deepEqual(new Set(lasting.map(({ result }) => result)), new Set(["ok", "overloaded"]));
    // A proposal first waits like any call, and then for the short queue in the log.
    const answeredShare = name === "update" ? 0.95 : 0.75;
    for (const { result, tookMs } of lasting)
      assert.ok(tookMs < (result === "ok" ? answeredShare : 0.15) * TIMEOUT_MS, `${result} after ${tookMs} ms`);
    const answered = all.filter(({ result }) => result === "ok").length;
    assert.ok(answered >= (0.9 * 8_000) / WORK_MS, `${answered} calls succeeded`);
    const rejected = all.filter(({ result }) => result === "overloaded").length;
    assert.ok(subject.runs() <= all.length - rejected, `${subject.runs()} runs, ${rejected} rejections`);
    assert.deepEqual(host.slicer.calls.meter.overload()?.shardIds, [SHARD]);

    const after = await cluster.world.until(offer(subject, 2, 1_000));
    assert.ok(after.every(({ result, tookMs }) => result === "ok" && tookMs < 10 * WORK_MS));
  });
}

test("the commands at the end of too large a burst are rejected, not applied after their timeout", async () => {
  const { objects, cluster, calls } = await openObjects();
  const key = KEYS[0] ?? "";
  const call = (timeoutMs: number) => calls.call(objects.callOf(key, "slowAdd"), { timeoutMs });
  const burst = await cluster.world.until(offer({ cluster, call }, 200, 1));
  assert.deepEqual(new Set(burst.map(({ result }) => result)), new Set(["ok", "overloaded"]));
  const inTime = burst.filter(({ result, tookMs }) => result === "ok" && tookMs <= TIMEOUT_MS);
  assert.equal(decodeValue((await cluster.world.until(objects.call(key, "count"))).value), inTime.length);
});

for (const [kind, slow, quick] of [
  ["commands", "slowAdd", "add"],
  ["queries", "slowCount", "count"],
] as const) {
  test(`a quiet object gets its ${kind} while those of a hot object of its shard are rejected`, async () => {
    const { objects, cluster, calls } = await openObjects();
    const load = (key: string | undefined, name: string, count: number) =>
      offer({ cluster, call: (timeoutMs) => calls.call(objects.callOf(key ?? "", name), { timeoutMs }) }, count, 3_000);
    const [hot, quiet] = await cluster.world.until(Promise.all([load(KEYS[0], slow, 15), load(KEYS[1], quick, 1)]));
    assert.ok(hot.some(({ result }) => result === "overloaded"));
    assert.ok(quiet.every(({ result, tookMs }) => result === "ok" && tookMs < TIMEOUT_MS / 4));
  });
}

test("commands keep their order while they wait for authorize", async () => {
  const { objects, cluster, calls } = await openObjects(true);
  const batches = [1, 2].map(() => new SimBatch(calls, SHARD, TIMEOUT_MS));
  const answers = batches.flatMap((batch) => [1, 2, 3].map(() => batch.add(objects.callOf(KEYS[0] ?? "", "add"))));
  for (const batch of batches) batch.start();
  const counts = (await cluster.world.until(Promise.all(answers))).map(({ value }) => decodeValue(value));
  assert.deepEqual(counts, [1, 2, 3, 4, 5, 6]);
});

test("a page of find ends when its queries have used their time, and is not the last", async () => {
  const { objects, cluster, calls } = await openObjects();
  await cluster.world.until(Promise.all(KEYS.slice(0, 10).map((key) => objects.call(key, "add"))));
  await cluster.world.run(500);
  const request = { type: "counter", index: "count", query: "slowCount", limit: 100 };
  const { found, isLast } = await cluster.world.until(
    createShardOperationCaller((call) => calls.call(call))(SHARD, "find", request),
  );
  assert.deepEqual([found.length, isLast], [2, false]);
});

test("reads that wait for their turn fail when their replica stops", async () => {
  const subject = await machineSubject("lookup");
  const { cluster } = subject;
  const burst = offer(subject, 50, 1);
  await cluster.world.when("some have run", () => subject.runs() > 2);
  await cluster.world.until(cluster.host(cluster.leaderNow()).stopShard(SHARD));
  const runs = subject.runs();
  assert.notEqual((await cluster.world.until(burst)).at(-1)?.result, "ok");
  assert.equal(subject.runs(), runs);
});

/** Starts 50 effects, and resolves when the first has run. The others then wait for their slices. */
async function startEffects() {
  const opened = await openObjects();
  const { objects, cluster, calls, runs } = opened;
  const terms = termsOf(cluster);
  const callAll = (name: string) =>
    cluster.world.until(Promise.all(KEYS.slice(0, 50).map((key) => calls.call(objects.callOf(key, name)))));
  await callAll("startEffect");
  await cluster.world.when("an effect has run", () => runs() > 0);
  return { ...opened, terms, callAll };
}

test("effects that are due together start in slices, and cause no election", async () => {
  const { objects, cluster, runs, terms } = await startEffects();
  await objects.settle();
  assert.deepEqual([runs(), termsOf(cluster)], [50, terms]);
});

test("an effect that is canceled while it waits for its slice never starts", async () => {
  const { cluster, runs, callAll } = await startEffects();
  await callAll("cancelEffect");
  const started = runs();
  await cluster.world.run(2_000);
  assert.ok(started < 50);
  assert.equal(runs(), started);
});

for (const event of ["stops", "hands over its leadership"]) {
  test(`effects that wait for their slices run once if their host ${event}`, async () => {
    const { objects, cluster, runs } = await startEffects();
    const leader = cluster.leaderNow();
    const transfer = () => cluster.host(leader).syncRequestLeaderTransfer(SHARD, ((leader + 1) % 3) + 1);
    await cluster.world.until<unknown>(event === "stops" ? objects.stop(leader) : transfer());
    await objects.settle();
    assert.equal(runs(), 50);
  });
}

test("a replica that is slower than its peers does not make its host report overload", async () => {
  const subject = await machineSubject("update", true);
  const { cluster } = subject;
  const host = cluster.host(cluster.leaderNow());
  void offer(subject, 10, 25_000);
  await cluster.world.run(25_000);
  assert.match(host.getShardInfo(SHARD).waiting, /slow/);
  assert.equal(host.slicer.calls.meter.overload(), undefined);
});
