/**
 * PendingLeadershipTransfer, the choice of a transfer target, and SlowDiskMonitor, which moves leaderships away from a
 * slow disk.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Logger } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { emptyMembership } from "../../../shared/types/membership.js";
import type { LeaderTransferRefusal, PeerStatus, RaftStatus } from "../../raft/types.js";
import { SlowDiskMonitor, type SlowDiskMonitorReplica } from "../leadership/slow-disk-monitor.js";
import { PendingLeadershipTransfer, pickLeadershipTransferTarget } from "./leader-transfer.js";
import { RequestState } from "./requests.js";

const T = 100;

function peer(replicaId: number, rest: Partial<PeerStatus> = {}): PeerStatus {
  return {
    replicaId,
    match: 5_000,
    next: 5_001,
    state: "replicate",
    restoring: false,
    active: true,
    lastContactMs: 0,
    ...rest,
  };
}

function status(peers: readonly PeerStatus[]): RaftStatus {
  const voters = new Map([1, 2, 3, 4].map((id) => [id, `h${id}`]));
  const nonVotings = new Map([[9, "h9"]]);
  return {
    ...{ shardId: 1, replicaId: 1, role: "leader", term: 2, vote: 1, leaderId: 1, quiesced: false, transferTarget: 0 },
    ...{ commit: 5_000, applied: 5_000, first: 1, last: 5_000, lastTerm: 2, durable: 5_000 },
    ...{ blockedReason: undefined, leaderless: undefined },
    membership: { ...emptyMembership(), voters, nonVotings },
    peers,
    promotions: [],
    ...{ memoryBytes: 0, memoryLimited: false, leaseUntilMs: Number.NEGATIVE_INFINITY },
  };
}

test("the best target is an active, caught-up voter; the caller orders equal targets", () => {
  assert.equal(pickLeadershipTransferTarget(status([])), undefined);
  assert.equal(pickLeadershipTransferTarget(status([peer(9)])), undefined, "a learner");
  assert.equal(
    pickLeadershipTransferTarget(status([peer(2, { active: false }), peer(3, { state: "snapshot" })])),
    undefined,
  );
  assert.equal(pickLeadershipTransferTarget(status([peer(2, { match: 100 }), peer(3, { match: 4_990 })])), 3);
  assert.equal(
    pickLeadershipTransferTarget(status([peer(2, { match: 100 }), peer(3, { match: 200 })])),
    3,
    "the nearer one",
  );
  assert.equal(pickLeadershipTransferTarget(status([peer(3), peer(2, { match: 4_500 })])), 2, "both are near enough");
  assert.equal(pickLeadershipTransferTarget(status([peer(2), peer(3)]), { tried: new Set([2]) }), 3);
  const compare = (a: string, b: string): number => Number(a === "h2") - Number(b === "h2");
  assert.equal(pickLeadershipTransferTarget(status([peer(2), peer(3)]), { compare }), 3);
  assert.equal(
    pickLeadershipTransferTarget(status([peer(2), peer(3, { match: 100 })]), { compare }),
    2,
    "busy is better than far behind",
  );
});

interface FakeRaft {
  role: "leader" | "follower";
  leaderId: number;
  readonly calls: string[];
  status(): RaftStatus;
  transferLeadership(target: number): LeaderTransferRefusal | undefined;
  stepDown(): void;
}

/** The voters that `given` lacks are in contact, and not ahead. */
function fakeReplica(
  given: readonly PeerStatus[],
  answer?: LeaderTransferRefusal,
): SlowDiskMonitorReplica & { raft: FakeRaft } {
  const peers = [2, 3, 4].map((id) => given.find(({ replicaId }) => replicaId === id) ?? peer(id));
  const calls: string[] = [];
  const raft: FakeRaft = {
    role: "leader",
    leaderId: 1,
    calls,
    status: () => status(peers),
    transferLeadership(target) {
      calls.push(`transfer ${target}`);
      return answer;
    },
    stepDown: () => void calls.push("stepDown"),
  };
  return { shardId: 1, working: true, config: { electionTicks: 10 }, raft };
}

const logger: Logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => logger };

/** Match index of a peer that is ahead of this leader, whose durable index is 5,000. */
const AHEAD = 5_001;

/** Calls `check` once per tick while the append gets older, until it is `ageMs` old. */
function ageTo(
  disk: SlowDiskMonitor,
  clock: { ageMs: number },
  led: readonly SlowDiskMonitorReplica[],
  ageMs: number,
): SlowDiskMonitorReplica[] {
  let concerned: SlowDiskMonitorReplica[] = [];
  while (clock.ageMs < ageMs) {
    clock.ageMs += T / 10;
    concerned = disk.check(led, clock.ageMs);
  }
  return concerned;
}

function slowDisk(led: readonly SlowDiskMonitorReplica[]): { disk: SlowDiskMonitor; clock: { ageMs: number } } {
  const clock = { ageMs: 0 };
  const disk = new SlowDiskMonitor({ rttMs: T / 10, logger, appendAgeMs: () => clock.ageMs });
  for (const replica of led) disk.expect(replica);
  return { disk, clock };
}

test("a slow disk: transfer to a faster host, step down if that fails within an election timeout", () => {
  const replica = fakeReplica([peer(2, { match: AHEAD })]);
  const { disk, clock } = slowDisk([replica]);
  assert.deepEqual(ageTo(disk, clock, [replica], T / 2), []);
  assert.deepEqual(ageTo(disk, clock, [replica], (6 * T) / 10), [replica]);
  assert.deepEqual(ageTo(disk, clock, [replica], (15 * T) / 10), []);
  assert.deepEqual(replica.raft.calls, ["transfer 2"]);
  assert.deepEqual(ageTo(disk, clock, [replica], (16 * T) / 10), [replica]);
  assert.deepEqual(replica.raft.calls, ["transfer 2", "stepDown"]);
});

test("a slow disk that recovers midway starts over; after a refused transfer a leader steps down immediately", () => {
  const replica = fakeReplica([peer(2, { match: AHEAD })]);
  const { disk, clock } = slowDisk([replica]);
  ageTo(disk, clock, [replica], T);
  clock.ageMs = 0;
  const untouched = (function* (): Iterable<SlowDiskMonitorReplica> {
    yield assert.fail("no replica is checked while the log is quick");
  })();
  disk.check(untouched, T / 2);
  ageTo(disk, clock, [replica], T);
  assert.deepEqual(replica.raft.calls, ["transfer 2", "transfer 2"]);
  const refused = fakeReplica([peer(2, { match: AHEAD })], "invalidTarget");
  const first = slowDisk([refused]);
  ageTo(first.disk, first.clock, [refused], (6 * T) / 10);
  assert.deepEqual(refused.raft.calls, ["transfer 2", "stepDown"]);
  const busy = fakeReplica([peer(2, { match: AHEAD })], "busy");
  const second = slowDisk([busy]);
  ageTo(second.disk, second.clock, [busy], (6 * T) / 10);
  assert.deepEqual(busy.raft.calls, ["transfer 2"], "one is in flight: it gets its time");
});

test("a slow disk that the quorum needs keeps its leadership", () => {
  const replica = fakeReplica([peer(2, { match: AHEAD }), peer(3, { active: false })]);
  const { disk, clock } = slowDisk([replica]);
  ageTo(disk, clock, [replica], 30 * T);
  assert.deepEqual(replica.raft.calls, []);
});

test("all disks slow: no transfer, and no leader steps down", () => {
  const equal = fakeReplica([peer(2), peer(3)]);
  const { disk, clock } = slowDisk([equal]);
  ageTo(disk, clock, [equal], 9 * T);
  assert.deepEqual(equal.raft.calls, []);
  // This peer is ahead only after half of the tolerated time, so its disk is hardly faster.
  const late = fakeReplica([peer(2, { match: AHEAD })]);
  const second = slowDisk([equal, late]);
  ageTo(second.disk, second.clock, [equal], (4 * T) / 10);
  ageTo(second.disk, second.clock, [equal, late], 9 * T);
  assert.deepEqual(late.raft.calls, []);
  // The append hangs, so any host that is ahead by now has a faster disk.
  ageTo(second.disk, second.clock, [late], 11 * T);
  assert.deepEqual(late.raft.calls, ["transfer 2"]);
});

test("a host that is faster in one shard counts as faster in all of them", () => {
  const busy = fakeReplica([peer(2), peer(3, { match: AHEAD })]);
  const idle = { ...fakeReplica([peer(2), peer(3)]), shardId: 2 };
  const { disk, clock } = slowDisk([busy, idle]);
  ageTo(disk, clock, [busy, idle], (6 * T) / 10);
  assert.deepEqual([busy.raft.calls, idle.raft.calls], [["transfer 3"], ["transfer 3"]]);
});

test("appends that seem slow only because the event loop is busy move no leader", () => {
  const replica = fakeReplica([peer(2, { match: AHEAD })]);
  const { disk, clock } = slowDisk([replica]);
  for (let startMs = 0; startMs < 30 * T; startMs += 3 * T) {
    for (const ageMs of [0.4 * T, 1.4 * T, 2.4 * T]) {
      clock.ageMs = ageMs;
      disk.check([replica], startMs + ageMs);
    }
  }
  assert.deepEqual(replica.raft.calls, []);
});

test("only a few leaders move until one of their shards shows that the other disks work", () => {
  const led = Array.from({ length: 100 }, (_, shardId) => ({ ...fakeReplica([peer(2, { match: AHEAD })]), shardId }));
  const moved = (): number => led.filter(({ raft }) => raft.calls.length > 0).length;
  const { disk, clock } = slowDisk(led);
  ageTo(disk, clock, led, 5 * T);
  assert.equal(moved(), 16);
  clock.ageMs = 0;
  disk.check(led, 0);
  ageTo(disk, clock, led, T);
  assert.equal(moved(), 32, "the next append is slow too");
  Object.assign(led[0]?.raft ?? {}, { role: "follower", leaderId: 2 });
  ageTo(disk, clock, led, 1.1 * T);
  assert.equal(moved(), 100);
});

test("an aborted transfer says whether the target may still take over", () => {
  const end = (asked: boolean): RequestState => {
    const transfers = new PendingLeadershipTransfer();
    const request = new RequestState("transfer", 1, 1_000);
    assert.equal(transfers.add(request, 2), undefined);
    const second = transfers.add(new RequestState("transfer", 1, 1_000), 3);
    assert.equal(second?.code, "DL_ERR_SYSTEM_BUSY");
    transfers.ended({ target: 2, outcome: "done", reason: undefined, asked, leaderId: 3, term: 9 });
    assert.equal(request.settled, false, "the end of one that was begun by somebody else");
    transfers.begin({ ...fakeReplica([]).raft, leaderId: 1 } as never, 0);
    assert.equal(request.handedOver, true);
    transfers.ended({ target: 2, outcome: "aborted", reason: "timeout", asked, leaderId: 1, term: 2 });
    return request;
  };
  for (const asked of [false, true]) {
    const outcome = end(asked).outcome;
    assert.equal(outcome?.code, "aborted");
    assert.ok(outcome.error instanceof OpError);
    assert.equal(outcome.error.code, "DL_ERR_TIMEOUT");
    assert.equal(outcome.error.outcome, asked ? "unknown" : "rejected");
  }
});
