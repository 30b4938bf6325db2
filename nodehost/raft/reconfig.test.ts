/** `strictReconfig`: after every membership change the reachable members are a quorum. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Message } from "../../shared/raft/message.js";
import { HEARTBEAT, membershipOf, Net, type NetOptions, T } from "../../test/kit/raft/raft-net.js";

function withSilent(voters: readonly number[], silent: number, config: NetOptions["config"] = {}): Net {
  const net = new Net({ voters: [...voters], config });
  net.elect(1);
  net.propose(1, "a");
  net.run();
  net.passes = (m: Message) => m.from !== silent && m.to !== silent;
  net.elapse(T + 2 * HEARTBEAT);
  return net;
}

function refusals(net: Net): string[] {
  return net.node(1).dropped.map((drop) => drop.reason);
}

test("of three voters with one silent, only the silent one may be removed", () => {
  const net = withSilent([1, 2, 3], 3);
  const { last } = net.node(1).raft;
  net.change(1, "remove", 2);
  net.run();
  assert.deepEqual(refusals(net), ["unsafe"]);
  assert.equal(net.node(1).raft.last, last, "nothing was appended");
  net.change(1, "remove", 3);
  net.run();
  assert.deepEqual([...net.node(1).membership.voters.keys()], [1, 2]);
  assert.deepEqual(refusals(net), ["unsafe"]);
});

test("a leader does not count itself for its own removal", () => {
  const net = withSilent([1, 2, 3], 3);
  net.change(1, "remove", 1);
  net.run();
  assert.deepEqual(refusals(net), ["unsafe"]);
});

test("of five voters with one silent, another may be removed; a returning one counts again", () => {
  const net = withSilent([1, 2, 3, 4, 5], 5);
  net.change(1, "remove", 4);
  net.run();
  assert.deepEqual([...net.node(1).membership.voters.keys()], [1, 2, 3, 5]);
  const three = withSilent([1, 2, 3], 3);
  three.passes = () => true;
  three.elapse(2 * HEARTBEAT);
  three.change(1, "remove", 2);
  three.run();
  assert.deepEqual([...three.node(1).membership.voters.keys()], [1, 3]);
});

test("strictReconfig can be disabled", () => {
  const net = withSilent([1, 2, 3], 3, { strictReconfig: false });
  const { last } = net.node(1).raft;
  net.change(1, "remove", 2);
  net.run();
  assert.equal(net.node(1).raft.last, last + 1);
});

test("a new leader does not count members that have not replied to it yet", () => {
  const net = withSilent([1, 2, 3], 3);
  assert.equal(net.node(1).raft.transferLeadership(2, net.nowMs), undefined);
  net.run();
  assert.equal(net.node(2).raft.role, "leader");
  net.change(2, "remove", 1);
  net.run();
  assert.deepEqual(
    net.node(2).dropped.map((drop) => drop.reason),
    ["unsafe"],
  );
});

test("a leader that wakes counts only members whose hosts are in contact", () => {
  const net = new Net({ voters: [1, 2, 3], config: { quiesceAfterMs: T } });
  net.elect(1);
  net.propose(1, "a");
  net.run();
  net.elapse(T + HEARTBEAT);
  const { raft } = net.node(1);
  assert.equal(
    raft.quiesce(net.nowMs, () => "watching"),
    true,
  );
  net.run();
  const lostMs = net.nowMs;
  net.elapse(10 * T, T);
  raft.heardAtRest(2, net.nowMs);
  raft.heardAtRest(3, lostMs);
  net.change(1, "remove", 2);
  assert.deepEqual(
    raft.status().peers.map((peer) => [peer.active, peer.lastContactMs]),
    [
      [true, net.nowMs],
      [false, lostMs],
    ],
  );
  net.elapse(HEARTBEAT);
  assert.deepEqual(refusals(net), ["unsafe"]);
  assert.equal(raft.role, "leader", "it has time to be answered");
});

test("a new voter that the quorum needs has no vote until it has caught up: add, then start", () => {
  for (const [voters, silent] of [
    [[1], 0],
    [[1, 2, 3], 3],
  ] as const) {
    const net = withSilent(voters, silent);
    net.change(1, "addVoter", 4);
    net.run();
    const { membership, raft } = net.node(1);
    assert.deepEqual([[...membership.voters.keys()], [...membership.nonVotings.keys()]], [[...voters], [4]]);
    assert.deepEqual(refusals(net), []);
    net.elapse(50 * T);
    net.propose(1, "b");
    net.run();
    assert.equal(raft.commit, raft.last, "the shard serves while nobody is there");
    net.add(4, membershipOf([]));
    net.elapse(4 * T);
    assert.deepEqual([...net.node(1).membership.voters.keys()], [...voters, 4]);
    assert.deepEqual([...net.node(4).membership.voters.keys()], [...voters, 4]);
  }
});

test("a new voter that joined without a vote is promoted by whichever replica leads when it has caught up", () => {
  const net = withSilent([1, 2, 3], 3);
  net.change(1, "addVoter", 4);
  net.run();
  net.elapse(2 * HEARTBEAT);
  assert.equal(net.node(1).raft.transferLeadership(2, net.nowMs), undefined);
  net.run();
  assert.equal(net.node(2).raft.role, "leader");
  net.add(4, membershipOf([]));
  net.elapse(4 * T);
  assert.deepEqual([...net.node(2).membership.voters.keys()], [1, 2, 3, 4]);
});

test("a new voter that the quorum does not need votes immediately; one added as non-voting stays non-voting", () => {
  const net = new Net({ voters: [1, 2, 3] });
  net.elect(1);
  net.elapse(2 * HEARTBEAT);
  net.change(1, "addVoter", 4);
  net.run();
  assert.ok(net.node(1).membership.voters.has(4));
  net.change(1, "addNonVoting", 5);
  net.run();
  net.add(5, membershipOf([]));
  net.elapse(6 * T);
  assert.ok(net.node(1).membership.nonVotings.has(5));
});

test("a witness that the quorum would need is refused; others are added", () => {
  const net = withSilent([1, 2, 3], 3);
  const { last } = net.node(1).raft;
  net.change(1, "addWitness", 4);
  net.run();
  assert.deepEqual([refusals(net), net.node(1).raft.last], [["unsafe"], last]);
  const two = withSilent([1, 2], 0);
  two.change(1, "addWitness", 3);
  two.run();
  assert.ok(two.node(1).membership.witnesses.has(3));
});
