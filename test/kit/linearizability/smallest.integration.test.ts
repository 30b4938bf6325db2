/** Reducing a history must not make a linearizable history illegal, and must find the few operations that matter. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkLinearizable } from "./checker.js";
import { generator, type KvOperation, legalHistory, type Shape } from "./generate.js";
import { type KvInput, type KvOutput, kvModel } from "./models.js";
import { smallestViolation, weakened, without } from "./smallest.js";

function verdict(history: readonly KvOperation[]): string {
  return checkLinearizable(kvModel, history).verdict;
}

/** Written values are unique; a compare-and-set often expects a recently written value. */
function shapeOf(seed: number, operations: number, unknown: number): Shape {
  let serial = 0;
  const register = (int: (bound: number) => number): KvInput => {
    const roll = int(10);
    if (roll < 4) return { op: "get" };
    if (roll < 5) return { op: "delete" };
    serial += 1;
    const value = `(${serial})`;
    if (roll < 7) return { op: "put", value };
    return { op: "cas", expected: int(4) === 0 ? null : `(${Math.max(1, serial - 1 - int(3))})`, value };
  };
  const log = (int: (bound: number) => number): KvInput => {
    serial += 1;
    return int(2) === 0 ? { op: "get" } : { op: "append", value: `(${serial})` };
  };
  const input = seed % 2 === 0 ? register : log;
  return { operations, processes: 1 + (seed % 5), keys: 1, values: 1, unknown, input };
}

test("a reduced linearizable history stays linearizable", () => {
  let steps = 0;
  for (let seed = 1; seed <= 500; seed++) {
    const random = generator(seed);
    let history: readonly KvOperation[] = legalHistory(random, shapeOf(seed, 16, (seed % 4) * 0.08));
    for (let tries = 0; tries < 40 && history.length > 0; tries++) {
      const at = Math.floor(random() * history.length);
      const less = tries % 4 === 0 ? weakened(history, at, at + 2) : without(history, at);
      if (less === undefined || less === history) continue;
      assert.equal(verdict(less), "linearizable", `seed ${seed}: ${JSON.stringify({ history, less })}`);
      history = less;
      steps += 1;
    }
  }
  assert.ok(steps > 5_000, `${steps} steps`);
});

test("a stale value among 100 operations is shown by a few of them", () => {
  const lengths: number[] = [];
  for (let seed = 1; lengths.length < 30; seed++) {
    const random = generator(seed);
    const history = withOldValue(random, legalHistory(random, shapeOf(seed, 100, (seed % 3) * 0.02)));
    if (verdict(history) !== "violation") continue;
    const smallest = smallestViolation(history);
    assert.equal(verdict(smallest), "violation", `seed ${seed}`);
    lengths.push(smallest.length);
  }
  // If only the length returned by an append is wrong, all appends before it are needed.
  assert.ok(lengths.filter((length) => length > 8).length <= 1, lengths.join());
});

/** Makes one get return the answer of an earlier one. */
function withOldValue(random: () => number, history: readonly KvOperation[]): KvOperation[] {
  const gets = history.filter(({ output }) => output?.op === "get");
  const at = Math.floor(random() * gets.length);
  const old = gets[Math.floor(random() * at)];
  return history.map((one) => (one === gets[at] && old !== undefined ? { ...one, output: old.output } : one));
}

test("a lost append is shown by the append and the read that misses it", () => {
  const at = (input: KvInput, output: KvOutput, callMs: number): KvOperation => {
    return { process: 1, key: "log", input, output, callMs, returnMs: callMs + 1 };
  };
  const append = (value: string, length: number, callMs: number): KvOperation =>
    at({ op: "append", value }, { op: "append", length }, callMs);
  const history = [
    append("(1)", 3, 0),
    append("(2)", 6, 2),
    at({ op: "get" }, { op: "get", value: "(1)(2)" }, 4),
    append("(3)", 9, 6),
    at({ op: "get" }, { op: "get", value: "(1)(2)" }, 8),
    append("(4)", 9, 10),
  ];
  const shown = smallestViolation(history).map(({ input, output }) => kvModel.describe(input, output));
  assert.deepEqual(shown, ["append((3)) → ok", "get() → nothing"]);
});
