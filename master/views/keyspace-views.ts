/**
 * Adds up what the hosts report about the objects of each keyspace, for `status` and the dashboard. Each host reports
 * the shards that it leads, so for a moment after a leader has moved, its shard may count twice or not at all.
 */

import { sumOf } from "../../shared/collections/sum.js";
import type { SteppedComputation } from "../../shared/scheduling/sliced.js";
import { roundedDurationText } from "../../shared/text/duration.js";
import {
  addRunCounts,
  emptyRunCounts,
  type FailingCounts,
  type KeyspaceReport,
  type KeyspaceSummary,
  METHOD_RUN_OUTCOMES,
  type MethodName,
  type RunCounts,
  SHARD_BUDGET_DESCRIPTIONS,
  SHARD_CLOCK_RATE_AHEAD_OF_HOSTS,
} from "../../shared/types/object-reports.js";
import type { KeyspaceRecord } from "../db/index.js";
import { CLOCK_JUMP_ACCEPT_AFTER_MS, CurrentReports } from "../detect/index.js";
import type { PlanView } from "../plan/index.js";

/**
 * `status` mentions tasks that have been waiting for at least this long. Shorter waits are normal during an election.
 */
const NOTABLE_WAIT_MS = 30_000;
const NOTABLE_PERCENT = 80;
const NAMES_MAX = 3;
const FAILED = METHOD_RUN_OUTCOMES.indexOf("failed");

/** The executions of one object method on all hosts, during about the last minute. */
export interface MethodRunStats extends MethodName, RunCounts {
  perSecond: number;
}

/** Statistics about the objects of one keyspace, added up from the reports of the hosts. */
export interface KeyspaceObjectStats extends KeyspaceSummary {
  /** The last reports of the hosts that are up. */
  readonly reports: readonly KeyspaceReport[];
  /** The methods that have failing tasks, sorted by their counts, the highest first. */
  readonly failingMethods: readonly (MethodName & FailingCounts)[];
  readonly methods: readonly MethodRunStats[];
  /** The report with the longest-waiting task. */
  readonly slowest: KeyspaceReport | undefined;
  /** The report of the shard that is closest to one of its capacity limits. */
  readonly fullest: KeyspaceReport | undefined;
}

/** Computes the object statistics of all keyspaces, sorted by name. */
export function* collectKeyspaceStats(view: PlanView): SteppedComputation<KeyspaceObjectStats[]> {
  if (view.db.keyspaces.size === 0) return [];
  const reports = new Map<string, KeyspaceReport[]>([...view.db.keyspaces.values()].map(({ name }) => [name, []]));
  // Reports do not age while this master is cut off from NATS.
  for (const { keyspaces = [] } of view.detector.connected ? new CurrentReports(view).all() : []) {
    for (const report of keyspaces) reports.get(report.keyspace)?.push(report);
  }
  const all: KeyspaceObjectStats[] = [];
  for (const record of [...view.db.keyspaces.values()])
    all.push(yield* figuresOf(record, reports.get(record.name) ?? [], view.clockStepMs ?? 0));
  return all.sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** The part of a keyspace's statistics that `status` shows. */
export function keyspaceSummaryOf({ name, shards, shardsReported, objects, failing, problems }: KeyspaceObjectStats) {
  return { name, shards, shardsReported, objects, failing, problems: [...problems] };
}

/** Converts a count of method executions from this report into a rate per second. */
export function toMethodRunsPerSecond(runs: number, { windowMs }: KeyspaceReport): number {
  return (1_000 * runs) / Math.max(windowMs, 1_000);
}

/** Describes the capacity limit (budget) that is closest to being exhausted in this report. */
export function describeTightestCapacityLimit({ budget }: KeyspaceReport): string {
  return Object.entries(SHARD_BUDGET_DESCRIPTIONS).find(([name]) => name === budget)?.[1] ?? budget;
}

function* figuresOf(
  record: KeyspaceRecord,
  reports: readonly KeyspaceReport[],
  clockStepMs: number,
): SteppedComputation<KeyspaceObjectStats> {
  const failing = new Map<string, MethodName & FailingCounts>();
  const methods = new Map<string, MethodRunStats>();
  for (const report of reports) {
    for (const { type, method, count, stopped } of report.failing) {
      const before = failing.get(`${type} ${method}`) ?? { count: 0, stopped: 0 };
      failing.set(`${type} ${method}`, {
        type,
        method,
        count: before.count + count,
        stopped: before.stopped + stopped,
      });
    }
    for (const runs of report.runs) {
      const { type, method } = runs;
      const sum = methods.getOrInsertComputed(`${type} ${method}`, () => ({
        type,
        method,
        perSecond: 0,
        ...emptyRunCounts(),
      }));
      addRunCounts(sum, runs);
      sum.perSecond += toMethodRunsPerSecond(sumOf(runs.outcomes, Number), report);
    }
    yield;
  }
  const failingMethods = [...failing.values()].sort((a, b) => b.count - a.count);
  const shards = record.ranges.length;
  const figures = {
    name: record.name,
    shards,
    shardsReported: Math.min(
      shards,
      sumOf(reports, (report) => report.shards),
    ),
    objects: sumOf(reports, ({ objects }) => sumOf(objects, ({ count }) => count)),
    failing: sumOf(failingMethods, ({ count }) => count),
    reports,
    failingMethods,
    methods: [...methods.values()].sort((a, b) => b.perSecond - a.perSecond),
    slowest: reports.toSorted((a, b) => b.waitingMs - a.waitingMs)[0],
    fullest: reports.toSorted((a, b) => b.budgetPercent - a.budgetPercent)[0],
  };
  return { ...figures, problems: [...problemsOf(figures, clockStepMs)] };
}

function* problemsOf(figures: Omit<KeyspaceObjectStats, "problems">, clockStepMs: number): Iterable<string> {
  const { failing, failingMethods, methods, slowest, fullest } = figures;
  if (failing > 0) {
    const stopped = sumOf(failingMethods, (row) => row.stopped);
    const what = failing === 1 ? "1 task is failing" : `${failing} tasks are failing`;
    yield `${what}: ${namesOf(failingMethods)}${stopped === 0 ? "" : `; ${stopped} stopped after crashing hosts`}`;
  }
  const newer = sumOf(figures.reports, (report) => report.newer ?? 0);
  if (newer > 0) {
    const what = newer === 1 ? "1 object of a newer version is" : `${newer} objects of a newer version are`;
    yield `${what} refused and cannot expire: deploy that version or a later one, or see object list --refused`;
  }
  const givenUp = givenUpOf(figures.reports);
  if (givenUp.length > 0) {
    const count = sumOf(givenUp, (row) => row.count);
    yield `${count === 1 ? "1 task was" : `${count} tasks were`} given up: ${namesOf(givenUp)}`;
  }
  const overflow = sumOf(figures.reports, (report) => report.givenUpOverflow ?? 0);
  if (overflow > 0) yield `the list of given-up tasks was full, and has discarded ${overflow}`;
  const keyPeriods = figures.reports.flatMap((report) => report.keyPeriodMs ?? []);
  if (keyPeriods.length > 0)
    yield `idempotency keys are remembered for only ${roundedDurationText(Math.min(...keyPeriods))}, because their memory is used up`;
  const thrown = methods
    .map(({ type, method, outcomes }) => ({ type, method, count: outcomes[FAILED] ?? 0 }))
    .filter((row) => row.count > 0 && !failingMethods.some((one) => one.type === row.type && one.method === row.method))
    .sort((a, b) => b.count - a.count);
  if (thrown.length > 0) yield `runs have failed in the last minute: ${namesOf(thrown)}`;
  if (slowest !== undefined && slowest.waitingMs >= NOTABLE_WAIT_MS) {
    const seconds = Math.round(slowest.waitingMs / 1_000);
    yield `tasks of shard ${slowest.waitingShardId} have been waiting for ${seconds} s`;
  }
  const [ahead] = figures.reports.flatMap((report) => report.ahead ?? []).sort((a, b) => b.ms - a.ms);
  if (ahead !== undefined) yield describeShardTimeAheadOfHosts(ahead, clockStepMs);
  if (fullest !== undefined && fullest.budgetPercent >= NOTABLE_PERCENT) {
    yield `shard ${fullest.budgetShardId} has used ${fullest.budgetPercent} % of its capacity for ${describeTightestCapacityLimit(fullest)}`;
  }
}

/**
 * Describes a shard whose time is `ms` ahead of the hosts' clocks, and what to do about it.
 *
 * `clockStepMs` is a forward jump of the clocks that the masters have not followed yet. That part of the difference
 * disappears once they follow the jump. For example, if `ms` is 10 minutes and `clockStepMs` is 8 minutes, the shard
 * will then be only 2 minutes ahead.
 */
export function describeShardTimeAheadOfHosts(
  { shardId, ms }: { readonly shardId: number; readonly ms: number },
  clockStepMs: number,
): string {
  const what = `the time of shard ${shardId} is ${roundedDurationText(ms)} ahead of the hosts`;
  const leftMs = ms - Math.max(0, clockStepMs);
  if (clockStepMs > 0 && leftMs / (1 - SHARD_CLOCK_RATE_AHEAD_OF_HOSTS) <= CLOCK_JUMP_ACCEPT_AFTER_MS)
    return `${what}: their clocks have stepped forward, and objects follow within ${roundedDurationText(CLOCK_JUMP_ACCEPT_AFTER_MS)}`;
  const wait = `wait about ${roundedDurationText(leftMs / (1 - SHARD_CLOCK_RATE_AHEAD_OF_HOSTS))} until they have caught up`;
  return `${what}: check their clocks, then ${wait}, or export the objects and import them into a new keyspace`;
}

/** Adds up the tasks that were given up on all hosts, by method, the highest count first. */
function givenUpOf(reports: readonly KeyspaceReport[]): (MethodName & { readonly count: number })[] {
  const sums = new Map<string, MethodName & { readonly count: number }>();
  for (const { type, method, count } of reports.flatMap(({ givenUp = [] }) => givenUp)) {
    sums.set(`${type} ${method}`, { type, method, count: count + (sums.get(`${type} ${method}`)?.count ?? 0) });
  }
  return [...sums.values()].sort((a, b) => b.count - a.count);
}

/** Lists the first few methods with their counts, for example "order.pay (2), order.alarm (1)". */
function namesOf(rows: readonly (MethodName & { readonly count: number })[]): string {
  const named = rows
    .slice(0, NAMES_MAX)
    .map(({ type, method, count }) => `${type}${method && `.${method}`} (${count})`);
  return [...named, ...(rows.length > NAMES_MAX ? [`${rows.length - NAMES_MAX} more`] : [])].join(", ");
}
