/** Delays of a slow member: after a lost message it waits for one heartbeat, after a read from disk for none. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Message, MessageType } from "../../shared/raft/message.js";
import { HEARTBEAT, Net, T } from "../../test/kit/raft/raft-net.js";
import type { PeerStatus, RaftConfig } from "./types.js";

const { Heartbeat, HeartbeatResp, Replicate, ReplicateResp } = MessageType;

function idleNet(config: Partial<RaftConfig> = {}): Net {
  const net = new Net({ voters: [1, 2, 3], config });
  net.elect(1);
  net.elapse(2 * T);
  return net;
}

function progressOf3(net: Net): PeerStatus | undefined {
  return net
    .node(1)
    .raft.status()
    .peers.find((peer) => peer.replicaId === 3);
}

function tellsCommitOnly(m: Message): boolean {
  return m.type === Replicate && m.blocks.length === 0;
}

/** Types of the messages between 1 and 3 until `done` is true. */
function typesUntil(net: Net, done: () => boolean): MessageType[] {
  const before = net.sent.length;
  for (let waitedMs = 0; !done() && waitedMs < 10 * HEARTBEAT; waitedMs += 10) net.elapse(10);
  assert.ok(done());
  return net.sent.slice(before).flatMap((m) => (m.from === 3 || m.to === 3 ? [m.type] : []));
}

test("a lost acknowledgement is requested again with the next heartbeat", () => {
  const net = idleNet();
  net.passes = (m) => m.from !== 3 && !(m.to === 3 && tellsCommitOnly(m));
  net.propose(1, "a");
  net.run();
  net.isolate();
  const { last } = net.node(1).raft;
  const types = typesUntil(net, () => progressOf3(net)?.match === last);
  assert.deepEqual(types, [Heartbeat, HeartbeatResp, Replicate, ReplicateResp, Replicate]);
  assert.equal(net.node(3).raft.commit, last);
});

test("a window full of lost acknowledgements opens with the next heartbeat", () => {
  const net = idleNet({ inflightMessagesMax: 2 });
  net.passes = (m) => m.from !== 3 && !(m.to === 3 && tellsCommitOnly(m));
  for (const text of ["a", "b", "c"]) {
    net.propose(1, text);
    net.run();
  }
  net.isolate();
  const { last } = net.node(1).raft;
  assert.equal(net.node(3).raft.last, last - 1);
  const types = typesUntil(net, () => net.node(3).raft.last === last);
  assert.equal(types.filter((type) => type === Heartbeat).length, 1);
});

test("entries read from disk are sent immediately", () => {
  const net = idleNet({ cacheBytesMax: 0 });
  const { raft, disk } = net.node(1);
  net.isolate(3);
  for (let i = 0; i < 5; i++) {
    net.propose(1, "a");
    net.run();
  }
  raft.unreachable(3);
  disk.cold = true;
  net.isolate();
  net.elapse(2 * HEARTBEAT);
  assert.ok(net.node(3).raft.last < raft.last);
  disk.cold = false;
  raft.entriesFetched();
  net.run();
  assert.equal(net.node(3).raft.last, raft.last);
});
