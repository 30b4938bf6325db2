/** What an operator can do about objects whose code is broken or gone. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject } from "../../../shared/objects/define.js";
import type { RetryDropOrRemoveRequest } from "../../../shared/objects/operations.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { mode } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";

function open() {
  const code = { isBroken: true };
  const check = (): void => assert.ok(!code.isBroken);
  const Job = defineObject("job", {
    initial: () => ({ done: [] as number[] }),
    commands: {
      post({ send, wakeAt, now, key }, count: number) {
        for (let n = 0; n < count; n++) send(Job, key, "work", n);
        wakeAt(now);
      },
      work({ state }, n: number) {
        check();
        state.done.push(n);
      },
    },
    queries: { done: ({ state }) => state.done },
    alarm: check,
  });
  const shards = new ObjectShards([Job]);
  /** Returns the numbers of tasks and objects. */
  const repairTasks = async (
    request: Omit<RetryDropOrRemoveRequest, "dryRun">,
    dryRun = false,
    pauseMs = 50,
  ): Promise<number[]> => {
    let [tasks, objects] = [0, 0];
    let from: RetryDropOrRemoveRequest["from"];
    do {
      const page = await shards.operate(1, "amend", { ...request, dryRun, from });
      [tasks, objects, from] = [tasks + page.tasks, objects + page.objects, page.next];
      await shards.world.run(pauseMs);
    } while (from !== undefined);
    return [tasks, objects];
  };
  const failing = async () => (await shards.operate(1, "status", undefined)).failingCount;
  return { code, shards, repairTasks, failing };
}

test("retry runs the named failing tasks now and once, and drop discards them", async () => {
  const { code, shards, repairTasks, failing } = open();
  for (const key of ["a", "b"]) await shards.call(key, "post", [3]);
  await shards.world.run(200_000);
  code.isBroken = false;
  assert.deepEqual([await repairTasks({ action: "drop", type: "job" }, true), await failing()], [[8, 0], 8]);
  assert.deepEqual(await repairTasks({ action: "retry", type: "job", key: "a", name: "work" }), [3, 0]);
  assert.deepEqual([await shards.call("a", "done"), await failing()], [[0, 1, 2], 5]);
  assert.deepEqual(await repairTasks({ action: "drop", type: "job", name: "alarm" }), [2, 0]);
  assert.deepEqual(await repairTasks({ action: "drop", type: "job", key: "b" }), [3, 0]);
  await shards.world.run(4_000_000);
  assert.deepEqual([await shards.call("b", "done"), await failing()], [[], 0]);
});

test("drop and remove take each task once, also one that fails again at that moment", async () => {
  for (const action of ["drop", "dropAll", "remove"] as const) {
    for (let beforeMs = 0; beforeMs < 4; beforeMs += 0.5) {
      const { shards, repairTasks, failing } = open();
      await shards.call("a", "post", [3]);
      await shards.world.run(200);
      const [{ dueMs } = assert.fail()] = shards.machine().tasks.all.values();
      await shards.world.run(dueMs - shards.now + 2 - beforeMs);
      const [tasks] = await repairTasks({ action, type: "job" });
      assert.equal(await failing(), 0, `${action}, ${beforeMs} ms`);
      // An alarm that has just failed goes with its object, and is not counted.
      if (action !== "remove") assert.equal(tasks, 4);
    }
  }
});

test("a drop of more tasks than a page takes those that fail again between its pages", async () => {
  const { shards, repairTasks, failing } = open();
  for (let i = 0; i < 7; i++) await shards.call(`o${i}`, "post", [1500]);
  await shards.world.run(200);
  assert.deepEqual(
    [await repairTasks({ action: "drop", type: "job" }, false, 2_000), await failing()],
    [[10_507, 0], 0],
  );
});

test("a retry of more tasks than a page takes each once, although they fail again meanwhile", async () => {
  const { shards, repairTasks } = open();
  for (let i = 0; i < 7; i++) await shards.call(`o${i}`, "post", [1500]);
  await shards.world.run(200);
  assert.deepEqual(await repairTasks({ action: "retry" }), [10_507, 0]);
});

test("objects of a type that the module has lost are listed and removed, with their tasks", async () => {
  const { shards, repairTasks, failing } = open();
  const state = encodeValue({ done: [] }, "state");
  for (let page = 0; page < 6; page++) {
    const records = Array.from({ length: 200 }, (_, i) => ({ type: "job", key: `o${page}.${i}`, state }));
    await shards.operate(1, "import", { records, replace: false, mode });
  }
  await shards.call("a", "post", [2]);
  shards.definitions = [];
  await shards.restart();
  await shards.world.run(5_000);
  assert.equal((await shards.operate(1, "keys", { type: "job", after: undefined }))[0], "a");
  assert.deepEqual([await repairTasks({ action: "remove", type: "job", key: "a" }), await failing()], [[3, 1], 0]);
  assert.deepEqual(await repairTasks({ action: "remove", type: "job" }, true), [0, 1200]);
  assert.deepEqual(await repairTasks({ action: "remove", type: "job" }), [0, 1200]);
  assert.equal(shards.machine().counts().size, 0);
});
