import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject } from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";

test("objects with the same key keep their own queues, also while idle ones are dropped", async () => {
  const counter = (name: string) =>
    defineObject(name, { initial: () => ({ n: 0 }), commands: { add: ({ state }) => ++state.n } });
  const [A, B] = [counter("a"), counter("b")];
  const objects = new TestObjects([A, B]);
  const add = (type: typeof A, key: number) => objects.object(type, `${key}`).add();
  await Promise.all(Array.from({ length: 1_000 }, (_, at) => add(A, at)));
  const calls = Array.from({ length: 40 }, (_, at) => Promise.all([add(B, 0), add(B, at + 1), add(A, 0)]));
  assert.deepEqual(
    await Promise.all(calls),
    calls.map((_, at) => [at + 1, 1, at + 2]),
  );
});
