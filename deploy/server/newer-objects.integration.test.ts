/** An application release and its rollback in a single-process deployment. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject } from "../../nodehost/objects.js";
import { silentLogger } from "../../shared/env/env.js";
import { all } from "../../test/kit/data-model.js";
import { tempDir } from "../../test/kit/temp.js";
import { HANG_MS } from "../../test/kit/wait.js";
import { open } from "./index.js";

function counterOf(version: number) {
  return defineObject("counter", {
    version,
    initial: () => ({ n: 0 }),
    indexes: { n: (state) => version * state.n },
    commands: { add: ({ state }) => ++state.n },
  });
}

test("open says how many objects a newer version has changed, and find waits for the values of its own code", async () => {
  const lines: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, text: string) => void lines.push(text), child: () => logger };
  const options = { data: await tempDir(), shards: 2, storage: "disk", timeoutMs: HANG_MS, logger } as const;
  for (const [version, keys, values] of [
    [1, "abcde", [1, 1, 1, 1, 1]],
    [2, "abc", [2, 2, 4, 4, 4]],
    [1, "d", [1, 2]],
  ] as const) {
    const Counter = counterOf(version);
    const drumline = await open({ ...options, objects: [Counter] });
    try {
      for (const key of keys) await drumline.object(Counter, key).add();
      assert.deepEqual(
        (await all(drumline.find(Counter, "n"))).map(({ value }) => value),
        values,
      );
    } finally {
      await drumline.close();
    }
  }
  assert.deepEqual(
    lines.filter((line) => line.includes("newer version")).map((line) => line.split(":")[0]),
    ["a newer version of counter has changed 3 of its objects, whose calls are refused"],
  );
});
