/** Tests the order of the steps of `master replace`. test/sim/system runs them, and loses a zone in between. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import { planRemoveMaster } from "./master-members.js";
import { nextRequestedReplacementStep, RequestedMasterReplacer } from "./requested-master-replacer.js";
import type { MasterStore } from "./store.js";

const DEAD_MS = 60_000;
const RECORD = { raftAddress: "m4", oldId: 3, newId: 4, lineage: 0 };
const JOINING = { nonVotings: [4] };
const PAIRED = { voters: [1, 2, 3, 4], joint: { outgoing: 3, incoming: 4 } };

interface State {
  readonly voters?: readonly number[];
  readonly nonVotings?: readonly number[];
  readonly removed?: readonly number[];
  readonly joint?: typeof PAIRED.joint;
  /** Members that are not listed have just answered. */
  readonly silentMs?: Readonly<Record<number, number>>;
  /** Members that this leader has never heard. */
  readonly unheard?: readonly number[];
  readonly lineage?: number;
}

/** What master 1 sees as the leader. Master `n` has the address `mn`. */
function infoOf(state: State): ClusterInfo {
  const { voters = [1, 2, 3], nonVotings = [], removed = [], silentMs = {}, unheard = [], lineage = 0, joint } = state;
  const mapOf = (ids: readonly number[]) => new Map(ids.map((id) => [id, `m${id}`]));
  const members = { voters: mapOf(voters), nonVotings: mapOf(nonVotings), witnesses: new Map() };
  const membership = { ...members, lineage, configChangeIndex: 1, removed: new Set(removed), joint };
  const progress = [...voters, ...nonVotings].map((id) => {
    return { replicaId: id, match: unheard.includes(id) ? 0 : 1, silentMs: silentMs[id] ?? 0 };
  });
  const info = { isLeader: true, replicaId: 1, commit: 1, lineage, membership, progress };
  return info as Partial<ClusterInfo> as ClusterInfo;
}

function stepOf(state: State): string {
  return nextRequestedReplacementStep(infoOf(state), RECORD, DEAD_MS) ?? "";
}

test("a running master is replaced by joint consensus, unless the promotion leaves the quorum as it is", () => {
  assert.equal(stepOf({}), "add");
  assert.equal(stepOf({ ...JOINING, unheard: [4] }), "");
  assert.equal(stepOf(JOINING), "pair");
  assert.equal(stepOf(PAIRED), "finish");
  assert.equal(stepOf({ voters: [1, 2, 4], removed: [3] }), "forget");
  assert.equal(stepOf({ ...JOINING, voters: [1, 3] }), "promote");
  assert.equal(stepOf({ voters: [1, 3, 4] }), "finish");
});

test("an old master that falls silent is removed before the promotion, once the new one has caught up", () => {
  assert.equal(stepOf({ ...JOINING, unheard: [3] }), "", "a new leader waits until it knows");
  assert.equal(stepOf({ ...JOINING, silentMs: { 3: 2_000 } }), "finish");
  assert.equal(stepOf({ ...JOINING, silentMs: { 3: DEAD_MS }, unheard: [4] }), "");
  assert.equal(stepOf({ ...JOINING, voters: [1, 2], removed: [3] }), "forget");
});

test("a new master that stays silent is abandoned, and never displaces one that answers", () => {
  assert.equal(stepOf({ ...PAIRED, silentMs: { 4: 19_999 } }), "");
  assert.equal(stepOf({ ...PAIRED, silentMs: { 4: 20_000 } }), "abandon");
  assert.equal(stepOf({ ...PAIRED, silentMs: { 3: 20_000, 4: 20_000 } }), "finish", "their zone is lost");
  assert.equal(stepOf({ ...JOINING, silentMs: { 3: DEAD_MS, 4: DEAD_MS } }), "abandon", "their zone is lost");
  assert.equal(stepOf({ ...JOINING, silentMs: { 4: 3_599_999 } }), "");
  assert.equal(stepOf({ ...JOINING, silentMs: { 4: 3_600_000 } }), "abandon");
});

test("the record is deleted after a recovery, or if an operator removes the new master", () => {
  assert.equal(stepOf({ ...JOINING, lineage: 1 }), "forget");
  assert.equal(stepOf({ removed: [4] }), "forget");
});

test("in a joint configuration only one of the pair can be removed, and only if a quorum is left", () => {
  const remove = (id: number, state: State) => planRemoveMaster({ info: () => infoOf(state) } as MasterStore, `m${id}`);
  assert.throws(() => remove(2, PAIRED), { code: "DL_ERR_CONFIG_CHANGE_PENDING" });
  assert.deepEqual(remove(4, PAIRED).plan, ["master 4 at m4 is removed permanently"]);
  assert.throws(() => remove(3, { ...PAIRED, unheard: [2, 4] }), { code: "DL_ERR_UNSAFE" });
});

test("a master that votes already cannot replace another, except in a repeated request", async () => {
  const request = (state: State, raftAddress: string, requestedReplacement?: typeof RECORD) => {
    const info = infoOf(state);
    const view = () => ({ featureLevel: 10, requestedReplacement });
    const store = { info: () => info, membership: () => info.membership, lineage: () => 0, view };
    const env = createRealEnv({ logger: silentLogger });
    const replacer = new RequestedMasterReplacer({ env, store: store as unknown as MasterStore, deadMs: DEAD_MS });
    return replacer.request("m3", raftAddress, true);
  };
  await assert.rejects(request({}, "m2"), { code: "DL_ERR_INVALID_ARGUMENT", message: /m2 is already a voting/ });
  assert.equal((await request(JOINING, "m4")).replicaId, 4);
  assert.equal((await request(PAIRED, "m4", RECORD)).needed, false);
});
