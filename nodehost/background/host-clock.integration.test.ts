/** Tests the time on which hosts agree. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyMembership, type Membership } from "../../shared/types/membership.js";
import { PeerClocks } from "../peers/peer-clocks.js";
import { type ClockFallbackSources, HostClock } from "./host-clock.js";

const NOON = 1_800_000_000_000;
const HOUR = 3_600_000;

function rig(wallClockMs: number, fallback?: ClockFallbackSources) {
  const state = { nowMs: 1_000, wallMs: wallClockMs, warnings: 0 };
  const clock = new HostClock(
    {
      now: () => state.nowMs,
      wallClockMs: () => state.wallMs,
      logger: { warn: () => (state.warnings += 1) } as never,
    },
    fallback,
  );
  return { state, clock };
}

test("without masters, the wall clock is read once, and the monotonic clock advances the time", () => {
  const { state, clock } = rig(NOON);
  state.nowMs += 500;
  state.wallMs += HOUR;
  assert.equal(clock.now(), NOON + 500);
  assert.deepEqual([clock.machineMs, clock.learnedMs], [NOON + HOUR, 0]);
});

test("the reply with the shortest round trip sets the time; a wrong clock is logged once a minute", () => {
  const { state, clock } = rig(NOON - HOUR);
  state.nowMs = 1_010;
  clock.learn(NOON, 1_000);
  assert.deepEqual([clock.now(), clock.learnedMs], [NOON + 5, NOON + 5]);
  state.nowMs = 2_000;
  clock.learn(NOON + 500, 1_010);
  assert.equal(clock.now(), NOON + 995, "the slow reply does not count");
  assert.equal(state.warnings, 1);
});

test("a correction by the masters counts immediately, even if its reply is slower than earlier ones", () => {
  const { state, clock } = rig(NOON);
  clock.learn(NOON + HOUR, state.nowMs);
  clock.learn(NOON, state.nowMs - 10);
  assert.equal(clock.now(), NOON + 5);
});

/** The first voter, whose clock is an hour ahead, after its wait for the masters. A host's id is its address. */
function voter(...addresses: string[]) {
  const membershipOf = (all: string[]): Membership => {
    return { ...emptyMembership(), voters: new Map(all.map((address, at) => [at + 1, address])) };
  };
  const raft = { membership: membershipOf(addresses) };
  const peers = new PeerClocks({ resolve: (target) => target });
  const host = { raftAddress: addresses[0] ?? "", labels: { machine: "first" } };
  const { state, clock } = rig(NOON + HOUR, { host, peers, replica: () => ({ replicaId: 1, raft }) });
  const trueMs = (): number => NOON + state.nowMs - 1_000;
  const { time, knowsTime } = clock.ofReplica(1);
  state.nowMs += 5_000;
  return {
    clock,
    state,
    /** Undefined while the replica does not know the time. */
    errorMs: () => (knowsTime() ? time() - trueMs() : undefined),
    hear(raftAddress: string, errorMs: number | undefined, machine = raftAddress): void {
      const clock = errorMs === undefined ? undefined : { timeMs: trueMs() + errorMs, machine };
      peers.onHello({ hostId: raftAddress, raftAddress, clock } as never, state.nowMs);
    },
    setVoters(...all: string[]): void {
      raft.membership = membershipOf(all);
    },
  };
}

test("without the masters' time, a shard uses the latest time that a majority of its voters' machines have reached", () => {
  const { state, errorMs, hear } = voter("a:1", "b:1", "c:1");
  state.nowMs += HOUR;
  assert.equal(errorMs(), undefined, "no timeout makes one clock trusted");
  hear("b:1", -20);
  assert.equal(errorMs(), -20);
  hear("c:1", 30);
  state.nowMs += HOUR;
  assert.equal(errorMs(), 30);
});

test("the voters of one machine have one vote, and the masters' time replaces all", () => {
  const { clock, state, errorMs, hear } = voter("a:1", "a2:1", "b:1");
  hear("a2:1", HOUR, "first");
  assert.equal(errorMs(), undefined);
  clock.learn(NOON + 5_007, state.nowMs);
  hear("b:1", 0);
  assert.equal(errorMs(), 7);
});

test("a shard follows its membership, and keeps its time when new voters were not heard yet", () => {
  const { errorMs, hear, setVoters } = voter("a:1");
  assert.equal(errorMs(), HOUR, "its only voter decides");
  hear("b:1", 0);
  assert.equal(errorMs(), HOUR);
  setVoters("a:1", "b:1");
  assert.equal(errorMs(), 0);
  setVoters("a:1", "b:1", "c:1", "d:1");
  assert.equal(errorMs(), 0);
});

test("a host uses its own clock on a single machine, beside a voter that sends no time, and if the masters send none", () => {
  assert.equal(voter("a:1", "a:2", "a:3").errorMs(), HOUR);
  const mixed = voter("a:1", "b:1", "c:1");
  mixed.hear("b:1", undefined);
  assert.equal(mixed.errorMs(), HOUR);
  const untold = voter("a:1", "b:1", "c:1");
  untold.clock.expectNoTime();
  assert.equal(untold.errorMs(), HOUR);
});
