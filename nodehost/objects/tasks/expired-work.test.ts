/** The work that an expiry ends is listed as given up. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { defineObject } from "../../../shared/objects/define.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";

function fail(): void {
  throw new Error("the warehouse is down");
}

const Checkout = defineObject("checkout", {
  initial: () => ({}),
  commands: {
    pay({ start, schedule, expireAt, now }, effect: string) {
      start(effect as "ship");
      schedule("never due", now + 60_000, "fail");
      expireAt(now + 1_000);
    },
    remind({ schedule, expireAt, now }) {
      schedule("reminder", now, "fail");
      expireAt(now + 1_000);
    },
    fail,
  },
  effects: {
    ship: { run: fail, failed() {} },
    hang: { run: () => new Promise(() => {}) },
    book: { run() {}, done: fail },
    ok: { run() {}, done() {} },
    chain: {
      run() {},
      done({ start }) {
        start("hang");
      },
    },
  },
});

async function listed(shards: ObjectShards): Promise<string[]> {
  const { givenUp = [] } = await shards.operate(1, "failing", {});
  return givenUp.map(({ key, name, givenUp: reason }) => `${key} ${name} ${reason}`).sort();
}

test("unfinished effects, and handlers and timers that fail, are listed for a week, and never run again", async () => {
  const shards = new ObjectShards([Checkout]);
  for (const effect of ["ship", "hang", "book", "ok"]) await shards.call(effect, "pay", [effect]);
  await shards.call("timer", "remind");
  await shards.world.run(5_000);
  await shards.restart();
  await shards.operate(1, "amend", { action: "retryGivenUp", dryRun: false });
  assert.deepEqual([shards.machine().counts().size, shards.machine().tasks.all.size], [0, 0]);
  const expected = ["book book.done expired", "hang hang.run expired", "ship ship.run expired", "timer fail expired"];
  assert.deepEqual(await listed(shards), expected);
  const { givenUp = [] } = await shards.operate(1, "failing", { key: "ship" });
  assert.match(givenUp[0]?.error ?? "", /the warehouse is down/);
  shards.aheadMs += LIMITS.objectGivenUpMs;
  assert.deepEqual(await listed(shards), []);
});

test("an effect is listed if `done` starts it just before the expiry", async () => {
  const shards = new ObjectShards([Checkout]);
  await shards.call("a", "pay", ["chain"]);
  while (
    !shards
      .machine()
      .tasks.all.values()
      .some(({ name }) => name === "chain.done")
  )
    await shards.world.run(0.5);
  shards.aheadMs += 1_000;
  await shards.restart();
  await shards.world.run(5_000);
  assert.deepEqual(await listed(shards), ["a hang.run expired"]);
});

test("at feature level 11, an expiry lists nothing, as in a replica of version 0.11", async () => {
  const shards = new ObjectShards([Checkout]);
  shards.level = 11;
  await shards.call("a", "pay", ["ship"]);
  await shards.world.run(5_000);
  assert.deepEqual([shards.machine().counts().size, await listed(shards)], [0, []]);
});
