/** Tests which hosts still get a call of an object after others fell silent. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OpError } from "../../shared/errors.js";
import { SilentHosts } from "./silent-hosts.js";

const LATE = new OpError("DL_ERR_TIMEOUT", "", { outcome: "unknown" });
const DOWN = new OpError("DL_ERR_UNREACHABLE", "", { outcome: "rejected" });
const FOLLOWS = new OpError("DL_ERR_NOT_LEADER");

function afterTwoLateHosts(): SilentHosts {
  const silent = new SilentHosts();
  for (const address of ["a", "b"]) silent.note(address, LATE);
  return silent;
}

test("after two silent hosts only these get the call", () => {
  const silent = afterTwoLateHosts();
  silent.check("a");
  assert.throws(() => silent.check("c"), /a and b fell silent/);
});

test("a third host gets the call when a late one has lost its leadership", () => {
  const silent = afterTwoLateHosts();
  silent.note("a", FOLLOWS);
  silent.check("c");
  assert.equal((silent.explain(FOLLOWS) as OpError).outcome, "unknown");
});

test("a silent host that was restarted still counts", () => {
  const silent = afterTwoLateHosts();
  silent.note("a", DOWN);
  silent.note("a", FOLLOWS);
  assert.throws(() => silent.check("c"), /a and b fell silent/);
});
