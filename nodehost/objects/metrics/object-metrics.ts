/**
 * The metrics of a host's objects. Gauges cover the shards that the host leads, so their sum over all hosts is right.
 *
 * Invariant: labels hold names of keyspaces, types and methods, never keys.
 */
import type { MetricFamily, MetricLabels, MetricSample } from "../../../shared/env/env.js";
import { MS_PER_SECOND } from "../../../shared/env/text-metrics.js";
import { METHOD_RUN_OUTCOMES, RUN_DURATION_BUCKET_BOUNDS_MS } from "../../../shared/types/object-reports.js";
import type { TimedRunCounts } from "../method-runs/method-counters.js";
import type { HostObjectStats, LeaderShardTotals, Row } from "./keyspace-meter.js";

const DATA_GAUGES = [
  ["object_rows", "rows", "Collection rows, including deleted rows that are not freed yet, by keyspace"],
  ["object_index_unfilled", "unfilled", "Objects not yet added to a new index, by keyspace"],
  [
    "object_index_left_out",
    "leftOut",
    "Objects that an index leaves out because their value could not be calculated, by keyspace",
  ],
  ["objects_newer", "newer", "Objects that are rejected because a newer application version wrote them, by keyspace"],
  ["objects_held", "held", "Objects whose timers, alarm and expiry wait for an import to finish, by keyspace"],
  ["object_timers", "timers", "Scheduled timers and expiries, by keyspace"],
  [
    "object_effects",
    "effects",
    "Effects that are pending, running, or waiting for their done or failed handler, by keyspace",
  ],
  ["object_effects_running", "runningEffects", "Effect attempts in flight, by keyspace"],
  [
    "object_given_up_overflow",
    "givenUpOverflow",
    "Refused tasks and failed effects that were discarded because their list was full, by keyspace",
  ],
  ["object_frozen_shards", "frozen", "Shards whose calls wait for a split, by keyspace"],
] as const;

function outcomeSamplesOf(row: Row<TimedRunCounts>): MetricSample[] {
  return METHOD_RUN_OUTCOMES.map((outcome, at) => ({
    labels: { ...labelsOf(row), outcome },
    value: row.outcomes[at] ?? 0,
  }));
}

/** Returns all object metrics, including those that have no series. */
export function objectMetrics({ keyspaces, objects, failing, givenUp, runs }: HostObjectStats): MetricFamily[] {
  const ofKeyspaces = (read: (led: LeaderShardTotals) => number): MetricSample[] =>
    [...keyspaces].map(([keyspace, led]) => ({ labels: { keyspace }, value: read(led) }));
  return [
    gauge(
      "objects",
      "Objects, by keyspace and type",
      objects.map(({ keyspace, type, count }) => ({ labels: { keyspace, type }, value: count })),
    ),
    ...DATA_GAUGES.map(([name, field, help]) =>
      gauge(
        name,
        help,
        ofKeyspaces((led) => led[field]),
      ),
    ),
    gauge(
      "object_alarms",
      "Alarms that are set, by keyspace",
      ofKeyspaces(({ alarms }) => alarms),
    ),
    gauge(
      "object_messages",
      "Messages that wait to be delivered or to run, failing ones included, by keyspace",
      ofKeyspaces(({ messages }) => messages),
    ),
    gauge(
      "object_failing",
      "Alarms, messages, timers and effects whose last run has thrown, by keyspace, type and method",
      failing.map((row) => ({ labels: labelsOf(row), value: row.count })),
    ),
    gauge(
      "object_stopped",
      "Tasks that are no longer retried because they crashed hosts, by keyspace, type and method",
      failing.map((row) => ({ labels: labelsOf(row), value: row.stopped })),
    ),
    gauge(
      "object_given_up",
      "Refused messages and other tasks, and effects that failed permanently and have no failed handler, by keyspace, type and method",
      givenUp.map((row) => ({ labels: labelsOf(row), value: row.count })),
    ),
    gauge(
      "object_waiting_seconds",
      "Longest time for which an alarm, message, timer or effect has been overdue, by keyspace",
      ofKeyspaces(({ waitingMs }) => waitingMs.value / MS_PER_SECOND),
    ),
    gauge(
      "object_idempotency_key_seconds",
      "Shortest period for which a shard remembers every idempotency key, by keyspace",
      ofKeyspaces(({ keyPeriodMs }) => keyPeriodMs / MS_PER_SECOND),
    ),
    gauge(
      "object_frozen_seconds",
      "Longest time for which a split has kept a shard from taking calls, by keyspace",
      ofKeyspaces(({ frozenMs }) => frozenMs / MS_PER_SECOND),
    ),
    gauge(
      "object_budget_ratio",
      "Fraction of a budget used by the fullest shard, or by its host if that is higher, by keyspace and budget: answers, inbox, outbox, failed or effects",
      [...keyspaces].flatMap(([keyspace, { budgets }]) =>
        Object.entries(budgets).map(([budget, { value }]) => ({ labels: { keyspace, budget }, value })),
      ),
    ),
    ...changeLogMetrics(keyspaces),
    ...runMetrics(runs),
  ];
}

function runMetrics(runs: HostObjectStats["runs"]): MetricFamily[] {
  return [
    {
      name: "drumline_object_runs_total",
      help: "Runs of commands, queries, alarms and effects, by keyspace, type, method and outcome: returned, refused, failed or rejected",
      kind: "counter",
      samples: runs.flatMap(outcomeSamplesOf),
    },
    {
      name: "drumline_object_run_seconds",
      help: "Latency from a call's arrival, or an alarm's or message's turn to run, to its result, by keyspace, type and method",
      kind: "histogram",
      samples: runs.flatMap(histogramOf),
    },
  ];
}

/** Returns the change log metrics. A keyspace without a change log has no series. */
function changeLogMetrics(keyspaces: HostObjectStats["keyspaces"]): MetricFamily[] {
  const logs = [...keyspaces].flatMap(([keyspace, { changeLog }]) =>
    changeLog ? { labels: { keyspace }, ...changeLog } : [],
  );
  return [
    gauge(
      "object_change_log_bytes",
      "Size of the change logs, by keyspace",
      logs.map(({ labels, bytes }) => ({ labels, value: bytes })),
    ),
    gauge(
      "object_change_log_seconds",
      "How far back the shortest change log reaches, by keyspace. A reader that is further behind must start again",
      logs.map(({ labels, reachMs }) => ({ labels, value: reachMs / MS_PER_SECOND })),
    ),
  ];
}

function gauge(name: string, help: string, samples: readonly MetricSample[]): MetricFamily {
  return { name: `drumline_${name}`, help, kind: "gauge", samples };
}

function labelsOf({ keyspace, type, method }: Row<object>): MetricLabels {
  return { keyspace, type, method };
}

function histogramOf(row: Row<TimedRunCounts>): MetricSample[] {
  const labels = labelsOf(row);
  let count = 0;
  const buckets = row.durations.map((runs, at) => {
    const bound = RUN_DURATION_BUCKET_BOUNDS_MS[at];
    count += runs;
    const le = bound === undefined ? "+Inf" : String(bound / MS_PER_SECOND);
    return { suffix: "_bucket", labels: { ...labels, le }, value: count };
  });
  const sum = { suffix: "_sum", labels, value: row.sumMs / MS_PER_SECOND };
  return [...buckets, sum, { suffix: "_count", labels, value: count }];
}
