/** Tests which periods without a leader a host reports, and with which times. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Voting } from "../../shared/types/quorum.js";
import { replica } from "../../test/kit/detect/detect-fixtures.js";
import { LeaderGaps } from "./leader-gaps.js";

const TICK_MS = 100;

function votingOf(...replicaIds: number[]): Voting {
  return { voters: new Map(replicaIds.map((replicaId) => [replicaId, ""])), witnesses: new Map() };
}

function rig(stored: { shardId: number }[] = []) {
  const clock = { nowMs: 0 };
  const raft = { leaderId: 0, leaderContactMs: Number.NEGATIVE_INFINITY, membership: votingOf(1, 2, 3) };
  const replicas = new Map([[1, { replicaId: 1, working: true, electionTimeoutMs: 1_000, raft }]]);
  const gaps = new LeaderGaps({ now: () => clock.nowMs, tickMs: TICK_MS, replicas, stored });
  const tell = gaps.observing(undefined);
  tell({ type: "replicaReady", shardId: 1, replicaId: 1 });
  const follow = (leaderId: number, term = 1): void => {
    raft.leaderId = leaderId;
    tell({ type: "leaderUpdated", shardId: 1, replicaId: 1, leaderId, term });
  };
  const runTo = (untilMs: number): void => {
    while (clock.nowMs < untilMs) {
      clock.nowMs += TICK_MS;
      gaps.tick();
    }
  };
  return { clock, raft, follow, runTo, reported: () => gaps.addTo([replica(1, 1)])[0]?.leaderGaps };
}

test("the first election of a new replica and an ordinary election leave no gap", () => {
  const { raft, follow, runTo, reported } = rig();
  runTo(5_000);
  follow(2);
  runTo(11_000);
  raft.leaderContactMs = 10_000;
  follow(0);
  runTo(11_200);
  follow(3);
  assert.equal(reported(), undefined);
});

test("a leader that hands over has no gap, and one that loses its quorum has had none for a timeout", () => {
  const { raft, follow, runTo, reported } = rig();
  runTo(10_000);
  raft.leaderContactMs = 10_000;
  follow(1, 2);
  runTo(12_500);
  follow(0, 3);
  runTo(12_700);
  follow(1, 4);
  assert.equal(reported(), undefined);
  follow(0, 4);
  assert.deepEqual(reported(), [{ fromMs: 11_700 }]);
});

test("a gap begins at the last contact with the leader, and is reported for an hour", () => {
  const { raft, follow, runTo, reported } = rig();
  follow(2);
  runTo(11_500);
  raft.leaderContactMs = 10_000;
  follow(0);
  assert.deepEqual(reported(), [{ fromMs: 10_000 }]);
  runTo(20_000);
  follow(3);
  runTo(3_600_000);
  assert.deepEqual(reported(), [{ fromMs: 10_000, toMs: 20_000, votes: 3 }]);
  runTo(3_700_000);
  assert.equal(reported(), undefined);
});

test("a frozen process has a gap, which continues if its old leader turns out to be gone", () => {
  const { clock, follow, runTo, reported } = rig();
  follow(2);
  runTo(10_000);
  clock.nowMs = 20_000;
  assert.deepEqual(reported(), [{ fromMs: 10_000, toMs: 20_000, votes: 3 }]);
  runTo(21_500);
  follow(0);
  runTo(25_000);
  follow(3);
  assert.deepEqual(reported(), [{ fromMs: 10_000, toMs: 25_000, votes: 3 }]);
});

test("a replica with data from an earlier start has had no leader since before this start", () => {
  const { follow, runTo, reported } = rig([{ shardId: 1 }]);
  runTo(300);
  follow(2);
  assert.deepEqual(reported(), [{ fromMs: 0, toMs: 300, votes: 3 }]);
});

test("a gap keeps the votes of its time, and has none on a non-voting member or the outgoing member of a pair", () => {
  const pair = (outgoing: number, incoming: number) => ({ ...votingOf(1, 2, 3, 4), joint: { outgoing, incoming } });
  const votes = [votingOf(1, 2), votingOf(2, 3, 4), pair(1, 4), pair(4, 1)].map((membership) => {
    const { raft, follow, reported } = rig([{ shardId: 1 }]);
    raft.membership = membership;
    follow(2);
    raft.membership = votingOf(1);
    return reported()?.[0]?.votes;
  });
  assert.deepEqual(votes, [2, 0, 0, 3]);
});
