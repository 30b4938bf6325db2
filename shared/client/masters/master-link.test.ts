import assert from "node:assert/strict";
import { test } from "node:test";
import type { MasterCallSender } from "./index.js";
import { MasterLink } from "./master-link.js";

test("progress restarts the default timeout of a wait, but not a timeout that the caller has set", async (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const link = new MasterLink({} as MasterCallSender, undefined);
  const wait = (steps: number[], options?: { timeoutMs: number }) =>
    link.until(options, async () => {
      nowMs += 61_000;
      const progress = steps.shift();
      return progress === undefined ? { done: true } : { waits: "running", progress };
    });
  assert.equal(await wait([1, 2]), true);
  await assert.rejects(wait([1, 1]), { code: "DL_ERR_TIMEOUT" });
  await assert.rejects(wait([1, 2], { timeoutMs: 60_000 }), { code: "DL_ERR_TIMEOUT" });
});
