/** The results of machines. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { resultsProblem } from "./results.js";

test("a result may hold bytes of another realm", () => {
  assert.equal(resultsProblem(runInNewContext("[{ value: 1, data: new Uint8Array(1) }]"), 1), undefined);
  assert.match(resultsProblem([{ value: 1, data: [1] }], 1) ?? "", /must answer 1 results/);
});
