import assert from "node:assert/strict";
import { test } from "node:test";
import { levelOfState, STATE_LEVELS } from "../../shared/text/state-levels.js";
import { judgeDeployment, type VerdictFacts } from "./verdict.js";

const NO_SHARDS = { healthy: 0, creating: 0, moving: 0, degraded: 0, unavailable: 0, unknown: 0 };
const NO_NOTES = { stalledReplicas: [], shardNotes: [], hostNotes: [], overloadNotes: [], networkNotes: [] };
const HEALTHY: VerdictFacts = {
  mode: "running",
  shards: 4,
  shardStates: { ...NO_SHARDS, healthy: 4 },
  shardsUnknown: false,
  shardsRefusingWrites: 0,
  shardsNotSpread: 0,
  shardRestrictions: {},
  hosts: { up: 3, removed: 1 },
  hostsDrained: 0,
  masters: [{ reachable: true }],
  keyspaces: [{ problems: [] }],
  heapNotes: [],
  diskNotes: [],
  ...NO_NOTES,
};

function verdictOf(facts: Partial<VerdictFacts>, states: Partial<typeof NO_SHARDS> = {}): string {
  const { level, text } = judgeDeployment({ ...HEALTHY, shardStates: { ...NO_SHARDS, ...states }, ...facts });
  return `${level}: ${text}`;
}

test("the verdict names the worst problem of the shards", () => {
  assert.equal(verdictOf({}), "ok: All 4 shards healthy");
  assert.equal(verdictOf({ shardRestrictions: { blocked: 1, limited: 2 } }), "ok: All 4 shards healthy; 1 blocked");
  assert.equal(verdictOf({}, { moving: 2 }), "busy: 2 of 4 shards moving");
  assert.equal(verdictOf({}, { moving: 2, degraded: 1 }), "warn: 1 of 4 shards degraded");
  assert.equal(verdictOf({}, { unknown: 2, degraded: 1 }), "warn: State of 2 of 4 shards unknown: waiting for reports");
  assert.equal(verdictOf({ shardsRefusingWrites: 1 }, { degraded: 1 }), "bad: 1 of 4 shards rejecting writes");
  assert.equal(verdictOf({ mode: "observeOnly" }, { unavailable: 3 }), "bad: 3 of 4 shards unavailable");
  assert.match(verdictOf({ shardsUnknown: true }), /^bad: State unknown/);
});

test("healthy shards are not green while there is any warning", () => {
  const warnings: Partial<VerdictFacts>[] = [
    ...[...Object.keys(NO_NOTES), "heapNotes", "diskNotes"].map((name) => ({ [name]: ["a note"] })),
    ...["failing", "isolated", "down", "a state of a newer master"].map((state) => ({ hosts: { [state]: 1 } })),
    { mode: "paused" },
    { mode: "warmingUp" },
    { shardsNotSpread: 1 },
    { shardRestrictions: { full: 1 } },
    { masters: [{ reachable: false }] },
    { keyspaces: [{ problems: ["1 alarm fails"] }] },
    { backup: { needsAttention: true } },
    { certificates: { needsAttention: true } },
  ];
  for (const facts of warnings) assert.match(verdictOf(facts), /^warn: All 4 shards healthy, but /);
});

test("a state without a level needs attention", () => {
  assert.deepEqual(["up", "constructor", ""].map(levelOfState), [STATE_LEVELS.up, "warn", "warn"]);
});
