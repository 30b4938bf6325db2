/** Tests that the demo detects every kind of damage. Each test plants one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkShardWrites, compareHashes, parseAppendedValues, type ShardValuesFromHost } from "./demo-check.js";
import { keyForDemoValue, type ShardLedger, type WriteOutcome } from "./demo-load.js";
import { type DemoReport, evaluateDemoReport } from "./demo-report.js";

function ledgerOf(outcomes: WriteOutcome[]): ShardLedger {
  return { shardId: 1, outcomes, acked: outcomes.filter((outcome) => outcome === "acked").length };
}

function readOf(address: string, values: readonly number[]): ShardValuesFromHost {
  const byKey = new Map<string, number[]>();
  for (const value of values) byKey.set(keyForDemoValue(value), [...(byKey.get(keyForDemoValue(value)) ?? []), value]);
  return { address, values: byKey };
}

test("every acknowledged write exactly once on every host: no finding", () => {
  const check = checkShardWrites(ledgerOf(["acked", "unknown", "acked", "unknown", "refused"]), [
    readOf("a", [0, 2, 3]),
    readOf("b", [0, 2, 3]),
  ]);
  assert.deepEqual(check, { lost: 0, double: 0, unknownApplied: 1, findings: [] });
});

test("an acknowledged write missing on one host is lost", () => {
  const check = checkShardWrites(ledgerOf(["acked", "acked"]), [readOf("a", [0, 1]), readOf("b", [0])]);
  assert.equal(check.lost, 1);
  assert.match(check.findings[0] ?? "", /value 1 was acknowledged but is missing, read through b/);
});

test("a write that is present twice, was refused, was never written, or has another key is damage", () => {
  const ledger = ledgerOf(["acked", "refused"]);
  assert.equal(checkShardWrites(ledger, [readOf("b", [0, 0])]).double, 1);
  assert.equal(checkShardWrites(ledger, [readOf("b", [0, 1])]).double, 1);
  assert.equal(checkShardWrites(ledger, [readOf("b", [0, 99])]).double, 1);
  assert.equal(checkShardWrites(ledger, [{ address: "b", values: new Map([["k9", [0]]]) }]).double, 1);
});

test("parses values as `append` writes them", () => {
  assert.deepEqual(parseAppendedValues("3,67,131,"), [3, 67, 131]);
  assert.deepEqual(parseAppendedValues(""), []);
});

test("replicas are equal only with one hash at one index; two hashes at one index prove a difference", () => {
  assert.equal(compareHashes(["5:aa", "5:aa", "5:aa"]), "equal");
  assert.equal(compareHashes(["5:aa", "4:bb", "5:aa"]), "waiting");
  assert.equal(compareHashes(["5:aa", "4:bb", "5:cc"]), "different");
  assert.equal(compareHashes(["5:aa", ""]), "waiting");
});

const GOOD: DemoReport = {
  hosts: 5,
  shards: 16,
  voters: 3,
  killed: ["host", "master"],
  hangRepairedMs: 9_000,
  hangWriteGapMs: 3_000,
  detectedMs: 1,
  repairedMs: 1,
  masterFailoverMs: 1,
  operationsAtFailover: 1,
  operationsContinued: 1,
  cleanedMs: 1,
  maxWriteGapMs: 1,
  maxWriteGapDuring: "host kill",
  electionTimeoutMs: 500,
  ackedWrites: 1_001,
  unknownWrites: 5,
  unknownApplied: 1,
  lostWrites: 0,
  doubleWrites: 0,
  shardsAtStrength: 16,
  replicasEqual: true,
  downAfterMs: 5_000,
  totalMs: 1,
};

test("the verdict depends on writes, number of replicas and equality, not on times", () => {
  assert.equal(evaluateDemoReport(GOOD).ok, true);
  const slow = { detectedMs: -1, repairedMs: -1, masterFailoverMs: -1, maxWriteGapMs: 99_999, cleanedMs: -1 };
  assert.equal(evaluateDemoReport({ ...GOOD, ...slow }).ok, true);
  for (const bad of [
    { lostWrites: 1 },
    { doubleWrites: 1 },
    { ackedWrites: 1_000 },
    { shardsAtStrength: 15 },
    { replicasEqual: false },
  ]) {
    const verdict = evaluateDemoReport({ ...GOOD, ...bad });
    assert.equal(verdict.ok, false, JSON.stringify(bad));
    assert.equal(verdict.problems.length, 1);
  }
});
