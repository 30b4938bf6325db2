/**
 * Time during which a host could not read its messages does not count as silence: no follower campaigns, no leader
 * steps down.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HEARTBEAT, Net, T } from "../../test/kit/raft/raft-net.js";

/**
 * Loses all messages for three election timeouts, `lostMs` of which the hosts could not read. Returns the roles
 * afterwards.
 */
function afterSilence(lostMs: number): string[] {
  const net = new Net({ voters: [1, 2, 3] });
  net.elect(1);
  net.elapse(2 * HEARTBEAT);
  net.passes = () => false;
  net.nowMs += 3 * T;
  net.lostMs += lostMs;
  for (const { raft } of net.nodes.values()) raft.tick(net.nowMs);
  return [...net.nodes.values()].map(({ raft }) => raft.role);
}

test("election timeout and leader contacts are extended by the time in which the host could not listen", () => {
  assert.deepEqual(afterSilence(3 * T), ["leader", "follower", "follower"]);
  assert.deepEqual(afterSilence(0), ["follower", "preCandidate", "preCandidate"]);
});

test("a permanently late host eventually campaigns", () => {
  const net = new Net({ voters: [1, 2, 3] });
  net.crash(2);
  net.crash(3);
  const { raft } = net.node(1);
  for (let i = 0; i < 20 && raft.role === "follower"; i++) {
    net.nowMs += 4 * T;
    net.lostMs += 4 * T - T / 5;
    raft.tick(net.nowMs);
  }
  assert.equal(raft.role, "preCandidate");
});
