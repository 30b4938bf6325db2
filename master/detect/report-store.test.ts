/** Tests the image of the hosts' reports. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyMembership, type Membership } from "../../shared/types/membership.js";
import { info, replica } from "../../test/kit/detect/detect-fixtures.js";
import { ReportStore } from "./index.js";

test("the leader claim with the highest (lineage, term, CCI) among fresh hosts counts (M6)", () => {
  const reports = new ReportStore(1_000);
  const claim = (hostId: string, term: number, lineage = 0): void =>
    reports.onReport(info(hostId, 1, { clusterInfo: [replica(1, term, { isLeader: true, term, lineage })] }));
  claim("h1", 4);
  claim("h2", 7);
  claim("h3", 5, 1);
  assert.equal(reports.leaderOf(1, () => true)?.hostId, "h3");
  assert.equal(reports.leaderOf(1, (h) => h !== "h3")?.hostId, "h2");
  assert.equal(
    reports.leaderOf(1, () => false),
    undefined,
  );
  reports.onReport(info("h3", 2, { clusterInfo: [replica(1, 5, { isLeader: true, fault: "fenced" })] }));
  assert.equal(reports.leaderOf(1, () => true)?.hostId, "h2", "a fenced replica does not lead");
});

test("a leader that has stepped down stays the last one until a successor reports", () => {
  const reports = new ReportStore(1_000);
  const report = (hostId: string, term: number, isLeader: boolean): void =>
    reports.onReport(info(hostId, term, { clusterInfo: [replica(1, Number(hostId[1]), { isLeader, term })] }));
  const last = () => [reports.lastLeaderOf(1)?.hostId, reports.lastLeaderOf(1)?.info.term];
  report("h1", 2, true);
  report("h1", 3, false);
  assert.deepEqual([reports.leaderOf(1, () => true), ...last()], [undefined, "h1", 2]);
  report("h2", 3, true);
  assert.deepEqual(last(), ["h2", 3]);
  reports.onReport(info("h2", 5, { logInfoIncluded: true }));
  assert.deepEqual(last(), ["h2", 3], "its host has lost the replica");
  reports.onReport(info("h1", 5, { logInfoIncluded: true }));
  assert.equal(reports.lastLeaderOf(1), undefined, "no host has the shard any more");
});

test("stored replicas come from log info of this start, kept until the next list", () => {
  const reports = new ReportStore(1_000);
  assert.equal(reports.dataOn("h1", 1), undefined, "not told yet is not the same as nothing");
  reports.onReport(info("h1", 1, { logInfoIncluded: true, logInfo: [{ shardId: 1, replicaId: 4 }] }));
  assert.deepEqual(reports.dataOn("h1", 1), [4]);
  assert.deepEqual(
    reports.replicasOf(1).map((r) => [r.replicaId, r.info]),
    [[4, undefined]],
  );
  reports.onReport(info("h1", 2, { clusterInfo: [replica(2, 9)] }));
  assert.deepEqual(reports.dataOn("h1", 1), [4]);
  assert.deepEqual(reports.dataOn("h1", 2), [9], "loaded since the list");
  assert.equal(reports.replicasOf(2).length, 1);
  reports.onReport(info("h1", 3));
  assert.deepEqual(
    reports.replicasOf(2).map((r) => r.info),
    [undefined],
    "stopped, data still there",
  );
  reports.onReport(info("h1", 1, { incarnation: { counter: 2, nonce: "x" } }));
  assert.equal(reports.dataOn("h1", 1), undefined, "a new start must list again");
  reports.onReport(info("h1", 2, { incarnation: { counter: 2, nonce: "x" }, logInfoIncluded: true }));
  assert.deepEqual(reports.dataOn("h1", 1), []);
  assert.deepEqual(reports.replicasOf(1), []);
  assert.equal(reports.highestReplicaId, 9);
});

test("a membership that shard 0 also has is stored once; a different one is kept as reported", () => {
  const of = (target: string): Membership => ({
    ...emptyMembership(),
    configChangeIndex: 3,
    voters: new Map([[1, target]]),
  });
  const confirmed = of("h1");
  const spec = { name: "", app: "kv", voters: 1, nonVotings: 0, witnesses: 0, placement: [], region: "" };
  const settings = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 0, compactionOverhead: 0 };
  const reports = new ReportStore(1_000, () => ({ confirmed, spec: { ...spec, settings } }));
  const clusterInfo = [replica(1, 1, { membership: of("h1") }), replica(2, 1, { membership: of("h2") })];
  reports.onReport(info("h1", 1, { clusterInfo }));
  assert.equal(reports.replicaOn("h1", 1, 1)?.membership, confirmed);
  assert.deepEqual(reports.replicaOn("h1", 2, 1)?.membership, of("h2"));
  assert.deepEqual([...reports.replicasOn("h1")], clusterInfo);
});

test("replicas of a shard are counted as they are listed, also where a host has more than one", () => {
  const reports = new ReportStore(1_000);
  const stored = (replicaId: number) => ({ shardId: 1, replicaId });
  const held = [
    { clusterInfo: [replica(1, 1)], logInfo: [stored(1)] },
    { clusterInfo: [replica(1, 2)], logInfo: [stored(2), stored(7)] },
    { clusterInfo: [], logInfo: [stored(3)] },
  ];
  for (const [i, rows] of held.entries()) {
    reports.onReport(info(`h${i}`, 1, { ...rows, logInfoIncluded: true }));
    assert.equal(reports.countOf(1), reports.replicasOf(1).length);
  }
  assert.equal(reports.countOf(1), 4, "one that a host only stores is seen, and cleared away");
  reports.onReport(info("h1", 2, { clusterInfo: [replica(1, 2)], logInfo: [stored(2)], logInfoIncluded: true }));
  assert.equal(reports.countOf(1), 3);
});
