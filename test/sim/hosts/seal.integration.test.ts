/** The seal of a replaced shard: seeds of seal-run.ts, and what the seal does to watches and to objects. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import { defineObject } from "../../../nodehost/objects.js";
import { pause } from "../../../shared/env/env.js";
import { seedsOf } from "../../kit/volume.js";
import { sealRun } from "./seal-run.js";
import { SHARD, SimCluster } from "./sim-cluster.js";
import { SHARDS, SimObjects } from "./sim-objects.js";

const SEALED = { code: "DL_ERR_SHARD_SEALED", outcome: "rejected" };

for (const seed of seedsOf(3, 60)) {
  test(`a sealed shard takes no write and answers no read, through faults and snapshots (seed ${seed})`, async (t) => {
    const { problems, ...counts } = await sealRun(seed);
    t.diagnostic(JSON.stringify(counts));
    assert.deepEqual(problems.slice(0, 10), []);
    assert.ok(counts.acknowledged >= 50 && counts.refused >= 50, JSON.stringify(counts));
  });
}

test("the seal ends the open watches of all replicas", async () => {
  const cluster = await SimCluster.open({}, 3);
  for (const number of [0, 1, 2]) await cluster.world.until(cluster.host(number).waitReady(SHARD));
  const query = encodeKvQuery({ op: "get", key: encodeKvText("k") });
  const watches = [0, 1, 2].map((number) => cluster.host(number).watch(SHARD, query)[Symbol.asyncIterator]());
  for (const watch of watches) await cluster.world.until(watch.next());
  const ended = Promise.all(watches.map((watch) => assert.rejects(watch.next(), SEALED)));
  await cluster.world.until(cluster.host(0).changeSeal(SHARD, "seal"));
  await cluster.world.until(ended);
  await cluster.close();
});

for (const storage of ["memory", "disk"] as const) {
  test(`sealed objects in ${storage} run no command, alarm or effect, also after restarts, and can be exported`, async () => {
    const seen = { alarms: 0, begun: 0, running: 0 };
    const objects = await SimObjects.open(
      1,
      ({ env }) =>
        defineObject("payer", {
          initial: () => ({ rounds: 0 }),
          commands: { start: ({ wakeAt, now }) => wakeAt(now + 20) },
          queries: { rounds: ({ state }) => state.rounds },
          alarm({ state, wakeAt, now, start }) {
            seen.alarms += 1;
            state.rounds += 1;
            start("pay");
            wakeAt(now + 20);
          },
          effects: {
            pay: {
              async run({ signal }) {
                seen.begun += 1;
                seen.running += 1;
                await pause(env.timers, 5_000, signal);
                seen.running -= 1;
              },
            },
          },
        }),
      { storage },
    );
    const { cluster } = objects;
    const { world } = cluster;
    await world.until(objects.call("a", "start"));
    await world.when("effects run", () => seen.running >= 5);
    for (const shardId of SHARDS)
      await world.until(cluster.host(await cluster.leader(shardId)).changeSeal(shardId, "seal"));
    await world.run(10);
    assert.equal(seen.running, 0, "the running effects are aborted");
    const atSeal = { ...seen };
    for (const number of [0, 1, 2]) {
      cluster.crash(number);
      await world.until(objects.reopen(number));
      await world.run(3_000);
      for (const name of ["start", "rounds"])
        await assert.rejects(world.until(objects.call("a", name, [], number)), SEALED);
    }
    assert.deepEqual(seen, atSeal);
    const { shardId } = objects.callOf("a", "rounds");
    const records = await world.until(objects.operate(shardId, "export", { type: "payer", after: undefined }));
    assert.deepEqual(
      records.map(({ key }) => key),
      ["a"],
    );
    await cluster.close();
  });
}
