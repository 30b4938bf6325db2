import assert from "node:assert/strict";
import { test } from "node:test";
import { describeSplitPause } from "./split-pause.js";

test("a long pause is also estimated for busy hosts", () => {
  assert.deepEqual(
    [2_600, 17_000].map((ms) => describeSplitPause(ms).match(/[\d.]+/g)),
    [["2.6"], ["17", "41"]],
  );
});
