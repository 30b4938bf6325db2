import assert from "node:assert/strict";
import { test } from "node:test";
import { Hosts } from "../../../test/kit/hosts.js";
import { noOpSession } from "../../index.js";

const SPINS = 10_000;

test("a loop that retries a refusal without a pause lets the event loop turn", async (t) => {
  const cluster = await Hosts.open(t, 1);
  const host = cluster.host(0);
  const calls = [
    () => host.syncPropose(noOpSession(9), "command"),
    () => host.propose(noOpSession(9), "command").committed,
    () => host.syncRead(9, "query"),
    () => host.syncRequestLeaderTransfer(9, 2),
    () => host.verifyLeader(9),
  ];
  for (const call of calls) {
    let hasTurned = false;
    setImmediate(() => {
      hasTurned = true;
    });
    for (let spins = 0; !hasTurned; spins++) {
      assert.ok(spins < SPINS, String(call));
      await call().catch(({ code }) => assert.equal(code, "DL_ERR_SHARD_NOT_FOUND"));
    }
  }
});
