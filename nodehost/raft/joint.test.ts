/** Joint consensus in the core: replica 4 replaces replica 1, which shares its zone. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HEARTBEAT, membershipOf, Net, T } from "../../test/kit/raft/raft-net.js";

const ZONES = [[1, 4], [2], [3]];

/** Voters 1, 2 and 3, and the non-voting member 4, which has caught up. */
function beforeMove(leader: number): Net {
  const net = new Net({ voters: [1, 2, 3], config: { preVote: true, checkQuorum: true } });
  net.elect(leader);
  net.add(4, membershipOf([]));
  net.change(leader, "addNonVoting", 4);
  net.elapse(2 * HEARTBEAT);
  return net;
}

function duringMove(leader: number): Net {
  const net = beforeMove(leader);
  net.change(leader, "addVoter", 4, 1);
  net.elapse(2 * HEARTBEAT);
  assert.deepEqual(net.node(3).membership.joint, { outgoing: 1, incoming: 4 });
  return net;
}

/** Delivers at most `count` messages. Returns false if there were fewer. */
function deliver(net: Net, count: number): boolean {
  for (let i = 0; i <= count; i++) {
    for (const node of net.nodes.values()) while (net.step(node));
    const next = i < count ? net.messages.shift() : undefined;
    if (next !== undefined) net.deliver(next);
    else if (i < count) return false;
  }
  return true;
}

/** A removed replica keeps answering for this long, too (engine/identity/removal-grace.ts). */
function commitsWithinTenTimeouts(net: Net): boolean {
  for (let ms = 0; ms < 10 * T; ms += HEARTBEAT) {
    net.elapse(HEARTBEAT);
    const leader = net.leader();
    if (leader === undefined) continue;
    const { last } = leader.raft;
    net.propose(leader.id, "x");
    net.run();
    if (leader.raft.commit > last) return true;
  }
  return false;
}

test("the pair's vote counts only if both members have the entry", () => {
  for (const [holders, commits] of [
    [[3], true],
    [[1, 4], true],
    [[1], false],
    [[4], false],
  ] as const) {
    const net = duringMove(2);
    const { commit } = net.node(2).raft;
    net.passes = ({ to }) => [2, ...holders].includes(to);
    net.propose(2, "x");
    net.run();
    assert.equal(net.node(2).raft.commit > commit, commits, `stored by the leader and ${holders}`);
  }
});

test("a zone is lost after any message of a move, and the other two zones continue", () => {
  const steps = [
    { prepare: beforeMove, begin: (net: Net, leader: number) => net.change(leader, "addVoter", 4, 1) },
    { prepare: duringMove, begin: (net: Net, leader: number) => net.change(leader, "remove", 1) },
    { prepare: duringMove, begin: (net: Net, leader: number) => net.change(leader, "remove", 4) },
  ];
  for (const [step, { prepare, begin }] of steps.entries()) {
    for (const leader of [1, 2]) {
      for (const zone of ZONES) {
        for (let count = 0, isInFlight = true; isInFlight; count++) {
          const net = prepare(leader);
          begin(net, leader);
          isInFlight = deliver(net, count);
          for (const id of zone) net.crash(id);
          net.messages = net.messages.filter(({ from }) => !zone.includes(from));
          assert.ok(
            commitsWithinTenTimeouts(net),
            `step ${step}, leader ${leader}, ${zone} lost after ${count} messages`,
          );
        }
      }
    }
  }
});

test("a new voter with the longest log learns of its promotion from the candidates that it refuses", () => {
  const net = beforeMove(2);
  const { commit } = net.node(2).raft;
  // Replica 4 gets the promotion and one more entry, but nothing after the promotion is committed.
  net.passes = ({ from, to }) => from !== 2 || to !== 4 || net.node(2).raft.commit === commit;
  net.change(2, "addVoter", 4, 1);
  net.step(net.node(2));
  const toOthers = net.messages.filter(({ to }) => to !== 4);
  net.propose(2, "only on 4");
  net.step(net.node(2));
  for (const m of net.messages.filter(({ to }) => to === 4)) net.deliver(m);
  net.messages = toOthers;
  const passes = net.passes;
  net.passes = (m) => passes(m) && !("blocks" in m && m.blocks.length > 0);
  net.elapse(2 * HEARTBEAT);
  assert.deepEqual(
    [1, 3, 4].map((id) => net.node(id).membership.voters.has(4)),
    [true, true, false],
  );
  assert.ok(net.node(4).raft.last > Math.max(net.node(1).raft.last, net.node(3).raft.last));
  net.crash(2);
  net.passes = () => true;
  assert.ok(commitsWithinTenTimeouts(net));
});

test("an automatic promotion waits until the joint configuration has ended", () => {
  const net = duringMove(2);
  net.add(5, membershipOf([]));
  net.change(2, "addNonVoting", 5);
  net.run();
  net.node(2).raft.promote(5, { maxLagEntries: 10, rounds: 1, timeoutMs: 100 * T }, net.nowMs);
  net.elapse(2 * T);
  assert.ok(net.node(2).membership.nonVotings.has(5));
  net.change(2, "remove", 1);
  net.elapse(2 * T);
  assert.deepEqual([...net.node(2).membership.voters.keys()], [2, 3, 4, 5]);
});
