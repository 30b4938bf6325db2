/** Succession: who campaigns when after evidence of a failed leader, and what false evidence cannot do. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../../shared/raft/message.js";
import { HEARTBEAT, Net, type NetOptions, SHARD, T } from "../../test/kit/raft/raft-net.js";

const STEP = 2 * HEARTBEAT;

/** Replica 1 leads term 2. `first` and `second` are its successors in a shard of three voters. */
function led(options: Partial<NetOptions> = {}): { net: Net; first: number; second: number } {
  const net = new Net({ voters: [1, 2, 3], ...options });
  net.nowMs += T;
  net.elect(1);
  net.elapse(HEARTBEAT);
  const first = 2 + ((SHARD + 2) % 2);
  return { net, first, second: 5 - first };
}

function tell(net: Net, ...ids: number[]): void {
  for (const id of ids) net.node(id).raft.memberFailed(1, net.nowMs);
  net.run();
}

function assertLeads(net: Net, id: number, term: number): void {
  assert.deepEqual([net.leader()?.id, net.leader()?.raft.term], [id, term]);
}

test("the first successor is elected without any wait, also if its pre-vote arrives before the voter's evidence", () => {
  for (const isEarly of [false, true]) {
    const { net, first, second } = led();
    net.crash(1);
    for (const id of isEarly ? [first, second] : [second, first]) tell(net, id);
    assertLeads(net, first, 3);
  }
});

test("the second successor campaigns one step later, and the first stands back if its evidence is later still", () => {
  const { net, first, second } = led();
  net.crash(1);
  tell(net, second);
  assert.equal(net.node(second).raft.deadlineMs, net.nowMs + STEP);
  net.elapse(STEP);
  tell(net, first);
  assertLeads(net, second, 3);
  assert.equal(net.node(first).raft.counters.campaignsLaunched, 0);
});

test("a voter that refuses a successor with a shorter log campaigns immediately", () => {
  const { net, first, second } = led();
  net.isolate(first);
  net.propose(1, "x");
  net.run();
  net.isolate();
  net.crash(1);
  tell(net, second, first);
  net.elapse(1, 1);
  assertLeads(net, second, 3);
});

test("two successors whose pre-votes cross do not split the vote", () => {
  const { net, first, second } = led();
  net.crash(1);
  tell(net, second);
  net.nowMs += STEP;
  net.node(second).raft.tick(net.nowMs);
  tell(net, first);
  assertLeads(net, 2, 3);
});

test("a successor keeps asking a voter without evidence, and wins when that voter's stickiness ends", () => {
  // The voter's own timer would expire only after two timeouts.
  const { net, first } = led({ randomOf: () => () => 0.999 });
  net.crash(1);
  tell(net, first);
  net.elapse(T + STEP);
  assertLeads(net, first, 3);
  assert.equal(net.node(first).raft.counters.campaignsLaunched, 1);
});

test("false evidence of a minority deposes nobody, and the next heartbeat ends the succession", () => {
  const { net } = led({ voters: [1, 2, 3, 4, 5] });
  net.passes = ({ from, to }) => from !== 1 || to > 3;
  tell(net, 2, 3);
  net.elapse(5 * T);
  net.isolate();
  net.elapse(HEARTBEAT);
  assertLeads(net, 1, 2);
  assert.deepEqual([net.node(2).raft.leaderId, net.node(2).raft.isChangingLeader(net.nowMs)], [1, false]);
});

test("a succession that elects nobody ends, and calls wait for at most an election timeout", () => {
  const { net, first, second } = led();
  for (const id of [1, second]) net.crash(id);
  tell(net, first);
  const { raft } = net.node(first);
  assert.deepEqual([raft.isChangingLeader(net.nowMs + T - 1), raft.isChangingLeader(net.nowMs + T)], [true, false]);
  net.elapse(2 * T + STEP);
  assert.ok(raft.deadlineMs >= net.nowMs + T - STEP);
});

test("time in which the process was stalled does not count towards a succession", () => {
  const { net, first, second } = led();
  for (const id of [1, second]) net.crash(id);
  tell(net, first);
  net.nowMs += 3 * T;
  net.lostMs += 3 * T;
  net.elapse(STEP);
  assert.equal(net.node(first).raft.deadlineMs, net.nowMs + STEP);
});

test("evidence does nothing without pre-vote or check-quorum, or if it concerns another follower", () => {
  for (const config of [{ preVote: false }, { checkQuorum: false }, {}]) {
    const { net, first, second } = led({ config });
    net.node(first).raft.memberFailed(Object.keys(config).length > 0 ? 1 : second, net.nowMs);
    assert.deepEqual([net.node(first).raft.leaderId, net.node(first).raft.hasOutput], [1, false]);
  }
});

test("with lease reads, nobody campaigns until the promises have ended", () => {
  const { net, first } = led({ config: { leaseRead: { clockDriftRatio: 0 } } });
  const { promisedUntilMs } = net.node(first).raft;
  assert.ok(net.node(1).raft.leaseUntilMs > net.nowMs);
  net.isolate(1);
  net.sent = [];
  tell(net, 2, 3);
  net.elapse(promisedUntilMs - net.nowMs - 1, 1);
  assert.ok(!net.sent.some(({ type }) => type === MessageType.PreVote));
  net.elapse(1, 1);
  assertLeads(net, first, 3);
});

test("a witness votes on its evidence, and a voter that avoids leadership leaves the campaign to the next", () => {
  const witnessed = led({ voters: [1, 2] }).net;
  witnessed.addWitness(1, 3);
  witnessed.crash(1);
  tell(witnessed, 2, 3);
  assertLeads(witnessed, 2, 3);

  const { net, first, second } = led();
  net.node(first).raft.avoidLeadership(true, net.nowMs);
  net.crash(1);
  tell(net, 2, 3);
  net.elapse(STEP);
  assertLeads(net, second, 3);
});

test("evidence against the target aborts a transfer, and other evidence does not", () => {
  const { net } = led();
  const leader = net.node(1);
  net.crash(2);
  leader.raft.transferLeadership(2, net.nowMs);
  leader.raft.memberFailed(3, net.nowMs);
  net.run();
  assert.equal(leader.raft.transferTarget, 2);
  leader.raft.memberFailed(2, net.nowMs);
  net.propose(1, "x");
  net.run();
  assert.deepEqual([leader.transfers.map(({ reason }) => reason), leader.dropped], [["targetFailed"], []]);
});
