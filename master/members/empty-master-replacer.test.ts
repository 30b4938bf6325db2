/** Tests the decision to replace a master that waits with an empty directory. test/sim/system runs the steps. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import { MasterState } from "../db/index.js";
import { nextEmptyMasterReplacementStep } from "./empty-master-replacer.js";
import { whyMasterReplacementIsBlocked } from "./master-members.js";

const DEAD_MS = 60_000;
const RECORD = { raftAddress: "c", oldId: 3, newId: 4, lineage: 0 };

interface State {
  readonly voters?: Readonly<Record<number, string>>;
  readonly nonVotings?: Readonly<Record<number, string>>;
  readonly removed?: readonly number[];
  readonly silentMs?: Readonly<Record<number, number>>;
  readonly lineage?: number;
  readonly waiting?: readonly string[];
  readonly recorded?: typeof RECORD;
}

/** The step of master 1. By default master 3 at c is silent for DEAD_MS, and an empty master waits there. */
function stepOf(state: State): string {
  const { voters = { 1: "a", 2: "b", 3: "c" }, nonVotings = {}, removed = [], lineage = 0 } = state;
  const { silentMs = { 3: DEAD_MS }, waiting = ["c"], recorded } = state;
  const mapOf = (members: object) => new Map(Object.entries(members).map(([id, at]) => [Number(id), at]));
  const members = { voters: mapOf(voters), nonVotings: mapOf(nonVotings), witnesses: new Map() };
  const membership = { ...members, lineage, configChangeIndex: 1, removed: new Set(removed) };
  const progress = [...mapOf(silentMs)].map(([replicaId, ms]) => ({ replicaId, match: 1, silentMs: ms }));
  const info = { isLeader: true, replicaId: 1, lineage, membership, progress } as Partial<ClusterInfo> as ClusterInfo;
  const step = nextEmptyMasterReplacementStep(info, { deadMs: DEAD_MS, waiting, recorded });
  return step === undefined ? "" : `${step.kind} ${Object.values(step.replacement).slice(0, 3).join(" ")}`;
}

test("a replacement begins only for a voter that is silent for downAfter, at whose address a master waits", () => {
  assert.equal(stepOf({}), "begin c 3 4");
  assert.equal(stepOf({ silentMs: { 3: DEAD_MS - 1 } }), "");
  assert.equal(stepOf({ waiting: [] }), "");
  assert.equal(stepOf({ waiting: ["b", "d"] }), "", "b answers, and d is no member");
  assert.equal(stepOf({ waiting: ["a"], silentMs: { 1: DEAD_MS } }), "", "the leader has its data");
  assert.equal(stepOf({ nonVotings: { 4: "d" } }), "", "another master is joining");
  assert.equal(stepOf({ nonVotings: { 4: "d" }, silentMs: { 3: DEAD_MS, 4: DEAD_MS } }), "begin c 3 5");
});

test("a recorded replacement continues under any leader, and ends when somebody else changes the masters", () => {
  const recorded = RECORD;
  const two = { voters: { 1: "a", 2: "b" }, removed: [3] };
  assert.equal(stepOf({ recorded }), "remove c 3 4");
  assert.equal(stepOf({ recorded, silentMs: {} }), "cancel c 3 4", "the old master is back");
  assert.equal(stepOf({ recorded, waiting: [] }), "cancel c 3 4");
  assert.equal(stepOf({ recorded, ...two, waiting: [] }), "add c 3 4");
  assert.equal(stepOf({ recorded, ...two, nonVotings: { 4: "c" } }), "", "only the promotion is left");
  assert.equal(stepOf(two), "", "an operator has removed the old master");
  assert.equal(stepOf({ recorded, ...two, removed: [3, 4] }), "", "an operator has removed the new master");
  assert.equal(stepOf({ recorded, ...two, lineage: 1 }), "", "the masters were recovered");
});

test("masters stay as they are while the scheduler is paused or a recovery is unconfirmed", () => {
  const why = (change: Partial<MasterState>, lineage = 0): string => {
    const view = Object.assign(new MasterState(), { deploymentId: 7 }, change).view();
    return whyMasterReplacementIsBlocked({ view: () => view, lineage: () => lineage });
  };
  assert.equal(why({}), "");
  assert.match(why({ scheduler: { paused: true, reason: "", changedAtMs: 0 } }), /paused/);
  assert.match(why({}, 1), /not confirmed/);
  assert.equal(why({ confirmedLineage: 1 }, 1), "");
});
