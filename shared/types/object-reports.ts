/**
 * What hosts tell the masters about objects. The encoding is in proto/object-reports.proto.
 *
 * Invariant: a report holds no state, no arguments and no error text, and keys only if the operator of the host allows
 * it. The dashboard shows all of it without a login.
 */
import type { ShardId } from "./ids.js";

/** Upper bounds of the buckets of durations, in milliseconds. One more bucket has the rest. Part of the protocol. */
export const DURATION_BOUNDS_MS: readonly number[] = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 1_000, 5_000];

/** How a run ends: it returns, throws a `Refusal`, throws anything else, or has a wrong caller or wrong arguments. */
export const RUN_OUTCOMES = ["returned", "refused", "failed", "rejected"] as const;

/** A host has at most this many rows of each kind, in reports and in metrics. Further ones are added up as `OTHER`. */
export const OBJECT_ROWS_MAX = 500;
/** No type can have this name. */
export const OTHER = "(other)";
export const REPORTED_KEYSPACES_MAX = 256;

/** Speed of the time of a shard that is ahead of the hosts, relative to real time. */
export const AHEAD_RATE = 0.9;

/** The budgets of a shard, with what they hold. */
export const SHARD_BUDGETS = {
  answers: "stored answers",
  inbox: "messages that wait to run",
  outbox: "messages for another shard",
  failed: "failed messages",
  effects: "unfinished effects",
} as const;
export type ShardBudget = keyof typeof SHARD_BUDGETS;

/** A command or query, or "alarm". */
export interface MethodName {
  readonly type: string;
  readonly method: string;
}

/** Runs of one method. */
export interface RunCounts {
  /** In the order of `RUN_OUTCOMES`. */
  readonly outcomes: number[];
  /** By `DURATION_BOUNDS_MS`, not cumulative. */
  readonly durations: number[];
}

/** Alarms or messages of one method whose last run has thrown. */
export interface FailingCounts {
  count: number;
  /** The number of them that have crashed hosts, and are not retried automatically. */
  stopped: number;
}

/** An object with many runs. The count is a lower bound. */
export interface HotKey {
  readonly type: string;
  readonly key: string;
  readonly runs: number;
}

/** One keyspace on one host. Runs are those of all its replicas; everything else is about the shards that it leads. */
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
  /** Listed effects that have failed permanently without a `failed` handler. Absent if there are none. */
  readonly givenUp?: readonly (MethodName & { readonly count: number })[];
  /** The longest time for which an alarm or message has been overdue, and its shard. Both are 0 if none is. */
  readonly waitingMs: number;
  readonly waitingShardId: ShardId;
  /** The shard whose time is furthest ahead of the hosts. Absent if none is notably ahead. */
  readonly ahead?: { readonly shardId: ShardId; readonly ms: number };
  /** Objects that are refused because a newer version has changed them. Absent if there are none. */
  readonly newer?: number;
  /** The fullest budget of any shard: a key of `SHARD_BUDGETS`, or of a later version. */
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
  /** Number of its shards, and of those that the figures cover. Hosts of version 0.2 report nothing. */
  readonly shards: number;
  readonly shardsReported: number;
  readonly objects: number;
  /** Alarms and messages whose last run has thrown. */
  readonly failing: number;
  /** What an operator should look at, one sentence each. */
  readonly problems: readonly string[];
}

/** Counts without any run. */
export function noRuns(): RunCounts {
  return { outcomes: RUN_OUTCOMES.map(() => 0), durations: new Array<number>(DURATION_BOUNDS_MS.length + 1).fill(0) };
}

/** Adds `more`, multiplied by `weight`, to `sum`. */
export function addRuns(sum: RunCounts, more: RunCounts, weight = 1): void {
  for (const name of ["outcomes", "durations"] as const) {
    for (const [at, count] of sum[name].entries()) sum[name][at] = count + weight * (more[name][at] ?? 0);
  }
}
