/** Tests which members must answer before a new replica takes part, and the effect of their answers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { noMetrics, silentLogger } from "../../../shared/env/env.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import {
  HostMessageType,
  type IdentityQueryMessage,
  type IdentityVerdict,
  type WireMessage,
} from "../../../shared/raft/message.js";
import { emptyMembership } from "../../../shared/types/membership.js";
import type { Hello } from "../../transport/port.js";
import { IdentityCheck, type IdentityCheckedReplica, type IdentityCheckKind } from "./identity-check.js";

const SHARD = 4;
const T = 500;

function helloOf(replicaId: number): Hello {
  return {
    wireVersionMin: 2,
    wireVersionMax: 2,
    deploymentId: 1,
    hostId: `host-${replicaId}`,
    dataSetId: `set-${replicaId}`,
    incarnation: { counter: 1, nonce: "n" },
    recoveredWalSequence: 0,
    raftAddress: target(replicaId),
  };
}

function target(replicaId: number): string {
  return `h:${replicaId}`;
}

/** Replica 1 of a shard with `voters` members, before it takes part. */
class Start {
  nowMs = 1_000;
  readonly sent: { readonly to: string; readonly message: WireMessage }[] = [];
  readonly proven: boolean[] = [];
  admittedMs = -1;
  fault = "";
  readonly newcomer: IdentityCheckedReplica;
  readonly identityCheck: IdentityCheck;
  removed = new Set<number>();
  /** The data set on which this host has recorded each other member. */
  readonly recorded = new Map<number, string>();

  constructor(voters: number, kind: IdentityCheckKind) {
    const members = new Map(Array.from({ length: voters }, (_, i) => [i + 1, target(i + 1)]));
    const env = { ...createRealEnv({ logger: silentLogger }), now: () => this.nowMs, metrics: noMetrics };
    const start = this;
    this.newcomer = {
      shardId: SHARD,
      replicaId: 1,
      electionTimeoutMs: T,
      hold: "",
      raft: {
        get membership() {
          return { ...emptyMembership(), voters: members, removed: start.removed };
        },
      },
      get working() {
        return start.fault === "";
      },
      admit: (nowMs) => {
        this.newcomer.hold = "";
        this.admittedMs = nowMs;
      },
      fence: (why, code) => {
        this.fault = `${code} ${why}`;
      },
    };
    this.identityCheck = new IdentityCheck({
      deps: {
        env,
        logger: silentLogger,
        peers: {
          originOf: (_shard, replicaId) => {
            const dataSetId = this.recorded.get(replicaId);
            return dataSetId === undefined ? undefined : { dataSetId, lineage: 0, saved: true };
          },
          setOrigin: async () => {},
          isUnproven: () => kind === "unproven" && this.proven.length === 0,
          setUnproven: async (_shard, _replica, unproven) => {
            this.proven.push(!unproven);
          },
        },
        send: (to, message) => this.sent.push({ to, message }),
      },
      replica: (shardId) => (shardId === SHARD ? this.newcomer : undefined),
      flush: () => {},
    });
    this.identityCheck.begin(this.newcomer, members, kind);
  }

  get nonce(): number {
    return this.recalls()[0]?.nonce ?? 0;
  }

  recalls(): IdentityQueryMessage[] {
    return this.sent.map(({ message }) => message).filter((m) => m.type === HostMessageType.IdentityQuery);
  }

  answer(from: number, verdict: IdentityVerdict, nonce = this.nonce): void {
    const type = HostMessageType.RecallResp;
    const message = { type, shardId: SHARD, from, to: 1, term: 0, lineage: 0, nonce, verdict } as const;
    this.identityCheck.onAnswer(helloOf(from), message);
  }

  after(ms: number): void {
    this.nowMs += ms;
    this.identityCheck.tick(this.nowMs);
  }
}

/**
 * For a shard of n voters, the number of "unknown" answers that a new member needs: n − quorum + 1, but no more than
 * there are other members.
 */
const NEEDED: readonly (readonly [number, number])[] = [
  [2, 1],
  [3, 2],
  [4, 2],
  [5, 3],
  [7, 4],
];

for (const [voters, needed] of NEEDED) {
  test(`a new replica among ${voters} voters waits until ${needed} others confirm that they never knew it (P49)`, () => {
    const start = new Start(voters, "unproven");
    for (let from = 2; from <= needed; from++) {
      start.answer(from, "unknown");
      assert.match(start.newcomer.hold, /^waits for answers of replica/);
    }
    assert.deepEqual([start.admittedMs, start.proven], [-1, []]);
    start.answer(needed + 1, "unknown");
    assert.deepEqual([start.newcomer.hold, start.admittedMs, start.proven], ["", 1_000, [true]]);
  });
}

test("if one replying member is active, all others must reply: one of them may have counted its vote", () => {
  const start = new Start(5, "unproven");
  start.answer(2, "unknown");
  start.answer(3, "unknown");
  start.answer(4, "unknownButActive");
  assert.match(start.newcomer.hold, /^waits for answers of replica 5 at h:5/);
  start.answer(5, "unknown");
  assert.equal(start.newcomer.hold, "");
});

test("each member counts once, however often it replies; other replicas and earlier starts do not count", () => {
  const start = new Start(5, "unproven");
  for (let i = 0; i < 5; i++) start.answer(2, "unknown");
  start.answer(9, "unknown");
  start.answer(1, "unknown");
  start.answer(3, "unknown", start.nonce + 1);
  start.answer(4, "unknown", 0);
  start.answer(3, "known", start.nonce + 1);
  assert.notEqual(start.newcomer.hold, "");
  assert.equal(start.fault, "");
  start.answer(3, "unknown");
  start.answer(4, "unknown");
  assert.equal(start.newcomer.hold, "");
});

test("a starting replica is refused if a member knew it on another directory, whether that member replies or rejects a message", () => {
  for (const kind of ["unproven", "again", "free"] as const) {
    for (const asked of [true, false]) {
      const start = new Start(3, kind);
      start.answer(2, "unknown");
      start.answer(3, "known", asked ? start.nonce : 0);
      assert.match(start.fault, /^DL_ERR_DATA_LOST host host-3 at h:3 knows it .* new replica id/, `${kind} ${asked}`);
    }
  }
});

test("a stranger at the address of a member stops no replica, whether that member has ever run or not", () => {
  for (const recorded of [[[3, "set-old"]], [[2, "set-2"]]] as const) {
    for (const asked of [true, false]) {
      const start = new Start(3, "again");
      for (const [replicaId, dataSetId] of recorded) start.recorded.set(replicaId, dataSetId);
      start.answer(2, "unknownButActive");
      start.answer(3, "known", asked ? start.nonce : 0);
      assert.deepEqual([start.fault, start.newcomer.hold], ["", ""], `${recorded} ${asked}`);
    }
  }
});

test("a replica that a quorum has contacted is still refused by a recorded member, or while it is unproven", () => {
  const unproven = new Start(3, "unproven");
  unproven.recorded.set(2, "set-2");
  unproven.answer(3, "known");
  assert.match(unproven.fault, /^DL_ERR_DATA_LOST/);
  const free = new Start(3, "free");
  free.recorded.set(2, "set-2");
  free.answer(3, "known");
  free.recorded.set(3, "set-3");
  free.answer(3, "known");
  assert.match(free.fault, /^DL_ERR_DATA_LOST/);
});

test("a reported removal ends a new replica; one with data learns it from its shard", () => {
  const fresh = new Start(3, "unproven");
  fresh.answer(2, "removed");
  assert.match(fresh.fault, /^DL_ERR_DATA_LOST .*removed from the shard/);
  const again = new Start(3, "again");
  again.answer(2, "removed");
  assert.equal(again.fault, "");
});

test("a sole member needs no replies, and asks no member", () => {
  const start = new Start(1, "unproven");
  assert.deepEqual([start.newcomer.hold, start.proven, start.sent], ["", [true], []]);
});

test("a replica with its data waits for a reply of each member, and for an election timeout at most", () => {
  const start = new Start(3, "again");
  assert.match(start.newcomer.hold, /^asks replica 2 at h:2, replica 3 at h:3/);
  start.answer(2, "unknownButActive");
  assert.notEqual(start.newcomer.hold, "", "the other one may know that this directory is old");
  start.identityCheck.onUnreachable(target(3));
  assert.equal(start.newcomer.hold, "");
  const slow = new Start(3, "again");
  slow.after(T - 1);
  assert.notEqual(slow.newcomer.hold, "");
  slow.after(T);
  assert.equal(slow.newcomer.hold, "");
  slow.answer(2, "known");
  assert.match(slow.fault, /DATA_LOST/, "an answer that comes later counts as much");
});

test("a new replica waits without a limit", () => {
  const start = new Start(3, "unproven");
  start.identityCheck.onUnreachable(target(2));
  start.identityCheck.onUnreachable(target(3));
  for (let i = 0; i < 100; i++) start.after(60_000);
  assert.notEqual(start.newcomer.hold, "");
});

test("a starting replica repeats its query with backoff, and immediately to a member that becomes reachable", () => {
  const start = new Start(3, "unproven");
  assert.equal(start.recalls().length, 2);
  start.answer(2, "unknown");
  let before = start.recalls().length;
  for (let i = 0; i < 600; i++) start.after(100);
  const asked = start.recalls().length - before;
  assert.ok(asked >= 8 && asked <= 14, `${asked} times in a minute`);
  assert.ok(start.sent.slice(2).every(({ to }) => to === target(3)));
  before = start.recalls().length;
  start.identityCheck.onConnected(target(3));
  assert.equal(start.recalls().length, before + 1);
});

test("later members are asked, removed ones are not waited for", () => {
  const start = new Start(3, "free");
  start.answer(2, "unknown");
  start.identityCheck.introduce(start.newcomer, 8, target(8));
  start.after(1_000);
  assert.equal(start.recalls().at(-1)?.to, 8);
  start.answer(8, "unknown");
  start.removed = new Set([3]);
  start.after(60_000);
  const before = start.recalls().length;
  for (let i = 0; i < 50; i++) start.after(60_000);
  assert.equal(start.recalls().length, before, "nothing runs when all have answered or left");
});
