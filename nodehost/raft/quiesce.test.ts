/** Quiescence of idle shards: when a leader may start it, which members join, and what ends it. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Message, MessageType, type QuiesceMessage } from "../../shared/raft/message.js";
import { inspect } from "../../test/kit/raft/invariants.js";
import { HEARTBEAT, membershipOf, Net, SHARD, T, type TestNode } from "../../test/kit/raft/raft-net.js";
import type { MemberHostLiveness, RaftConfig } from "./types.js";

const AFTER = 3 * T;
const all = (): MemberHostLiveness => "watching";

function idleNet(voters: readonly number[] = [1, 2, 3], extra: Partial<RaftConfig> = {}): Net {
  const net = new Net({ voters, config: { quiesceAfterMs: AFTER, ...extra } });
  net.elect(1);
  net.propose(1, "a");
  net.run();
  return net;
}

/** A network in which every replica is quiesced. */
function quiescedNet(voters: readonly number[] = [1, 2, 3], extra: Partial<RaftConfig> = {}): Net {
  const net = idleNet(voters, extra);
  net.elapse(AFTER + HEARTBEAT);
  assert.equal(net.node(1).raft.quiesce(net.nowMs, all), true);
  net.run();
  assert.deepEqual(quiescedIds(net), voters);
  return net;
}

function quiescedIds(net: Net): number[] {
  return [...net.nodes.values()].filter((node) => node.raft.quiesced).map((node) => node.id);
}

function quiesceOf(net: Net, over: Partial<QuiesceMessage> = {}): QuiesceMessage {
  const { term, last: index } = net.node(1).raft;
  return { type: MessageType.Quiesce, shardId: SHARD, from: 1, to: 2, term, lineage: 0, index, ...over };
}

test("an idle shard becomes quiescent: no message, no timer, and no state lost", () => {
  const net = idleNet();
  const leader = net.node(1);
  net.elapse(AFTER - HEARTBEAT);
  assert.equal(inspect(leader.raft).quiesceDue, false, "not idle for long enough");
  assert.equal(leader.raft.quiesce(net.nowMs, all), false);
  net.elapse(2 * HEARTBEAT);
  assert.equal(inspect(leader.raft).quiesceDue, true);
  assert.equal(leader.raft.quiesce(net.nowMs, all), true);
  net.run();
  const sent = net.sent.length;
  const { term, commit } = leader.raft;
  for (const node of net.nodes.values()) assert.equal(node.raft.deadlineMs, Number.POSITIVE_INFINITY);
  net.elapse(100 * T, T);
  assert.equal(net.sent.length, sent);
  for (const { raft } of net.nodes.values()) {
    assert.deepEqual([raft.term, raft.leaderId, raft.commit, raft.applied], [term, 1, commit, commit]);
    assert.equal(raft.status().quiesced, true);
  }
  assert.ok(leader.raft.status().peers.every((peer) => peer.active));
});

test("without the setting no shard becomes quiescent", () => {
  const net = new Net({ voters: [1, 2, 3] });
  net.elect(1);
  net.elapse(100 * T, HEARTBEAT);
  assert.equal(inspect(net.node(1).raft).quiesceDue, false);
  assert.equal(net.node(1).raft.quiesce(net.nowMs, all), false);
});

test("a leader does not become quiescent while a member lags, is silent, or cannot be monitored", () => {
  const cases: [string, (net: Net) => void, (member: number) => MemberHostLiveness][] = [
    ["a watched member lacks entries", lagging, all],
    ["a watched member is silent", dies, all],
    ["the host of a member that talks does not watch", () => {}, (member) => (member === 3 ? "heard" : "watching")],
    [
      "a member that talks is on a host that is not known",
      () => {},
      (member) => (member === 3 ? "silent" : "watching"),
    ],
    ["a silent member may be started on a host that lives", dies, (member) => (member === 3 ? "heard" : "watching")],
    ["no quorum is watched", twoDie, () => "silent"],
  ];
  for (const [what, prepare, watched] of cases) {
    const net = idleNet([1, 2, 3], { checkQuorum: false });
    net.elapse(AFTER);
    prepare(net);
    net.elapse(2 * T);
    const { raft } = net.node(1);
    assert.equal(inspect(raft).quiesceDue, true, what);
    assert.equal(raft.quiesce(net.nowMs, watched), false, what);
    assert.deepEqual(quiescedIds(net), [], what);
  }
});

function dies(net: Net): void {
  net.crash(3);
}

function twoDie(net: Net): void {
  net.crash(2);
  net.crash(3);
}

/** Replica 3 answers heartbeats but gets no entries. */
function lagging(net: Net): void {
  net.passes = (m) => m.type !== MessageType.Replicate || m.to !== 3;
  net.propose(1, "b");
  net.elapse(AFTER);
}

test("a leader does not become quiescent during appends, changes, reads or a transfer", () => {
  const lose = (net: Net, type: MessageType): void => {
    net.passes = (m) => m.type !== type;
  };
  const cases: Record<string, (net: Net, leader: TestNode) => void> = {
    "an entry not durable here": (net, leader) => {
      leader.slowDisk = true;
      net.propose(1, "b");
    },
    "an entry not committed": (net) => {
      lose(net, MessageType.ReplicateResp);
      net.propose(1, "b");
    },
    "a membership change not applied": (net, leader) => {
      leader.slowApply = true;
      net.change(1, "remove", 3);
    },
    "a read not confirmed": (net) => {
      lose(net, MessageType.HeartbeatResp);
      net.read(1);
    },
    "a transfer": (net, leader) => {
      lose(net, MessageType.TimeoutNow);
      assert.equal(leader.raft.transferLeadership(2, net.nowMs), undefined);
    },
  };
  for (const [what, prepare] of Object.entries(cases)) {
    const net = idleNet();
    net.elapse(AFTER);
    const leader = net.node(1);
    prepare(net, leader);
    net.run();
    // Only the operation in progress may prevent quiescence, not a lack of idle time.
    leader.raft.quiesce(net.nowMs + AFTER, all);
    assert.equal(inspect(leader.raft).quiesceDue, false, what);
    assert.deepEqual(quiescedIds(net), [], what);
  }
});

test("a shard becomes quiescent without its dead member, whose return wakes it", () => {
  const net = idleNet();
  net.crash(3);
  net.elapse(AFTER + 2 * T);
  assert.equal(
    net.node(1).raft.quiesce(net.nowMs, (member) => (member === 3 ? "silent" : "watching")),
    true,
  );
  net.run();
  assert.deepEqual(quiescedIds(net), [1, 2]);
  assert.ok(!net.sent.some((m) => m.type === MessageType.Quiesce && m.to === 3));
  const { term } = net.node(1).raft;
  net.restart(3);
  net.elapse(3 * T);
  assert.deepEqual(quiescedIds(net), []);
  assert.equal(net.node(3).raft.commit, net.node(1).raft.commit);
  assert.ok(net.node(1).raft.role === "leader" || net.node(1).raft.term > term);
});

test("every request wakes the shard, and is served normally", () => {
  const requests: [string, (net: Net) => void][] = [
    ["proposal at the leader", (net) => net.propose(1, "b")],
    ["proposal at a member", (net) => net.propose(2, "b")],
    ["read at the leader", (net) => net.read(1)],
    ["read at a member", (net) => net.read(2)],
    ["membership change", (net) => net.change(2, "addNonVoting", 9)],
    ["transfer", (net) => assert.equal(net.node(1).raft.transferLeadership(2, net.nowMs), undefined)],
    ["owner of the leader", (net) => net.node(1).raft.wake(net.nowMs)],
  ];
  for (const [what, request] of requests) {
    const net = quiescedNet();
    net.elapse(20 * T, T);
    const { term, commit } = net.node(1).raft;
    request(net);
    net.run();
    assert.deepEqual(quiescedIds(net), [], what);
    net.elapse(10 * T, HEARTBEAT);
    assert.equal(net.leader()?.raft.term, what === "transfer" ? term + 1 : term, `${what}: no election`);
    if (what.startsWith("read"))
      assert.ok(
        [1, 2].some((id) => net.node(id).readStates[0]?.index === commit),
        what,
      );
    if (what.startsWith("proposal"))
      for (const node of net.nodes.values()) assert.ok(node.state.at(-1)?.endsWith(":b"));
  }
});

test("a quiescent leader answers no read before a quorum has confirmed it", () => {
  const net = quiescedNet();
  net.elapse(10 * T, T);
  net.passes = () => false;
  net.read(1);
  net.run();
  assert.deepEqual(net.node(1).readStates, []);
  net.passes = () => true;
  net.elapse(HEARTBEAT);
  assert.equal(net.node(1).readStates.length, 1);
});

test("on waking, a leader sends heartbeats immediately and waits for replies; a member waits a whole timeout", () => {
  const net = quiescedNet();
  net.elapse(50 * T, T);
  net.passes = () => false;
  const sent = net.sent.length;
  net.node(1).raft.wake(net.nowMs);
  net.node(2).raft.wake(net.nowMs);
  net.run();
  assert.deepEqual(
    net.sent.slice(sent).map((m) => [m.type, m.to]),
    [
      [MessageType.Heartbeat, 2],
      [MessageType.Heartbeat, 3],
    ],
  );
  assert.ok(net.node(2).raft.deadlineMs >= net.nowMs + T);
  net.elapse(T);
  assert.equal(net.node(1).raft.role, "leader", "nobody had the time to answer");
  net.elapse(2 * HEARTBEAT);
  assert.equal(net.node(1).raft.role, "follower", "nobody answers");
});

test("late replies without changes keep a leader quiescent; changes wake it", () => {
  const net = quiescedNet();
  const { raft } = net.node(1);
  const head = { shardId: SHARD, from: 2, to: 1, term: raft.term, lineage: 0 };
  const ack = { ...head, type: MessageType.ReplicateResp, rejected: false, hintIndex: 0, hintTerm: 0 } as const;
  net.deliver({ ...head, type: MessageType.HeartbeatResp, round: 0 });
  net.deliver({ ...ack, index: raft.last });
  assert.equal(raft.quiesced, true);
  net.deliver({ ...ack, index: raft.last - 1 });
  assert.equal(raft.quiesced, false, "it was started again and must verify its log");
});

test("a member that missed the quiesce message wakes the leader by its campaign, without deposing it", () => {
  const net = idleNet();
  net.elapse(AFTER + HEARTBEAT);
  const { term } = net.node(1).raft;
  net.passes = (m) => m.type !== MessageType.Quiesce || m.to !== 3;
  assert.equal(net.node(1).raft.quiesce(net.nowMs, all), true);
  net.run();
  assert.deepEqual(quiescedIds(net), [1, 2]);
  // The engine reports contact with the leader's host.
  net.node(2).raft.heardAtRest(1, net.nowMs + 2 * T);
  net.elapse(2 * T + HEARTBEAT);
  assert.deepEqual(quiescedIds(net), []);
  assert.equal(net.node(1).raft.role, "leader");
  assert.equal(net.node(1).raft.term, term);
});

test("a quiesce message with another term, sender or index is ignored", () => {
  const cases: [string, Partial<QuiesceMessage>][] = [
    ["an older term", { term: 1 }],
    ["an entry more", { index: 6 }],
    ["an entry less", { index: 4 }],
    ["not the leader", { from: 3 }],
  ];
  for (const [what, over] of cases) {
    const net = idleNet();
    net.elapse(HEARTBEAT);
    assert.equal(net.node(2).raft.last, 5, "three bootstrap entries, the leader's first, one more");
    net.deliver(quiesceOf(net, over));
    assert.equal(net.node(2).raft.quiesced, false, what);
    assert.ok(Number.isFinite(net.node(2).raft.deadlineMs), what);
  }
  const behind = idleNet();
  behind.passes = (m) => m.to !== 2;
  behind.propose(1, "b");
  behind.run();
  behind.deliver(quiesceOf(behind));
  assert.equal(behind.node(2).raft.quiesced, false, "it lacks an entry");
  const written = idleNet();
  written.node(2).slowDisk = true;
  written.propose(1, "b");
  written.run();
  written.deliver(quiesceOf(written));
  assert.equal(written.node(2).raft.quiesced, false, "an entry is not durable");
  written.node(2).slowDisk = false;
  written.flush(2);
  written.deliver(quiesceOf(written));
  assert.equal(written.node(2).raft.quiesced, true, "now it is, and the word tells of its commit");
});

test("a repeated quiesce message changes nothing, a newer one wakes a member that cannot follow it", () => {
  const net = quiescedNet();
  net.deliver(quiesceOf(net));
  assert.equal(net.node(2).raft.quiesced, true);
  net.deliver(quiesceOf(net, { index: 6 }));
  assert.equal(net.node(2).raft.quiesced, false);
});

test("after the leader's host is lost the first successor campaigns immediately, and the others later", () => {
  for (const preVote of [true, false]) {
    const net = quiescedNet([1, 2, 3], { preVote });
    net.elapse(10 * T, T);
    const { term } = net.node(1).raft;
    net.crash(1);
    for (const id of [2, 3]) net.node(id).raft.leaderGone(net.nowMs);
    const [chosen] = [2, 3].filter((id) => net.node(id).raft.role !== "follower");
    assert.ok(chosen !== undefined, "one of them campaigns");
    net.run();
    assert.equal(net.node(chosen).raft.role, "leader");
    assert.equal(net.node(chosen).raft.term, term + 1);
    assert.deepEqual(
      quiescedIds(net).filter((id) => id !== 1),
      [],
    );
  }
  const net = quiescedNet([1, 2, 3, 4, 5]);
  net.elapse(10 * T, T);
  net.crash(1);
  for (const id of [2, 3, 4, 5]) net.node(id).raft.leaderGone(net.nowMs);
  const campaigning = [2, 3, 4, 5].filter((id) => net.node(id).raft.role !== "follower");
  assert.equal(campaigning.length, 1);
  net.crash(campaigning[0] ?? 0);
  net.messages = [];
  for (const { alive, raft } of net.nodes.values()) if (alive) assert.ok(raft.deadlineMs >= net.nowMs + 2 * HEARTBEAT);
  net.elapse(T);
  assert.notEqual(net.leader()?.id, undefined, "the first successor died too");
});

test("a leader does not treat its own host as lost", () => {
  const net = quiescedNet();
  net.node(1).raft.leaderGone(net.nowMs);
  assert.deepEqual(quiescedIds(net), [1, 2, 3]);
});

test("stickiness of a quiescent member ends a timeout after the last contact with its leader's host", () => {
  const ask = (net: Net): Message[] => {
    const { last: lastIndex, term } = net.node(3).raft;
    const before = net.sent.length;
    const head = { type: MessageType.PreVote, shardId: SHARD, from: 3, to: 2, lineage: 0 } as const;
    net.deliver({ ...head, term: term + 1, lastIndex, lastTerm: term });
    net.step(net.node(2));
    return net.sent.slice(before).filter((m) => m.type === MessageType.PreVoteResp);
  };
  const sticky = quiescedNet();
  sticky.elapse(10 * T, T);
  sticky.node(2).raft.heardAtRest(1, sticky.nowMs - T + 1);
  sticky.node(1).raft.heardAtRest(1, sticky.nowMs);
  assert.deepEqual(ask(sticky), [], "the leader lives");
  const free = quiescedNet();
  free.elapse(10 * T, T);
  free.node(2).raft.heardAtRest(1, free.nowMs - T);
  assert.deepEqual(
    ask(free).map((m) => m.type === MessageType.PreVoteResp && m.granted),
    [true],
  );
});

test("non-voting members become quiescent too, and a joining one does not wake the shard", () => {
  const net = idleNet();
  net.add(4, membershipOf([]));
  net.change(1, "addNonVoting", 4);
  net.run();
  net.elapse(AFTER + HEARTBEAT);
  assert.equal(net.node(1).raft.quiesce(net.nowMs, all), true);
  net.run();
  assert.deepEqual(quiescedIds(net), [1, 2, 3, 4]);
  net.node(4).raft.leaderGone(net.nowMs);
  assert.equal(net.node(4).raft.deadlineMs, Number.POSITIVE_INFINITY, "it waits for the next leader");
});

test("a member that gets no message for the request that woke its leader wakes with the next heartbeat", () => {
  const net = new Net({ voters: [1, 2, 3], config: { quiesceAfterMs: 1, leaseRead: { clockDriftRatio: 0 } } });
  net.nowMs += T;
  net.elect(1);
  const { raft } = net.node(1);
  net.elapse(HEARTBEAT);
  assert.equal(raft.quiesce(net.nowMs, all), true);
  net.run();
  // The leader answers the read from its lease, so no message wakes the followers.
  raft.readIndex({ replicaId: 1, incarnation: 1, sequence: 1 }, net.nowMs);
  net.run();
  assert.deepEqual(quiescedIds(net), [2, 3]);
  const before = net.sent.length;
  net.elapse(HEARTBEAT);
  const beats = net.sent.slice(before).filter((m) => m.type === MessageType.Heartbeat);
  assert.deepEqual([beats.map((m) => m.to), quiescedIds(net)], [[2, 3], []]);
});
