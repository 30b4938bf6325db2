/** When the background check reads which replica, on virtual time. data-verifier.integration.test.ts has real files. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { noMetrics, pause } from "../../shared/env/env.js";
import { SimCluster } from "../../test/sim/hosts/sim-cluster.js";
import type { Replica } from "../engine/index.js";
import type { DataCheckResult } from "./data-verifier.js";
import { PeriodicDataCheck } from "./periodic-data-check.js";

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const INTERVAL_MS = 7 * HOUR_MS;

/** A host with the shards 1 to 3. Reading one takes `readMs`. */
async function rig(readMs: number, kindOf: (shardId: number) => DataCheckResult["kind"] = () => "sound") {
  const cluster = new SimCluster({ hosts: 1 });
  const { env: base, files, dataDir } = cluster.newProcess(cluster.machine(0));
  const { world } = cluster;
  await world.until(files.makeDirectory(dataDir));
  const seen = { reads: [] as number[], completed: 0 };
  const gauge = (name: string) => ({
    ...noMetrics.gauge(name, ""),
    set: (value: number) => {
      if (name.includes("completed")) seen.completed = value;
    },
  });
  const env = { ...base, metrics: { ...noMetrics, gauge } };
  /** Runs one process of the host. */
  const run = async (forMs: number, intervalMs = INTERVAL_MS): Promise<void> => {
    const replicas = [3, 1, 2].map((shardId) => ({ shardId, working: true, rsm: {} }) as Replica);
    const engine = {
      replicas: () => replicas.values(),
      replica: (id: number) => replicas.find((r) => r.shardId === id),
    };
    const closed = new AbortController();
    const read = async ({ shardId, rsm }: Replica): Promise<DataCheckResult> => {
      await pause(env.timers, readMs, closed.signal);
      if (closed.signal.aborted) return { kind: "unread", problem: "" };
      seen.reads.push(shardId);
      const kind = kindOf(shardId);
      if (kind === "damaged") Object.assign(rsm, { damage: {} });
      return { kind, problem: "" };
    };
    const check = new PeriodicDataCheck({ env, files, dataDir, engine, reader: { read }, intervalMs });
    await world.run(forMs);
    const closing = check.close();
    closed.abort();
    await world.until(closing);
  };
  return { seen, run };
}

test("restarts neither repeat a round nor postpone the next", async () => {
  const { seen, run } = await rig(1_000);
  for (let hour = 0; hour < 7; hour++) await run(HOUR_MS);
  assert.deepEqual(seen.reads, [1, 2, 3]);
  const first = seen.completed;
  assert.ok(first > 0);
  await run(HOUR_MS);
  assert.deepEqual(seen.reads, [1, 2, 3, 1, 2, 3]);
  assert.ok(seen.completed > first);
});

test("a round of the data check completes across restarts of the process", async () => {
  const { seen, run } = await rig(40 * MINUTE_MS);
  for (let hour = 0; hour < 2; hour++) await run(HOUR_MS);
  assert.deepEqual([seen.reads, seen.completed], [[1, 2], 0]);
  await run(HOUR_MS);
  assert.deepEqual([seen.reads, seen.completed > 0], [[1, 2, 3], true]);
});

test("a damaged replica is read again soon after a restart", async () => {
  const { seen, run } = await rig(1_000, (shardId) => (shardId === 2 ? "damaged" : "sound"));
  await run(HOUR_MS);
  await run(MINUTE_MS);
  assert.deepEqual(seen.reads, [1, 2, 3, 2]);
});

test("a round is not complete until the replica that could not be read has been read", async () => {
  let isReadable = false;
  const { seen, run } = await rig(1_000, (shardId) => (shardId === 2 && !isReadable ? "unread" : "sound"));
  await run(25 * MINUTE_MS);
  assert.deepEqual([seen.reads, seen.completed], [[1, 2, 3, 2], 0]);
  isReadable = true;
  await run(MINUTE_MS);
  assert.ok(seen.completed > 0);
});

test("an interval of 0 turns the check off", async () => {
  const { seen, run } = await rig(1_000);
  await run(HOUR_MS, 0);
  assert.deepEqual(seen.reads, []);
});
