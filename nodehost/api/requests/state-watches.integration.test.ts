/** Watched queries: what readers get, on simulated hosts with virtual time. */
import assert from "node:assert/strict";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { encodeCommandBatch } from "../../../shared/codec/command-batch.js";
import { LIMITS } from "../../../shared/limits.js";
import type { WatchedValue } from "../../../shared/types/watched-value.js";
import { WATCH_ANSWER_UNCHANGED } from "../../../shared/types/watched-value.js";
import { SHARD, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import { decodeKvAnswer, encodeKvCommand, encodeKvQuery, encodeKvText } from "../../apps/index.js";
import { KvMachine } from "../../apps/kv/kv-machine.js";
import { KvDiskMachine } from "../../apps/kv-disk/kv-disk-machine.js";
import {
  type App,
  type NodeHost,
  noOpSession,
  type Result,
  type SmEntry,
  type SnapshotSink,
  type SnapshotSource,
} from "../../index.js";
import type { WatchOptions } from "./state-watches.js";

const GET = encodeKvQuery({ op: "get", key: encodeKvText("a") });
const ELECTION_MS = 200;

function textOf({ value }: WatchedValue<unknown>): string {
  return value instanceof Uint8Array ? Buffer.from(decodeKvAnswer(value).bytes).toString() : String(value);
}

/** Reads a watch to its end, as fast as it can. */
function follow(host: NodeHost, options?: WatchOptions, query: unknown = GET) {
  const reader = { seen: [] as string[], indexes: [] as number[], end: "" };
  const run = async (): Promise<void> => {
    for await (const item of host.watch(SHARD, query, options)) {
      reader.seen.push(textOf(item));
      reader.indexes.push(item.index);
    }
  };
  run().then(
    () => (reader.end = "left"),
    (error: unknown) => (reader.end = String(error)),
  );
  return reader;
}

async function cluster(onHosts = 3): Promise<{ readonly sim: SimCluster; readonly follower: number }> {
  const sim = await SimCluster.open({ hosts: 3 }, onHosts);
  const follower = ((await sim.leader()) + 1) % onHosts;
  await sim.put(0, "a", "0");
  return { sim, follower };
}

test("a watch yields the current value first, then each change, and nothing when other keys change", async () => {
  const { sim, follower } = await cluster();
  const stop = new AbortController();
  const reader = follow(sim.host(follower), { signal: stop.signal });
  await sim.world.run(50);
  for (const [key, value] of ["a1", "b1", "b2", "a2", "a2"].map((pair) => [...pair])) {
    await sim.put(0, key ?? "", value ?? "");
    await sim.world.run(50);
  }
  assert.deepEqual(reader.seen, ["0", "1", "2"]);
  assert.deepEqual(
    reader.indexes,
    [...reader.indexes].sort((a, b) => a - b),
  );
  stop.abort();
  await sim.world.run(1);
  assert.equal(reader.end, "left");
  await sim.close();
});

test("a write that was acknowledged before the watch is in its first value, on any replica", async () => {
  const { sim, follower } = await cluster();
  for (let i = 1; i <= 20; i++) {
    await sim.put(await sim.leader(), "a", `${i}`);
    const watch = sim.host(follower).watch(SHARD, GET)[Symbol.asyncIterator]();
    assert.equal(textOf((await sim.world.until(watch.next())).value), `${i}`);
    await watch.return?.();
  }
  await sim.close();
});

test("a slow reader gets the newest value", async () => {
  const { sim, follower } = await cluster();
  const watch = sim.host(follower).watch(SHARD, GET)[Symbol.asyncIterator]();
  assert.equal(textOf((await sim.world.until(watch.next())).value), "0");
  for (let i = 1; i <= 50; i++) await sim.put(0, "a", `${i}`);
  await sim.world.run(100);
  assert.equal(textOf((await sim.world.until(watch.next())).value), "50");
  const waiting = watch.next();
  await watch.return?.();
  assert.equal((await waiting).done, true, "leaving ends a reader that waits");
  await sim.close();
});

test("a replica that hears no leader ends its watches, and the leader keeps its own", async () => {
  const { sim, follower } = await cluster();
  const readers = sim.machines.map(({ number }) => follow(sim.host(number)));
  // An idle shard sends no heartbeats, which must not end its watches.
  await sim.world.run(20 * ELECTION_MS);
  assert.deepEqual(
    readers.map(({ end }) => end),
    ["", "", ""],
  );
  const cutOff = sim.machine(follower).address;
  sim.network.partition(
    [cutOff],
    sim.machines.map(({ address }) => address).filter((address) => address !== cutOff),
  );
  await sim.put(await sim.leader(), "a", "1");
  await sim.world.run(3 * ELECTION_MS);
  for (const [number, { end, seen }] of readers.entries()) {
    if (number === follower) assert.match(end, /has not heard from a leader for \d+ ms/);
    else assert.deepEqual([end, seen], ["", ["0", "1"]]);
  }
  await sim.close();
});

test("a watch ends when the replica stops, and refuses a reader that has seen a later index", async () => {
  const { sim, follower } = await cluster();
  const host = sim.host(follower);
  const reader = follow(host);
  const ahead = follow(host, { after: 1_000 });
  await sim.world.run(50);
  assert.match(ahead.end, /is at index \d+, and the reader has seen 1000/);
  await sim.world.until(host.stopShard(SHARD));
  await sim.world.run(1);
  assert.match(reader.end, /replica stopped/);
  const late = follow(host);
  await sim.world.run(1);
  assert.match(late.end, /there is no such shard here/);
  await sim.close();
});

test("a host refuses more watches than its limit, until one ends", async () => {
  const { sim } = await cluster(1);
  const open = () => sim.host(0).watch(SHARD, GET)[Symbol.asyncIterator]();
  const watches = Array.from({ length: LIMITS.watchesMax }, open);
  await sim.world.until(Promise.all(watches.map((watch) => watch.next())));
  await assert.rejects(open().next(), { code: "DL_ERR_SYSTEM_BUSY", outcome: "rejected" });
  await watches[0]?.return?.();
  assert.equal(textOf((await sim.world.until(open().next())).value), "0");
  await sim.close();
});

/** Counts commands. Each query takes a while, as in a worker thread, and each update, too. */
function counter(kind: App["kind"]): App {
  let count = 0;
  const pass = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
  const update = async (entries: readonly SmEntry[]): Promise<Result[]> => {
    await pass();
    count += entries.length;
    return entries.map(() => ({ value: count }));
  };
  const rest = {
    lookup: async () => {
      await pass();
      return `${count}`;
    },
    saveSnapshot: async () => {},
    recoverFromSnapshot: async () => {},
    close: () => {},
  };
  const batches = { ...rest, update, prepareSnapshot: () => undefined };
  if (kind === "concurrent") return { name: "counter", kind, create: () => batches };
  if (kind === "onDisk") {
    return { name: "counter", kind, create: () => ({ ...batches, open: async () => 0, sync: async () => {} }) };
  }
  const one = async (entry: SmEntry): Promise<Result> => (await update([entry]))[0] ?? { value: 0 };
  return { name: "counter", kind, create: () => ({ ...rest, update: one }) };
}

test("machines of all kinds can be watched, also while they answer late", async () => {
  for (const kind of ["memory", "concurrent", "onDisk"] as const) {
    const sim = await SimCluster.open({ hosts: 1 });
    await sim.startKv(1, {}, SHARD, counter(kind));
    await sim.leader();
    const reader = follow(sim.host(0));
    for (let i = 0; i < 10; i++) await sim.put(0, "a", "1");
    await sim.world.run(100);
    assert.equal(reader.seen.at(-1), "10", kind);
    assert.deepEqual(
      reader.seen,
      [...new Set(reader.seen)].sort((a, b) => Number(a) - Number(b)),
      kind,
    );
    await sim.close();
  }
});

/** Counts the queries of one cheap watch, and of 2 ms watches that need 40 % of the thread, during 100 writes in 5 s. */
async function countQueries({
  isBusy = false,
  changes = true,
  writesPerChange = 1,
}): Promise<{ costly: number; cheap: number }> {
  const sim = await SimCluster.open({ hosts: 1 });
  const asked = { costly: 0, cheap: 0 };
  let writes = 0;
  const seen = new Map<unknown, number>();
  const lookup = (query: unknown): unknown => {
    const version = Math.floor(writes / writesPerChange);
    if (seen.get(query) === version) return WATCH_ANSWER_UNCHANGED;
    seen.set(query, version);
    if (query !== "cheap") sim.machine(0).block(2);
    const count = ++asked[query === "cheap" ? "cheap" : "costly"];
    return changes ? count : 0;
  };
  const snapshots = { async saveSnapshot() {}, async recoverFromSnapshot() {} };
  const create = () => ({ update: () => ({ value: ++writes }), lookup, close() {}, ...snapshots });
  await sim.startKv(1, {}, SHARD, { name: "costs", kind: "memory", create });
  const host = sim.host(await sim.leader());
  const stops: AbortController[] = [];
  const read = async (query: string): Promise<void> => {
    const stop = new AbortController();
    stops.push(stop);
    for await (const _ of host.watch(SHARD, query, { signal: stop.signal }));
  };
  const readers = ["cheap", ...Array.from({ length: 10 * writesPerChange }, (_, i) => `costly ${i}`)].map(read);
  await sim.world.run(2_000);
  asked.costly = 0;
  const otherWork = isBusy ? host.options.env?.timers.every(0, () => sim.machine(0).block(2)) : undefined;
  for (let i = 0; i < 100; i++) {
    void host.propose(host.getNoOPSession(SHARD), "x");
    await sim.world.run(50);
  }
  otherWork?.cancel();
  for (const stop of stops) stop.abort();
  await sim.world.until(Promise.all(readers));
  await sim.close();
  return asked;
}

test("on an idle host, watches that need 40 % of the thread keep up", async () => {
  const { costly } = await countQueries({});
  assert.ok(costly >= 980, `${costly} of 1,000 changes were seen`);
});

test("on a busy host, costly watches get the share of background work, and a cheap one does not wait for them", async () => {
  const { costly, cheap } = await countQueries({ isBusy: true });
  assert.ok(costly >= 250 && costly <= 700, `${costly} queries of 2 ms in 5 s`);
  assert.ok(cheap >= 90, `${cheap} cheap queries after 100 writes`);
});

test("on a busy host, costly watches keep up if most writes do not concern them", async () => {
  const { costly } = await countQueries({ isBusy: true, writesPerChange: 10 });
  assert.ok(costly >= 900, `${costly} of 1,000 changes were seen`);
});

test("costly watches whose answers do not change are asked less often", async () => {
  const { costly } = await countQueries({ changes: false });
  assert.ok(costly <= 550, `${costly} queries of 2 ms in 5 s`);
});

test("a query that blocks its host for longer than an election timeout does not end its own watch", async () => {
  const sim = await SimCluster.open({ hosts: 3 });
  const slowMs = 10 * ELECTION_MS;
  let runs = 0;
  const lookup = (): number => {
    sim.machine(follower).block(slowMs);
    return ++runs;
  };
  const snapshots = { async saveSnapshot() {}, async recoverFromSnapshot() {} };
  const create = () => ({ update: () => ({ value: 1 }), lookup, close() {}, ...snapshots });
  await sim.startKv(3, {}, SHARD, { name: "slow", kind: "memory", create });
  const leader = await sim.leader();
  const follower = (leader + 1) % 3;
  await sim.put(follower, "a", "0");
  const reader = follow(sim.host(follower));
  const [cutOff = "", ...others] = [0, 1, 2].map((i) => sim.machine((follower + i) % 3).address);
  await sim.world.when("the query runs", () => runs === 1);
  // After a block, Node runs its timers before it reads the messages that have arrived.
  sim.network.partition([cutOff], others);
  await sim.world.run(slowMs);
  sim.network.heal();
  await sim.put(leader, "a", "1");
  await sim.world.run(10 * slowMs);
  assert.deepEqual([reader.end, reader.seen], ["", ["1", "2"]]);

  sim.network.partition([cutOff], others);
  await sim.world.run(3 * ELECTION_MS);
  assert.match(reader.end, /has not heard from a leader/);
  await sim.close();
});

/** Counts the commands "KEY", and answers the query "KEY" with that key's count. The command "*" raises all counts. */
function keyedCounter(changedKeys: (key: string) => unknown) {
  const asked: string[] = [];
  const create = () => {
    let counts: Record<string, number> = {};
    return {
      update({ cmd }: SmEntry) {
        const key = Buffer.from(cmd).toString();
        for (const one of key === "*" ? ["a", "b"] : [key]) counts[one] = (counts[one] ?? 0) + 1;
        return { value: 0 };
      },
      lookup: (query: unknown) => asked.push(String(query)) && `${counts[String(query)] ?? 0}`,
      keyOfQuery: (query: unknown) => (query === "any" ? undefined : String(query)),
      changedKeys: (cmd: Uint8Array) => changedKeys(Buffer.from(cmd).toString()) as string[] | undefined,
      saveSnapshot: (sink: SnapshotSink) => sink.write(Buffer.from(JSON.stringify(counts))),
      async recoverFromSnapshot(source: SnapshotSource) {
        counts = (await json(source)) as typeof counts;
      },
      close() {},
    };
  };
  return { app: { name: "keyed", kind: "memory", create } satisfies App, asked };
}

async function watchKeys(changedKeys: (key: string) => unknown, config = {}) {
  const { app, asked } = keyedCounter(changedKeys);
  const sim = await SimCluster.open({ hosts: 3 });
  await sim.startKv(3, config, SHARD, app);
  const leader = await sim.leader();
  const follower = (leader + 1) % 3;
  await sim.world.run(100);
  const [a, b] = ["a", "b", "any"].map((query) => follow(sim.host(follower), {}, query));
  await sim.world.run(100);
  asked.length = 0;
  const write = async (key: string, pauseMs = 50): Promise<void> => {
    await sim.world.until(sim.host(leader).syncPropose(noOpSession(SHARD), Buffer.from(key)));
    await sim.world.run(pauseMs);
  };
  return { sim, leader, follower, asked, write, seen: () => [a?.seen.join(), b?.seen.join()] };
}

const ownKey = (key: string) => (key === "*" ? undefined : [key]);

test("a watch with a key runs only for the commands that name it, or that may change any key", async () => {
  const { sim, asked, write, seen } = await watchKeys(ownKey);
  for (const key of ["a", "c", "a"]) await write(key);
  assert.deepEqual(asked.sort(), ["a", "a", "any", "any", "any"]);
  await write("*");
  assert.deepEqual(seen(), ["0,1,2,3", "0,1"]);
  await sim.close();
});

test("a changedKeys that throws or returns no list of strings leaves no watch stale", async () => {
  for (const changedKeys of [() => assert.fail("a bug"), () => "b", () => [1], async () => ["a"]]) {
    const { sim, write, seen } = await watchKeys(changedKeys);
    await write("a");
    assert.deepEqual(seen(), ["0,1", "0"]);
    await sim.close();
  }
});

test("a restored snapshot wakes the watches with keys", async () => {
  const { sim, leader, follower, write, seen } = await watchKeys(ownKey, { electionTicks: 100 });
  sim.network.partition([sim.machine(follower).address], [sim.machine(leader).address]);
  for (const key of ["a", "a", "c"]) await write(key, 1);
  await sim.world.until(sim.host(leader).syncRequestSnapshot(SHARD, { compactionOverhead: 0 }));
  sim.network.heal();
  await sim.world.run(2_000);
  assert.deepEqual(seen(), ["0,2", "0"]);
  await sim.close();
});

test("kv names the keys of gets, commands and batches, unless an application has replaced a method", () => {
  const put = (key: string) => encodeKvCommand({ op: "put", key: encodeKvText(key), value: encodeKvText("v") });
  const batch = encodeCommandBatch(["a", "b"].map(put));
  for (const machine of [new KvMachine(), new KvDiskMachine("unused")]) {
    const count = encodeKvQuery({ op: "count", prefix: encodeKvText("a") });
    assert.deepEqual([machine.keyOfQuery(GET), machine.keyOfQuery(count)], ["a", undefined]);
    assert.deepEqual([machine.changedKeys(put("a")), machine.changedKeys(batch)], [["a"], ["a", "b"]]);
    assert.equal(Object.assign(machine, { update: () => [] }).keyOfQuery(GET), undefined);
  }
});
