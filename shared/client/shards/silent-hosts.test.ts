/** Tests which hosts still get a call of an object after others fell silent. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OpError } from "../../errors.js";
import { SilenceError } from "../hosts/call-stream.js";
import { SilentHosts } from "./silent-hosts.js";

const LATE = new SilenceError({ isAnswered: false });
const DOWN = new OpError("DL_ERR_UNREACHABLE", "", { outcome: "rejected" });
const FOLLOWS = new OpError("DL_ERR_NOT_LEADER");

function afterTwoLateHosts(): SilentHosts {
  const silent = new SilentHosts();
  for (const address of ["a", "b"]) silent.note(address, LATE);
  return silent;
}

test("after two silent hosts only these get the call", () => {
  const silent = afterTwoLateHosts();
  assert.deepEqual([silent.allows("a"), silent.allows("c")], [true, false]);
  assert.match(String(silent.explain(FOLLOWS)), /a and b fell silent/);
});

test("an abort is DL_ERR_CANCELED once an attempt may have been applied, however many hosts are silent", () => {
  const silent = new SilentHosts();
  const endOf = (given: "DL_ERR_ABORTED" | "DL_ERR_CANCELED"): string => {
    const { code, outcome } = silent.explain(new OpError(given)) as OpError;
    return `${code} ${outcome}`;
  };
  silent.note("a", DOWN);
  assert.equal(endOf("DL_ERR_ABORTED"), "DL_ERR_ABORTED rejected");
  for (const address of ["a", "b"]) {
    silent.note(address, LATE);
    assert.equal(endOf("DL_ERR_ABORTED"), "DL_ERR_CANCELED unknown");
    assert.equal(endOf("DL_ERR_CANCELED"), "DL_ERR_CANCELED unknown");
  }
});

test("a third host gets the call when a late one has lost its leadership", () => {
  const silent = afterTwoLateHosts();
  silent.note("a", FOLLOWS);
  assert.ok(silent.allows("c"));
  assert.equal((silent.explain(FOLLOWS) as OpError).outcome, "unknown");
});

test("a silent host that was restarted still counts", () => {
  const silent = afterTwoLateHosts();
  silent.note("a", DOWN);
  silent.note("a", FOLLOWS);
  assert.equal(silent.allows("c"), false);
});

test("a host whose answer comes after the timeout was only slow", () => {
  const silent = new SilentHosts();
  const attempt = { isAnswered: false };
  silent.note("a", new SilenceError(attempt));
  silent.note("b", LATE);
  assert.equal(silent.allows("c"), false);
  attempt.isAnswered = true;
  assert.ok(silent.allows("c"));
  assert.equal(silent.explain(LATE), LATE);
});

test("a host that responds while it has the call counts only once it stops responding", () => {
  const silent = new SilentHosts();
  let isResponsive = true;
  silent.note("a", new SilenceError({ isAnswered: false }, () => isResponsive));
  silent.note("b", LATE);
  assert.equal(silent.allows("c"), true);
  isResponsive = false;
  assert.equal(silent.allows("c"), false);
});

test("an abandoned attempt makes the outcome unknown, unless its host rejects it later", () => {
  const silent = new SilentHosts();
  const attempt = { isAnswered: false };
  const last = new OpError("DL_ERR_NOT_LEADER");
  silent.note("a", new SilenceError(attempt, () => true));
  assert.deepEqual([Object(silent.explain(last)).outcome, silent.awaitsRejections], ["unknown", true]);
  const lateRejection = new OpError("DL_ERR_SYSTEM_BUSY");
  Object.assign(attempt, { isAnswered: true, lateRejection });
  assert.equal(silent.awaitsRejections, false);
  assert.equal(silent.explain(last), lateRejection, "the leader's reason says more than a follower's");
});
