/** Heartbeats keep their interval even if `tick` is called late. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../../shared/raft/message.js";
import { HEARTBEAT, Net, T } from "../../test/kit/raft/raft-net.js";

/** Number of heartbeats from node 1 to node 2 in `ticks` ticks, if each tick is handled `lateMs` late. */
function beats(ticks: number, lateMs: number): number {
  const net = new Net({ voters: [1, 2, 3] });
  net.elect(1);
  net.elapse(T);
  const { raft } = net.node(1);
  const startMs = net.nowMs + HEARTBEAT;
  const seen = net.sent.length;
  for (let tick = 0; tick < ticks; tick++) {
    const tickMs = startMs + tick * HEARTBEAT;
    if (raft.deadlineMs <= tickMs) {
      net.nowMs = tickMs + lateMs;
      raft.tick(net.nowMs);
    }
    net.run();
  }
  return net.sent.slice(seen).filter((m) => m.type === MessageType.Heartbeat && m.to === 2).length;
}

test("a leader sends heartbeats at every tick, even if each turn comes slightly after its tick", () => {
  for (const lateMs of [0, 0.3, HEARTBEAT / 2]) assert.equal(beats(40, lateMs), 40, `${lateMs} ms late`);
});

test("after a stall a leader does not send the missed heartbeats", () => {
  const net = new Net({ voters: [1, 2, 3], config: { checkQuorum: false } });
  net.elect(1);
  const { raft } = net.node(1);
  net.nowMs += 20 * T;
  const seen = net.sent.length;
  for (let i = 0; i < 50; i++) {
    if (raft.deadlineMs <= net.nowMs) raft.tick(net.nowMs);
    net.run();
  }
  const sent = net.sent.slice(seen).filter((m) => m.type === MessageType.Heartbeat && m.to === 2).length;
  assert.ok(sent <= 2, `${sent} heartbeats at once`);
});

/** Number of heartbeats from node 1 to node 2 during two writes per heartbeat interval. */
function beatsBesideWrites(net: Net, forMs: number): number {
  const seen = net.sent.length;
  for (const endMs = net.nowMs + forMs; net.nowMs < endMs;) {
    net.propose(1, "x");
    net.elapse(HEARTBEAT / 2);
  }
  return net.sent.slice(seen).filter((m) => m.type === MessageType.Heartbeat && m.to === 2).length;
}

test("members that accept entries and reply get no heartbeats; all others do", () => {
  const net = new Net({ voters: [1, 2, 3] });
  const { raft } = net.elect(1);
  const { term } = raft;
  assert.equal(beatsBesideWrites(net, 10 * T), 0);
  net.elapse(T);
  assert.ok(beatsBesideWrites(net, HEARTBEAT) <= 1);
  assert.deepEqual([raft.role, raft.term], ["leader", term]);
});

test("members that get entries and cannot write them get heartbeats, whose replies keep their leader", () => {
  const net = new Net({ voters: [1, 2, 3], config: { inflightMessagesMax: 1000 } });
  const { raft } = net.elect(1);
  const { term } = raft;
  net.node(2).slowDisk = true;
  net.node(3).slowDisk = true;
  net.propose(1, "takes a while");
  net.elapse(T / 2);
  net.flush(2);
  net.flush(3);
  net.run();
  assert.ok(beatsBesideWrites(net, 10 * T) > 0);
  assert.deepEqual([raft.role, raft.term], ["leader", term]);
});
