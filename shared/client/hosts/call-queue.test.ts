/** The queue of a call stream: which calls are sent, and which ones wait in the client. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HostCallQueue, QUEUED_CALLS_PER_HOST_MAX, SHARD_SEND_WINDOW_BYTES } from "./call-queue.js";
import type { QueuedCall } from "./shard-call-queue.js";

interface Call extends QueuedCall {
  isSettled: boolean;
  readonly name: string;
}

function open(calls: number, bytes = 1_000) {
  const sent: Call[] = [];
  const rejected: string[] = [];
  const queue = new HostCallQueue<Call>(
    (call) => void sent.push(call),
    ({ name }) => void rejected.push(name),
  );
  queue.grant(calls, bytes, 0);
  const add = (shardId: number, count = 1, size = 1, weight = 1): Call[] =>
    Array.from({ length: count }, (_, i) => {
      const call = {
        shardId,
        bytes: size,
        weight,
        askedMs: 0,
        timeoutMs: 1_000,
        isSettled: false,
        name: `${shardId}.${i}`,
      };
      queue.add(call);
      return call;
    });
  return { queue, sent, rejected, add, names: () => sent.splice(0).map(({ name }) => name) };
}

test("one shard gets half of the window; the other half stays free", () => {
  const { queue, add, names } = open(8);
  const stuck = add(1, 20);
  assert.equal(names().length, 4);
  assert.equal(queue.waiting, 16);
  add(2, 3);
  assert.deepEqual(names(), ["2.0", "2.1", "2.2"], "immediately: the host may have nothing to answer");
  queue.answered(stuck[0] as Call);
  queue.grant(8, 1_000, 0);
  assert.deepEqual(names(), ["1.4"]);
});

test("large calls of a shard that does not answer leave the bytes of the window to other shards", () => {
  const mib = 1024 * 1024;
  const { queue, add, names } = open(1_024, 16 * mib);
  const stuck = add(1, 40, mib);
  add(2, 1, 9);
  add(3, 2, 5 * mib);
  assert.deepEqual(names(), ["1.0", "1.1", "1.2", "1.3", "2.0", "3.0"]);
  queue.answered(stuck[0] as Call);
  queue.grant(1_024, 16 * mib, 0);
  assert.deepEqual(names(), ["1.4"]);
});

test("a batch uses the window of its commands, at most half of it, and releases it", () => {
  const { queue, add, names } = open(8);
  const [batch] = add(1, 2, 1, 3);
  assert.deepEqual([names().length, queue.open], [2, 4], "one beyond the half, as there was capacity for a call");
  const [large] = add(2, 2, 1, 1_000);
  assert.deepEqual([names().length, queue.open, queue.waiting], [1, 8, 1]);
  queue.answered(large as Call);
  queue.answered(batch as Call);
  queue.grant(8, 1_000, 0);
  assert.deepEqual([names().length, queue.open, queue.waiting], [1, 5, 0]);
});

test("waiting shards take turns, and one call may always be open", () => {
  const { queue, add, names } = open(0);
  const [first] = add(1, 3);
  for (const shardId of [2, 3]) add(shardId, 2);
  assert.deepEqual(names(), ["1.0"]);
  const order = [first as Call];
  for (let i = 0; i < 6; i++) {
    queue.answered(order.at(-1) as Call);
    queue.grant(1, 1_000, 0);
    const [name] = names();
    assert.ok(name !== undefined);
    order.push({ shardId: Number(name[0]), bytes: 1, weight: 1, askedMs: 0, timeoutMs: 1_000, isSettled: false, name });
  }
  assert.deepEqual(
    order.map(({ name }) => name),
    ["1.0", "1.1", "2.0", "3.0", "1.2", "2.1", "3.1"],
  );
  assert.deepEqual([queue.open, queue.waiting], [1, 0]);
});

test("a large command waits at the head until it fits, and small ones do not pass it", () => {
  const { queue, add, names } = open(100, 10);
  const [small] = add(1, 1, 6);
  add(2, 1, 9);
  add(3, 1, 1);
  assert.deepEqual(names(), ["1.0"]);
  queue.answered(small as Call);
  queue.grant(100, 10, 0);
  assert.deepEqual(names(), ["2.0", "3.0"]);
});

test("calls that end while they wait are not sent, and release everything", () => {
  const { queue, add, names } = open(2);
  const [first] = add(1, 1);
  const late = add(1, 5);
  for (const call of late.slice(0, 4)) call.isSettled = true;
  queue.answered(first as Call);
  names();
  queue.grant(2, 1_000, 0);
  assert.deepEqual(names(), ["1.4"]);
  add(2, 3);
  names();
  assert.deepEqual(
    queue.drain().map(({ name }) => name),
    ["2.1", "2.2"],
  );
  assert.equal(queue.waiting, 0);
});

test("a burst waits as a whole up to the limit, which leaves other shards their turn", () => {
  const { add, names, rejected } = open(2);
  add(1, QUEUED_CALLS_PER_HOST_MAX + 2);
  add(2);
  assert.deepEqual([names(), rejected], [["1.0", "2.0"], [`1.${QUEUED_CALLS_PER_HOST_MAX + 1}`]]);
});

test("a shard that holds half of a large window leaves slots for other shards when the window shrinks", () => {
  const { queue, add, names } = open(100);
  const stuck = add(1, 50);
  names();
  queue.grant(4, 1_000, 0);
  add(2, 3);
  assert.deepEqual(names(), ["2.0", "2.1"]);
  for (const call of stuck) queue.answered(call);
  assert.equal(queue.open, 2);
});

/** A host that serves one call per millisecond. `offer` adds calls in each millisecond, and counts the rejections. */
function steadyHost() {
  const { queue, sent, rejected } = open(8);
  let nowMs = 0;
  const offer = (
    perMs: number,
    forMs: number,
    { timeoutMs = 1_000, isStalled = false, isRetry = false } = {},
  ): number => {
    for (const endMs = nowMs + forMs; nowMs < endMs;) {
      const served = isStalled ? undefined : sent.shift();
      if (served !== undefined) queue.answered(served);
      queue.advance(++nowMs);
      for (let i = 0; i < perMs; i++) {
        queue.add({ shardId: 1, bytes: 1, weight: 1, askedMs: nowMs, timeoutMs, isRetry, isSettled: false, name: "" });
      }
    }
    return rejected.splice(0).length;
  };
  return { queue, offer };
}

test("under lasting overload calls wait for a tenth of their timeout, until the overload has ended", () => {
  const { queue, offer } = steadyHost();
  assert.equal(offer(3, 700), 0, "so far it may be a burst");
  offer(3, 1_500);
  assert.ok(Math.abs(offer(3, 1_000) - 2_000) < 10, "the excess is rejected");
  assert.ok(Math.abs(queue.waiting - 100) < 10, `${queue.waiting} calls wait`);
  assert.equal(offer(50, 1, { timeoutMs: 1_500 }), 0, "callers with a longer timeout");
  assert.equal(offer(0, 100) + offer(1, 500), 0);
  assert.equal(offer(3, 300) + offer(0, 1_000), 0, "the next burst");
});

test("behind a long queue a call is rejected only if it cannot be answered in time", () => {
  const { offer } = steadyHost();
  const timeoutMs = 2_000;
  assert.equal(offer(1_720, 1, { timeoutMs }) + offer(0, 1_650) + offer(1_500, 1, { timeoutMs }), 0);
  assert.ok(offer(1_000, 1, { timeoutMs }) > 700);
});

test("no call is rejected on an estimate before one has waited for 80 % of its timeout", () => {
  const { offer } = steadyHost();
  assert.equal(offer(790, 1) + offer(0, 780) + offer(5_000, 1), 0, "the new calls may be much cheaper");
});

test("when an overload begins, the calls that have used up half of their timeout are rejected", () => {
  const { queue, offer } = steadyHost();
  const timeoutMs = 2_000;
  assert.equal(offer(3, 2_390, { timeoutMs }), 0);
  offer(3, 50, { timeoutMs });
  assert.ok(queue.waiting <= 3_000, `${queue.waiting} calls wait`);
});

test("the retries of a burst that began slowly are not mistaken for an overload", () => {
  const { offer } = steadyHost();
  assert.equal(offer(300, 1) + offer(0, 400, { isStalled: true }) + offer(0, 50), 0);
  assert.equal(offer(10, 1, { timeoutMs: 550, isRetry: true }) + offer(0, 550), 0);
});

test("a stalled queue is not mistaken for an overload", () => {
  const { offer } = steadyHost();
  assert.equal(offer(1, 700, { isStalled: true }), 0);
});

test("a burst of repeatable calls may exceed the limit of waiting calls", () => {
  const { queue, add } = open(2);
  add(1, QUEUED_CALLS_PER_HOST_MAX + 1);
  assert.deepEqual([queue.sheds(1, 1_000, true), queue.sheds(1, 1_000, false)], [false, true]);
});

test("two hot shards that fill the window yield a third of it to another shard", () => {
  const { queue, sent, add, names } = open(12);
  for (const shardId of [1, 2, 3]) add(shardId, 20);
  for (const call of sent.splice(0).slice(4, 8)) queue.answered(call);
  queue.advance(0);
  assert.deepEqual(names(), ["3.0", "3.1", "3.2", "3.3"]);
});

test("the calls of a hot object keep their order, and take turns with the rest of their shard", () => {
  const { queue, sent, names } = open(2);
  const add = (key: string, name = key) =>
    queue.add({ shardId: 1, key, name, bytes: 1, weight: 1, askedMs: 0, timeoutMs: 1_000, isSettled: false });
  const hot = Array.from({ length: 100 }, (_, i) => `${i}`);
  for (const name of hot) {
    add("hot", name);
    if (name === "5") add("a");
  }
  add("b");
  add("c");
  for (const [answered, call] of sent.entries()) {
    assert.equal(sent.length, answered + 1, "both lanes together hold half of the window");
    queue.answered(call);
    queue.advance(0);
  }
  assert.deepEqual(names(), ["0", "a", "1", "b", "2", "c", ...hot.slice(3)]);
  assert.equal(queue.waiting, 0);
});

test("other objects do not wait until a hot object has shrunk to a smaller window", () => {
  const { queue, sent, names } = open(100);
  const add = (key: string) =>
    queue.add({ shardId: 1, key, name: key, bytes: 1, weight: 1, askedMs: 0, timeoutMs: 1_000, isSettled: false });
  for (const key of [...new Array(100).fill("hot"), "a", "b", "c"]) add(key);
  queue.grant(10, 1_000, 0);
  for (const call of sent.splice(0).slice(0, 4)) queue.answered(call);
  queue.advance(0);
  assert.deepEqual([names(), queue.open], [["a", "b"], 5]);
});

for (const isSeparate of [true, false]) {
  test(`small calls pass the waiting large ${isSeparate ? "proposals" : "calls of other objects"} of their shard`, () => {
    const { queue, names } = open(1_024, 4 * SHARD_SEND_WINDOW_BYTES);
    const add = (name: string, bytes: number, object = name): void => {
      const call = { shardId: 1, name, bytes, weight: 1, askedMs: 0, timeoutMs: 1_000, isSettled: false };
      queue.add(isSeparate ? { ...call, isSeparate: bytes > 1 } : { ...call, key: object });
    };
    for (const name of ["a", "b", "c", "d"]) add(name, SHARD_SEND_WINDOW_BYTES / 2);
    add("small", 1);
    add("after d", 1, "d");
    assert.deepEqual(names(), isSeparate ? ["a", "b", "small", "after d"] : ["a", "b", "small"]);
  });
}

test("abandoned calls leave the window to other shards, but still count for their own", () => {
  const { queue, add, names } = open(8);
  const stuck = [...add(1, 4), ...add(2, 4)];
  names();
  for (const call of stuck) queue.abandon(call);
  add(1);
  add(3);
  assert.deepEqual(names(), ["3.0"]);
  for (const call of stuck) queue.answered(call);
  queue.advance(0);
  assert.deepEqual([names(), queue.open], [["1.0"], 2]);
});

test("a host's rejection of a call that has waited long in the client makes the client reject new calls", () => {
  const isSheddingAfter = (waitedMs: number): boolean => {
    const { queue, add } = open(2);
    const [first] = add(1, 10);
    queue.advance(waitedMs);
    assert.equal(queue.sheds(1, 1_000), false);
    queue.onHostOverloaded(first as Call);
    return queue.sheds(1, 1_000);
  };
  assert.deepEqual([200, 500].map(isSheddingAfter), [false, true]);
});
