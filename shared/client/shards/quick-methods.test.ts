import assert from "node:assert/strict";
import { test } from "node:test";
import { QuickMethods } from "./quick-methods.js";

test("a method is quick after one quick answer, and after a slow answer it needs a hundred", () => {
  const methods = new QuickMethods();
  const add = { type: "cart", name: "add" };
  const known = (): boolean[] => [add, { ...add, name: "report" }, { ...add, type: "user" }].map((m) => methods.has(m));
  assert.deepEqual(known(), [false, false, false]);
  methods.onAnswer(add, false);
  assert.deepEqual(known(), [true, false, false]);
  methods.onAnswer(add, true);
  for (let count = 0; count < 100; count++) {
    assert.equal(methods.has(add), false);
    methods.onAnswer(add, false);
  }
  assert.equal(methods.has(add), true);
});
