/** The term and the time for which a former leader reports a program's choice. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OpError } from "../../../shared/errors.js";
import { chosenLeaderOf } from "./leader-choice.js";
import { type RequestResult, RequestState } from "./requests.js";

/** Which of the terms 4 to 7 report a transfer to replica 2 that began in term 4. */
function reportedTerms(outcome: RequestResult | undefined, nowMs = 0): number[] {
  const request = new RequestState("transfer", 1, 10_000);
  if (outcome !== undefined) request.settle(outcome);
  return [4, 5, 6, 7].filter((term) => chosenLeaderOf({ request, target: 2, fromTerm: 4, atMs: 0 }, term, nowMs) === 2);
}

test("a choice holds for the term that its transfer has begun, for ten minutes", () => {
  const completed = { code: "completed", index: 0, leader: { leaderId: 2, term: 6 } } as const;
  assert.deepEqual(reportedTerms(undefined), [5]);
  assert.deepEqual(reportedTerms(completed, 599_999), [6]);
  assert.deepEqual(reportedTerms(completed, 600_000), []);
});

test("a failed transfer is a choice only if its target may still win", () => {
  const failed = (outcome: "unknown" | "rejected") =>
    reportedTerms({ code: "aborted", index: 0, error: new OpError("DL_ERR_TIMEOUT", "", { outcome }) });
  assert.deepEqual([failed("unknown"), failed("rejected")], [[5], []]);
});
