/** Joint consensus in the core: replica 4 replaces replica 1, which shares its zone. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { buildSingleEntryBlockBody, EntryType, sealBlock } from "../../shared/raft/block.js";
import { encodeConfigChange } from "../../shared/raft/membership-codec.js";
import { MessageType } from "../../shared/raft/message.js";
import { HEARTBEAT, membershipOf, Net, SHARD, T } from "../../test/kit/raft/raft-net.js";
import type { RaftConfig } from "./types.js";

const ZONES = [[1, 4], [2], [3]];

/** Voters 1, 2 and 3, and the non-voting member 4, which has caught up. */
function beforeMove(leader: number, config: Partial<RaftConfig> = {}): Net {
  const net = new Net({ voters: [1, 2, 3], config });
  // With lease reads, a replica that has just started does not vote.
  net.nowMs += T;
  net.elect(leader);
  net.add(4, membershipOf([]));
  net.change(leader, "addNonVoting", 4);
  net.elapse(2 * HEARTBEAT);
  return net;
}

function duringMove(leader: number, config: Partial<RaftConfig> = {}): Net {
  const net = beforeMove(leader, config);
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

/** Each function returns whether leader 2 finds the quorum that it needs, in a network that has just lost members. */
const QUORUM_USES: Readonly<Record<string, (net: Net, lost: readonly number[]) => boolean>> = {
  election(net) {
    const { raft } = net.node(2);
    net.nowMs += 2 * T;
    raft.stepDown(net.nowMs);
    raft.campaign(net.nowMs);
    net.run();
    return raft.role === "leader";
  },
  read(net) {
    net.nowMs += 2 * T;
    net.read(2);
    net.run();
    return net.node(2).readStates.length > 0;
  },
  lease(net) {
    const { raft } = net.node(2);
    const before = raft.leaseUntilMs;
    net.elapse(2 * HEARTBEAT);
    return raft.leaseUntilMs > before;
  },
  "check-quorum"(net) {
    net.elapse(2 * T);
    return net.node(2).raft.role === "leader";
  },
  quiescence(net, lost) {
    const { raft } = net.node(2);
    net.elapse(T / 2);
    net.nowMs += T / 2 + HEARTBEAT;
    return raft.quiesce(net.nowMs, (id) => (lost.includes(id) ? "silent" : "watching"));
  },
};

for (const [use, findsQuorum] of Object.entries(QUORUM_USES)) {
  test(`${use}: the pair has one vote, which needs both members`, () => {
    for (const [lost, isQuorum] of [
      [[1, 4], true],
      [[3], true],
      [[3, 4], false],
      [[3, 1], false],
    ] as const) {
      const net = duringMove(2, { leaseRead: { clockDriftRatio: 0 }, quiesceAfterMs: T });
      for (const id of lost) net.crash(id);
      assert.equal(findsQuorum(net, lost), isQuorum, `without ${lost}`);
    }
  });
}

test("a leader pairs a witness with a new one only if it hears a quorum without the pair", () => {
  for (const isVoterLost of [false, true]) {
    const net = new Net({ voters: [1, 2] });
    net.elect(1);
    net.addWitness(1, 3);
    if (isVoterLost) net.crash(2);
    net.elapse(2 * T);
    net.change(1, "addWitness", 4, 3);
    net.run();
    assert.deepEqual(
      net.node(1).dropped.map(({ reason }) => reason),
      isVoterLost ? ["unsafe"] : [],
    );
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

test("a member of the pair stays if only the leader knows of its removal, because the others still need its vote", () => {
  const net = duringMove(2);
  const { commit } = net.node(2).raft;
  // Once the removal is committed, only the notice that answers the late acknowledgement of replica 1 arrives.
  net.passes = (m) => m.from !== 2 || net.node(2).raft.commit === commit || m.type === MessageType.RemovedNotice;
  net.node(1).slowDisk = true;
  net.change(2, "remove", 1);
  net.run();
  net.node(1).slowDisk = false;
  net.flush(1);
  net.run();
  assert.ok(net.sent.some(({ type, to }) => type === MessageType.RemovedNotice && to === 1));
  // The engine stops a replica on a notice immediately, without the grace period.
  if (net.node(1).removed !== undefined) net.crash(1);
  net.crash(2);
  assert.ok(commitsWithinTenTimeouts(net));
});

test("a member of the pair that has missed its removal is told again when it campaigns", () => {
  const net = duringMove(2);
  net.isolate(1);
  net.change(2, "remove", 1);
  net.run();
  net.isolate();
  net.elapse(3 * T);
  assert.equal(net.node(1).removed, "removed");
});

test("a shrink ends the joint configuration: any one survivor leads alone", () => {
  for (const survivor of [1, 2, 4]) {
    const net = duringMove(2);
    // Like the offline tool, appends the shrink to the log of the stopped survivor as a committed entry.
    const { disk } = net.crash(survivor);
    const { term } = disk.hardState;
    const change = { replicaId: survivor, target: "", expectedConfigChangeIndex: 0, bootstrap: false };
    const key = { replicaId: 0, incarnation: 0, sequence: 0 };
    const body = buildSingleEntryBlockBody(
      EntryType.ConfigChange,
      key,
      encodeConfigChange({ ...change, kind: "shrink" }),
    );
    disk.blocks.push(sealBlock(body, { shardId: SHARD, firstIndex: disk.last + 1, term }));
    disk.hardState = { term, vote: 0, commit: disk.last };
    for (const id of [1, 2, 3, 4]) if (id !== survivor && id !== 3) net.crash(id);
    net.restart(survivor);
    assert.ok(commitsWithinTenTimeouts(net));
    assert.deepEqual([net.leader()?.id, net.node(survivor).raft.membership.joint], [survivor, undefined]);
  }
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
