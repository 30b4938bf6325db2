import assert from "node:assert/strict";
import { test } from "node:test";
import { replica } from "../../test/kit/detect/detect-fixtures.js";
import { MemberLags } from "./member-lags.js";

/** The lag at each report. One follows every second, with the commit index and the member's position. */
function lagsOf(...reports: (readonly [number, number])[]): number[] {
  const lags = new MemberLags();
  return reports.map(([commit, match], second) => {
    const row = replica(1, 1, { isLeader: true, commit, progress: [{ replicaId: 2, match, silentMs: 0 }] });
    return lags.measure([row], 1_000 * second, 1_500)[0]?.progress[0]?.behindMs ?? 0;
  });
}

test("a member with a steady small lag under heavy writes is not reported as behind", () => {
  assert.deepEqual(lagsOf([9_000, 5_000], [18_000, 14_000], [27_000, 23_000], [36_000, 32_000]), [0, 0, 0, 0]);
});

test("a member is behind until it has what the leader had committed, however few entries that are", () => {
  assert.deepEqual(lagsOf([9, 5], [9, 6], [10, 7], [10, 8], [11, 9]), [0, 0, 2_000, 3_000, 0]);
});

test("a new member is behind from the second report on", () => {
  assert.deepEqual(lagsOf([9, 0], [9, 4], [9, 9]), [0, 1_000, 0]);
});
