/** Proposals of an earlier term are reported as lost, once, when an entry of a later term is applied. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LostProposalDetector } from "./lost-proposal-detector.js";

test("proposals are lost with their term, not earlier and not twice", () => {
  const handed = new LostProposalDetector(1);
  assert.equal(handed.applied(3), undefined, "nothing is in flight");
  handed.note(3, 5);
  handed.note(3, 9);
  assert.equal(handed.applied(3), undefined, "they may still be applied");
  handed.note(5, 12);
  assert.deepEqual(handed.applied(5), { firstSequence: 1, count: 8 });
  assert.equal(handed.applied(5), undefined);
  handed.note(6, 13);
  assert.deepEqual(handed.applied(7), { firstSequence: 9, count: 4 }, "of two terms");
  assert.equal(handed.applied(8), undefined);
});

test("the outcome of proposals that a snapshot may contain stays unknown", () => {
  const handed = new LostProposalDetector(10);
  handed.note(1, 14);
  handed.skipped();
  handed.note(1, 16);
  assert.deepEqual(handed.applied(2), { firstSequence: 14, count: 2 });
});
