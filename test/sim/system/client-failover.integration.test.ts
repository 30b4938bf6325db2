/** What the callers of a real ShardClient see when one host of three crashes or freezes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KvClient } from "../../../nodehost/kv.js";
import { defined } from "../../../shared/assert.js";
import { ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { connectWithAccess } from "../../../shared/client/objects/connect.js";
import { seedsOf } from "../../kit/volume.js";
import { type defineJournal, tagOf } from "./load-apps.js";
import { LoadRun } from "./load-run.js";

/** Lets the masters even out the leaders first, so that no transfer precedes the fault. */
async function openSettled(seed: number): Promise<LoadRun> {
  const run = await LoadRun.open(seed, { hosts: 3 });
  await run.system.world.run(3_000);
  return run;
}

/** The registry of the client streams from the host `followed`. */
async function openClient(run: LoadRun, followed: number): Promise<{ client: ShardClient; registry: ShardRegistry }> {
  const { world, apiAddresses } = run.system;
  const seeds = apiAddresses.slice(followed, followed + 1);
  const registry = await world.until(ShardRegistry.open(seeds, run.system.clientAccess()));
  return { client: new ShardClient(registry), registry };
}

/**
 * Makes a call every 10 ms, and takes out the shard's leader meanwhile. Returns the results, and how long after the
 * election of the successor the last interrupted call has ended.
 */
async function callThrough<T>(
  run: LoadRun,
  { shardId, fault }: { shardId: number; fault: "crash" | "freeze" },
  call: (number: number) => Promise<T>,
): Promise<{ results: T[]; lateMs: number }> {
  const { system, ledger } = run;
  const { world } = system;
  const victim = defined(ledger.leaderOf(shardId), "a leader");
  const calls: Promise<T>[] = [];
  let [electedMs, endedMs] = [Number.POSITIVE_INFINITY, 0];
  while (world.nowMs < electedMs + 300) {
    if (calls.length === 30 && fault === "crash") system.crash(victim);
    if (calls.length === 30 && fault === "freeze") system.freeze(victim, 60_000);
    const leads = system.hostMachines.some(
      ({ number, host }) => number !== victim && host?.getShardInfo(shardId).isLeader === true,
    );
    if (leads) electedMs = Math.min(electedMs, world.nowMs);
    const isInterrupted = electedMs === Number.POSITIVE_INFINITY;
    calls.push(
      call(calls.length).finally(() => {
        if (isInterrupted) endedMs = world.nowMs;
      }),
    );
    await world.run(10);
  }
  return { results: await world.until(Promise.all(calls)), lateMs: endedMs - electedMs };
}

/** Two round trips between hosts take up to 100 ms. */
const LATE_MS = 300;

for (const fault of ["crash", "freeze"] as const) {
  test(`after a ${fault} of the host that the registry follows, KvClient applies each write once and in order`, async () => {
    for (const seed of seedsOf(1, 30)) {
      const run = await openSettled(seed);
      const shardId = run.shardOf("propose");
      const { client } = await openClient(run, run.ledger.leaderOf(shardId) ?? 0);
      const kv = new KvClient(client, shardId);
      const { results, lateMs } = await callThrough(run, { shardId, fault }, (number) =>
        Promise.all([
          kv.append("length", "x"),
          kv.compareAndSet("count", number === 0 ? undefined : `${number - 1}`, `${number}`),
          kv.put(`key${number}`, "v"),
          kv.delete(`key${number}`),
          kv.get("length").then(() => {}),
        ]),
      );
      const expected = results.map((_, number) => [number + 1, true, undefined, true, undefined]);
      assert.deepEqual(results, expected, `seed ${seed}`);
      assert.ok(lateMs < LATE_MS, `seed ${seed}: ${lateMs} ms`);
    }
  });

  test(`after a ${fault}, object calls reach the successor without a backoff`, async () => {
    for (const seed of seedsOf(1, 30)) {
      const run = await openSettled(seed);
      const { world, apiAddresses } = run.system;
      const client = await world.until(connectWithAccess(run.system.clientAccess(), apiAddresses, {}));
      const { lateMs } = await callThrough(run, { shardId: run.shardOf("command"), fault }, (number) =>
        client.object<ReturnType<typeof defineJournal>>("journal", `key${number}`).append(tagOf(number, 0)),
      );
      assert.ok(lateMs < LATE_MS, `seed ${seed}: ${lateMs} ms`);
    }
  });
}

for (const [when, idleMs] of [
  ["long after", 3_000],
  ["right after", 0],
] as const) {
  test(`${when} a slow flush, a write of KvClient leaves a leader that is cut off from its peers`, async () => {
    const run = await openSettled(1);
    const { world, cluster, hostMachines } = run.system;
    const shardId = run.shardOf("propose");
    const kv = new KvClient((await openClient(run, 0)).client, shardId);
    const { address } = cluster.machine(defined(run.ledger.leaderOf(shardId), "a leader"));
    const peers = hostMachines.map((machine) => machine.address).filter((other) => other !== address);
    await world.until(kv.append("length", "x"));
    for (const { disk } of hostMachines) disk.durableWriteMs = () => 600;
    let startMs = 0;
    const cutAndWrite = (): Promise<number> => {
      for (const { disk } of hostMachines) disk.durableWriteMs = () => 1;
      cluster.network.partition([address], peers);
      startMs = world.nowMs;
      return kv.append("length", "x");
    };
    const slow = kv.append("length", "x");
    if (idleMs > 0) await world.until(slow).then(() => world.run(idleMs));
    assert.equal(await world.until(slow.then(cutAndWrite)), 3);
    assert.ok(world.nowMs - startMs < 3_000, `${world.nowMs - startMs} ms`);
  });
}

test("a small write of KvClient does not wait behind an upload", async () => {
  const run = await LoadRun.open(1, { hosts: 3 });
  const kv = new KvClient((await openClient(run, 0)).client, run.shardOf("propose"));
  let uploaded = 0;
  const upload = Array.from({ length: 20 }, () => kv.put("large", new Uint8Array(300_000)).then(() => uploaded++));
  const before = kv.put("small", "v").then(() => uploaded);
  const [uploadedBefore] = await run.system.world.until(Promise.all([before, ...upload]));
  assert.ok(uploadedBefore < 16, `${uploadedBefore}`);
});

test("a write of KvClient to an unknown shard is rejected, and names the shard", async () => {
  const run = await LoadRun.open(1, { hosts: 3 });
  const put = new KvClient((await openClient(run, 0)).client, 999).put("key", "value");
  const expected = { code: "DL_ERR_UNREACHABLE", outcome: "rejected", message: /shard 999/ };
  await assert.rejects(run.system.world.until(put), expected);
});

test("KvClient uses the `propose` that an application has put on a ShardClient", async (t) => {
  const run = await LoadRun.open(1, { hosts: 3 });
  const { client } = await openClient(run, 0);
  const propose = t.mock.method(client, "propose");
  await run.system.world.until(new KvClient(client, run.shardOf("propose")).put("key", "value"));
  assert.equal(propose.mock.callCount(), 1);
});

test("a client's first write does not wait for its connection to a frozen leader", async () => {
  const run = await LoadRun.open(1, { hosts: 3 });
  const { world } = run.system;
  const shardId = run.shardOf("propose");
  const leader = defined(run.ledger.leaderOf(shardId), "a leader");
  const { client } = await openClient(run, (leader + 1) % 3);
  run.system.freeze(leader, 60_000);
  const startMs = world.nowMs;
  await world.until(new KvClient(client, shardId).put("key", "value"));
  assert.ok(world.nowMs - startMs < 2_000, `${world.nowMs - startMs} ms`);
});
