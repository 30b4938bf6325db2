/** What a host counts and measures of its objects, on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TextMetrics } from "../../../shared/env/text-metrics.js";
import { OBJECT_STATS_ROWS_MAX, OTHER_STATS_ROW_NAME } from "../../../shared/types/object-reports.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { defineObject, Refusal } from "../../objects.js";
import { parseStoredTaskError } from "../method-runs/failure-recorder.js";
import { MethodCounters } from "../method-runs/method-counters.js";
import { AnswerKind } from "../state/formats/outcome.js";
import { KeyspaceMeter, type MeteredObjectReplica } from "./keyspace-meter.js";
import { objectMetrics } from "./object-metrics.js";

const Job = defineObject("job", {
  initial: () => ({ n: 0 }),
  args: { add: [Number] },
  commands: {
    add: ({ state }, n) => (state.n += n),
    refuse() {
      throw new Refusal("no");
    },
    fail(_, text: string) {
      throw new TypeError(text);
    },
    tell({ send }, to: string, name: "fail" | "refuse", text: string) {
      send(Job, to, name as "fail", text);
    },
  },
  queries: { n: ({ state }) => state.n },
});

function meterOf(
  now: () => number,
  replicas: () => Iterable<MeteredObjectReplica>,
  keyspaceOf = (): string | undefined => "main",
) {
  return new KeyspaceMeter({ now, replicas, keyspaceOf, showsKeys: true });
}

function counted(meter: MethodCounters): MeteredObjectReplica[] {
  return [{ shardId: 1, takeRuns: () => meter.take(), figures: () => undefined }];
}

test("runs count by outcome, and failing messages until they are gone, also after a restart", async () => {
  const shards = new ObjectShards([Job]);
  const meter = meterOf(
    () => shards.world.nowMs,
    () => [shards.replica(1)],
  );
  await shards.call("a", "add", [1]);
  await shards.call("a", "n");
  for (const name of ["add", "refuse", "fail"]) await assert.rejects(shards.call("a", name, ["x"]));
  const outcomes = Object.fromEntries(meter.reports()[0]?.runs.map((row) => [row.method, row.outcomes]) ?? []);
  assert.deepEqual(outcomes, { add: [1, 0, 0, 1], n: [1, 0, 0, 0], refuse: [0, 1, 0, 0], fail: [0, 0, 1, 0] });
  for (const key of ["b", "c"]) await shards.call("a", "tell", [key, "fail", `\0["${key}"]`]);
  await shards.world.run(5_000);
  await shards.restart();
  const [report] = meter.reports();
  assert.deepEqual(report?.failing, [{ type: "job", method: "fail", count: 2, stopped: 0 }]);
  assert.deepEqual([report?.objects, report?.messages, report?.waitingMs], [[{ type: "job", count: 1 }], 2, 0]);
  const { count, failing } = await shards.operate(1, "failing", { key: "c" });
  assert.deepEqual([count, failing[0]?.text], [1, 'TypeError: \0["c"]']);
  await shards.operate(1, "amend", { action: "drop", type: "job", dryRun: false });
  assert.deepEqual(meter.reports()[0]?.failing, []);
});

test("a stored error without valid details is read as it is", () => {
  for (const error of ["a", "a\0", "a\0{}", "a\0[1]", "a\0[1,"])
    assert.deepEqual(parseStoredTaskError(error), { error });
});

test("a message that cannot be delivered is overdue, and fills a budget, until its shard is back", async () => {
  const shards = new ObjectShards([Job]);
  const meter = meterOf(
    () => shards.world.nowMs,
    () => [shards.replica(1)],
  );
  shards.away.add(2);
  for (let i = 0; i < 12; i++) await shards.call("a", "tell", ["2b", "refuse", "x".repeat(60_000)]);
  await shards.world.run(2_000);
  meter.measure();
  await shards.world.run(40_000);
  const { waitingMs, waitingShardId, budget, budgetPercent } = meter.reports()[0] ?? {};
  assert.deepEqual([waitingMs, waitingShardId, budget, budgetPercent], [40_000, 1, "outbox", 1]);
  shards.away.clear();
  await shards.world.run(5_000);
  assert.equal(meter.reports()[0]?.waitingMs, 0);
});

test("reports cover the last minute, and metrics all time; runs wait until their keyspace is known", () => {
  const runs = new MethodCounters(true);
  let nowMs = 0;
  let keyspace: string | undefined;
  const meter = meterOf(
    () => nowMs,
    () => counted(runs),
    () => keyspace,
  );
  for (let i = 0; i < 3_000; i++)
    runs.count({ type: "job", name: "" }, i % 10 === 0 ? "hot" : `key ${i}`, AnswerKind.Returned, 3);
  assert.deepEqual(meter.reports(), []);
  keyspace = "main";
  const [first] = meter.reports();
  assert.deepEqual(
    [first?.runs[0]?.method, first?.runs[0]?.durations[5], first?.hotKeys[0]?.key],
    ["alarm", 3_000, "hot"],
  );
  for (; nowMs < 80_000; nowMs += 5_000) meter.measure();
  const [later] = meter.reports();
  assert.deepEqual([later?.runs, later?.hotKeys, later?.windowMs], [[], [], 60_000]);
  assert.equal(meter.measure().runs[0]?.sumMs, 9_000);
  keyspace = "renamed";
  assert.deepEqual(meter.measure().runs, []);
});

test("labels are bounded, hold no keys, and are escaped", () => {
  const runs = new MethodCounters(true);
  const meter = meterOf(
    () => 0,
    () => counted(runs),
  );
  for (let i = 0; i < OBJECT_STATS_ROWS_MAX + 3; i++)
    runs.count({ type: "job", name: `a"\\\n\tü${i}` }, "secret", AnswerKind.Failed, 1e9);
  const measurement = meter.measure();
  assert.equal(measurement.runs.length, OBJECT_STATS_ROWS_MAX + 1);
  const text = new TextMetrics();
  for (const family of objectMetrics(measurement)) text.family(family);
  const lines = text.render().split("\n");
  assert.ok(
    lines.includes(
      `drumline_object_runs_total{keyspace="main",type="${OTHER_STATS_ROW_NAME}",method="",outcome="failed"} 3`,
    ),
  );
  assert.ok(
    lines.includes(
      'drumline_object_run_seconds_bucket{keyspace="main",type="job",method="a\\"\\\\\\n\tü0",le="+Inf"} 1',
    ),
  );
  assert.ok(!lines.join().includes("secret"));
});
