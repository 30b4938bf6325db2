/** Messages and other tasks that their command refuses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { defineObject, Refusal } from "../../../shared/objects/define.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { FIXED_SHARD_MEMORY_BUDGETS } from "../admission/heap-budgets.js";

function credit(state: { balance: number; isFrozen: boolean }, amount: number): void {
  if (state.isFrozen) throw new Refusal("frozen");
  state.balance += amount;
}

const Account = defineObject("account", {
  initial: () => ({ balance: 0, isFrozen: false }),
  commands: {
    freeze({ state }, isFrozen: boolean) {
      state.isFrozen = isFrozen;
    },
    deposit: ({ state }, amount: number) => credit(state, amount),
    replied: ({ state }) => credit(state, 10),
    pay({ send }, to: string, amount: number, count = 1) {
      for (let n = 0; n < count; n++) send(Account, to, "deposit", amount);
    },
    startAll({ ask, schedule, wakeAt, start, now, key }) {
      ask("replied", Account, key, "deposit", 5);
      schedule("later", now + 1_000, "deposit", 100);
      wakeAt(now + 1_000);
      start("charge");
    },
    plan: ({ schedule, now }) => schedule("later", now + 60_000, "deposit", 1),
    cancel({ unschedule, wakeAt }) {
      unschedule("later");
      wakeAt(undefined);
    },
    soon({ schedule, wakeAt, now }) {
      schedule("later", now, "deposit", 1);
      wakeAt(now);
    },
    flood({ schedule, now }, first: number, count: number) {
      for (let n = first; n < first + count; n++) schedule(`t${n}`, now, "deposit", 1);
    },
    end: ({ remove }) => remove(),
  },
  alarm: ({ state }) => credit(state, 1_000),
  effects: { charge: { run: () => 10_000, done: ({ state }, amount) => credit(state, amount) } },
  queries: { balance: ({ state }) => state.balance },
});

async function frozenAccount() {
  const objects = new TestObjects([Account]);
  const bob = objects.object(Account, "bob");
  await bob.freeze(true);
  return { objects, bob, ann: objects.object(Account, "ann") };
}

test("a refused message stays listed with its arguments, and takes effect once when an operator retries it", async () => {
  const { objects, ann, bob } = await frozenAccount();
  await ann.pay("bob", 30);
  await objects.advance(2 * LIMITS.objectGivenUpMs);
  assert.equal(await objects.retry(), 0);
  assert.equal(await objects.retry({}, { givenUp: true }), 1);
  const listed = (await objects.errors()).givenUp?.map(({ kind, key, name, args, error }) => [
    kind,
    key,
    name,
    args,
    error,
  ]);
  assert.deepEqual(listed, [["message", "bob", "deposit", [30], "refused: frozen"]]);
  await bob.freeze(false);
  assert.equal(await objects.retry({ name: "deposi" }, { givenUp: true }), 0);
  assert.equal(await objects.retry({ key: "bob" }, { givenUp: true, dryRun: true }), 1);
  assert.equal(await bob.balance(), 0);
  for (const count of [1, 0]) assert.equal(await objects.retry({ name: "deposit" }, { givenUp: true }), count);
  assert.deepEqual([await bob.balance(), objects.failing], [30, []]);
});

test("refused replies, timers, alarms and results survive a snapshot, but an ask reports its refusal itself", async () => {
  const shards = new ObjectShards([Account]);
  await shards.call("bob", "freeze", [true]);
  await shards.call("bob", "startAll");
  await shards.world.run(5_000);
  const hash = await shards.machine().getHash();
  await shards.restart();
  assert.equal(await shards.machine().getHash(), hash);
  const { givenUp = [] } = await shards.operate(1, "failing", {});
  const listed = givenUp.map(({ kind, name }) => `${kind} ${name}`).sort();
  assert.deepEqual(listed, ["alarm alarm", "effect charge.done", "message replied", "timer deposit"]);
  await shards.call("bob", "freeze", [false]);
  await shards.operate(1, "amend", { action: "retryGivenUp", dryRun: false });
  await shards.world.run(5_000);
  assert.equal(await shards.call("bob", "balance"), 11_110);
});

test("a retry neither replaces a newer timer nor gives the work of a removed object to its successor", async () => {
  const { objects, bob } = await frozenAccount();
  await bob.startAll();
  await objects.advance(1_000);
  await bob.plan();
  assert.equal(await objects.retry({ name: "deposit" }, { givenUp: true }), 0);
  await bob.end();
  assert.equal(await objects.retry({}, { givenUp: true }), 0);
  assert.equal(await objects.drop({ type: "account" }, { givenUp: true }), 4);
});

test("a refused timer or alarm never runs again once a command has canceled or replaced it", async () => {
  for (const [command, balance] of [
    ["cancel", 10_010],
    ["soon", 11_011],
  ] as const) {
    const shards = new ObjectShards([Account]);
    await shards.call("bob", "freeze", [true]);
    await shards.call("bob", "startAll");
    await shards.world.run(5_000);
    await shards.restart();
    await shards.call("bob", "freeze", [false]);
    await shards.call("bob", command);
    await shards.world.run(5_000);
    await shards.restart();
    await shards.operate(1, "amend", { action: "retryGivenUp", dryRun: false });
    await shards.world.run(5_000);
    assert.equal(await shards.call("bob", "balance"), balance);
    const { givenUp = [] } = await shards.operate(1, "failing", {});
    assert.deepEqual(
      givenUp.map((work) => work.givenUp),
      ["replaced", "replaced"],
    );
  }
});

async function refuseMessages(shards: ObjectShards, count: number): Promise<void> {
  await shards.call("bob", "freeze", [true]);
  for (let sent = 0; sent < count; sent += 100) await shards.call("ann", "pay", ["bob", 1, 100]);
  await shards.world.run(5_000);
}

test("no refused message is discarded, neither for other messages nor for refused timers of its command", async () => {
  const shards = new ObjectShards([Account]);
  await refuseMessages(shards, 1_500);
  await shards.restart();
  for (let n = 0; n < 1_100; n += 100) await shards.call("bob", "flood", [n, 100]);
  await shards.world.run(5_000);
  assert.equal(
    shards
      .replica()
      .figures()
      ?.givenUp.reduce((sum, { count }) => sum + count, 0),
    2_500,
  );
  await shards.call("bob", "freeze", [false]);
  await shards.operate(1, "amend", { action: "retryGivenUp", dryRun: false });
  await shards.world.run(5_000);
  assert.deepEqual([await shards.call("bob", "balance"), shards.machine().failedBytes], [2_500, 0]);
});

test("refused messages fill the budget of failed messages, which stops their senders until an operator acts", async (t) => {
  const shards = new ObjectShards([Account]);
  const bytesMax = (kind: string): number => (kind === "failed" ? 50_000 : LIMITS.objectMessagesBytesMax);
  t.mock.method(FIXED_SHARD_MEMORY_BUDGETS, "bytesMax", bytesMax);
  await refuseMessages(shards, 200);
  await shards.call("ann", "pay", ["bob", 1]);
  await shards.world.run(5_000);
  await assert.rejects(shards.call("ann", "pay", ["bob", 1]), /too many messages for account "bob" have failed/);
  await shards.call("ann", "pay", ["cy", 1]);
  await shards.operate(1, "amend", { action: "dropGivenUp", type: "account", dryRun: false });
  await shards.world.run(5_000);
  await shards.call("ann", "pay", ["bob", 1]);
});

test("at feature level 11, the list discards messages as version 0.11 does, and level 12 keeps those that are left", async () => {
  const shards = new ObjectShards([Account]);
  shards.level = 11;
  await refuseMessages(shards, 1_100);
  assert.deepEqual([shards.machine().givenUp.stored.length, shards.machine().failedBytes], [1_000, 0]);
  shards.level = 12;
  await shards.restart();
  await shards.world.run(5_000);
  await refuseMessages(shards, 100);
  assert.equal(shards.machine().givenUp.kept.count, 1_100);
});

test("a full list counts the timers that it discards, until an operator clears it", async () => {
  const shards = new ObjectShards([Account]);
  await shards.call("bob", "freeze", [true]);
  for (let n = 0; n < 1_100; n += 100) await shards.call("bob", "flood", [n, 100]);
  await shards.world.run(5_000);
  await shards.restart();
  const counts = async () => {
    const { givenUpCount, givenUpOverflow } = await shards.operate(1, "status", undefined);
    return [givenUpCount, givenUpOverflow, shards.replica().figures()?.givenUpOverflow];
  };
  assert.deepEqual(await counts(), [LIMITS.shardGivenUpMax, 100, 100]);
  await shards.operate(1, "amend", { action: "dropGivenUp", type: "account", dryRun: false });
  assert.deepEqual(await counts(), [undefined, undefined, 0]);
});
