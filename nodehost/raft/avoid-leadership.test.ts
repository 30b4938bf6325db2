/**
 * `avoidLeadership` keeps a replica from leading while another member can be elected. Also: settings that change at run
 * time.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HEARTBEAT, Net, T } from "../../test/kit/raft/raft-net.js";

function withLeader(voters: readonly number[], seed = 1): Net {
  const net = new Net({ voters, seed });
  net.elect(1);
  net.propose(1, "a");
  net.run();
  return net;
}

/** Crashes the leader while replica 2 avoids leadership. Returns the next leader. */
function successor(seed: number): number | undefined {
  const net = withLeader([1, 2, 3], seed);
  net.node(2).raft.avoidLeadership(true, net.nowMs);
  net.crash(1);
  net.elapse(3 * T);
  return net.leader()?.id;
}

test("a replica that avoids leadership is not elected while another one can be", () => {
  for (let seed = 1; seed <= 20; seed++) assert.equal(successor(seed), 3, `seed ${seed}`);
});

test("a replica that avoids leadership leads if no other replica can win", () => {
  const net = withLeader([1, 2, 3]);
  net.isolate(3);
  net.propose(1, "b");
  net.run();
  net.node(2).raft.avoidLeadership(true, net.nowMs);
  net.crash(1);
  net.isolate();
  net.elapse(4 * T);
  assert.equal(net.leader(), undefined, "3 lacks an entry and cannot win, 2 lets it try");
  net.elapse(4 * T);
  assert.equal(net.leader()?.id, 2);
});

test("a replica that avoids leadership accepts no transfer until the setting is reverted", () => {
  const net = withLeader([1, 2, 3]);
  net.node(2).raft.avoidLeadership(true, net.nowMs);
  assert.equal(net.node(1).raft.transferLeadership(2, net.nowMs), undefined);
  net.elapse(T + HEARTBEAT);
  assert.equal(net.leader()?.id, 1);
  assert.deepEqual(
    net.node(1).transfers.map(({ outcome }) => outcome),
    ["aborted"],
  );
  net.node(2).raft.avoidLeadership(false, net.nowMs);
  assert.equal(net.node(1).raft.transferLeadership(2, net.nowMs), undefined);
  net.elapse(2 * HEARTBEAT);
  assert.equal(net.leader()?.id, 2);
});

test("a leader that avoids leadership continues until it is moved", () => {
  const net = withLeader([1, 2, 3]);
  net.node(1).raft.avoidLeadership(true, net.nowMs);
  net.elapse(5 * T);
  assert.equal(net.leader()?.id, 1);
});

const TUNABLE = {
  electionTimeoutMs: T,
  heartbeatIntervalMs: HEARTBEAT,
  preVote: true,
  checkQuorum: true,
  quiesceAfterMs: 0,
  maxInMemLogBytes: 0,
  promotionLagEntriesMax: 1_000,
  strictReconfig: true,
};

test("new timeouts apply immediately: a longer one for elections, a shorter one for heartbeats", () => {
  const net = withLeader([1, 2, 3]);
  for (const id of [2, 3]) net.node(id).raft.reconfigure({ ...TUNABLE, electionTimeoutMs: 10 * T }, net.nowMs);
  net.crash(1);
  net.elapse(9 * T);
  assert.equal(net.leader(), undefined);
  for (const id of [2, 3]) net.node(id).raft.reconfigure(TUNABLE, net.nowMs);
  net.elapse(4 * T);
  const leader = net.leader();
  assert.ok(leader !== undefined);
  leader.raft.reconfigure({ ...TUNABLE, heartbeatIntervalMs: HEARTBEAT / 5 }, net.nowMs);
  const before = net.sent.length;
  net.elapse(HEARTBEAT - 10);
  assert.ok(net.sent.length > before, "beats before the old interval is over");
});

test("enabling check-quorum makes a leader step down without a quorum", () => {
  const net = new Net({ voters: [1, 2, 3], config: { checkQuorum: false } });
  const leader = net.elect(1);
  net.isolate(1);
  net.elapse(3 * T);
  assert.equal(leader.raft.role, "leader");
  leader.raft.reconfigure(TUNABLE, net.nowMs);
  net.elapse(2 * T);
  assert.notEqual(leader.raft.role, "leader");
});
