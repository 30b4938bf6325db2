import assert from "node:assert/strict";
import test from "node:test";
import { findRecoveryMs } from "./open-loop.js";

test("recovery needs a lasting normal latency, without failed calls", () => {
  const normal = { durationMs: 250, sent: 2, successMs: [4, 5] };
  const slow = { ...normal, successMs: [400, 500] };
  const rejecting = { ...normal, sent: 3 };
  const stable = [normal, normal, normal, normal];
  assert.equal(findRecoveryMs(stable, 10), 0);
  assert.equal(findRecoveryMs([slow, normal, rejecting, ...stable], 10), 750);
  assert.equal(findRecoveryMs([slow, normal, normal, normal], 10), Number.POSITIVE_INFINITY);
});
