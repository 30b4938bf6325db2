/** The last line of `shard scrub` tells failures apart from shards that could not be compared. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { scrubSummary } from "./scrub.js";

const finding = (shardId: number, verdict: "unchecked" | "damaged" | "diverged") => ({
  shardId,
  verdict,
  index: 5,
  text: "",
  replicaIds: [],
});

test("shards with a single replica do not count as failures", () => {
  const findings = [finding(1, "unchecked"), finding(2, "unchecked")];
  assert.match(scrubSummary({ total: 2, equal: 0, whole: true, findings }), /^no damage[^;]*; 2 of 2 shards were not/);
});

test("a shard with several findings counts once", () => {
  const findings = [finding(1, "damaged"), finding(1, "diverged"), finding(1, "unchecked")];
  assert.match(scrubSummary({ total: 3, equal: 2, whole: true, findings }), /^1 of 3 .* damaged[^;]*; 2 of 3 [^;]*$/);
});

test("an interrupted scrub says so first, and counts the shards that it did not reach", () => {
  assert.match(
    scrubSummary({ total: 5, equal: 2, whole: false, findings: [] }),
    /^the scrub was interrupted.*; 3 of 5/,
  );
});
