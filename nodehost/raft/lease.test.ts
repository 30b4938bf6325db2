/** Lease reads: when a leader can answer without a round, and why no other member can be elected in that time. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { type LeaseGrantMessage, type Message, MessageType, type VoteMessage } from "../../shared/raft/message.js";
import { inspect } from "../../test/kit/raft/invariants.js";
import {
  HEARTBEAT,
  membershipOf,
  Net,
  type NetOptions,
  SHARD,
  T,
  type TestNode,
} from "../../test/kit/raft/raft-net.js";

const DRIFT = 0.1;
/** T × (1 − 0.1) / (1 + 0.1), minus two milliseconds for rounding. */
const LEASE = (T * 0.9) / 1.1 - 2;
const ON = { leaseRead: { clockDriftRatio: DRIFT } };

function leased(options: Partial<NetOptions> = {}): { net: Net; leader: TestNode } {
  const net = new Net({ voters: [1, 2, 3], config: ON, ...options });
  // A starting replica assumes a promise of one election timeout. Wait until it has expired.
  net.elapse(T);
  const leader = net.leader() ?? net.elect(1);
  net.elapse(2 * HEARTBEAT);
  return { net, leader };
}

/** Reads now. Returns true if the leader answers immediately, without sending a message. */
function readsAlone(net: Net, node: TestNode): boolean {
  net.run();
  const answered = node.readStates.length;
  const sent = net.sent.length;
  net.read(node.id);
  while (net.step(node));
  return node.readStates.length === answered + 1 && net.sent.length === sent;
}

function other(leader: TestNode, step = 1): number {
  return ((leader.id - 1 + step) % 3) + 1;
}

/** A vote request for the next term, from a candidate with a complete log. */
function vote(net: Net, from: number, to: number, transfer = false): VoteMessage {
  const { term, last } = net.node(to).raft;
  const { lastTerm } = inspect(net.node(to).raft);
  const head = { shardId: SHARD, from, to, lineage: 0 };
  return { ...head, type: MessageType.Vote, term: term + 1, lastIndex: last, lastTerm, transfer };
}

/** True if `to` votes for `from`. */
function votes(net: Net, from: number, to: number, transfer = false): boolean {
  const seen = net.sent.length;
  net.deliver(vote(net, from, to, transfer));
  while (net.step(net.node(to)));
  return net.sent.slice(seen).some((m) => m.type === MessageType.VoteResp && m.from === to && m.granted);
}

test("a leader with a lease answers reads immediately; without one, it starts a round", () => {
  const { net, leader } = leased();
  assert.ok(readsAlone(net, leader));
  assert.equal(leader.readStates.at(-1)?.index, leader.raft.commit);
  const off = new Net({ voters: [1, 2, 3] });
  off.elect(1);
  off.elapse(2 * HEARTBEAT);
  assert.ok(!readsAlone(off, off.node(1)));
  assert.ok(!off.sent.some((m) => m.type === MessageType.LeaseAsk));
});

test("a follower's read takes one request and one reply", () => {
  const { net, leader } = leased();
  const follower = net.node(other(leader));
  net.run();
  const seen = net.sent.length;
  net.read(follower.id);
  net.run();
  assert.deepEqual(
    net.sent.slice(seen).map((m) => m.type),
    [MessageType.ReadIndex, MessageType.ReadIndexResp],
  );
  assert.equal(follower.readStates.length, 1);
});

test("the lease counts from the time of its request, however late the promises arrive", () => {
  const { net, leader } = leased();
  const held: Message[] = [];
  net.passes = (m) => {
    if (m.type !== MessageType.LeaseGrant) return true;
    held.push(m);
    return false;
  };
  net.elapse(2 * T);
  assert.ok(!readsAlone(net, leader), "no promise for two timeouts");
  held.length = 0;
  net.elapse(HEARTBEAT);
  const askedMs = net.nowMs;
  const grant = held.find((m): m is LeaseGrantMessage => m.type === MessageType.LeaseGrant);
  assert.ok(grant !== undefined);
  net.elapse(HEARTBEAT);
  net.deliver(grant);
  const restMs = leader.raft.leaseUntilMs - net.nowMs;
  assert.ok(restMs > 0 && restMs <= askedMs + LEASE - net.nowMs + 1, `${restMs}`);
  net.elapse(LEASE);
  net.deliver(grant);
  assert.ok(!readsAlone(net, leader), "a promise of long ago is worth nothing");
});

test("P06: a leader that stalled for two leases does not answer by its lease", () => {
  const { net, leader } = leased();
  net.propose(leader.id, "old");
  net.run();
  // The process is stalled: it neither receives nor sends, but its clock continues.
  net.isolate(leader.id);
  leader.alive = false;
  net.elapse(4 * T);
  const next = net.leader();
  assert.ok(next !== undefined && next !== leader);
  net.propose(next.id, "new");
  net.run();
  leader.alive = true;
  assert.equal(leader.raft.role, "leader", "it believes that it leads");
  assert.ok(!readsAlone(net, leader));
  const answers = leader.readStates.length;
  net.isolate();
  net.elapse(T);
  assert.equal(leader.raft.leaderId, next.id);
  assert.equal(leader.readStates.length, answers, "no round confirmed it");
  assert.equal(leader.dropped.at(-1)?.reason, "leaderChanged");
});

test("a voter that no longer knows the leader keeps its promise, for a timeout and no longer", () => {
  const { net, leader } = leased();
  const voter = net.node(other(leader));
  const candidate = other(leader, 2);
  net.isolate(leader.id);
  // A message with a higher term makes the voter forget its leader.
  const term = voter.raft.term + 3;
  net.deliver({ type: MessageType.HeartbeatResp, shardId: SHARD, from: 9, to: voter.id, term, lineage: 0, round: 0 });
  assert.equal(voter.raft.leaderId, 0);
  assert.equal(votes(net, candidate, voter.id), false);
  net.nowMs += T - HEARTBEAT;
  assert.equal(votes(net, candidate, voter.id), false);
  net.nowMs += 2 * HEARTBEAT;
  assert.equal(votes(net, candidate, voter.id), true);
});

test("a replica that promised not to vote does not campaign, even if it is asked to", () => {
  const { net, leader } = leased();
  const voter = net.node(other(leader));
  const { term } = voter.raft;
  voter.raft.campaign(net.nowMs);
  net.run();
  assert.deepEqual([voter.raft.role, voter.raft.term, leader.raft.role], ["follower", term, "leader"]);
});

test("a restarted voter gives no vote for an election timeout, not even to itself", () => {
  for (const config of [ON, {}]) {
    const { net, leader } = leased({ config });
    const voter = other(leader);
    net.isolate(leader.id);
    net.restart(voter);
    net.run();
    net.node(voter).raft.campaign(net.nowMs);
    assert.equal(net.node(voter).raft.role, config === ON ? "follower" : "preCandidate");
    net.restart(voter);
    assert.equal(votes(net, other(leader, 2), voter), config !== ON);
    net.restart(voter);
    net.nowMs += T + 1;
    assert.equal(votes(net, other(leader, 2), voter), true);
  }
});

test("P18: a transfer ends the lease for the rest of the term, even if it fails", () => {
  const { net, leader } = leased();
  const target = other(leader);
  net.passes = (m) => m.type !== MessageType.TimeoutNow;
  assert.equal(leader.raft.transferLeadership(target, net.nowMs), undefined);
  net.read(leader.id);
  net.run();
  assert.equal(leader.readStates.length, 1, "asked before the target was told");
  assert.ok(!readsAlone(net, leader));
  net.elapse(2 * T);
  assert.equal(leader.transfers.at(-1)?.outcome, "aborted");
  net.elapse(3 * HEARTBEAT);
  assert.ok(!readsAlone(net, leader), "TimeoutNow may still arrive");
  net.elapse(HEARTBEAT);
  assert.equal(leader.readStates.length, 3, "rounds answer instead");
  assert.equal(votes(net, target, other(leader, 2), true), true, "the promise does not bind in a transfer");
});

test("members that do not use leases are not counted", () => {
  const off = { leaseRead: undefined };
  const { net, leader } = leased({
    configs: [
      [2, off],
      [3, off],
    ],
  });
  assert.ok(!readsAlone(net, leader));
  const { net: most, leader: second } = leased({ configs: [[3, off]] });
  assert.equal(readsAlone(most, second), second.id !== 3, "two of three promise");
  const lax = new Net({ voters: [1, 2, 3], config: { ...ON, checkQuorum: false } });
  lax.elapse(T);
  lax.elect(1);
  lax.elapse(2 * HEARTBEAT);
  assert.ok(!readsAlone(lax, lax.node(1)), "not without check-quorum");
});

test("the lease needs promises of a quorum, including the leader", () => {
  for (const [promising, alone] of [
    [1, false],
    [2, true],
  ] as const) {
    const { net, leader } = leased({ voters: [1, 2, 3, 4, 5] });
    const others = [1, 2, 3, 4, 5].filter((id) => id !== leader.id);
    net.passes = (m) => m.type !== MessageType.LeaseGrant || others.indexOf(m.from) < promising;
    net.elapse(2 * T);
    assert.equal(readsAlone(net, leader), alone);
  }
});

test("non-voting members are not asked; a single voter always has a lease", () => {
  const { net, leader } = leased({ voters: [1] });
  assert.ok(readsAlone(net, leader));
  net.add(2, membershipOf([]));
  net.change(1, "addNonVoting", 2);
  net.elapse(3 * HEARTBEAT);
  assert.ok(!net.sent.some((m) => m.type === MessageType.LeaseAsk));
});

test("P03: a new leader has no lease before it has committed in its term", () => {
  const { net, leader } = leased();
  net.crash(leader.id);
  net.passes = (m) => m.type !== MessageType.ReplicateResp;
  net.elapse(4 * T);
  const next = net.leader();
  assert.ok(next !== undefined && next !== leader);
  assert.ok(next.raft.leaseUntilMs > net.nowMs, "its voters promise");
  assert.ok(!readsAlone(net, next));
  net.passes = () => true;
  net.elapse(2 * HEARTBEAT);
  assert.ok(readsAlone(net, next));
});
