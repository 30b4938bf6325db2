/**
 * What hosts tell the masters about objects. The encoding is in proto/object-reports.proto.
 *
 * Invariant: a report contains no state, no arguments and no error text, because the dashboard shows the whole report
 * without a login. For the same reason, a report contains object keys only if the host's operator allows them.
 */
import type { ShardId } from "./ids.js";

/**
 * Upper bounds of the histogram buckets for durations, in milliseconds. One more bucket counts all longer durations.
 * The bounds are part of the protocol.
 */
export const RUN_DURATION_BUCKET_BOUNDS_MS: readonly number[] = [
  0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 1_000, 5_000,
];

/**
 * The ways in which a method's run can end. In the order of this list: the method returns, it throws a `Refusal`, it
 * throws anything else, or the call is rejected because of its caller or its arguments.
 */
export const METHOD_RUN_OUTCOMES = ["returned", "refused", "failed", "rejected"] as const;

/**
 * A host's reports and metrics have at most this many rows for each kind of statistics, such as the per-method
 * statistics. Further rows are summed up in one additional row per keyspace, named `OTHER_STATS_ROW_NAME`.
 */
export const OBJECT_STATS_ROWS_MAX = 500;
/**
 * The name of the row that sums up a keyspace's rows beyond `OBJECT_STATS_ROWS_MAX`. No object type can have this name.
 */
export const OTHER_STATS_ROW_NAME = "(other)";
/** Maximum number of keyspaces for which a host's report has statistics. */
export const REPORTED_KEYSPACES_MAX = 256;

/**
 * While a shard's clock is ahead of the hosts' clocks, the shard's clock advances at this fraction of real time, so
 * that the hosts' clocks catch up.
 */
export const SHARD_CLOCK_RATE_AHEAD_OF_HOSTS = 0.9;

/** The size budgets of a shard, each with a description of what counts against it. */
export const SHARD_BUDGET_DESCRIPTIONS = {
  answers: "stored answers",
  inbox: "messages that wait to run",
  outbox: "messages for another shard",
  failed: "failed messages",
  effects: "unfinished effects",
} as const;
/** The name of one of a shard's size budgets, such as "inbox". */
export type ShardBudgetName = keyof typeof SHARD_BUDGET_DESCRIPTIONS;

/** Identifies a method by its object type and name. `method` is a command, a query, or "alarm". */
export interface MethodName {
  readonly type: string;
  readonly method: string;
}

/** Statistics of the runs of one method. */
export interface RunCounts {
  /** The number of runs with each outcome, in the order of `METHOD_RUN_OUTCOMES`. */
  readonly outcomes: number[];
  /** The number of runs in each bucket of `RUN_DURATION_BUCKET_BOUNDS_MS`. The counts are not cumulative. */
  readonly durations: number[];
}

/** Counts, for one method, the alarms or messages whose last run has thrown. */
export interface FailingCounts {
  count: number;
  /** How many of these tasks have crashed or hung hosts, and so are not retried automatically. */
  stopped: number;
}

/** An object whose methods run often. `runs` is a lower bound. */
export interface HotKey {
  readonly type: string;
  readonly key: string;
  readonly runs: number;
}

/**
 * The statistics of one keyspace on one host. Runs are counted over all of the host's replicas, and all other figures
 * only over the shards that the host leads.
 */
export interface KeyspaceReport {
  readonly keyspace: string;
  /** Number of shards that the host leads. */
  readonly shards: number;
  readonly objects: readonly { readonly type: string; readonly count: number }[];
  readonly alarms: number;
  /** Messages that wait to be delivered or to run, the failing ones included. */
  readonly messages: number;
  readonly timers: number;
  /** Effects that have not finished. */
  readonly effects: number;
  readonly failing: readonly (MethodName & FailingCounts)[];
  /**
   * For each method, the number of tasks that were given up, and that the shards still keep for operators to inspect.
   * A task is given up if its command refuses it. An effect is given up if it fails permanently without a `failed`
   * handler, or if an import replaces its object. Absent if there are none.
   */
  readonly givenUp?: readonly (MethodName & { readonly count: number })[];
  /** Number of given-up tasks that were discarded because their shard's list was full. Absent if there are none. */
  readonly givenUpOverflow?: number;
  /** The shortest period for which a shard remembers every idempotency key. Absent if no period is shortened. */
  readonly keyPeriodMs?: number;
  /** How long the most overdue alarm or message has been overdue. 0 if none is overdue. */
  readonly waitingMs: number;
  /** The shard of the most overdue alarm or message. 0 if none is overdue. */
  readonly waitingShardId: ShardId;
  /** The shard whose clock is furthest ahead of the hosts' clocks. Absent if no shard is notably ahead. */
  readonly ahead?: { readonly shardId: ShardId; readonly ms: number };
  /** Number of objects that refuse calls because a newer version has changed them. Absent if there are none. */
  readonly newer?: number;
  /**
   * Each shard has several size budgets. This is the name of the fullest budget of any shard: a key of
   * `SHARD_BUDGET_DESCRIPTIONS`, or a name that a later version has added.
   */
  readonly budget: string;
  readonly budgetPercent: number;
  readonly budgetShardId: ShardId;
  /** The time that `runs` and `hotKeys` cover: about the last minute. */
  readonly windowMs: number;
  readonly runs: readonly (MethodName & RunCounts)[];
  /** False unless the operator allows keys in reports. */
  readonly showsKeys: boolean;
  readonly hotKeys: readonly HotKey[];
}

/** The objects of a keyspace as the masters see them, from the last reports of the hosts. */
export interface KeyspaceSummary {
  readonly name: string;
  /** The number of shards in the keyspace. */
  readonly shards: number;
  /** The number of shards that these statistics cover. */
  readonly shardsReported: number;
  readonly objects: number;
  /** Alarms and messages whose last run has thrown. */
  readonly failing: number;
  /** What an operator should look at, one sentence each. */
  readonly problems: readonly string[];
}

/** Returns counts that are all zero. */
export function emptyRunCounts(): RunCounts {
  return {
    outcomes: METHOD_RUN_OUTCOMES.map(() => 0),
    durations: new Array<number>(RUN_DURATION_BUCKET_BOUNDS_MS.length + 1).fill(0),
  };
}

/** Adds `more` to `sum`. */
export function addRunCounts(sum: RunCounts, more: RunCounts): void {
  for (const name of ["outcomes", "durations"] as const) {
    for (const [at, count] of sum[name].entries()) sum[name][at] = count + (more[name][at] ?? 0);
  }
}
