/** Outcomes of proposals that their client session refuses, depending on earlier attempts under the same series. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PendingProposals } from "./requests/pending.js";
import { RequestState } from "./requests/requests.js";

test("a refused retry leaves the outcome of the proposal unknown, a refused first attempt does not (P38)", () => {
  const proposals = new PendingProposals();
  for (const repeats of [false, true]) {
    const request = new RequestState("propose", 1, 1_000);
    request.repeats = repeats;
    proposals.refuse(proposals.add(request), "DL_ERR_SESSION_NOT_FOUND");
    assert.equal(request.outcome?.code, "rejected");
    assert.equal(request.outcome?.error?.code, "DL_ERR_SESSION_NOT_FOUND");
    assert.equal(request.outcome?.error?.outcome, repeats ? "unknown" : "rejected");
  }
  assert.equal(proposals.size, 0);
  proposals.refuse(1, "DL_ERR_SESSION_STALE");
});

test("a lost result is reported as applied, also for a first attempt", () => {
  const proposals = new PendingProposals();
  const request = new RequestState("propose", 1, 1_000);
  proposals.refuse(proposals.add(request), "DL_ERR_SESSION_RESULT_LOST");
  assert.equal(request.outcome?.error?.code, "DL_ERR_SESSION_RESULT_LOST");
  assert.equal(request.outcome?.error?.outcome, "applied");
});
