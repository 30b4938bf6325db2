/** The watches of `TestObjects` sleep like those of a host. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { defineObject } from "../../shared/objects/define.js";
import { ObjectMachine } from "../objects/state/machine.js";
import { TestObjects } from "./test-objects.js";

const Counter = defineObject("counter", {
  initial: () => ({ count: 0 }),
  commands: { add: ({ state }) => ++state.count },
  queries: { count: ({ state }) => state.count },
});

test("a change wakes only the watches of its object", async (t) => {
  const objects = new TestObjects([Counter]);
  t.after(() => objects.close());
  const watches = Array.from({ length: 100 }, (_, at) => objects.object(Counter, `${at}`).watch("count"));
  await Promise.all(watches.map((watch) => watch.next()));
  const [first] = watches.map((watch) => watch.next().catch(() => undefined));
  await setImmediate();
  const find = t.mock.method(ObjectMachine.prototype, "find");
  await objects.object(Counter, "0").add();
  assert.equal((await first)?.value, 1);
  assert.ok(find.mock.callCount() < 20, `${find.mock.callCount()} lookups`);
});
