/** The results of machines. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { batchResultsProblem, copyResult } from "./results.js";

test("a result may hold bytes of another realm", () => {
  assert.equal(batchResultsProblem(runInNewContext("[{ value: 1, data: new Uint8Array(1) }]"), 1), undefined);
  assert.match(batchResultsProblem([{ value: 1, data: [1] }], 1) ?? "", /data is a value of type Array/);
});

test("the problem with a result shows the invalid value and its type", () => {
  const cases: readonly (readonly [unknown, RegExp])[] = [
    [{ value: 1 }, /returned an object with the properties \{ value \}, expected an array/],
    [[], /returned 0 results for 1 entries/],
    [new Array(1), /returned undefined as a result/],
    [[7], /returned 7 as a result/],
    [[Promise.resolve({ value: 1 })], /type Promise as a result/],
    [[{ changes: 1 }], /properties \{ changes \} as a result/],
    [[{ value: 1n }], /value is the bigint 1n, expected a safe integer of type number/],
    [[{ value: "1" }], /value is the string "1"/],
    [[{ value: 0.5 }], /value is 0\.5, expected a safe integer/],
    [[{ value: 1, data: null }], /data is null/],
    [[{ value: 1, data: "x".repeat(1_000) }], /data is the string "x{59}…", expected bytes/],
  ];
  for (const [results, problem] of cases) assert.match(batchResultsProblem(results, 1) ?? "", problem);
});

test("the copy of a result keeps its class, and is safe from the reuse of the result and of its buffer", () => {
  class Priced {
    readonly #cents = 250;
    get cents(): number {
      return this.#cents;
    }
    times(count: number): number {
      return count * this.#cents;
    }
  }
  class Receipt extends Priced {
    value = 1;
    readonly #bytes = Buffer.from("a");
    get data(): Buffer {
      return this.#bytes;
    }
  }
  const receipt = new Receipt();
  const copy = copyResult(receipt);
  receipt.value = 2;
  receipt.data.write("b");
  assert.ok(copy instanceof Receipt);
  assert.deepEqual([copy.value, String(copy.data), copy.cents, copy.times(2)], [1, "a", 250, 500]);
  assert.deepEqual(structuredClone(copy), { value: 1, data: Uint8Array.of(97) });
});
