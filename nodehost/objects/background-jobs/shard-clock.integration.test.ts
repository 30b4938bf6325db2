/** The time of a shard on simulated hosts whose clocks were ahead and are right again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject } from "../../../shared/objects/define.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { encodeShardOperationCall, type ObjectShardStatus } from "../../../shared/objects/operations.js";
import { seedsOf } from "../../../test/kit/volume.js";
import { SimObjects, shardOf } from "../../../test/sim/hosts/sim-objects.js";

const Clock = defineObject("clock", {
  initial: () => ({ rangMs: 0 }),
  commands: {
    note: ({ now }) => now,
    remind: ({ now, wakeAt }, inMs: number) => wakeAt(now + inMs),
  },
  queries: { now: ({ now }) => now, rang: ({ state }) => state.rangMs },
  alarm({ state, now }) {
    state.rangMs = now;
  },
});

/** The simulated client's ids allow for this much. */
const AHEAD_MS = 200_000;

async function openAhead(seed: number, aheadMs = AHEAD_MS) {
  const objects = await SimObjects.open(seed, Clock);
  const { cluster } = objects;
  const { world } = cluster;
  const ask = async (name: string, args: unknown[] = [], host = 0): Promise<number> =>
    Number(unwrapAnswer(await objects.call("a", name, args, host)));
  const setClocks = (byMs: number): void => {
    for (const { host } of cluster.machines) host?.clock.learn(world.nowMs + byMs, world.nowMs);
  };
  setClocks(aheadMs);
  const startMs = await world.until(ask("note"));
  setClocks(0);
  return { objects, cluster, world, ask, startMs };
}

test("an idle shard that is ahead runs its alarms, and keeps its time over a restart of all hosts", async () => {
  const { objects, cluster, world, ask, startMs } = await openAhead(1);
  await world.until(ask("remind", [9_000]));
  await world.run(9_500);
  assert.equal(await world.until(ask("rang")), 0, "its time runs slower");
  await world.run(1_000);
  assert.ok((await world.until(ask("rang"))) >= startMs + 9_000);
  await world.run(20_000);
  const beforeMs = await world.until(ask("now", [], 1));
  assert.ok(beforeMs >= startMs + 26_000, `queries see ${beforeMs - startMs} ms of 30 s`);
  const called = cluster.host(0).objects?.call(encodeShardOperationCall(shardOf("a"), "status", undefined));
  const status = unwrapAnswer(await world.until(called ?? assert.fail())) as ObjectShardStatus;
  assert.ok(Math.abs((status.aheadMs ?? 0) - (AHEAD_MS - 3_000)) < 2_000, `${status.aheadMs} ms ahead`);
  for (const number of [0, 1, 2]) cluster.crash(number);
  for (const number of [0, 1, 2]) await world.until(objects.reopen(number));
  assert.ok((await world.until(ask("note"))) >= beforeMs);
});

test("the hosts catch up, and then an idle shard writes nothing", async () => {
  const { objects, world, ask } = await openAhead(1, 3_000);
  await world.run(31_000);
  assert.ok((await world.until(ask("note"))) <= world.nowMs);
  await world.run(1_000);
  const indexes = (): number[] => objects.machines([shardOf("a")]).map(({ index }) => index);
  const before = indexes();
  await world.run(12_000);
  assert.deepEqual(indexes(), before);
});

test("a host that was briefly ahead does not move its shard", async () => {
  const { cluster, world, ask } = await openAhead(1, 0);
  const { clock } = cluster.host(await cluster.leader(shardOf("a")));
  clock.learn(world.nowMs + AHEAD_MS, world.nowMs);
  await world.run(6_000);
  clock.learn(world.nowMs, world.nowMs);
  assert.ok((await world.until(ask("note"))) <= world.nowMs);
});

test("through crashes and changes of the leader the time advances, and never goes back", async () => {
  for (const seed of seedsOf(1, 20)) {
    const { objects, world, ask, startMs } = await openAhead(seed);
    const beganMs = world.nowMs;
    const isRunning = (): boolean => world.nowMs < beganMs + 15_000;
    let lastMs = startMs;
    const client = async (): Promise<void> => {
      while (isRunning()) {
        const nowMs = await ask(world.random.int(4) === 0 ? "note" : "now", [], world.random.int(3));
        assert.ok(nowMs >= lastMs, `seed ${seed}: the time went back by ${lastMs - nowMs} ms`);
        lastMs = nowMs;
        await objects.pause(world.random.int(300));
      }
    };
    await world.until(Promise.all([client(), objects.trouble(isRunning)]));
    const rate = (lastMs - startMs) / (world.nowMs - beganMs);
    assert.ok(rate > 0.1 && rate <= 0.9, `seed ${seed}: the time ran at ${rate} of real time`);
  }
});
