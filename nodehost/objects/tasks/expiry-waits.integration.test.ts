/** Calls of an expired object on three simulated hosts, whose clocks jump as after a downtime. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject } from "../../../shared/objects/define.js";
import type { EffectContext } from "../../../shared/objects/definition.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { decodeWatchAnswer, encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";
import { SimObjects, shardOf } from "../../../test/sim/hosts/sim-objects.js";

const SHARD = shardOf("a");
const QUERY = { shardId: SHARD, type: "trial", key: "a", name: "user", args: encodeValue([], "arguments") };
/** The simulated client's ids allow for this much. */
const JUMP_MS = 200_000;

async function open(storage: ObjectStorage, run: (context: EffectContext, objects: SimObjects) => Promise<unknown>) {
  const results: unknown[] = [];
  const Trial = defineObject("trial", {
    initial: () => ({ user: "" }),
    commands: {
      begin({ state, schedule, expireAt, now }) {
        state.user = "alice";
        schedule("end", now + JUMP_MS / 4, "end");
        expireAt(now + JUMP_MS / 2);
      },
      end({ start }) {
        start("mail");
      },
    },
    queries: { user: ({ state }) => state.user },
    effects: {
      mail: {
        timeoutMs: 20_000,
        run: (context): Promise<unknown> => run(context, objects),
        done(_, result) {
          results.push(result);
        },
      },
    },
  });
  const objects: SimObjects = await SimObjects.open(1, Trial, { storage });
  const { cluster } = objects;
  const { world } = cluster;
  await world.until(objects.call("a", "begin"));
  const jump = (number: number): void => cluster.host(number).clock.learn(world.nowMs + JUMP_MS, world.nowMs);
  const callsOf = (number: number) => cluster.host(number).objects ?? assert.fail();
  return { objects, cluster, world, results, jump, callsOf, leader: await cluster.leader(SHARD) };
}

for (const storage of ["memory", "disk"] as const) {
  for (const fault of ["transfer", "crash"]) {
    test(`${storage}: a query and a watch of a follower wait for an overdue effect through a ${fault}`, async () => {
      let attempts = 0;
      const { cluster, world, results, jump, callsOf, leader } = await open(storage, async ({ object }, sim) => {
        attempts += 1;
        await sim.pause(5_000);
        return await Reflect.get(object("trial", "a"), "user")();
      });
      for (const number of [0, 1, 2]) jump(number);
      const [next, follower] = [(leader + 1) % 3, (leader + 2) % 3];
      const answer = callsOf(follower).call(QUERY, { timeoutMs: 60_000 });
      await world.when("the effect runs", () => attempts === 1);
      if (fault === "crash") cluster.crash(leader);
      else cluster.host(leader).requestLeaderTransfer(SHARD, next + 1);
      await world.run(2_000);
      assert.notEqual(await cluster.leader(SHARD), leader);
      const watch = callsOf(follower).watch(SHARD, encodeWatchQuery(QUERY))[Symbol.asyncIterator]();
      const { value: first } = await world.until(watch.next());
      assert.equal(unwrapAnswer(decodeWatchAnswer(first.value, first.index)), "");
      assert.deepEqual([unwrapAnswer(await world.until(answer)), results], ["", ["alice"]]);
      assert.equal(attempts, fault === "crash" ? 2 : 1);
      await watch.return?.();
    });
  }
}

test("a follower whose clock is ahead neither ends an object nor hides it from a query", async () => {
  const { world, results, jump, callsOf, leader } = await open("memory", async () => "sent");
  const follower = (leader + 1) % 3;
  jump(follower);
  assert.equal(unwrapAnswer(await world.until(callsOf(follower).call(QUERY))), "alice");
  assert.deepEqual([unwrapAnswer(await world.until(callsOf(leader).call(QUERY))), results], ["alice", []]);
});
