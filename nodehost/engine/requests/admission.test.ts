/** Under overload a replica refuses new commands, so that those it accepted are still answered soon. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { Admission } from "./admission.js";

const COMMAND = [new Uint8Array(1)];
const WINDOW_MS = 125;

/** A replica that answers `perSecond` commands per second and has `size` open ones. */
function replica(perSecond: number, size: number) {
  const proposals = { answered: 0, size: 0 };
  let nowMs = 1_000_000;
  const admission = new Admission({ proposals, now: () => nowMs });
  const turns = (forMs: number): void => {
    for (let i = 0; i < forMs; i++) turn(1, perSecond / 1000);
  };
  const turn = (tookMs: number, answered: number): void => {
    nowMs += tookMs;
    proposals.answered += answered;
    admission.look(nowMs);
  };
  const rest = (forMs: number): void => {
    nowMs += forMs;
  };
  assert.equal(admission.refusal(COMMAND, 0), undefined);
  proposals.size = size;
  return { proposals, turns, turn, rest, refusal: () => admission.refusal(COMMAND, 0) };
}

test("open commands are limited to twice the number answered in an eighth of a second", () => {
  const { proposals, turns, refusal } = replica(40_000, 100_000);
  assert.equal(refusal(), undefined, "nothing is known yet");
  turns(2 * WINDOW_MS);
  const busy = refusal();
  assert.deepEqual([busy?.code, busy?.outcome, busy?.retryable], ["DL_ERR_SYSTEM_BUSY", "rejected", true]);
  assert.equal(refusal(), busy, "one error for all of a window");
  proposals.size = 10_000;
  assert.equal(refusal()?.code, "DL_ERR_SYSTEM_BUSY");
  proposals.size = 9_999;
  assert.equal(refusal(), undefined);
});

test("a slow replica accepts a thousand; a burst is accepted whole after a pause, and before the first leader", () => {
  const { proposals, turns, rest, refusal } = replica(1_000, 1_023);
  turns(2 * WINDOW_MS);
  assert.equal(refusal(), undefined);
  proposals.size = 1_024;
  assert.equal(refusal()?.code, "DL_ERR_SYSTEM_BUSY");
  rest(1_001);
  assert.equal(refusal()?.code, "DL_ERR_SYSTEM_BUSY", "what is open is no rest");
  proposals.size = 0;
  assert.equal(refusal(), undefined);
  proposals.size = 50_000;
  assert.equal(refusal(), undefined);

  const waiting = replica(0, 50_000);
  waiting.turns(2 * WINDOW_MS);
  assert.equal(waiting.refusal(), undefined);
  waiting.proposals.size = LIMITS.pendingRequestsMax;
  assert.equal(waiting.refusal()?.code, "DL_ERR_SYSTEM_BUSY");
});

test("a host with long turns keeps refusing, even if some turns complete nothing", () => {
  const { proposals, turns, turn, refusal } = replica(40_000, 10_000);
  turns(2 * WINDOW_MS);
  for (let i = 0; i < 40; i++) {
    assert.equal(refusal()?.code, "DL_ERR_SYSTEM_BUSY", `turn ${i}`);
    turn(400, i % 2 === 0 ? 32_000 : 0);
  }
  for (let i = 0; i < 16; i++) turn(400, 0);
  assert.equal(refusal()?.code, "DL_ERR_SYSTEM_BUSY");
  proposals.size = 9_999;
  assert.equal(refusal(), undefined);
});
