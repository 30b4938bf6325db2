/**
 * Dashboard query about keyspaces: a summary of every keyspace, and for one selected keyspace its object counts, method
 * statistics and pending tasks.
 *
 * Invariant: the answer contains no object state, arguments or error text, because the hosts' reports contain none. The
 * answer contains object keys only from hosts that allow their keys to be shown.
 */

import { sumOf } from "../../../shared/collections/sum.js";
import { OpError } from "../../../shared/errors.js";
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import { limitsText } from "../../../shared/text/limits-text.js";
import {
  type KeyspaceReport,
  METHOD_RUN_OUTCOMES,
  RUN_DURATION_BUCKET_BOUNDS_MS,
} from "../../../shared/types/object-reports.js";
import { keyspaceGrowthOf } from "../../db/index.js";
import { explainKeyspaceGrowth } from "../../plan/index.js";
import {
  collectKeyspaceStats,
  describeTightestCapacityLimit,
  type KeyspaceObjectStats,
  keyspaceSummaryOf,
  type MethodRunStats,
  toMethodRunsPerSecond,
} from "../../views/keyspace-views.js";
import type { LeadingMasterState } from "../../views/leader-state.js";
import { appHoldsObjects } from "../../views/object-apps.js";
import { keyspaceShardStateWithReason } from "../../views/shard-views.js";

const KEYSPACES_MAX = 200;
const ROWS_MAX = 200;
const HOT_KEYS_MAX = 10;

/**
 * Returns the keyspace list and the details of the keyspace `name`. Without a name, it selects the first keyspace that
 * has problems, or else the first keyspace.
 */
export function* getKeyspacePanel(leading: LeadingMasterState, name: string | null): SteppedComputation<object> {
  const all = yield* collectKeyspaceStats(leading.view);
  const troubled = all.filter(({ problems }) => problems.length > 0);
  const chosen = name === null ? (troubled[0] ?? all[0]) : all.find((one) => one.name === name);
  if (name !== null && chosen === undefined) throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", JSON.stringify(name));
  const listed = all.length <= KEYSPACES_MAX ? all : [...new Set([...troubled, ...all])].slice(0, KEYSPACES_MAX);
  return {
    keyspaces: listed.map(keyspaceSummaryOf),
    more: all.length - listed.length,
    keyspace: chosen && detailsOf(leading, chosen),
  };
}

function detailsOf(leading: LeadingMasterState, figures: KeyspaceObjectStats): object {
  const { name, reports, failingMethods, methods, slowest, fullest } = figures;
  const record = leading.view.db.keyspaces.get(name);
  const types = new Map<string, number>(methods.map(({ type }) => [type, 0]));
  for (const { type, count } of reports.flatMap(({ objects }) => objects))
    types.set(type, (types.get(type) ?? 0) + count);
  const app = record?.spec.app ?? "";
  const holdsObjects = appHoldsObjects(leading.view.db, app);
  return {
    ...keyspaceSummaryOf(figures),
    app,
    holdsObjects,
    limitsText: limitsText(record?.spec.limits ?? {}),
    isAuto: holdsObjects && record !== undefined && keyspaceGrowthOf(record).wanted === "auto",
    growth: record === undefined ? "" : explainKeyspaceGrowth(leading.view, record),
    alarms: sumOf(reports, ({ alarms }) => alarms),
    messages: sumOf(reports, ({ messages }) => messages),
    timers: sumOf(reports, ({ timers }) => timers),
    effects: sumOf(reports, ({ effects }) => effects),
    perSecond: sumOf(methods, ({ perSecond }) => perSecond),
    waitingMs: slowest?.waitingMs ?? 0,
    budget: fullest && {
      text: describeTightestCapacityLimit(fullest),
      percent: fullest.budgetPercent,
      shardId: fullest.budgetShardId,
    },
    types: [...types]
      .map(([type, count]) => ({
        type,
        count,
        perSecond: sumOf(methods, (one) => (one.type === type ? one.perSecond : 0)),
      }))
      .sort((a, b) => b.count - a.count || (a.type < b.type ? -1 : 1))
      .slice(0, ROWS_MAX),
    failingMethods: failingMethods.slice(0, ROWS_MAX),
    methods: methods.slice(0, ROWS_MAX).map(methodRow),
    moreMethods: Math.max(0, methods.length - ROWS_MAX),
    showsKeys: reports.some(({ showsKeys }) => showsKeys),
    hotKeys: hotKeysOf(reports),
    shardStates: (record?.ranges ?? []).flatMap(({ shardId }) =>
      shardId === 0 ? [] : { shardId, state: keyspaceShardStateWithReason(leading, shardId).state },
    ),
  };
}

function methodRow({ type, method, perSecond, outcomes, durations }: MethodRunStats): object {
  const counts = Object.fromEntries(METHOD_RUN_OUTCOMES.map((outcome, at) => [outcome, outcomes[at]]));
  return {
    type,
    method,
    perSecond,
    ...counts,
    medianMs: estimateHistogramQuantile(durations, 0.5),
    p99Ms: estimateHistogramQuantile(durations, 0.99),
  };
}

/**
 * Estimates a quantile from a histogram of durations. Interpolates within the bucket, as Prometheus does. The last
 * bucket has no upper bound, so its lower bound is used.
 */
export function estimateHistogramQuantile(durations: readonly number[], share: number): number {
  let rank = share * sumOf(durations, Number);
  for (const [at, count] of durations.entries()) {
    if (count > 0 && rank <= count) {
      const fromMs = RUN_DURATION_BUCKET_BOUNDS_MS[at - 1] ?? 0;
      return fromMs + (((RUN_DURATION_BUCKET_BOUNDS_MS[at] ?? fromMs) - fromMs) * rank) / count;
    }
    rank -= count;
  }
  return 0;
}

function hotKeysOf(reports: readonly KeyspaceReport[]): object[] {
  const sums = new Map<string, { readonly type: string; readonly key: string; readonly perSecond: number }>();
  for (const report of reports) {
    for (const { type, key, runs } of report.hotKeys) {
      const before = sums.get(`${type} ${key}`)?.perSecond ?? 0;
      sums.set(`${type} ${key}`, { type, key, perSecond: before + toMethodRunsPerSecond(runs, report) });
    }
  }
  return [...sums.values()].sort((a, b) => b.perSecond - a.perSecond).slice(0, HOT_KEYS_MAX);
}
