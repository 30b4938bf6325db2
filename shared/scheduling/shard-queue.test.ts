/** The queues of application work and their budgets, on a clock that only the work advances. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { setImmediate as settled } from "node:timers/promises";
import { CallScheduler } from "./call-scheduler.js";
import { type QueryMemoryLimiter, ShardQueue } from "./shard-queue.js";

function host() {
  let nowMs = 0;
  const due: (() => void)[] = [];
  const soon = (call: () => void) => {
    due.push(call);
    return { cancel() {} };
  };
  const unused = () => assert.fail("slices need no other timer");
  const slices = new CallScheduler({ now: () => nowMs, timers: { soon, after: unused, every: unused } }, () => 350);
  const work = (forMs: number) => (): number => (nowMs += forMs);
  /** Runs one round of the event loop, and returns its duration. */
  const round = (): number => {
    const startMs = nowMs;
    for (const call of due.splice(0)) call();
    return nowMs - startMs;
  };
  const queue = (shardId: number, jobs = 0): ShardQueue => {
    const made = new ShardQueue(slices, shardId);
    for (let i = 0; i < jobs; i++) made.run(work(1));
    return made;
  };
  return { slices, due, work, round, queue };
}

test("work within the budget runs immediately and sets no timer", () => {
  const { slices, due, queue } = host();
  queue(1, 4);
  assert.deepEqual([slices.now(), due.length], [4, 0]);
});

test("one shard gets 5 ms of a round, all get 20 ms, and a quiet shard overtakes fifty hot ones", () => {
  const { round, queue } = host();
  queue(1, 100);
  assert.equal(round(), 5);
  for (let shardId = 2; shardId <= 50; shardId++) queue(shardId, 100);
  for (let i = 0; i < 30; i++) assert.equal(round(), 20);
  let hasRun = false;
  queue(51).run(() => (hasRun = true));
  round();
  assert.ok(hasRun);
});

test("the budget grows with the host's other work, but not with background work, and not beyond what Raft allows", () => {
  const { slices, work, round, queue } = host();
  queue(1, 1_000);
  work(40)();
  assert.equal(round(), 20);
  work(40)();
  slices.exclude(40);
  assert.equal(round(), 5);
  work(5_000)();
  assert.equal(round(), 44);
});

test("many busy shards keep most of the time when each round has a fixed cost", () => {
  const { work, round, queue } = host();
  for (let shardId = 1; shardId <= 20; shardId++) queue(shardId, 100);
  work(5)();
  assert.equal(round(), 40);
});

test("calls far back in the queue end at their deadline or abort, without running", async () => {
  const { round, queue } = host();
  const hot = queue(1, 1_000);
  const late = hot.call(assert.fail, { deadlineMs: 100 });
  const aborted = hot.call(assert.fail, { deadlineMs: 10_000, signal: AbortSignal.abort() });
  for (let i = 0; i < 30; i++) round();
  await assert.rejects(late, { code: "DL_ERR_SYSTEM_BUSY", outcome: "rejected", reason: "overloaded" });
  await assert.rejects(aborted, { code: "DL_ERR_ABORTED" });
});

test("one very slow call does not make the queue reject the burst that follows it", async () => {
  const { slices, work, round, queue } = host();
  const shard = queue(1, 100);
  shard.run(work(5_000));
  for (let i = 0; i < 100; i++) shard.run(work(1));
  while (slices.now() < 5_110) round();
  const burst = Array.from({ length: 1_500 }, () => shard.call(work(1), { deadlineMs: slices.now() + 2_000 }));
  while (round() > 0);
  await Promise.all(burst);
});

test("queries that wait for memory stay within the budget afterwards", async () => {
  const { slices, work, round, queue } = host();
  const shard = queue(1);
  let memory: Promise<void> | undefined = Promise.resolve().then(() => (memory = undefined));
  const gate: QueryMemoryLimiter = async (find) => (memory === undefined ? find() : memory.then(find));
  const answers = Array.from({ length: 100 }, () => shard.call(work(1), undefined, gate));
  await settled();
  assert.equal(slices.now(), 6);
  while (round() > 0);
  assert.equal((await Promise.all(answers)).at(-1), 100);
});

test("a query that has waited runs in the asynchronous context of its own caller", async () => {
  const { round, queue } = host();
  const caller = new AsyncLocalStorage<string>();
  const shard = queue(1, 5);
  const seen = caller.run("alice", () => shard.call(() => caller.getStore()));
  caller.run("bob", round);
  assert.equal(await seen, "alice");
});

test("slices pause while connections are being accepted, but keep a share of the time", () => {
  const { slices, work, round, queue } = host();
  queue(1, 1_000);
  const acceptingRound = (): number => {
    work(4)();
    slices.onAccepted();
    return round();
  };
  assert.deepEqual([acceptingRound(), acceptingRound(), round() > 0], [0, 0, true]);
  const slicesMs = Array.from({ length: 100 }, acceptingRound).filter((ms) => ms > 0);
  assert.deepEqual(slicesMs, [5, 5, 5]);
});
