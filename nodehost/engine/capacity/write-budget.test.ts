import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestState } from "../requests/requests.js";
import type { CapacityGuardReplica } from "./ports.js";
import { WriteBudget } from "./write-budget.js";

const LARGE = 500_000;

function budgetOf(writeBytesMax: number) {
  const source = { writeBytesMax, isSpokenFor: false, onWritten() {} };
  const budget = new WriteBudget(source);
  const open: RequestState[] = [];
  const write = (replica: CapacityGuardReplica, bytes = LARGE): boolean => {
    if (!budget.hasRoom(replica, bytes)) return false;
    open.push(new RequestState("propose", 1, 0));
    budget.take(replica, open.at(-1) ?? assert.fail(), bytes);
    return true;
  };
  const applyOne = () => open.shift()?.settle({ code: "completed", index: 1 });
  return { source, budget, write, applyOne };
}

const replica = (memoryBytes = 0) => ({ raft: { memoryBytes } }) as CapacityGuardReplica;

test("one replica gets half of the budget, the next one half of the rest, and small writes pass them", () => {
  const { budget, write, applyOne } = budgetOf(16 * LARGE);
  const countOf = (one: CapacityGuardReplica): number => (write(one) ? 1 + countOf(one) : 0);
  assert.deepEqual([replica(), replica(), replica(), replica(), replica(), replica()].map(countOf), [8, 4, 2, 1, 1, 0]);
  assert.ok(write(replica(), 10_000));
  while (applyOne());
  assert.equal(budget.bytes, 0);
});

test("a write above the whole budget passes alone, and nothing passes a budget of 0", () => {
  const { source, write, applyOne } = budgetOf(LARGE / 4);
  assert.deepEqual([write(replica()), write(replica()), write(replica(), 1)], [true, false, false]);
  applyOne();
  source.writeBytesMax = 0;
  assert.equal(write(replica(), 1), false);
});

test("entries whose requests have timed out still count for their replica", () => {
  assert.equal(budgetOf(4 * LARGE).write(replica(4 * LARGE)), false);
});

test("replicas that wait take turns", () => {
  const { budget, write, applyOne } = budgetOf(LARGE);
  const served: number[] = [];
  const again: (() => void)[] = [];
  write(replica());
  for (const [number, one] of [replica(), replica(), replica()].entries()) {
    const wait = (): void => budget.wait(one, resume);
    // As the executor of objects, it runs later and then waits again.
    const run = (): void => {
      if (write(one)) served.push(number);
      wait();
    };
    const resume = (): boolean => again.push(run) > 0;
    wait();
  }
  for (let i = 0; i < 6; i++) {
    applyOne();
    for (const run of again.splice(0)) run();
  }
  assert.deepEqual(served, [0, 1, 2, 0, 1, 2]);
});
