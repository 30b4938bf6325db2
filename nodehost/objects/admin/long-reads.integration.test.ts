/** A page of an export and the hash of a shard are read in steps, between which commands run. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HOST_SILENCE_TIMEOUT_MS } from "../../../shared/client/hosts/timing.js";
import { pause } from "../../../shared/env/env.js";
import { HASH_IN_STEPS } from "../../../shared/scheduling/sliced.js";
import { SplitShards } from "../../../test/kit/split-shards.js";
import { defineObject } from "../../objects.js";

const Note = defineObject("note", {
  initial: () => ({ text: "" }),
  commands: {
    write({ state }, text: string) {
      state.text = text;
    },
    drop: ({ remove }) => remove(),
  },
});

async function filled(text: string): Promise<SplitShards> {
  const shards = new SplitShards([Note]);
  for (const key of ["a", "b", "c", "d"]) await shards.call(key, "write", [text]);
  return shards;
}

/** The keys of a page whose steps take 100 ms each. `meanwhile` runs after its first record. */
async function pageWith(meanwhile: (shards: SplitShards) => Promise<unknown>): Promise<string[]> {
  const shards = await filled("x");
  shards.nextStep = () => pause(shards.env.timers, 100);
  const page = shards.ask(1, "export", { type: "note", after: undefined });
  await shards.world.run(150);
  await meanwhile(shards);
  return (await shards.world.until(page)).map(({ key }) => key);
}

test("a page continues after an object that is removed between its steps", async () => {
  assert.deepEqual(await pageWith((shards) => shards.call("b", "drop")), ["a", "c", "d"]);
});

test("a page ends early when a split freezes its shard", async () => {
  assert.deepEqual(await pageWith((shards) => shards.operate(1, "freeze", { splitId: 1 })), ["a"]);
});

test("a busy host answers each page within an attempt of the client, and the pages have all objects", async () => {
  const shards = new SplitShards([Note]);
  const keys = Array.from({ length: 60 }, (_, n) => `k${10 + n}`);
  for (const key of keys) await shards.call(key, "write", ["x"]);
  for (const stepMs of [50, 800]) {
    shards.nextStep = () => pause(shards.env.timers, stepMs);
    const exported: string[] = [];
    for (;;) {
      const beganMs = shards.env.now();
      const page = await shards.world.until(shards.ask(1, "export", { type: "note", after: exported.at(-1) }));
      const tookMs = shards.env.now() - beganMs;
      assert.ok(tookMs < HOST_SILENCE_TIMEOUT_MS, `${page.length} records took ${tookMs} ms`);
      if (page.length === 0) break;
      exported.push(...page.map(({ key }) => key));
    }
    assert.deepEqual(exported, keys);
  }
});

test("a hash belongs to the state at its beginning, whatever is written between its steps", async () => {
  const shards = await filled("x".repeat(70_000));
  const expected = await shards.machine().getHash();
  let steps = 0;
  const hash = await shards.machine()[HASH_IN_STEPS](async () => {
    await shards.call("d", "write", [`${++steps}`]);
  });
  assert.deepEqual([hash, steps], [expected, 4]);
});
