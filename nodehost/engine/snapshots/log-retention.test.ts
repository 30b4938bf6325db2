import assert from "node:assert/strict";
import { test } from "node:test";
import { LogRetention } from "./log-retention.js";

const ELECTION_MS = 50;
const TIMEOUT_MS = 20 * ELECTION_MS;

/** Replica 2 is sent a snapshot at index 100. */
function sending() {
  const state = { nowMs: 0, last: 100, match: 0, isLeader: true, behind: [] as string[] };
  const peer = { replicaId: 2, next: 0, state: "replicate", active: true, lastContactMs: 0 } as const;
  const pins = new LogRetention({
    now: () => state.nowMs,
    status: () => ({ last: state.last, peers: state.isLeader ? [{ ...peer, match: state.match }] : [] }),
    electionTimeoutMs: () => ELECTION_MS,
    onBehind: (_, why) => state.behind.push(why),
  });
  pins.sending(2, 100);
  /** The index up to which the leader compacts, a little more than its timeout later. */
  const later = (last: number, match: number): number => {
    Object.assign(state, { nowMs: state.nowMs + TIMEOUT_MS + 1, last, match });
    return pins.bound(last - 10);
  };
  return { pins, state, later };
}

test("entries are retained however long a snapshot transfer takes, and afterwards while the receiver's lag shrinks", () => {
  const { pins, state, later } = sending();
  assert.deepEqual([later(500, 0), later(1_000, 0)], [100, 100]);
  pins.sent(2);
  assert.deepEqual([later(1_100, 300), later(1_200, 700), later(1_300, 1_299)], [300, 700, 1_290]);
  assert.deepEqual([later(1_400, 1_399), later(2_000, 1_399), state.behind], [1_390, 1_990, []]);
});

test("a member that has caught up is forgotten, even if it never had the very last entry", () => {
  const boundAfterRoundOf = (ms: number): number => {
    const { pins, state } = sending();
    state.last = 1_000;
    pins.sent(2);
    pins.review();
    Object.assign(state, { nowMs: ms, last: 1_010, match: 1_000 });
    pins.review();
    state.last = 1_100;
    return pins.bound(1_099);
  };
  assert.deepEqual([boundAfterRoundOf(ELECTION_MS), boundAfterRoundOf(ELECTION_MS + 1)], [1_099, 1_000]);
});

test("entries are not retained for a member that is slower than the writes", () => {
  const { pins, state, later } = sending();
  later(1_000, 0);
  pins.sent(2);
  assert.deepEqual([later(1_100, 300), later(1_300, 400), later(1_400, 900)], [300, 1_290, 1_390]);
  assert.deepEqual(state.behind, ["the member is not catching up with the log"]);
});

test("nothing is kept after the end of the leadership, or when the log needs the disk space", () => {
  const [deposed, crowded] = [sending(), sending()];
  deposed.pins.sent(2);
  deposed.state.isLeader = false;
  assert.equal(deposed.pins.bound(500), 500);
  crowded.pins.clear("no room");
  crowded.pins.advance(2, 200);
  crowded.pins.sent(2);
  assert.deepEqual([crowded.later(500, 0), crowded.state.behind], [490, ["no room"]]);
});
