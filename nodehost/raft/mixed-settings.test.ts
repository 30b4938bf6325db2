/**
 * Members with different settings of pre-vote and check-quorum, as during a rolling change of the configuration. The
 * shard must not deadlock, nor suffer worse disturbances than without these settings (P17).
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../../shared/raft/message.js";
import {
  HEARTBEAT,
  membershipOf,
  Net,
  type NetOptions,
  SHARD,
  T,
  type TestNode,
} from "../../test/kit/raft/raft-net.js";
import type { RaftConfig } from "./types.js";

const OLD = { preVote: false, checkQuorum: true };
const NEW = { preVote: true, checkQuorum: false };
const LAX = { preVote: true, checkQuorum: false };
const STRICT = { preVote: true, checkQuorum: true };
const PLAIN = { preVote: false, checkQuorum: false };
const ALL = [OLD, NEW, STRICT, PLAIN];

type Configs = NonNullable<NetOptions["configs"]>;

function mixed(voters: readonly number[], configs: Configs, seed = 1): Net {
  return new Net({ voters, configs, seed });
}

/** Requires that a leader is elected within `timeouts` election timeouts and can commit. */
function recovers(net: Net, timeouts: number, what: string): TestNode {
  net.elapse(timeouts * T);
  const leader = net.leader();
  assert.ok(leader !== undefined, `${what}: no leader after ${timeouts} timeouts`);
  const { commit } = leader.raft;
  net.propose(leader.id, "fresh");
  net.run();
  assert.ok(leader.raft.commit > commit, `${what}: ${leader.id} commits nothing`);
  return leader;
}

/** Raises the term of replica `to`, as a message from another replica would. */
function raiseTerm(net: Net, to: number, term: number): void {
  net.deliver({ type: MessageType.HeartbeatResp, shardId: SHARD, from: 9, to, term, lineage: 0, round: 0 });
  net.step(net.node(to));
}

test("P17: higher term and shorter log against lower term and longer log, while pre-vote is rolled out", () => {
  for (let seed = 1; seed <= 12; seed++) {
    for (const late of [OLD, NEW]) {
      // Three members with the old settings. Replica 3 campaigns in a partition and raises its term, while 1 and 2 go
      // on writing.
      const net = mixed(
        [1, 2, 3],
        [1, 2, 3].map((id) => [id, OLD] as const),
        seed,
      );
      net.elect(1);
      net.isolate(3);
      net.propose(1, "a", "b");
      net.run();
      net.elapse(6 * T);
      assert.ok(net.node(3).raft.term > net.node(1).raft.term + 1);
      // Replica 2 restarts with the new settings, 1 fails, and 3 returns, with or without a restart.
      net.configs.set(2, NEW).set(3, late);
      net.restart(2);
      if (late === NEW) net.restart(3);
      net.crash(1);
      net.isolate();
      assert.equal(recovers(net, 5, `seed ${seed}`).id, 2, "only 2 has the whole log");
    }
  }
});

test("P17: groups of an uncommitted membership change, one with the log, one with the higher term", () => {
  for (let seed = 1; seed <= 6; seed++) {
    for (const [i, a] of ALL.entries()) {
      for (const [j, b] of ALL.entries()) {
        const configs = [1, 2, 3, 4, 5, 6].map((id) => [id, id % 2 === 0 ? a : b] as const);
        const net = mixed([1, 2, 3, 4, 5, 6], configs, seed);
        net.elect(6);
        // The removal of leader 6 reaches 1, 2 and 3 and is not committed. Then 6 fails, and 4 and 5 have a much higher
        // term.
        net.passes = (m) => m.from === 6 && m.to <= 3;
        net.change(6, "remove", 6);
        net.run();
        net.crash(6);
        for (const id of [4, 5]) raiseTerm(net, id, 9);
        net.passes = () => true;
        recovers(net, 6, `seed ${seed}, ${i} and ${j}`);
      }
    }
  }
});

test("P17: any mixture recovers from the loss of its leader, and from a member that returns with a higher term", () => {
  for (let mixture = 0; mixture < 4 ** 3; mixture++) {
    const configs = [1, 2, 3].map((id) => [id, ALL[Math.floor(mixture / 4 ** (id - 1)) % 4] ?? STRICT] as const);
    const net = mixed([1, 2, 3], configs, mixture);
    net.elect(1);
    net.isolate(3);
    net.elapse(4 * T);
    net.isolate();
    const leader = recovers(net, 5, `mixture ${mixture}, returned`);
    net.elapse(3 * T);
    assert.equal(net.leader(), leader, `mixture ${mixture}: one election, then it is quiet`);
    net.crash(leader.id);
    recovers(net, 5, `mixture ${mixture}, leader lost`);
  }
});

test("P15: members without pre-vote do not disturb a leader whose followers still hear it", () => {
  const net = mixed([1, 2, 3], [[3, OLD]]);
  net.elect(1);
  const { term } = net.node(1).raft;
  // Replica 3 receives nothing, but its messages arrive: it campaigns with ever higher terms, and no member adopts
  // them.
  net.passes = (m) => m.to !== 3;
  net.elapse(10 * T);
  assert.ok(net.node(3).raft.term > term);
  assert.deepEqual([net.node(1).raft.role, net.node(1).raft.term, net.node(2).raft.term], ["leader", term, term]);
});

test("a leader that lost its quorum without noticing does not block members that still hear it", () => {
  for (const preVote of [true, false]) {
    for (const checkQuorum of [true, false]) {
      // Replica 5 is isolated. Leader 4 reaches only 3, which also reaches 1 and 2.
      const others = [1, 2, 3, 5].map((id) => [id, { preVote, checkQuorum }] as const);
      const net = mixed([1, 2, 3, 4, 5], [...others, [4, LAX]]);
      net.elect(4);
      net.passes = (m) => m.to !== 5 && m.from !== 5 && (m.from !== 4 || m.to === 3) && (m.to !== 4 || m.from === 3);
      // One timeout until 4 notices the loss of its quorum, two until 3 campaigns, and some for split votes.
      for (let i = 0; i < 80 && (net.leader()?.id ?? 4) === 4; i++) {
        net.propose(4, `lost ${i}`);
        net.elapse(HEARTBEAT);
      }
      const leader = net.leader();
      assert.ok(leader !== undefined && leader.id !== 4, `preVote ${preVote}, checkQuorum ${checkQuorum}`);
      recovers(net, 1, "the quorum");
    }
  }
});

test("a leader without its quorum answers no reads, and continues normally when the quorum returns", () => {
  const net = mixed(
    [1, 2, 3],
    [1, 2, 3].map((id) => [id, LAX] as const),
  );
  const leader = net.elect(1);
  const { term } = leader.raft;
  for (const id of [2, 3]) net.crash(id);
  net.elapse(3.5 * T);
  const sent = net.sent.length;
  net.read(1);
  net.propose(1, "x");
  net.run();
  assert.equal(leader.raft.role, "leader");
  assert.deepEqual(net.sent.slice(sent), [], "silent");
  for (const id of [2, 3]) net.restart(id);
  net.elapse(0.9 * T);
  assert.deepEqual([leader.raft.role, leader.raft.term], ["leader", term], "its heartbeat came before an election");
  assert.equal(leader.readStates.length, 1);
  assert.equal(leader.raft.commit, leader.raft.last);
});

test("followers of a leader with check-quorum ignore other candidates, whatever their own settings", () => {
  const net = mixed(
    [1, 2, 3],
    [
      [2, PLAIN],
      [3, PLAIN],
    ],
  );
  net.elect(1);
  const { term } = net.node(1).raft;
  net.node(2).raft.campaign(net.nowMs);
  net.run();
  assert.equal(net.node(1).raft.term, term);
  assert.equal(net.node(3).raft.term, term);
});

/**
 * Replica 1 lacks entries, does not know voter 4, and campaigns without pre-vote at every timeout. Only 4 has the whole
 * log. It needs the votes of 1 and 2, but its timeouts are twice as long, and its pre-vote is rejected with the newer
 * term that 1 has raised.
 */
function outrun(config: Partial<RaftConfig>): Net {
  const net = new Net({
    voters: [1, 2, 3],
    config,
    configs: [[1, OLD]],
    randomOf: (id) => () => (id === 4 ? 0.99 : id === 1 ? 0 : 0.4),
  });
  net.elect(3);
  net.isolate(1);
  net.add(4, membershipOf([]));
  net.change(3, "addVoter", 4);
  net.run();
  net.elapse(3 * HEARTBEAT);
  net.passes = (m) => m.from !== 1 && m.to !== 1 && m.to !== 2;
  net.propose(3, "only 4 has this");
  net.run();
  net.crash(3);
  net.isolate();
  return net;
}

test("P17: a member that uses pre-vote is not blocked forever by one without it that lacks entries", () => {
  const net = outrun({});
  assert.equal(recovers(net, 8, "whoever can win, wins").id, 4);
});

test("P17: a candidate that was late retries once within two heartbeats, and leaves time to a winner", () => {
  const net = new Net({ voters: [1, 2, 3] });
  net.elect(1);
  const [member, peer] = [net.node(2), net.node(3)];
  for (const late of [MessageType.PreVoteResp, MessageType.VoteResp]) {
    net.isolate(2);
    net.elapse(3 * T);
    const asks = late === MessageType.PreVoteResp;
    assert.equal(member.raft.role, "preCandidate");
    const term = member.raft.term + 5;
    if (!asks) {
      // The pre-vote is granted; the vote request then arrives in a term that is already over.
      net.deliver({
        type: MessageType.PreVoteResp,
        shardId: SHARD,
        from: 3,
        to: 2,
        term: member.raft.term + 1,
        lineage: 0,
        granted: true,
      });
      assert.equal(member.raft.role, "candidate");
      net.run();
    }
    net.deliver({ type: late, shardId: SHARD, from: 3, to: 2, term, lineage: 0, granted: false });
    assert.deepEqual([member.raft.role, member.raft.term], ["follower", term]);
    const waitMs = member.raft.deadlineMs - net.nowMs;
    assert.ok(waitMs >= HEARTBEAT && waitMs <= 2 * HEARTBEAT, `asks again after ${waitMs} ms`);
    assert.ok(peer.raft.term < term, "nothing has raised the term of others");
    // The retry gets no response, so the replica waits a whole election timeout.
    net.elapse(2 * HEARTBEAT);
    assert.equal(member.raft.role, "preCandidate");
    assert.ok(member.raft.deadlineMs - net.nowMs > T / 2);
  }
});

test("a member without pre-vote waits a whole timeout after a late campaign", () => {
  const net = mixed([1, 2, 3], [[2, OLD]]);
  net.elect(1);
  net.isolate(2);
  net.elapse(3 * T);
  const { raft } = net.node(2);
  assert.equal(raft.role, "candidate");
  net.deliver({
    type: MessageType.VoteResp,
    shardId: SHARD,
    from: 3,
    to: 2,
    term: raft.term + 5,
    lineage: 0,
    granted: false,
  });
  assert.ok(raft.deadlineMs - net.nowMs >= T);
});
