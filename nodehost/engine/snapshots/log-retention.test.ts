import assert from "node:assert/strict";
import { test } from "node:test";
import { LogRetention, neededByPeersAfter } from "./log-retention.js";

const ELECTION_MS = 50;
const TIMEOUT_MS = 20 * ELECTION_MS;
const PEER = { replicaId: 2, next: 0, state: "replicate", restoring: false, active: true, lastContactMs: 0 } as const;

/** Replica 2 is sent a snapshot at index 100. */
function sending() {
  const state = {
    nowMs: 0,
    last: 100,
    match: 0,
    restoring: false,
    active: true,
    isLeader: true,
    behind: [] as string[],
  };
  const pins = new LogRetention({
    now: () => state.nowMs,
    status: () => {
      const { last, match, restoring, active } = state;
      return { last, peers: state.isLeader ? [{ ...PEER, match, restoring, active }] : [] };
    },
    electionTimeoutMs: () => ELECTION_MS,
    onBehind: (_, why) => state.behind.push(why),
  });
  pins.sending(2, 100);
  /** The index up to which the leader compacts, many election timeouts later. */
  const later = (last: number, match: number): number => {
    Object.assign(state, { nowMs: state.nowMs + TIMEOUT_MS + 1, last, match });
    return pins.bound(last - 10);
  };
  return { pins, state, later };
}

test("entries are retained however long a snapshot transfer takes, and afterwards until the receiver has caught up", () => {
  const { pins, state, later } = sending();
  assert.deepEqual([later(500, 0), later(1_000, 0)], [100, 100]);
  pins.sent(2);
  assert.deepEqual([later(1_100, 300), later(1_200, 700), later(1_300, 1_299)], [300, 700, 1_290]);
  assert.deepEqual([later(1_400, 1_400), later(2_000, 1_400), state.behind], [1_390, 1_990, []]);
});

test("a member that has caught up is forgotten, even if it never had the very last entry", () => {
  const boundAfterRoundOf = (ms: number): number => {
    const { pins, state } = sending();
    Object.assign(state, { last: 1_000, match: 100 });
    pins.sent(2);
    pins.review();
    Object.assign(state, { nowMs: ms, last: 1_010, match: 1_000 });
    pins.review();
    state.last = 1_100;
    return pins.bound(1_099);
  };
  assert.deepEqual([boundAfterRoundOf(ELECTION_MS), boundAfterRoundOf(ELECTION_MS + 1)], [1_099, 1_000]);
});

test("a member that restores has not caught up, even if it has acknowledged every entry", () => {
  const { pins, state, later } = sending();
  pins.sent(2);
  state.restoring = true;
  assert.deepEqual([later(200, 200), later(5_000, 300), later(9_000, 300)], [190, 300, 300]);
  state.restoring = false;
  assert.deepEqual([later(9_500, 4_000), later(9_600, 9_600), later(9_900, 9_600)], [4_000, 9_590, 9_890]);
});

test("a receiver that has long been silent loses its entries only when the log needs the space", () => {
  const { pins, state, later } = sending();
  pins.sent(2);
  later(500, 200);
  pins.clearSilent();
  state.active = false;
  assert.deepEqual([later(600, 200), state.behind.length], [200, 0]);
  pins.clearSilent();
  assert.deepEqual([later(700, 200), state.behind.length], [690, 1]);
});

test("a leader keeps entries only for peers that can still catch up from its log", () => {
  const needed = (matches: number[], hasEarlierTerm: boolean): number =>
    neededByPeersAfter({ first: 101, peers: matches.map((match) => ({ ...PEER, match })) }, hasEarlierTerm);
  assert.deepEqual([needed([900, 100], false), needed([900, 99], false)], [100, 900]);
  assert.deepEqual([needed([900, 0], true), needed([900, 0], false)], [100, 900]);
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
