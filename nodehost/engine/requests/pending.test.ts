/**
 * Every pending proposal and read ends exactly once, in any order of results, drops, timeouts and shutdowns.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OpError } from "../../../shared/errors.js";
import { fc } from "../../../test/kit/fast-check.js";
import { PendingProposals, PendingReads } from "./pending.js";
import { RequestState } from "./requests.js";

const WHY = new OpError("DL_ERR_SHARD_CLOSED");

function proposal(deadlineMs = 1_000, count = 1): RequestState {
  return new RequestState(count === 1 ? "propose" : "proposeBatch", 1, deadlineMs, count);
}

function codes(requests: readonly RequestState[]): (string | undefined)[] {
  return requests.map((request) => request.outcome?.code);
}

test("sequences are assigned in order, one per command", () => {
  const pending = new PendingProposals();
  assert.equal(pending.add(proposal()), 1);
  assert.equal(pending.add(proposal(1_000, 3)), 2);
  assert.equal(pending.add(proposal()), 5);
  assert.equal(pending.size, 5);
});

test("results out of order leave holes that close when the first one completes", () => {
  const pending = new PendingProposals();
  const requests = [proposal(), proposal(), proposal()];
  for (const request of requests) pending.add(request);
  pending.arrive(2, 11, { value: 2 });
  assert.deepEqual(codes(requests), [undefined, "completed", undefined]);
  assert.equal(pending.size, 3);
  pending.arrive(1, 10, { value: 1 });
  assert.equal(pending.size, 1);
  pending.arrive(3, 12, { value: 3 });
  assert.equal(pending.size, 0);
  assert.equal(pending.add(proposal()), 4);
});

test("results for unknown sequences change nothing", () => {
  const pending = new PendingProposals();
  const request = proposal();
  pending.add(request);
  pending.arrive(0, 1, { value: 9 });
  pending.arrive(2, 1, { value: 9 });
  pending.fail(77, "rejected", WHY);
  assert.equal(request.settled, false);
  pending.arrive(1, 1, { value: 1 });
  pending.arrive(1, 2, { value: 2 });
  assert.deepEqual(request.outcome?.result, { value: 1 });
});

test("only expired requests time out, and later results are ignored", () => {
  const pending = new PendingProposals();
  const requests = [proposal(100), proposal(300), proposal(200, 2)];
  for (const request of requests) pending.add(request);
  pending.expire(99);
  assert.deepEqual(codes(requests), [undefined, undefined, undefined]);
  pending.expire(200);
  assert.deepEqual(codes(requests), ["timeout", undefined, "timeout"]);
  pending.arrive(1, 5, { value: 1 });
  pending.arrive(3, 5, { value: 1 });
  pending.arrive(2, 6, { value: 1 });
  assert.deepEqual(codes(requests), ["timeout", "completed", "timeout"]);
  assert.equal(pending.size, 0);
});

test("a request added later with an earlier deadline expires in time", () => {
  const pending = new PendingProposals();
  const late = proposal(1_000);
  const early = proposal(50);
  pending.add(late);
  pending.add(early);
  pending.expire(60);
  assert.deepEqual(codes([late, early]), [undefined, "timeout"]);
});

test("dropping a range visits only open requests, however long the range is", () => {
  const pending = new PendingProposals();
  const requests = [proposal(), proposal()];
  for (const request of requests) pending.add(request);
  pending.arrive(1, 10, { value: 1 });
  // A loop over the whole range would take days.
  pending.drop(1, 2 ** 50, WHY);
  assert.deepEqual(codes(requests), ["completed", "dropped"]);
  assert.equal(pending.size, 0);
});

test("a partial drop of a batch is not reported as a drop of the whole", () => {
  const pending = new PendingProposals();
  const requests = [proposal(), proposal(1_000, 4), proposal(1_000, 2)];
  for (const request of requests) pending.add(request);
  // The commands are in two blocks, [1, 3] and [4, 7]. Only the second one is dropped.
  pending.drop(4, 4, WHY);
  assert.deepEqual(codes(requests), [undefined, "terminated", "dropped"]);
  assert.equal(requests[1]?.outcome?.error?.outcome, "unknown");
});

test("property: every proposal settles exactly once, for any order of events", async () => {
  const step = fc.oneof(
    fc.record({ do: fc.constant("add" as const), count: fc.integer({ min: 1, max: 4 }), forMs: fc.nat(50) }),
    fc.record({ do: fc.constant("arrive" as const), at: fc.nat(60) }),
    fc.record({ do: fc.constant("drop" as const), at: fc.nat(60), count: fc.integer({ min: 1, max: 6 }) }),
    fc.record({ do: fc.constant("fail" as const), at: fc.nat(60) }),
    fc.record({ do: fc.constant("abort" as const), at: fc.nat(30) }),
    fc.record({ do: fc.constant("wait" as const), ms: fc.nat(20) }),
    fc.record({ do: fc.constant("failAll" as const) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const pending = new PendingProposals();
      const requests: RequestState[] = [];
      const settled: number[] = [];
      let nowMs = 0;
      let allotted = 0;
      for (const s of steps) {
        if (s.do === "add") {
          const request = proposal(nowMs + s.forMs, s.count);
          const number = requests.push(request) - 1;
          settled.push(0);
          request.onSettled(() => {
            settled[number] = (settled[number] ?? 0) + 1;
          });
          assert.equal(pending.add(request), allotted + 1);
          allotted += s.count;
        } else if (s.do === "arrive") pending.arrive(s.at, 1, { value: 0 });
        else if (s.do === "drop") pending.drop(s.at, s.count, WHY);
        else if (s.do === "fail") pending.fail(s.at, "rejected", WHY);
        else if (s.do === "abort") requests[s.at]?.fail("aborted", WHY);
        else if (s.do === "failAll") pending.failAll("terminated", WHY);
        else {
          nowMs += s.ms;
          pending.expire(nowMs);
          for (const request of requests) assert.ok(request.settled || request.deadlineMs > nowMs);
        }
        const open = requests.filter((r) => !r.settled).length;
        assert.ok(pending.size >= open && pending.size <= allotted);
      }
      pending.failAll("terminated", WHY);
      assert.equal(pending.size, 0);
      assert.deepEqual(
        settled,
        requests.map(() => 1),
      );
    }),
    { numRuns: 300, seed: 42 },
  );
});

test("the ring stays small while one old request stays open", () => {
  const pending = new PendingProposals();
  pending.add(proposal(10));
  for (let i = 0; i < 20_000; i++) {
    pending.add(proposal(1_000_000));
    pending.arrive(i + 2, i, { value: 0 });
  }
  pending.expire(10);
  assert.equal(pending.size, 0);
  assert.equal(pending.add(proposal()), 20_002);
});

const RETRY_MS = 20;

function read(deadlineMs = 1_000): RequestState {
  return new RequestState("readIndex", 1, deadlineMs);
}

test("all queued reads become one batch; each batch has its own key (P04)", () => {
  const pending = new PendingReads(RETRY_MS);
  assert.equal(pending.takeBatch(0), 0);
  const requests = [read(), read()];
  for (const request of requests) pending.add(request);
  assert.equal(pending.takeBatch(0), 1);
  assert.equal(pending.takeBatch(0), 0);
  pending.add(read());
  assert.equal(pending.takeBatch(0), 2);
  assert.equal(pending.size, 3);
});

test("a read completes when its index is applied, not earlier (P05)", () => {
  const pending = new PendingReads(RETRY_MS);
  const first = read();
  const second = read();
  pending.add(first);
  const one = pending.takeBatch(0);
  pending.add(second);
  const two = pending.takeBatch(0);
  pending.confirm(two, 12);
  pending.confirm(one, 10);
  pending.release(9);
  assert.deepEqual(codes([first, second]), [undefined, undefined]);
  pending.release(11);
  assert.deepEqual(first.outcome, { code: "completed", index: 10 });
  assert.equal(second.settled, false);
  pending.release(12);
  assert.deepEqual(second.outcome, { code: "completed", index: 12 });
  assert.equal(pending.size, 0);
  assert.equal(pending.deadlineMs, Number.POSITIVE_INFINITY, "nothing is due without a read");
});

test("the applied state is as fresh as the start of the last answered batch, not its end", () => {
  const pending = new PendingReads(RETRY_MS);
  pending.add(read());
  const sequence = pending.takeBatch(5);
  pending.confirm(sequence, 10);
  pending.release(9);
  assert.equal(pending.freshMs, Number.NEGATIVE_INFINITY);
  pending.release(10);
  assert.equal(pending.freshMs, 5);
});

test("an unanswered batch is repeated under a new key, and a late answer to the old one is ignored (P04)", () => {
  const pending = new PendingReads(RETRY_MS);
  const request = read(10_000);
  pending.add(request);
  const old = pending.takeBatch(0);
  assert.equal(pending.deadlineMs, RETRY_MS);
  assert.equal(pending.expire(RETRY_MS - 1), false);
  assert.equal(pending.expire(RETRY_MS), true);
  const again = pending.takeBatch(RETRY_MS);
  assert.equal(pending.deadlineMs, 2 * RETRY_MS);
  assert.notEqual(again, old);
  pending.confirm(old, 5);
  pending.drop(old, WHY);
  pending.release(5);
  assert.equal(request.settled, false);
  pending.confirm(again, 6);
  pending.release(6);
  assert.equal(request.outcome?.code, "completed");
});

test("property: every read settles exactly once, and the reported size is right", async () => {
  const step = fc.oneof(
    fc.record({ do: fc.constant("add" as const), forMs: fc.nat(60) }),
    fc.record({ do: fc.constant("take" as const) }),
    fc.record({ do: fc.constant("confirm" as const), at: fc.nat(20), index: fc.nat(10) }),
    fc.record({ do: fc.constant("drop" as const), at: fc.nat(20) }),
    fc.record({ do: fc.constant("release" as const), index: fc.nat(12) }),
    fc.record({ do: fc.constant("abort" as const), at: fc.nat(30) }),
    fc.record({ do: fc.constant("wait" as const), ms: fc.nat(30) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const pending = new PendingReads(RETRY_MS);
      const requests: RequestState[] = [];
      const settled: number[] = [];
      let nowMs = 0;
      for (const s of steps) {
        if (s.do === "add") {
          const request = read(nowMs + s.forMs);
          const number = requests.push(request) - 1;
          settled.push(0);
          request.onSettled(() => {
            settled[number] = (settled[number] ?? 0) + 1;
          });
          pending.add(request);
        } else if (s.do === "take") pending.takeBatch(nowMs);
        else if (s.do === "confirm") pending.confirm(s.at, s.index);
        else if (s.do === "drop") pending.drop(s.at, WHY);
        else if (s.do === "release") pending.release(s.index);
        else if (s.do === "abort") requests[s.at]?.fail("aborted", WHY);
        else {
          nowMs += s.ms;
          pending.expire(nowMs);
          for (const request of requests) assert.ok(request.settled || request.deadlineMs > nowMs);
          assert.ok(pending.deadlineMs > nowMs, "nothing is due after it was seen to");
        }
        assert.ok(pending.size >= requests.filter((r) => !r.settled).length);
      }
      pending.failAll("terminated", WHY);
      assert.equal(pending.size, 0);
      assert.deepEqual(
        settled,
        requests.map(() => 1),
      );
    }),
    { numRuns: 300, seed: 42 },
  );
});
