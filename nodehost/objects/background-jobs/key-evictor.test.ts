/** How long a shard remembers idempotency keys. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { defineObject, Refusal } from "../../../shared/objects/define.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { HeapBudgets } from "../admission/heap-budgets.js";

const MINUTE_MS = 60_000;

const Account = defineObject("account", {
  initial: () => ({ balance: 0 }),
  commands: {
    deposit: ({ state }, amount: number) => (state.balance += amount),
    withdraw({ state }, amount: number) {
      if (amount > state.balance) throw new Refusal("insufficient");
      state.balance -= amount;
    },
    divide({ state }) {
      if (state.balance === 0) throw new Error("a bug");
    },
    report: ({ state }) => `${++state.balance}`.padEnd(50_000),
  },
});

/** Shards on a host whose heap leaves less than 1 MiB for keys. */
function smallHost() {
  const shards = new ObjectShards([Account]);
  const heap = { limitBytes: 16 * 1024 * 1024, collect: (_liveBytes: number): void => {} };
  const onCollected = (collect: (liveBytes: number) => void) => {
    heap.collect = collect;
    return { cancel() {} };
  };
  shards.heapBudgets = new HeapBudgets({ limitBytes: () => heap.limitBytes, onCollected }, shards.env.timers);
  const report = async (key: string, client: string, caller?: string): Promise<number> => {
    const id = { client, number: 1, latestMs: shards.now + 310_000, confirmed: 0 };
    return Number(await shards.call(key, "report", [], { id, caller }));
  };
  /** Lets the deadlines of all calls pass, and makes the shard drop their stored answers. */
  const wait = async (key: string): Promise<void> => {
    await shards.world.run(6 * MINUTE_MS);
    await shards.call(key, "deposit", [0]);
  };
  return { shards, heap, report, wait };
}

test("an answer and a refusal are remembered for 24 hours, but an exception only until the call's deadline", async () => {
  const objects = new TestObjects([Account]);
  const ann = objects.object(Account, "ann", { idempotencyKey: "event-17" });
  await assert.rejects(ann.divide(), { code: "DL_ERR_COMMAND_FAILED" });
  await assert.rejects(ann.withdraw(50), { code: "insufficient" });
  await ann.deposit(100);
  await objects.advance(LIMITS.objectKeyMs);
  await objects.object(Account, "bob").deposit(1);
  assert.equal(await ann.deposit(100), 100);
  assert.equal(await objects.object(Account, "ann", { idempotencyKey: '"event-17"' }).deposit(100), 100);
  await assert.rejects(ann.deposit(101), { code: "DL_ERR_CALL_ID_REUSED", message: /arguments differ/ });
  await assert.rejects(ann.withdraw(50), { code: "insufficient" });
  await ann.divide();
  await objects.advance(2 * MINUTE_MS);
  assert.equal(await ann.deposit(100), 200);
  assert.equal((await objects.status())[0]?.keyPeriodMs, undefined);
});

test("a key survives a snapshot, and belongs to its caller", async () => {
  const { shards, report, wait } = smallHost();
  await report("a", "k", "ann");
  await wait("a");
  await shards.restart();
  assert.deepEqual([await report("a", "k", "ann"), await report("a", "k", "bob")], [1, 2]);
});

test("beyond the host's budget the largest shard forgets its oldest keys, but none before its deadline", async () => {
  const { shards, report, wait } = smallHost();
  await report("2 quiet", "k");
  for (let n = 1; n <= 30; n++) await report("busy", `k${n}`);
  await shards.world.run(100);
  assert.ok(shards.machine(1).data.keys.bytes + shards.machine(2).data.keys.bytes < 1024 * 1024);
  assert.equal(await report("busy", "k1"), 1);
  for (const key of ["busy", "2 quiet"]) await wait(key);
  const { keyPeriodMs = 0 } = await shards.operate(1, "status", undefined);
  assert.equal(Math.round(keyPeriodMs / MINUTE_MS), 12);
  const periods = [1, 2].map((shardId) => shards.replica(shardId).figures()?.keyPeriodMs);
  assert.deepEqual(periods, [keyPeriodMs, LIMITS.objectKeyMs]);
  assert.deepEqual(
    [await report("2 quiet", "k"), await report("busy", "k30"), await report("busy", "k1")],
    [1, 30, 31],
  );
});

test("keys give their memory back when other data fills the heap", async () => {
  const { shards, heap, report } = smallHost();
  await report("a", "k");
  heap.collect(heap.limitBytes);
  await shards.world.run(MINUTE_MS);
  assert.equal(shards.machine().data.keys.bytes, 0);
});

test("a call without a key stores no row", async () => {
  const { shards } = smallHost();
  await shards.call("plain", "deposit", [1]);
  assert.equal(shards.machine().data.tables.rows.counts().size, 0);
});
