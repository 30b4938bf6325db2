/**
 * Adds up the counts of a host's replicas by keyspace, for the host's reports and metrics. It does no work until a
 * report or the metrics are requested.
 *
 * Invariant: whatever the application does, each table of counts has at most `OBJECT_STATS_ROWS_MAX` rows for
 * individual methods. The counts of all further methods go into one extra row per keyspace.
 */
import { LIMITS } from "../../../shared/limits.js";
import type { ShardId } from "../../../shared/types/ids.js";
import {
  addRunCounts,
  type FailingCounts,
  type HotKey,
  type KeyspaceReport,
  type MethodName,
  OBJECT_STATS_ROWS_MAX,
  OTHER_STATS_ROW_NAME,
  REPORTED_KEYSPACES_MAX,
  type ShardBudgetName,
} from "../../../shared/types/object-reports.js";
import { SHARD_CLOCK_AHEAD_OF_HOST_WARN_MS } from "../background-jobs/shard-clock.js";
import { emptyTimedRunCounts, type MethodRunCounts, type TimedRunCounts } from "../method-runs/method-counters.js";
import { taskDisplayName } from "../state/formats/task.js";
import type { ObjectShardStats } from "./shard-meter.js";

/** The part of a replica that the meter reads. */
export interface MeteredObjectReplica {
  readonly shardId: ShardId;
  readonly takesCalls?: boolean;
  takeRuns(): MethodRunCounts;
  figures(): ObjectShardStats | undefined;
}

/** The dependencies and settings of a `KeyspaceMeter`. */
export interface KeyspaceMeterOptions {
  readonly now: () => number;
  readonly replicas: () => Iterable<MeteredObjectReplica>;
  /** Returns the shard's keyspace: "" if the shard has none, and undefined while the keyspace is not known. */
  readonly keyspaceOf: (shardId: ShardId) => string | undefined;
  readonly showsKeys: boolean;
}

/** The counts for one keyspace, object type and method. */
export type Row<Counts> = Counts & MethodName & { readonly keyspace: string };

/** The highest value of a metric among the shards, and the shard that has it. */
interface Peak {
  readonly value: number;
  readonly shardId: ShardId;
}

/** The combined metrics of the shards of one keyspace that this host leads. */
export interface LeaderShardTotals {
  shards: number;
  rows: number;
  unfilled: number;
  leftOut: number;
  newer: number;
  held: number;
  alarms: number;
  messages: number;
  timers: number;
  effects: number;
  runningEffects: number;
  givenUpOverflow: number;
  /** The shortest period for which a shard remembers every idempotency key. */
  keyPeriodMs: number;
  waitingMs: Peak;
  aheadMs: Peak;
  frozen: number;
  frozenMs: number;
  /** The total size of the change logs, and how far back in time the shortest log reaches. */
  changeLog?: ObjectShardStats["changeLog"];
  readonly budgets: Record<ShardBudgetName, Peak>;
}

/** The metrics of a host's objects at one moment. */
export interface HostObjectStats {
  /** All keyspaces that have a replica here. */
  readonly keyspaces: ReadonlyMap<string, LeaderShardTotals>;
  readonly objects: readonly Row<{ count: number }>[];
  readonly failing: readonly Row<FailingCounts>[];
  readonly givenUp: readonly Row<{ count: number }>[];
  /** The counts of method runs since the host started, or since the host got its first replica of the keyspace. */
  readonly runs: readonly Row<TimedRunCounts>[];
}

/** The method runs of one time bucket of about `SLICE_MS`. Reports cover the last few buckets. */
interface Slice {
  readonly fromMs: number;
  readonly runs: Tables<TimedRunCounts>;
  hotKeys: readonly KeyRow[];
}

type KeyRow = HotKey & { readonly keyspace: string };

const SLICE_MS = 10_000;
const WINDOW_MS = 60_000;
const HOT_KEYS_MAX = 50;
const NAME_CHARS_MAX = 100;
const NO_PEAK: Peak = { value: 0, shardId: 0 };

/** Adds up the counts of a host's object replicas by keyspace, for its reports and its metrics. */
export class KeyspaceMeter {
  readonly #options: KeyspaceMeterOptions;
  readonly #totals = new Tables(emptyTimedRunCounts);
  /**
   * Each replica's last known keyspace. With it, the replica's final method runs are still counted after a split has
   * removed the replica from the keyspace.
   */
  readonly #lastKeyspaces = new WeakMap<MeteredObjectReplica, string>();
  #slices: Slice[] = [];
  #measuredMs: number;

  constructor(options: KeyspaceMeterOptions) {
    this.#options = options;
    this.#measuredMs = options.now();
  }

  measure(): HostObjectStats {
    const keyspaces = new Map<string, LeaderShardTotals>();
    const objects = new Tables(() => ({ count: 0 }));
    const failing = new Tables<FailingCounts>(() => ({ count: 0, stopped: 0 }));
    const givenUp = new Tables(() => ({ count: 0 }));
    const slice = this.#currentSlice();
    const hotKeys = [...slice.hotKeys];
    for (const replica of this.#options.replicas()) {
      const present = this.#options.keyspaceOf(replica.shardId);
      // In a split, a child has no key slots until it joins the keyspace, and the parent has none after the children
      // have joined. Do not count the objects of such a shard, because other shards count them.
      const hasNoSlots = present === "" && replica.takesCalls === false;
      const keyspace = hasNoSlots ? this.#lastKeyspaces.get(replica) : present;
      // The replica keeps its counts until its keyspace is known.
      if (keyspace === undefined) continue;
      this.#lastKeyspaces.set(replica, keyspace);
      const led = keyspaces.getOrInsertComputed(keyspace, noShards);
      const taken = replica.takeRuns();
      for (const tables of [this.#totals, slice.runs]) addTaken(tables, keyspace, taken);
      for (const hot of taken.hotKeys) hotKeys.push({ keyspace, ...hot });
      const figures = hasNoSlots ? undefined : replica.figures();
      if (figures === undefined) continue;
      addShard(led, replica.shardId, figures);
      for (const [type, count] of figures.objects) objects.row(keyspace, type, "").count += count;
      for (const { type, method, count } of figures.givenUp) givenUp.row(keyspace, type, method).count += count;
      for (const { type, method, count, stopped } of figures.failing) {
        const row = failing.row(keyspace, type, method);
        row.count += count;
        row.stopped += stopped;
      }
    }
    slice.hotKeys = hottest(hotKeys);
    this.#totals.keepOnly(keyspaces);
    return { keyspaces, objects: objects.rows, failing: failing.rows, givenUp: givenUp.rows, runs: this.#totals.rows };
  }

  reports(): KeyspaceReport[] {
    const { keyspaces, objects, failing, givenUp } = this.measure();
    const recent = new Tables(emptyTimedRunCounts);
    for (const row of this.#slices.flatMap(({ runs }) => runs.rows)) {
      addRunCounts(recent.row(row.keyspace, row.type, row.method), row);
    }
    const runs = recent.rows;
    const hotKeys = hottest(this.#slices.flatMap((slice) => slice.hotKeys));
    const windowMs = Math.ceil(this.#measuredMs - (this.#slices[0]?.fromMs ?? this.#measuredMs));
    const named = [...keyspaces].filter(([keyspace]) => keyspace !== "").slice(0, REPORTED_KEYSPACES_MAX);
    return named.map(
      ([
        keyspace,
        { shards, alarms, messages, timers, effects, waitingMs, aheadMs, newer, budgets, givenUpOverflow, keyPeriodMs },
      ]) => {
        const isOwn = (row: { readonly keyspace: string }): boolean => row.keyspace === keyspace;
        const [budget, fullest] = Object.entries(budgets).reduce((a, b) => (b[1].value > a[1].value ? b : a));
        return {
          keyspace,
          shards,
          objects: objects.filter(isOwn).map(({ type, count }) => ({ type, count })),
          alarms,
          messages,
          timers,
          effects,
          failing: failing.filter(isOwn).map(({ type, method, count, stopped }) => ({ type, method, count, stopped })),
          ...(givenUp.some(isOwn) && {
            givenUp: givenUp.filter(isOwn).map(({ type, method, count }) => ({ type, method, count })),
          }),
          ...(givenUpOverflow > 0 && { givenUpOverflow }),
          ...(keyPeriodMs < LIMITS.objectKeyMs && { keyPeriodMs }),
          waitingMs: waitingMs.value,
          waitingShardId: waitingMs.shardId,
          ...(aheadMs.value > SHARD_CLOCK_AHEAD_OF_HOST_WARN_MS && {
            ahead: { shardId: aheadMs.shardId, ms: aheadMs.value },
          }),
          ...(newer > 0 && { newer }),
          budget,
          budgetPercent: Math.floor(100 * fullest.value),
          budgetShardId: fullest.shardId,
          windowMs,
          runs: runs
            .filter(isOwn)
            .map(({ type, method, outcomes, durations }) => ({ type, method, outcomes, durations })),
          showsKeys: this.#options.showsKeys,
          hotKeys: hotKeys.filter(isOwn).map(({ type, key, runs: count }) => ({ type, key, runs: count })),
        };
      },
    );
  }

  /** Returns the time bucket for the runs since the previous measurement. */
  #currentSlice(): Slice {
    const fromMs = this.#measuredMs;
    this.#measuredMs = this.#options.now();
    const last = this.#slices.at(-1);
    if (last !== undefined && fromMs - last.fromMs < SLICE_MS) return last;
    const slice = { fromMs, runs: new Tables(emptyTimedRunCounts), hotKeys: [] };
    this.#slices = [...this.#slices.filter((old) => fromMs - old.fromMs < WINDOW_MS), slice];
    return slice;
  }
}

class Tables<Counts extends object> {
  readonly #rows = new Map<string, Row<Counts>>();
  readonly #create: () => Counts;

  constructor(create: () => Counts) {
    this.#create = create;
  }

  get rows(): readonly Row<Counts>[] {
    return [...this.#rows.values()];
  }

  /** Finds or adds a row. */
  row(keyspace: string, type: string, name: string): Row<Counts> {
    const method = name.slice(0, NAME_CHARS_MAX).toWellFormed();
    const id = JSON.stringify([keyspace, type, method]);
    const known = this.#rows.get(id);
    if (known !== undefined) return known;
    if (this.#rows.size >= OBJECT_STATS_ROWS_MAX && type !== OTHER_STATS_ROW_NAME)
      return this.row(keyspace, OTHER_STATS_ROW_NAME, "");
    const row = { keyspace, type, method, ...this.#create() };
    this.#rows.set(id, row);
    return row;
  }

  keepOnly(keyspaces: ReadonlyMap<string, unknown>): void {
    for (const [id, { keyspace }] of this.#rows) if (!keyspaces.has(keyspace)) this.#rows.delete(id);
  }
}

function noShards(): LeaderShardTotals {
  const budgets = { answers: NO_PEAK, inbox: NO_PEAK, outbox: NO_PEAK, failed: NO_PEAK, effects: NO_PEAK };
  return {
    shards: 0,
    rows: 0,
    unfilled: 0,
    leftOut: 0,
    newer: 0,
    held: 0,
    alarms: 0,
    messages: 0,
    timers: 0,
    effects: 0,
    runningEffects: 0,
    givenUpOverflow: 0,
    keyPeriodMs: LIMITS.objectKeyMs,
    waitingMs: NO_PEAK,
    aheadMs: NO_PEAK,
    frozen: 0,
    frozenMs: 0,
    budgets,
  };
}

function addShard(led: LeaderShardTotals, shardId: ShardId, figures: ObjectShardStats): void {
  const higher = (peak: Peak, value: number): Peak => (value > peak.value ? { value, shardId } : peak);
  led.shards += 1;
  led.rows += figures.rows;
  led.unfilled += figures.unfilled;
  led.leftOut += figures.leftOut;
  led.newer += figures.newer;
  led.held += figures.held;
  led.alarms += figures.alarms;
  led.messages += figures.messages;
  led.timers += figures.timers;
  led.effects += figures.effects;
  led.runningEffects += figures.runningEffects;
  led.givenUpOverflow += figures.givenUpOverflow;
  led.keyPeriodMs = Math.min(led.keyPeriodMs, figures.keyPeriodMs);
  led.waitingMs = higher(led.waitingMs, figures.waitingMs);
  led.aheadMs = higher(led.aheadMs, figures.aheadMs);
  if (figures.frozenMs !== undefined) led.frozen += 1;
  led.frozenMs = Math.max(led.frozenMs, figures.frozenMs ?? 0);
  if (figures.changeLog !== undefined) {
    const { bytes = 0, reachMs = Number.POSITIVE_INFINITY } = led.changeLog ?? {};
    led.changeLog = { bytes: bytes + figures.changeLog.bytes, reachMs: Math.min(reachMs, figures.changeLog.reachMs) };
  }
  for (const name of Object.keys(led.budgets) as ShardBudgetName[]) {
    led.budgets[name] = higher(led.budgets[name], figures.budgets[name]);
  }
}

function addTaken(tables: Tables<TimedRunCounts>, keyspace: string, { runs }: MethodRunCounts): void {
  for (const [type, methods] of runs) {
    for (const [name, counts] of methods) {
      const row = tables.row(keyspace, type, taskDisplayName(name));
      addRunCounts(row, counts);
      row.sumMs += counts.sumMs;
    }
  }
}

/** Adds up the run counts of each object over all `rows`, and keeps the objects with the most runs. */
function hottest(rows: readonly KeyRow[]): KeyRow[] {
  const sums = new Map<string, KeyRow>();
  for (const row of rows) {
    const id = `${row.keyspace} ${row.type} ${row.key}`;
    sums.set(id, { ...row, runs: row.runs + (sums.get(id)?.runs ?? 0) });
  }
  return [...sums.values()].sort((a, b) => b.runs - a.runs).slice(0, HOT_KEYS_MAX);
}
