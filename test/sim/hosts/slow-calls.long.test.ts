/** Commands, timers and queries that block their host for longer than an election timeout. Real engine, virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { hostEnvOrDefault } from "../../../nodehost/objects/host-objects.js";
import { decodeValue, defineObject } from "../../../nodehost/objects.js";
import { type Logger, silentLogger } from "../../../shared/env/env.js";
import { LOG_LINES_PER_PERIOD } from "../../../shared/env/log-rate-limiter.js";
import { seedsOf } from "../../kit/volume.js";
import { SHARD, SimCluster } from "./sim-cluster.js";
import { CONFIG, SimObjects, shardOf } from "./sim-objects.js";

/** A logger that keeps the fields of the warnings about slow calls. */
function loggerInto(lines: Record<string, unknown>[]): Logger {
  const logger: Logger = {
    ...silentLogger,
    warn: (fields) => void ("runMs" in fields && lines.push({ ...fields })),
    child: () => logger,
  };
  return logger;
}

async function openJobs(seed: number) {
  /** The host of each slow run. */
  const runs: number[] = [];
  const lines: Record<string, unknown>[] = [];
  const jobOn = ({ number }: { readonly number: number }) => {
    const block = (forMs: number): void => {
      if (forMs === 0) return;
      runs.push(number);
      objects.cluster.machine(number).block(forMs);
    };
    return defineObject("job", {
      initial: () => ({ done: 0 }),
      commands: {
        work({ state }, forMs: number) {
          block(forMs);
          return ++state.done;
        },
        later({ schedule, now }, forMs: number) {
          schedule("timer", now + 100, "work", forMs);
        },
      },
      queries: {
        done({ state }, forMs: number) {
          block(forMs);
          return state.done;
        },
      },
    });
  };
  const objects: SimObjects = await SimObjects.open(seed, jobOn, { logger: () => loggerInto(lines) });
  const { world } = objects.cluster;
  const done = async (key: string) => decodeValue((await world.until(objects.call(key, "done", [0]))).value);
  return { objects, world, runs, lines, done };
}

for (const forMs of [1_000, 3_000, 8_000]) {
  test(`a command of ${forMs} ms runs once, is answered and is logged, although its host loses the term`, async () => {
    const { objects, world, runs, lines, done } = await openJobs(forMs);
    const leader = await objects.cluster.leader(shardOf("a"));
    const calls = objects.cluster.host(leader).objects ?? assert.fail();
    const { value } = await world.until(calls.call(objects.callOf("a", "work", [forMs]), { timeoutMs: 2_000 }));
    assert.deepEqual([decodeValue(value), await done("a"), runs], [1, 1, [leader]]);
    assert.notEqual(objects.cluster.leaderNow(shardOf("a")), leader);
    const [{ commitMs, ...line } = {}, ...others] = lines;
    assert.deepEqual(line, { shardId: shardOf("a"), type: "job", key: "a", method: "work", waitMs: 0, runMs: forMs });
    assert.deepEqual([Number(commitMs) > 0, others], [true, []]);
    await objects.cluster.close();
  });

  test(`a timer of ${forMs} ms takes effect once, and runs at most once on each host`, async () => {
    for (const seed of seedsOf(2, 30)) {
      const { objects, world, runs, lines, done } = await openJobs(seed);
      await world.until(objects.call("a", "later", [forMs]));
      await world.run(3 * forMs + 3_000);
      await objects.settle();
      assert.deepEqual([await done("a"), runs.length, lines.length], [1, new Set(runs).size, runs.length], `${seed}`);
      await objects.cluster.close();
    }
  });
}

test("a slow command takes effect although its host needs a snapshot afterwards", async () => {
  const { objects, world, runs, done } = await openJobs(1);
  const leader = await objects.cluster.leader(shardOf("a"));
  const calls = objects.cluster.host(leader).objects ?? assert.fail();
  const other = ["b", "c", "d", "e", "f"].find((key) => shardOf(key) === shardOf("a")) ?? assert.fail();
  const call = calls.call(objects.callOf("a", "work", [8_000]), { timeoutMs: 2_000 }).catch((error) => error.outcome);
  await world.when("the command runs", () => runs.length > 0);
  objects.isolate(leader);
  for (let i = 0; i < 2 * CONFIG.snapshotEntries; i++)
    await world.until(objects.call(other, "work", [0], (leader + 1) % 3));
  await world.when("the command has ended", () => world.nowMs >= hostEnvOrDefault(objects.cluster.host(leader)).now());
  objects.cluster.network.heal();
  assert.notEqual(await world.until(call), "rejected");
  await world.run(3_000);
  assert.deepEqual([await done("a"), runs], [1, [leader]]);
  await objects.cluster.close();
});

test("slow timers that are due together all take effect once", async () => {
  for (const seed of seedsOf(1, 20)) {
    const { objects, world, runs, done } = await openJobs(seed);
    const keys = ["a", "b", "c", "d"];
    await world.until(Promise.all(keys.map((key) => objects.call(key, "later", [2_000]))));
    await world.run(30_000);
    await objects.settle();
    for (const key of keys) assert.equal(await done(key), 1, `${seed}`);
    assert.ok(runs.length <= 3 * keys.length, `${runs.length} runs with seed ${seed}`);
    await objects.cluster.close();
  }
});

test("a slow query is logged at a bounded rate", async () => {
  const { objects, world, lines } = await openJobs(1);
  const calls = objects.cluster.host(0).objects ?? assert.fail();
  for (let i = 0; i < LOG_LINES_PER_PERIOD + 2; i++) {
    await world.until(calls.call(objects.callOf("a", "done", [200])));
    await world.run(1_000);
  }
  assert.deepEqual([lines.length, lines[0]?.["method"], lines[0]?.["runMs"]], [LOG_LINES_PER_PERIOD, "done", 200]);
  await objects.cluster.close();
});

test("a slow update and a slow lookup of any state machine are logged", async () => {
  const lines: Record<string, unknown>[] = [];
  const sim = await SimCluster.open({ hosts: 1, logger: () => loggerInto(lines) });
  const slow = (forMs: number) => () => {
    sim.machine(0).block(forMs);
    return { value: 1 };
  };
  const snapshots = { async saveSnapshot() {}, async recoverFromSnapshot() {} };
  const create = () => ({ update: slow(300), lookup: slow(400), close() {}, ...snapshots });
  await sim.startKv(1, {}, SHARD, { name: "slow", kind: "memory", create });
  const host = sim.host(await sim.leader());
  await sim.world.until(host.syncPropose(host.getNoOPSession(SHARD), "x"));
  await sim.world.until(host.syncRead(SHARD, "x"));
  assert.deepEqual(lines, [
    { shardId: SHARD, method: "update", runMs: 300 },
    { shardId: SHARD, method: "lookup", runMs: 400 },
  ]);
  await sim.close();
});
