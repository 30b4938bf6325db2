/**
 * Batching: a commit index waits for the next entries, and an acknowledgement that commits nothing waits for the next
 * input.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../../shared/raft/message.js";
import { Net, SHARD } from "../../test/kit/raft/raft-net.js";

const three = { voters: [1, 2, 3] };

test("a commit index is sent with the next entries, or alone if there are none", () => {
  const net = new Net(three);
  const leader = net.elect(1);
  const outputOf = (): string[] => {
    const before = net.sent.length;
    assert.ok(net.step(leader));
    return net.sent.slice(before).flatMap((m) => {
      return m.type === MessageType.Replicate ? [`${m.blocks.length} blocks, commit ${m.commit}`] : [];
    });
  };
  /** Delivers messages until every follower holds the proposal and the leader knows it. */
  const replicated = (): void => {
    for (let round = 0; round < 4; round++) {
      for (const m of net.messages.splice(0)) net.deliver(m);
      for (const id of [2, 3]) net.step(net.node(id));
    }
  };
  const { last } = leader.raft;
  net.propose(1, "a");
  assert.deepEqual(outputOf(), [`1 blocks, commit ${last}`, `1 blocks, commit ${last}`]);
  replicated();
  assert.equal(leader.raft.commit, last + 1);
  assert.deepEqual(outputOf(), []);
  net.propose(1, "b");
  assert.deepEqual(outputOf(), [`1 blocks, commit ${last + 1}`, `1 blocks, commit ${last + 1}`]);
  replicated();
  assert.deepEqual(outputOf(), []);
  assert.deepEqual(outputOf(), [`0 blocks, commit ${last + 2}`, `0 blocks, commit ${last + 2}`]);
  replicated();
  assert.equal(leader.raft.hasOutput, false);
  assert.equal(net.node(2).raft.commit, last + 2);
});

test("a superfluous acknowledgement may wait, other messages may not", () => {
  const net = new Net({ ...three, config: { inflightMessagesMax: 1 } });
  const { raft } = net.elect(1);
  net.passes = (m) => m.from !== 3;
  net.propose(1, "a");
  net.run();
  const { last: index, term } = raft;
  assert.equal(raft.commit, index);
  const common = { shardId: SHARD, from: 3, to: 1, term, lineage: 0 } as const;
  const late = {
    ...common,
    type: MessageType.ReplicateResp,
    index,
    rejected: false,
    hintIndex: 0,
    hintTerm: 0,
  } as const;
  assert.equal(raft.mayWait(late), true);
  assert.equal(raft.mayWait({ ...late, rejected: true }), false);
  assert.equal(raft.mayWait({ ...late, term: term + 1 }), false);
  assert.equal(raft.mayWait({ ...late, index: index + 1 }), false);
  assert.equal(raft.mayWait({ ...common, type: MessageType.HeartbeatResp, round: 0 }), false);
  net.propose(1, "b");
  net.run();
  assert.equal(raft.commit, index + 1);
  assert.equal(raft.mayWait(late), false, "its window is full, and there is more for it");
  net.deliver(late);
  net.run();
  assert.equal(net.node(3).raft.last, index + 1, "it was sent the rest");
  assert.equal(net.node(2).raft.mayWait({ ...late, from: 1, to: 2 }), false, "who does not lead");
});

test("a write that follows the result of the previous one costs four messages", () => {
  const net = new Net(three);
  const leader = net.elect(1);
  const before = net.sent.length;
  let writes = 0;
  for (let round = 0; round < 200; round++) {
    if (leader.applied === leader.raft.last) {
      writes += 1;
      net.propose(1, "again");
    }
    for (const node of net.nodes.values()) net.step(node);
    for (const m of net.messages.splice(0)) net.deliver(m);
  }
  net.run();
  assert.ok(writes > 20);
  // Per write two Replicates and two acknowledgements. At the end one commit index per follower without entries, which
  // needs no reply.
  assert.equal(net.sent.length - before, 4 * writes + 2);
  assert.equal(net.node(3).applied, leader.applied);
});
