/** Limits and rare cases of the core: full queues, unusual log readers, late and repeated calls. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../shared/limits.js";
import { BlockBuilder, EntryBlock, EntryType } from "../../shared/raft/block.js";
import { type Message, MessageType } from "../../shared/raft/message.js";
import { describeMessage } from "../../test/kit/raft/describe.js";
import { inspect } from "../../test/kit/raft/invariants.js";
import { heartbeatOf, netOfDisks, replicateOf, voteRespOf } from "../../test/kit/raft/raft-logs.js";
import { HEARTBEAT, membershipOf, Net, SHARD, T } from "../../test/kit/raft/raft-net.js";
import {
  DEFAULT_BUSY_LOG_BYTES_MAX,
  DEFERRED_MESSAGES_MAX,
  REMOVAL_NOTICE_RECIPIENTS_MAX,
  SNAPSHOT_SEND_ELECTION_TIMEOUTS_MAX,
} from "./constants.js";

function led(config = {}): Net {
  const net = new Net({ voters: [1, 2, 3], config });
  net.elect(1);
  return net;
}

/** Replica 1 follows 2 in term 9. */
function following(): Net {
  const net = netOfDisks([1, 2, 3].map(() => ({ terms: [1], term: 9, commit: 1 })));
  net.passes = () => false;
  net.deliver(heartbeatOf([2, 1, 9]));
  net.run();
  return net;
}

/** A block larger than the memory limit for unapplied entries, without the cost of real entries. */
function hugeBlock(index: number, term: number): EntryBlock {
  const bytes = new Uint8Array(DEFAULT_BUSY_LOG_BYTES_MAX + 1);
  return new EntryBlock(bytes, term, false, { index, count: 1 }, { first: index, last: index });
}

test("with too many unapplied bytes in memory, followers accept no entries and leaders no proposals", () => {
  const net = following();
  const { raft } = net.node(1);
  net.node(1).slowApply = true;
  net.deliver({ ...replicateOf([2, 1, 9], [1, 1], []), blocks: [hugeBlock(2, 9)], commit: 2 });
  assert.equal(raft.last, 2);
  const sent = net.sent.length;
  net.deliver(replicateOf([2, 1, 9], [2, 9], [9]));
  net.run();
  assert.equal(raft.last, 2);
  assert.ok(!net.sent.slice(sent).some((m) => m.type === MessageType.ReplicateResp && m.index === 3));
  net.deliver(replicateOf([2, 1, 9], [2, 9], []));
  assert.equal(inspect(raft).verified, 2, "messages without entries are heeded");
  net.nowMs += 3 * T;
  raft.campaign(net.nowMs);
  net.run();
  net.deliver({ ...voteRespOf([2, 1, 10], true), type: MessageType.PreVoteResp });
  net.run();
  net.deliver(voteRespOf([2, 1, 10], true));
  assert.equal(raft.role, "leader");
  net.propose(1, "a");
  net.step(net.node(1));
  assert.deepEqual(
    net.node(1).dropped.map((d) => d.reason),
    ["busy"],
  );
});

test("a leader with too many reads refuses further ones, its own and forwarded ones", () => {
  const net = led();
  net.passes = () => false;
  const key = (replicaId: number, sequence: number) => ({ replicaId, incarnation: 1, sequence });
  for (let i = 0; i < LIMITS.readIndexQueueMax; i++) net.node(1).raft.readIndex(key(1, i), net.nowMs);
  net.step(net.node(1));
  net.node(1).raft.readIndex(key(1, 999_999), net.nowMs);
  const { term } = net.node(1).raft;
  const asked = { type: MessageType.ReadIndex, shardId: SHARD, from: 2, to: 1, term, lineage: 0 } as const;
  net.deliver({ ...asked, key: key(2, 7) });
  net.step(net.node(1));
  assert.deepEqual(net.node(1).dropped, [{ kind: "readIndex", firstKey: key(1, 999_999), count: 1, reason: "busy" }]);
  const refusal = net.sent.find((m) => m.type === MessageType.ReadIndexResp);
  assert.ok(refusal?.type === MessageType.ReadIndexResp && refusal.index === 0);
  net.node(2).raft.readIndex(key(2, 7), net.nowMs);
  net.deliver(refusal);
  net.step(net.node(2));
  assert.deepEqual(
    net.node(2).dropped.map((d) => d.reason),
    ["busy"],
    "who asked may ask again",
  );
});

test("a follower with too many forwarded reads forgets the oldest; its owner times out", () => {
  const net = led();
  net.passes = () => false;
  const { raft } = net.node(2);
  const key = (sequence: number) => ({ replicaId: 2, incarnation: 1, sequence });
  for (let i = 1; i <= LIMITS.readIndexQueueMax + 1; i++) raft.readIndex(key(i), net.nowMs);
  const answer = {
    type: MessageType.ReadIndexResp,
    shardId: SHARD,
    from: 1,
    to: 2,
    term: raft.term,
    lineage: 0,
  } as const;
  for (const sequence of [1, 2]) net.deliver({ ...answer, key: key(sequence), index: 4 });
  net.step(net.node(2));
  assert.deepEqual(
    net.node(2).readStates.map((r) => r.key.sequence),
    [2],
  );
});

test("messages that wait for a slow disk are bounded; a dropped proposal is reported", () => {
  const net = led();
  const node = net.node(2);
  const { term } = net.node(1).raft;
  node.slowDisk = true;
  net.nowMs += 2 * T;
  net.deliver(heartbeatOf([3, 2, term + 1]));
  for (let i = 0; i < DEFERRED_MESSAGES_MAX; i++) net.deliver(heartbeatOf([3, 2, term + 1]));
  net.propose(2, "a");
  net.step(node);
  assert.equal(inspect(node.raft).waitingMessages, DEFERRED_MESSAGES_MAX);
  assert.deepEqual(
    node.dropped.map((d) => d.reason),
    ["busy"],
  );
});

test("removal notices reach more removed members than are remembered", () => {
  const removed = new Set(Array.from({ length: REMOVAL_NOTICE_RECIPIENTS_MAX + 1 }, (_, i) => 100 + i));
  const net = new Net({ voters: [] });
  net.add(1, membershipOf([1, 2, 3], { removed }));
  for (const from of removed) net.deliver(heartbeatOf([from, 1, 5]));
  net.step(net.node(1));
  assert.equal(net.sent.filter((m) => m.type === MessageType.RemovedNotice).length, removed.size);
});

test("the end of a write may be reported twice", () => {
  const net = led();
  const { raft } = net.node(1);
  const before = inspect(raft);
  raft.persisted(1);
  raft.persisted(10_000);
  assert.deepEqual(inspect(raft), before);
});

test("two leaders of one term contradict each other: the second one is ignored", () => {
  const net = following();
  net.deliver(heartbeatOf([3, 1, 9], 1));
  net.deliver(replicateOf([3, 1, 9], [1, 1], [9]));
  const place = { index: 8, term: 9, membership: membershipOf([1, 2, 3]), sizeBytes: 1, directory: "s8" };
  const snapshot = { shardId: SHARD, replicaId: 3, ...place };
  net.deliver({ type: MessageType.InstallSnapshot, shardId: SHARD, from: 3, to: 1, term: 9, lineage: 0, snapshot });
  const { leaderId, last } = net.node(1).raft;
  assert.deepEqual([leaderId, last, inspect(net.node(1).raft).counters.contradictory], [2, 1, 3]);
});

test("a leader does not count replies of non-members", () => {
  const net = led();
  const { raft } = net.node(1);
  const header = { shardId: SHARD, from: 9, to: 1, term: raft.term, lineage: 0 };
  const { last, commit } = raft;
  net.isolate(1);
  net.propose(1, "a");
  net.read(1);
  net.run();
  const ack = { index: last + 1, rejected: false, hintIndex: 0, hintTerm: 0 };
  net.deliver({ type: MessageType.ReplicateResp, ...header, ...ack });
  net.deliver({ type: MessageType.HeartbeatResp, ...header, round: 1 });
  net.run();
  assert.deepEqual([raft.commit, net.node(1).readStates.length, raft.status().peers.length], [commit, 0, 2]);
});

test("an entry with a lower term than the previous one contradicts its leader", () => {
  const net = netOfDisks([1, 2, 3].map(() => ({ terms: [1, 5], term: 9, commit: 1 })));
  const message = replicateOf([2, 1, 9], [1, 1], [5, 5]);
  net.deliver({ ...message, prevIndex: 2, prevTerm: 5, blocks: replicateOf([2, 1, 9], [2, 5], [4]).blocks });
  assert.deepEqual([net.node(1).raft.last, inspect(net.node(1).raft).counters.malformed], [2, 1]);
});

test("a block whose range does not match its bytes is malformed", () => {
  const net = following();
  const [block] = replicateOf([2, 1, 9], [1, 1], [9]).blocks;
  assert.ok(block !== undefined);
  const wrong = new EntryBlock(block.bytes, 9, false, { index: 3, count: 1 }, { first: 2, last: 2 });
  net.deliver({ ...replicateOf([2, 1, 9], [1, 1], []), blocks: [wrong] });
  assert.deepEqual([net.node(1).raft.last, inspect(net.node(1).raft).counters.malformed], [1, 1]);
});

test("an older membership is not accepted, by lineage and by index", () => {
  const net = new Net({ voters: [] });
  net.add(1, membershipOf([1, 2], { lineage: 2, configChangeIndex: 7 }));
  const { raft } = net.node(1);
  raft.configChangeApplied(0, membershipOf([1], { lineage: 1, configChangeIndex: 9 }));
  raft.configChangeApplied(0, membershipOf([1], { lineage: 2, configChangeIndex: 6 }));
  assert.deepEqual([...raft.membership.voters.keys()], [1, 2]);
});

/** Leader 1 keeps no applied entries in memory, and replica 3 lacks three entries. */
function leaderWithoutMemory(): Net {
  const net = led({ cacheBytesMax: 0, replicateBytesMax: 1 });
  net.isolate(3);
  for (const text of ["a", "b", "c"]) net.propose(1, text);
  net.run();
  return net;
}

const peerOf = (net: Net, id: number) =>
  net
    .node(1)
    .raft.status()
    .peers.find((p) => p.replicaId === id);

test("entries removed from the log meanwhile: a snapshot is sent, or a probe if there is none", () => {
  const net = leaderWithoutMemory();
  const { disk, raft } = net.node(1);
  disk.slice = () => "compacted";
  net.isolate();
  net.elapse(3 * HEARTBEAT);
  assert.equal(peerOf(net, 3)?.state, "probe", "no snapshot to send");
  assert.equal(net.node(1).snapshotRequests.length, 0);
  net.snapshot(1);
  net.elapse(2 * HEARTBEAT);
  assert.deepEqual([peerOf(net, 3)?.state, net.node(1).snapshotRequests.length], ["snapshot", 1]);
  assert.equal(raft.role, "leader");
});

test("a log store that returns a gap is asked again, and nothing beyond the gap is sent", () => {
  const net = leaderWithoutMemory();
  const { disk } = net.node(1);
  const slice = disk.slice.bind(disk);
  disk.slice = (first, last) => {
    const blocks = slice(first, last);
    return typeof blocks === "string" ? blocks : blocks.slice(1);
  };
  net.isolate();
  net.elapse(3 * HEARTBEAT);
  assert.equal(net.node(3).raft.last, 4);
  disk.slice = slice;
  net.node(1).raft.entriesFetched();
  net.elapse(3 * HEARTBEAT);
  assert.deepEqual(net.node(3).state, net.node(1).state);
});

test("a snapshot stream without any report for a long time is abandoned and probed again", () => {
  const net = led();
  net.isolate(3);
  net.propose(1, "a");
  net.run();
  net.snapshot(1);
  net.isolate();
  net.elapse(2 * HEARTBEAT);
  assert.equal(peerOf(net, 3)?.state, "snapshot");
  net.elapse((SNAPSHOT_SEND_ELECTION_TIMEOUTS_MAX - 1) * T, HEARTBEAT);
  assert.equal(net.node(1).snapshotRequests.length, 1);
  net.elapse(2 * T);
  assert.equal(net.node(1).snapshotRequests.length, 2, "asked for again");
});

test("a snapshot is recorded even if the log store has already forgotten its term", () => {
  const net = led({ cacheBytesMax: 0 });
  for (const text of ["a", "b"]) net.propose(1, text);
  net.run();
  const { disk, raft, membership } = net.node(1);
  const meta = { shardId: SHARD, replicaId: 1, index: 5, term: 2, membership, sizeBytes: 1, directory: "s5" };
  disk.term = () => undefined;
  raft.snapshotCreated(meta, 4);
  assert.equal(inspect(raft).first, 1, "the term at 4 is not known");
  raft.snapshotCreated(meta, 5);
  assert.equal(inspect(raft).first, 6, "that at 5 is the snapshot's");
});

test("a machine ahead of the newest snapshot starts with the term of its entry", () => {
  const net = netOfDisks([{ terms: [1, 2, 3], term: 3, commit: 3 }]);
  const { disk } = net.node(1);
  disk.snapshot = {
    shardId: SHARD,
    replicaId: 1,
    index: 2,
    term: 2,
    membership: membershipOf([1]),
    sizeBytes: 1,
    directory: "s2",
  };
  assert.equal(inspect(net.restart(1).raft).lastTerm, 3);
});

test("a reply after the time limit of a promotion ends it", () => {
  const net = led();
  net.add(4, membershipOf([]));
  net.change(1, "addNonVoting", 4);
  net.run();
  const { raft } = net.node(1);
  assert.equal(raft.promote(4, { maxLagEntries: 10, rounds: 99, timeoutMs: T }, net.nowMs), undefined);
  net.nowMs += T;
  const header = { shardId: SHARD, from: 4, to: 1, term: raft.term, lineage: 0 };
  net.deliver({ type: MessageType.HeartbeatResp, ...header, round: 0 });
  net.deliver({ type: MessageType.ReplicateResp, ...header, index: 5, rejected: false, hintIndex: 0, hintTerm: 0 });
  net.run();
  assert.deepEqual(
    net.node(1).promotions.map((p) => p.reason),
    ["timeout"],
  );
});

test("a host that stalled lets others campaign first; a leader stays leader", () => {
  const net = led();
  for (const id of [1, 2]) net.node(id).raft.yieldElection(net.nowMs + 5 * T);
  assert.equal(net.node(1).raft.role, "leader");
  assert.ok(net.node(2).raft.deadlineMs >= net.nowMs + 6 * T);
});

test("without another voter there is no preferred candidate when the leader of a quiescent shard is gone", () => {
  const net = new Net({ voters: [1], config: { quiesceAfterMs: 2 * T } });
  net.elect(1);
  net.add(2, membershipOf([]));
  net.change(1, "addNonVoting", 2);
  net.run();
  net.elapse(4 * T);
  assert.equal(
    net.node(1).raft.quiesce(net.nowMs, () => "watching"),
    true,
  );
  net.run();
  assert.equal(net.node(2).raft.status().quiesced, true);
  net.node(2).raft.leaderGone(net.nowMs);
  net.elapse(T);
  assert.equal(net.node(2).raft.role, "follower");
});

test("every message has a line of text with its important fields", () => {
  const header = { shardId: SHARD, from: 1, to: 2, term: 3, lineage: 0 };
  const key = { replicaId: 2, incarnation: 1, sequence: 8 };
  const builder = new BlockBuilder();
  builder.add(EntryType.Application, key, new Uint8Array(1));
  const snapshot = { index: 5, term: 2 };
  const at = { lastIndex: 5, lastTerm: 2 };
  const fields = { ...header, ...at, key, body: builder.finish(), snapshot, blocks: [], prevIndex: 5, prevTerm: 2 };
  const more = { commit: 4, round: 1, index: 5, hintIndex: 3, hintTerm: 1, firstSequence: 8, count: 2, bytes: 10 };
  const lines = Object.values(MessageType).map((type) => {
    const message = { ...fields, ...more, type, granted: true, rejected: true, transfer: true, reason: "busy" };
    return describeMessage(message as unknown as Message);
  });
  assert.ok(
    lines.every((line) => /^1→2 [A-Z]\w+ t3/.test(line)),
    lines.join("\n"),
  );
  assert.equal(new Set(lines).size, lines.length);
});
