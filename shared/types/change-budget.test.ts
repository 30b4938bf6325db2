import assert from "node:assert/strict";
import { test } from "node:test";
import { UncommittedChangeBudget } from "./change-budget.js";

const MIB = 2 ** 20;

test("the uncommitted changes of a host's stores take the same total memory, however many stores there are", () => {
  for (const length of [16, 96, 256]) {
    const budget = new UncommittedChangeBudget();
    const accounts = Array.from({ length }, () => budget.open());
    const sumOf = (weigh: (account: (typeof accounts)[number], bytes: number) => number): number =>
      accounts.reduce((sum, account) => {
        let bytes = 0;
        while (weigh(account, bytes + 1_024) <= 1) bytes += 1_024;
        return sum + bytes;
      }, 0);
    assert.equal(Math.round(sumOf((account, bytes) => account.weigh(0, bytes)) / MIB), 16);
    assert.ok(sumOf((account, bytes) => account.weigh(bytes, 0)) <= 32 * MIB);
  }
});

test("a store borrows the heap that the others do not use, and one that closes gives its share back", () => {
  const budget = new UncommittedChangeBudget();
  const [busy, others] = [budget.open(), Array.from({ length: 63 }, () => budget.open())];
  assert.equal(busy.weigh(MIB, 0), 0.5);
  for (const other of others) other.weigh(MIB / 4, 0);
  assert.equal(busy.weigh(MIB, 0), 4);
  for (const other of others) other.close();
  assert.equal(busy.weigh(MIB, 4 * MIB), 0.5);
});
