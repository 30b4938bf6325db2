/** Hosts with finite heaps and without masters, on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeKvCommand, encodeKvText, kvApp } from "../../../nodehost/apps/index.js";
import type { KvMachine } from "../../../nodehost/apps/kv/kv-machine.js";
import { type App, noOpSession } from "../../../nodehost/index.js";
import { pause, silentLogger } from "../../../shared/env/env.js";
import { MEMORY_USE, type StateMachineMemory } from "../../../shared/types/heap.js";
import { kvPut, SHARD, SimCluster } from "./sim-cluster.js";
import { SimHeap } from "./sim-heap.js";

const KB = 1_000;
const VALUE = "x".repeat(5 * KB);
const FULL = { code: "DL_ERR_HEAP_FULL", outcome: "rejected" };

/** A kv shard on the first three hosts. A tenth of each heap is not data. */
async function open(limitsKb: readonly number[], wrap = (app: App, _heap: SimHeap): App => app) {
  const heaps: SimHeap[] = [];
  const warnings = limitsKb.map((): string[] => []);
  const cluster: SimCluster = await SimCluster.open({
    hosts: limitsKb.length,
    // With the simulator's tiny segments, a burst would fill the log before the heap.
    segmentSizes: { firstBytes: 1 << 20, maxBytes: 4 << 20 },
    logger: (number) => {
      const logger = { ...silentLogger, warn: (_: object, text: string) => warnings[number]?.push(text) };
      return Object.assign(logger, { child: () => logger });
    },
    heap: (machine, timers) => {
      const limitBytes = KB * (limitsKb[machine.number] ?? 0);
      const heap = new SimHeap(timers, limitBytes, limitBytes / 10);
      heaps[machine.number] = heap;
      machine.app = wrap(heap.holding(kvApp()), heap);
      return heap;
    },
  });
  await cluster.startKv(3, { snapshotEntries: 0 });
  const { world } = cluster;
  const leader = await cluster.leader();
  if (leader !== 0) await world.until(cluster.host(leader).syncRequestLeaderTransfer(SHARD, 1));
  await world.when("the first host leads", () => cluster.leaderNow() === 0);
  let count = 0;
  const add = async (number = 0): Promise<void> => {
    await cluster.put(number, `key-${count}`, VALUE);
    count += 1;
    await world.run(50);
  };
  const fill = async (times: number): Promise<void> => {
    for (let i = 0; i < times; i++) await add();
  };
  const remove = (key: string) =>
    world.until(
      cluster.host(0).syncPropose(noOpSession(SHARD), encodeKvCommand({ op: "delete", key: encodeKvText(key) })),
    );
  const heap = (number: number): SimHeap => heaps[number] ?? assert.fail();
  const shareOf = (number: number): number => heap(number).liveBytes / heap(number).limitBytes();
  return { cluster, world, warnings, heap, add, fill, remove, shareOf };
}

test("the fullest replica stops growth on all, after a warning; deletions pass, and writes resume", async () => {
  const { cluster, world, warnings, heap, add, fill, remove, shareOf } = await open([9_000, 9_000, 1_000]);
  await assert.rejects(fill(200), { ...FULL, message: /host-2\.sim:7500 uses .*delete data.*--max-old-space-size/ });
  assert.ok(shareOf(2) >= 0.85 && shareOf(2) < 0.88, `${shareOf(2)}`);
  assert.deepEqual(
    warnings.map((texts) => texts.filter((text) => /heap/.test(text)).map((text) => text.split(":")[0])),
    [[], [], ["the heap is nearly full", "the heap is full"]],
  );
  await world.run(60_000);
  for (const number of [0, 1, 2]) await assert.rejects(add(number), FULL);
  const batch = cluster.host(0).proposeBatch(noOpSession(SHARD), [kvPut("key-0", ""), kvPut("new", "")]);
  assert.equal((await world.until(batch.completed)).error?.code, FULL.code);
  assert.match(cluster.host(2).writeHealthMetrics(), /^drumline_heap_full 1$/m);

  assert.equal(await cluster.get(1, "key-0"), VALUE);
  await cluster.put(0, "key-0", "shorter");
  for (let i = 1; i < 10; i++) await remove(`key-${i}`);
  await world.run(500);
  await add();
  assert.match(cluster.host(2).writeHealthMetrics(), /^drumline_heap_full 0$/m);
  assert.deepEqual([heap(0).requested, heap(1).requested], [0, 0]);
});

test("a full host that crashes keeps blocking writes for the time of a restart, but not longer", async () => {
  const { cluster, world, add, fill } = await open([9_000, 9_000, 1_000]);
  await assert.rejects(fill(200), FULL);
  cluster.crash(2);
  await world.run(10_000);
  await assert.rejects(add(), FULL);
  await world.run(6_000);
  await add();
});

test("a heap that the application has filled stops no shard, and is not collected", async () => {
  const { heap, fill, shareOf, warnings } = await open([1_000, 1_000, 1_000]);
  for (const number of [0, 1, 2]) heap(number).otherBytes = 800 * KB;
  await fill(20);
  assert.ok(shareOf(0) > 0.9);
  assert.equal(heap(0).requested, 0);
  assert.equal(warnings[0]?.filter((text) => /heap/.test(text)).length, 1);
});

/** Its machines report this in the place of what their pairs take of the heap. */
function reporting(app: App, use: (pairBytes: number) => Partial<StateMachineMemory>): App {
  if (app.kind !== "concurrent") assert.fail();
  const create: typeof app.create = (shardId, id) => {
    const machine = app.create(shardId, id) as KvMachine;
    const own = machine[MEMORY_USE].bind(machine);
    return Object.assign(machine, { [MEMORY_USE]: () => ({ ...own(), ...use(own().heapBytes) }) });
  };
  return { ...app, create };
}

test("fragmentation counts as used heap only as far as the heap's page size confirms it", async () => {
  for (const [pagesToUsed, refusedAt] of [
    [1.5, 0.6],
    [1, 0.85],
  ] as const) {
    const { fill, shareOf } = await open([1_000, 9_000, 9_000], (app, heap) => {
      Object.assign(heap, { pageBytes: () => pagesToUsed * heap.usedBytes() });
      return reporting(app, (bytes) => ({ gapBytes: bytes / 2 }));
    });
    await assert.rejects(fill(200), FULL);
    assert.ok(Math.abs(shareOf(0) - refusedAt) < 0.04, `${shareOf(0)}`);
  }
});

test("decoded objects are evicted when the data needs the heap, and are not counted in reports", async () => {
  const caches: { bytes: number; bytesMax: number; tidy(): void }[] = [];
  const { cluster, world, heap, fill, shareOf } = await open([1_000, 9_000, 9_000], (app, heap) => {
    const cache = { bytes: 0, bytesMax: 0, tidy };
    function tidy(): void {
      heap.otherBytes += cache.bytesMax - cache.bytes;
      cache.bytes = cache.bytesMax;
    }
    caches.push(cache);
    return reporting(app, () => ({ cache }));
  });
  await world.run(1_000);
  assert.equal(caches[0]?.bytes, 500 * KB);
  await fill(60);
  assert.ok(shareOf(0) < 0.65, `${shareOf(0)}`);
  const { heapLiveBytes = 0 } = cluster.host(0).capacity.heap.use();
  assert.ok(Math.abs(heapLiveBytes - 100 * KB - heap(0).bytesOf(SHARD)) < 30 * KB, `${heapLiveBytes}`);
  await assert.rejects(fill(200), FULL);
  await world.run(200);
  assert.deepEqual([caches[0]?.bytes, shareOf(0) >= 0.85], [0, true]);
});

test("bytes outside of the heap are refused near the memory of the process, although deletions do not lower it", async () => {
  const { world, warnings, add, fill, remove } = await open([9_000, 9_000, 9_000], (app, heap) => {
    let residentBytes = 0;
    heap.process = { limitBytes: () => 1_000 * KB, residentBytes: () => residentBytes };
    return reporting(app, (bytes) => {
      residentBytes = Math.max(residentBytes, 300 * KB + bytes);
      return { heapBytes: 0, outsideBytes: bytes };
    });
  });
  await fill(100);
  await assert.rejects(fill(15), { ...FULL, message: /delete data, give the process more memory/ });
  assert.deepEqual(
    warnings[0]?.filter((text) => /memory/.test(text)).map((text) => text.split(":")[0]),
    ["the memory is nearly full", "the memory is full"],
  );
  for (let i = 0; i < 10; i++) await remove(`key-${i}`);
  await world.run(500);
  await add();
  await assert.rejects(fill(15), FULL);
});

/** Hides the machine's estimate from the host, but not from the simulated heap. */
function opaque(app: App): App {
  if (app.kind !== "concurrent") assert.fail();
  const hide = {
    get: (machine: object, name: string | symbol) => (typeof name === "symbol" ? undefined : bound(machine, name)),
  };
  const bound = (machine: object, name: string) => Reflect.get(machine, name)?.bind(machine);
  const create: typeof app.create = (shardId, id) =>
    new Proxy<ReturnType<typeof app.create>>(app.create(shardId, id), hide);
  return { ...app, create };
}

test("a custom state machine is warned about and sized, but not refused", async () => {
  const { cluster, heap, fill, shareOf, warnings } = await open([1_000, 1_000, 1_000], opaque);
  await fill(150);
  assert.ok(shareOf(0) > 0.9);
  assert.ok(warnings[0]?.some((text) => /heap is nearly full/.test(text)));
  const ratio = cluster.host(0).capacity.heap.bytesOf(SHARD) / heap(0).bytesOf(SHARD);
  assert.ok(Math.abs(ratio - 1) < 0.15, `${ratio}`);
});

/** Applying takes time, as it does for a shard that can fill a real heap. */
function gradual(app: App, { env }: SimCluster): App {
  if (app.kind !== "concurrent") assert.fail();
  const create: typeof app.create = async (shardId, id) => {
    const machine = await app.create(shardId, id);
    const update = machine.update.bind(machine);
    machine.update = async (entries) => {
      const results = [];
      for (const entry of entries) results.push(...(await pause(env.timers, 100).then(() => update([entry]))));
      return results;
    };
    return machine;
  };
  return { ...app, create };
}

for (const [limitKb, fits] of [
  [580, false],
  [900, true],
] as const) {
  test(`a new replica that ${fits ? "fits stays" : "does not fit is given up, and stops no write"}`, async () => {
    const { cluster, world, add, fill, shareOf } = await open([9_000, 9_000, 9_000, limitKb]);
    await fill(90);
    const [leader, host] = [cluster.host(0), cluster.host(3)];
    await world.until(leader.syncRequestAddNonVoting(SHARD, 4, cluster.machine(3).address, 0));
    host.capacity.heap.expect(SHARD, 4);
    const app = gradual(cluster.appOf(3), cluster);
    await world.until(host.startApp(new Map(), true, app, { shardId: SHARD, replicaId: 4, isNonVoting: true }));
    await world.run(30_000);
    const [{ fault } = assert.fail()] = host.getNodeHostInfo().clusterInfo;
    assert.match(fault, fits ? /^$/ : /^a heap is full: a copy of shard 1 does not fit/);
    assert.equal(shareOf(3) > 0.5, fits);
    await add();
  });
}

test("a start that restores more than the heap holds is given up, and reported", async () => {
  const { cluster, world, heap, fill } = await open([9_000, 9_000, 1_000]);
  await fill(100);
  const host = cluster.host(2);
  await world.until(host.syncRequestSnapshot(SHARD));
  await world.until(host.stopReplica(SHARD, 3));
  heap(2).otherBytes = 400 * KB;
  heap(2).collect();
  await world.run(100);
  const app = heap(2).holding(kvApp({ giveWay: () => pause(cluster.env.timers, 500) }));
  const start = () => world.until(host.startApp(new Map(), false, app, { shardId: SHARD, replicaId: 3 }));

  host.capacity.heap.expect(SHARD, 3);
  await assert.rejects(start(), { code: FULL.code, message: /a copy of shard 1 does not fit/ });
  assert.match(host.getNodeHostInfo().clusterInfo[0]?.fault ?? "", /does not fit/);
  // The restart of a member is not expected, and so never refused.
  await start();
});

test("a burst of writes is held back before it overruns the heap, and then refused", async () => {
  const { cluster, world, shareOf } = await open([20_000, 20_000, 20_000]);
  const value = "x".repeat(100 * KB);
  const codes = new Set<string>();
  let highest = 0;
  const caller = async (_: unknown, number: number): Promise<void> => {
    for (let i = 0; !codes.has(FULL.code); i++) {
      const { error } = await cluster.host(0).propose(noOpSession(SHARD), kvPut(`${number}.${i}`, value)).completed;
      highest = Math.max(highest, shareOf(0));
      if (error === undefined) continue;
      codes.add(error.code);
      await pause(cluster.env.timers, 5);
    }
  };
  await world.until(Promise.all(Array.from({ length: 256 }, caller)));
  assert.deepEqual([...codes], [FULL.code]);
  assert.ok(highest > 0.85 && highest < 0.95, `${highest}`);
});

/** Proposes puts of 100 kB all at once, on hosts whose write budget is about 1 MB. */
async function burst(count: number, timeoutMs: number, isCutOff = false) {
  const opened = await open([9_000, 9_000, 9_000]);
  const { cluster } = opened;
  if (isCutOff) for (const number of [1, 2]) cluster.crash(number);
  const requests = Array.from({ length: count }, (_, i) =>
    cluster.host(0).propose(noOpSession(SHARD), kvPut(`key-${i}`, "x".repeat(100 * KB)), { timeoutMs }),
  );
  const results = () => opened.world.until(Promise.all(requests.map(({ completed }) => completed)));
  return { ...opened, requests, results };
}

test("a burst above the write budget waits, and a later small write does not overtake it", async () => {
  const { cluster, requests, results } = await burst(40, 10_000);
  requests.push(cluster.host(0).propose(noOpSession(SHARD), kvPut("key-39", "last")));
  assert.deepEqual(new Set((await results()).map(({ code }) => code)), new Set(["completed"]));
  assert.equal(await cluster.get(0, "key-39"), "last");
});

test("a write that waits for the budget is rejected at its timeout, and when its host closes", async () => {
  const expired = (await (await burst(40, 50, true)).results()).at(-1)?.error;
  assert.deepEqual([expired?.code, expired?.outcome], ["DL_ERR_SYSTEM_BUSY", "rejected"]);
  const { cluster, results } = await burst(40, 60_000, true);
  await cluster.close();
  assert.equal((await results()).at(-1)?.error?.outcome, "rejected");
});
