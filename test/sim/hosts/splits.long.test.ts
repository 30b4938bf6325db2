/** Tests splits during a rolling release of the application. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject, type ObjectDefinition } from "../../../shared/objects/define.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { replicaIdOf } from "./object-faults.js";
import { SimObjects } from "./sim-objects.js";
import { shardIn } from "./sim-registry.js";
import { SimSplits } from "./sim-splits.js";

function counterOf(version: number): ObjectDefinition {
  return defineObject("counter", {
    version,
    initial: () => ({ n: 0 }),
    commands: { count: ({ state }) => `${++state.n} by ${version}` },
  });
}

for (const newHosts of [0, 2]) {
  test(`after a split with ${newHosts} new hosts, old code runs until its last host stops, and no call waits long`, async () => {
    const splits = new SimSplits();
    const objects = await SimObjects.open(1, counterOf(1), { keyspace: splits.attach });
    const { cluster } = objects;
    const { world } = cluster;
    const count = async () => unwrapAnswer(await world.until(objects.call("a", "count")));
    const upgrade = async (number: number): Promise<void> => {
      await world.until(objects.stop(number));
      await world.until(objects.reopen(number, counterOf(2)));
      await world.run(1_000);
    };
    assert.equal(await count(), "1 by 1");
    for (let number = 0; number < newHosts; number++) await upgrade(number);
    await world.until(splits.splitAt("a"));
    assert.equal(await count(), "2 by 1");
    const shardId = shardIn(splits.registry.ranges, "a");
    await world.run(10_000);
    for (const { announced } of objects.machines([shardId]))
      assert.deepEqual(
        [...announced.keys()].sort(),
        [0, 1, 2].map((number) => replicaIdOf(shardId, number)),
      );
    for (let number = newHosts; number < 2; number++) await upgrade(number);
    assert.equal(await count(), "3 by 1");
    await world.until(objects.stop(2));
    const sinceMs = world.nowMs;
    assert.equal(await count(), "4 by 2");
    assert.ok(world.nowMs - sinceMs < 2_000, `after ${world.nowMs - sinceMs} ms`);
    await cluster.close();
  });
}
