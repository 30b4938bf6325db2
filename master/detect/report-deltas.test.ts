/** Tests that deltas and full reports give the same image, whichever messages are lost. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReportDeltaBuilder } from "../../nodehost/agent/report-delta-builder.js";
import type { ClusterInfo, LogInfo } from "../../shared/types/replica-report.js";
import { reportBucketOf } from "../../shared/types/report-sums.js";
import { info, replica } from "../../test/kit/detect/detect-fixtures.js";
import { fc } from "../../test/kit/fast-check.js";
import { ReportStore } from "./index.js";

const HOST = "h1";
const INTERVAL_MS = 1_000;

/** One state of a host in a sequence of reports. */
interface Step {
  readonly rows: readonly ClusterInfo[];
  readonly logInfo: readonly LogInfo[];
  readonly isLost: boolean;
}

const row = fc
  .record({
    shardId: fc.integer({ min: 1, max: 200 }),
    replicaId: fc.integer({ min: 1, max: 3 }),
    term: fc.nat(3),
    applied: fc.nat(2_000),
    isLeader: fc.boolean(),
    silentMs: fc.constantFrom(0, 100, 5_000),
    match: fc.constantFrom(0, 1, 1_000),
  })
  .map(({ shardId, replicaId, silentMs, match, ...rest }) =>
    replica(shardId, replicaId, {
      ...rest,
      commit: rest.applied,
      progress: rest.isLeader ? [{ replicaId: 9, match, silentMs }] : [],
    }),
  );

const step: fc.Arbitrary<Step> = fc.record({
  rows: fc.uniqueArray(row, { selector: (r) => r.shardId, maxLength: 30 }),
  logInfo: fc.uniqueArray(fc.record({ shardId: fc.nat(20), replicaId: fc.integer({ min: 1, max: 2 }) }), {
    selector: (l) => `${l.shardId}/${l.replicaId}`,
    maxLength: 4,
  }),
  isLost: fc.boolean(),
});

/** Everything that the planner can read about one host, except for log positions, which deltas omit. */
function seen(reports: ReportStore): unknown {
  const rows = [...reports.replicasOn(HOST)].sort((a, b) => a.shardId - b.shardId);
  const shards = Array.from({ length: 201 }, (_, shardId) => reports.replicasOf(shardId).map((r) => r.replicaId));
  const leaders = Array.from({ length: 201 }, (_, shardId) => reports.leaderOf(shardId, () => true)?.info.replicaId);
  const own = rows.map(({ shardId, replicaId, term, isLeader }) => ({ shardId, replicaId, term, isLeader }));
  return {
    own,
    shards,
    leaders,
    stored: Array.from({ length: 21 }, (_, id) => reports.dataOn(HOST, id)?.length ?? -1),
  };
}

test("a store that has filled the gaps of lost deltas equals one built from full reports", async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 8 }), (steps) => {
      const maker = new ReportDeltaBuilder(INTERVAL_MS);
      const [byDeltas, byReports] = [new ReportStore(INTERVAL_MS), new ReportStore(INTERVAL_MS)];
      let sequence = 0;
      for (const [n, { rows, logInfo, isLost }] of steps.entries()) {
        sequence += 1;
        const report = info(HOST, sequence, { clusterInfo: rows, logInfoIncluded: true, logInfo });
        byReports.onReport(report);
        const delta = n === 0 ? undefined : maker.next(report);
        if (delta === undefined) {
          maker.whole(report);
          byDeltas.onReport(report);
          continue;
        }
        if (isLost) continue;
        const missing = byDeltas.onDelta(delta);
        if (missing?.all === true) {
          maker.whole(report);
          byDeltas.onReport(report);
        } else if (missing !== undefined) {
          maker.ask(missing.buckets);
          const second = maker.next(report);
          assert.ok(second !== undefined);
          assert.equal(byDeltas.onDelta(second), undefined, "nothing is missing after it");
        }
        assert.deepEqual(seen(byDeltas), seen(byReports));
      }
    }),
    { numRuns: 300 },
  );
});

test("a delta is accepted only after a full report of the same start", () => {
  const reports = new ReportStore(INTERVAL_MS);
  const maker = new ReportDeltaBuilder(INTERVAL_MS);
  const first = info(HOST, 1, { clusterInfo: [replica(1, 1)] });
  maker.whole(first);
  const later = info(HOST, 2, { clusterInfo: [replica(1, 1)] });
  assert.equal(reports.takesDelta(later), false, "not known at all");
  reports.onReport(first);
  assert.equal(reports.takesDelta(later), true);
  assert.equal(reports.takesDelta({ ...later, incarnation: { counter: 2, nonce: "m" } }), false, "another start");
  assert.equal(reports.takesDelta({ ...later, dataSetId: "another" }), false, "another disk");
  reports.onReport({ ...first, sequence: 2, clusterInfo: [replica(1, 1), replica(1, 2)] });
  assert.equal(reports.takesDelta(later), false, "two replicas of a shard are told of whole");
});

test("steady replicas need only 16 rows while they apply entries; a lagging or silent member needs one each time", () => {
  const maker = new ReportDeltaBuilder(INTERVAL_MS);
  const report = (n: number, change: (shardId: number) => Partial<ClusterInfo>) => {
    const clusterInfo = Array.from({ length: 100 }, (_, i) =>
      replica(i + 1, 1, { isLeader: true, applied: 10 * n, commit: 10 * n, ...change(i + 1) }),
    );
    return info(HOST, n, { clusterInfo });
  };
  const steady = (n: number) => () => ({ progress: [{ replicaId: 2, match: 10 * n - 1, silentMs: n }] });
  maker.whole(report(1, steady(1)));
  const delta = maker.next(report(2, steady(2)));
  const [turn = -1] = delta?.buckets ?? [];
  assert.equal(delta?.buckets.length, 1, "one bucket goes whole each time");
  assert.equal(delta.info.clusterInfo.filter((r) => reportBucketOf(r.shardId) !== turn).length, 16);
  const troubled = (n: number, member: { match: number; silentMs: number }) => (shardId: number) =>
    shardId === 7 ? { progress: [{ replicaId: 2, ...member }] } : steady(n)();
  for (const [n, member] of [
    [3, { match: 29, silentMs: 2_000 }],
    [4, { match: 39, silentMs: 3_000 }],
    [5, { match: 0, silentMs: 0 }],
    [6, { match: 59, silentMs: 0 }],
  ] as const) {
    const reported = maker.next(report(n, troubled(n, member)))?.info.clusterInfo ?? [];
    assert.ok(
      reported.some((r) => r.shardId === 7),
      `report ${n}`,
    );
    assert.ok(reported.length < 10 + 16, `report ${n}`);
  }
});

test("a changed load is reported once, and does not make the planner check a shard", () => {
  const maker = new ReportDeltaBuilder(INTERVAL_MS);
  const reports = new ReportStore(INTERVAL_MS);
  // Its bucket is not sent completely in the next reports.
  const shardId = Array.from({ length: 99 }, (_, i) => i + 1).find((id) => reportBucketOf(id) > 10) ?? 0;
  const report = (n: number, writesPerSecond: number) => {
    const load = { writesPerSecond, readsPerSecond: 0, bytesPerSecond: 0, sizeBytes: 0 };
    return info(HOST, n, { clusterInfo: [replica(shardId, 1, { isLeader: true, leaderId: 1, load })] });
  };
  maker.whole(report(1, 0));
  reports.onReport(report(1, 0));
  reports.takeChanged();
  for (const [n, writes, rows] of [
    [2, 0, 0],
    [3, 700, 1],
    [4, 700, 0],
    [5, 0, 1],
  ] as const) {
    const delta = maker.next(report(n, writes));
    assert.equal(delta?.info.clusterInfo.length, rows, `report ${n}`);
    assert.equal(reports.onDelta(delta), undefined);
    assert.equal(reports.leaderOf(shardId, () => true)?.info.load?.writesPerSecond, writes);
  }
  assert.equal(reports.hasChanged, false);
});

test("a change that the checksums do not cover is sent until a master has replied", () => {
  const maker = new ReportDeltaBuilder(INTERVAL_MS);
  const refusal = { accepts: "nothing", cause: "log", peerId: "", takesEntries: true } as const;
  // The buckets take turns, and this shard's does not come up.
  const shardId = [1, 2, 3].find((id) => reportBucketOf(id) > 8) ?? assert.fail();
  const report = (more: Partial<ClusterInfo>) => ({ ...info(HOST, 1), clusterInfo: [replica(shardId, 1, more)] });
  const sent = (more: Partial<ClusterInfo>) => maker.next(report(more))?.info.clusterInfo.map((one) => one.refusal);
  maker.whole(report({}));
  assert.deepEqual([sent({}), sent({ refusal }), sent({ refusal })], [[], [refusal], [refusal]]);
  maker.confirm();
  assert.deepEqual([sent({ refusal }), sent({}), sent({})], [[], [undefined], [undefined]]);
});

test("a member that stays silent is reported less and less often, and its return immediately", () => {
  const maker = new ReportDeltaBuilder(INTERVAL_MS);
  // Reports also repeat the buckets in rotation, and reach the bucket of this shard only later.
  const shardId = [1, 2, 3, 4].find((id) => reportBucketOf(id) > 8) ?? assert.fail();
  const report = (silentMs: number) => {
    const progress = [{ replicaId: 9, match: 1, silentMs }];
    return info(HOST, 1, { clusterInfo: [replica(shardId, 1, { isLeader: true, commit: 1, progress })] });
  };
  maker.whole(report(2_000));
  const rows = [2_100, 2_900, 3_000, 20_000, 24_000, 25_000, 0].map(
    (silentMs) => maker.next(report(silentMs))?.info.clusterInfo.length,
  );
  assert.deepEqual(rows, [0, 1, 0, 1, 0, 1, 1]);
});

test("deltas refresh a few applied indexes, the oldest first, and say how old the others are", () => {
  const [maker, reports] = [new ReportDeltaBuilder(INTERVAL_MS), new ReportStore(INTERVAL_MS)];
  // The rotation of buckets does not reach these shards during the test.
  const shardIds = Array.from({ length: 100 }, (_, i) => i).filter((id) => reportBucketOf(id) > 4);
  const reportAt = (n: number, applied: number) => {
    const clusterInfo = shardIds.slice(0, 40).map((shardId) => replica(shardId, 1, { applied }));
    return info(HOST, n, { clusterInfo, uptimeMs: n * INTERVAL_MS });
  };
  reports.onReport(maker.whole(reportAt(1, 5)));
  const states = [2, 3, 4, 5].map((n) => {
    const delta = maker.next(reportAt(n, 3_000)) ?? assert.fail();
    maker.confirm();
    reports.onDelta(delta);
    const current = [...reports.replicasOn(HOST)].filter(({ applied }) => applied === 3_000).length;
    return [current, reports.of(HOST)?.appliedAgeMs];
  });
  assert.deepEqual(states, [
    [16, 1_000],
    [32, 2_000],
    [40, undefined],
    [40, undefined],
  ]);
});
