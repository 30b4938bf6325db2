/** A removed replica does not raise the term of others, learns of its removal, and remembers it after a restart. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Message, MessageType } from "../../shared/raft/message.js";
import { HEARTBEAT, membershipOf, Net, type NetOptions, T } from "../../test/kit/raft/raft-net.js";

const PLAIN = { preVote: false, checkQuorum: false };

/** Three replicas with leader 1. Replica 3 is removed while it is isolated. */
function withRemoved(config: NetOptions["config"] = {}): Net {
  const net = new Net({ voters: [1, 2, 3], config });
  net.elect(1);
  net.isolate(3);
  net.change(1, "remove", 3);
  net.run();
  net.elapse(3 * HEARTBEAT);
  for (const id of [1, 2]) assert.ok(net.node(id).membership.removed.has(3));
  return net;
}

test("a removed replica never raises the term of a replica that has applied its removal", () => {
  for (const config of [{}, PLAIN]) {
    const net = withRemoved(config);
    const { term } = net.node(1).raft;
    // Replica 3 campaigns for a hundred timeouts with ever higher terms, and all of its messages arrive.
    net.passes = (m) => m.to !== 3;
    for (let i = 0; i < 50; i++) {
      net.node(3).raft.campaign(net.nowMs);
      net.elapse(2 * T);
      for (const id of [1, 2]) assert.equal(net.node(id).raft.term, term);
    }
    assert.equal(net.node(1).raft.role, "leader");
    assert.ok(config !== PLAIN || net.node(3).raft.term > term + 40, "it tried");
    // No other message from it raises the term either.
    const head = { shardId: 7, from: 3, lineage: 0, term: term + 1_000 };
    for (const to of [1, 2]) {
      net.deliver({ ...head, to, type: MessageType.HeartbeatResp, round: 0 });
      net.deliver({ ...head, to, type: MessageType.Heartbeat, commit: 0, round: 0 });
      net.deliver({ ...head, to, type: MessageType.VoteResp, granted: true });
      net.deliver({ ...head, to, type: MessageType.TimeoutNow });
      net.deliver({ ...head, to, type: MessageType.Vote, lastIndex: 99, lastTerm: term + 999, transfer: true });
      assert.equal(net.node(to).raft.term, term);
    }
  }
});

test("a removed replica is notified at its first message, stops, and sends nothing more", () => {
  const net = withRemoved(PLAIN);
  net.isolate();
  net.node(3).raft.campaign(net.nowMs);
  net.run();
  assert.equal(net.node(3).removed, "removed");
  const sent = net.sent.length;
  net.elapse(5 * T);
  net.node(3).raft.campaign(net.nowMs);
  net.run();
  assert.deepEqual(
    net.sent.slice(sent).filter((m) => m.from === 3),
    [],
  );
});

test("a replica that applied its own removal knows it after a restart, and does not campaign with its old data", () => {
  for (const config of [{}, PLAIN]) {
    const net = new Net({ voters: [1, 2, 3], config });
    net.elect(1);
    net.change(1, "remove", 3);
    net.run();
    net.elapse(3 * HEARTBEAT);
    const node = net.node(3);
    assert.equal(node.removed, "removed");
    assert.equal(node.disk.hardState.commit, node.raft.commit, "saved, though no entry came after it");
    net.isolate(3);
    net.restart(3);
    node.removed = undefined;
    const sent = net.sent.length;
    net.elapse(5 * T);
    node.raft.campaign(net.nowMs);
    net.run();
    assert.equal(node.removed, "removed");
    assert.deepEqual([node.raft.role, net.sent.slice(sent).some((m) => m.from === 3)], ["follower", false]);
  }
});

test("changed members are known after a restart, when the leader and the removed member are gone", () => {
  const net = new Net({ voters: [1, 2, 3, 4] });
  net.elect(1);
  net.isolate(4);
  net.change(1, "remove", 4);
  net.run();
  net.elapse(3 * HEARTBEAT);
  net.passes = (m) => [2, 3].includes(m.from) && [2, 3].includes(m.to);
  for (const id of [2, 3]) {
    assert.ok(net.node(id).membership.removed.has(4));
    net.restart(id);
  }
  net.elapse(6 * T);
  assert.ok(
    [2, 3].some((id) => net.node(id).raft.role === "leader"),
    "two of three voters elect",
  );
});

/** Replica 4 is removed. Only the leader and the non-voting member 5 know that the removal is committed. */
function withUnknownRemoval(): Net {
  const net = new Net({ voters: [1, 2, 3, 4] });
  net.elect(1);
  net.change(1, "addNonVoting", 5);
  net.add(5, membershipOf([]));
  net.elapse(3 * HEARTBEAT);
  const { commit } = net.node(1).raft;
  const tellsOfMore = (m: Message): boolean => "commit" in m && m.commit > commit;
  net.passes = (m) => m.from !== 4 && m.to !== 4 && (m.to === 5 || !tellsOfMore(m));
  net.change(1, "remove", 4);
  net.run();
  net.elapse(HEARTBEAT);
  return net;
}

test("a member that does not know that a removal is committed learns it from any other, and can elect", () => {
  const net = withUnknownRemoval();
  const known = [2, 3].filter((id) => net.node(id).membership.removed.has(4));
  assert.deepEqual([known, net.node(5).membership.removed.has(4)], [[], true]);
  net.passes = (m) => [2, 3, 5].includes(m.from) && [2, 3, 5].includes(m.to);
  net.elapse(6 * T);
  assert.ok(
    [2, 3].some((id) => net.node(id).raft.role === "leader"),
    "two of three voters elect",
  );
});

test("a reported commit index counts only for the entry that it names", () => {
  const net = withUnknownRemoval();
  const { raft } = net.node(2);
  const { commit, last, term } = raft;
  assert.ok(last > commit);
  const news = { type: MessageType.CommitNews, shardId: 7, from: 3, to: 2, lineage: 0, term: 0 } as const;
  for (const [index, entryTerm] of [
    [last, term + 1],
    [last, term - 1],
    [last + 1, term],
    [commit - 1, term],
  ] as const) {
    net.deliver({ ...news, index, entryTerm });
    assert.equal(raft.commit, commit);
  }
  net.deliver({ ...news, lineage: 1, index: last, entryTerm: term });
  assert.equal(raft.commit, commit);
  net.deliver({ ...news, index: last, entryTerm: term });
  assert.deepEqual([raft.commit, raft.term], [last, term]);
});
