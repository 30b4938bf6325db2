/** Converts the part of a host's report that is about objects (proto/object-reports.proto). Throws MalformedError. */
import type { drumline } from "#gen/drumline.js";
import { LIMITS } from "../limits.js";
import type { KeyspaceReport, MethodName } from "../types/object-reports.js";
import { list, name, optionalName, truncateForWire, uint } from "./check.js";

type OnWire = drumline.v1.KeyspaceReport.$Properties;
type Maybe<T> = T | null | undefined;

/**
 * Maximum length of a method's `outcomes` and `durations` lists. The limit is higher than this version needs, because
 * later versions may add counters to these lists.
 */
const COUNTS_MAX = 64;

/**
 * Converts a keyspace report for sending. Names that the application chooses are truncated, so that no master refuses
 * the report.
 */
export function keyspaceReportToWire({ ahead, ...report }: KeyspaceReport): OnWire {
  const short = (text: string): string => truncateForWire(text, LIMITS.wireNameCharsMax);
  const named = <Row extends MethodName>(row: Row): Row => ({
    ...row,
    type: short(row.type),
    method: short(row.method),
  });
  return {
    ...report,
    ...(ahead && { aheadMs: ahead.ms, aheadShardId: ahead.shardId }),
    objects: report.objects.map(({ type, count }) => ({ type: short(type), count })),
    failing: report.failing.map(named),
    givenUp: (report.givenUp ?? []).map(named),
    runs: report.runs.map(named),
    hotKeys: report.hotKeys.map(({ type, key, runs }) => ({ type: short(type), key: short(key), runs })),
  };
}

/** Converts a received keyspace report, and validates every value. */
export function keyspaceReportFromWire(m: OnWire): KeyspaceReport {
  const rows = <Row>(given: Maybe<Row[]>, what: string): readonly Row[] => list(given, LIMITS.wireListMax, what);
  const counts = (given: Maybe<number[]>, what: string): number[] =>
    list(given, COUNTS_MAX, what).map((n) => uint(n, what));
  const givenUp = rows(m.givenUp, "effects that were given up").map((row) => ({
    type: optionalName(row.type, "type"),
    method: optionalName(row.method, "method"),
    count: uint(row.count, "count"),
  }));
  const ahead = { shardId: uint(m.aheadShardId, "aheadShardId"), ms: uint(m.aheadMs, "aheadMs") };
  const newer = uint(m.newer, "newer");
  return {
    keyspace: name(m.keyspace, "keyspace"),
    shards: uint(m.shards, "shards"),
    objects: rows(m.objects, "types").map((row) => ({
      type: optionalName(row.type, "type"),
      count: uint(row.count, "count"),
    })),
    alarms: uint(m.alarms, "alarms"),
    messages: uint(m.messages, "messages"),
    timers: uint(m.timers, "timers"),
    effects: uint(m.effects, "effects"),
    failing: rows(m.failing, "failing methods").map((row) => ({
      type: optionalName(row.type, "type"),
      method: optionalName(row.method, "method"),
      count: uint(row.count, "count"),
      stopped: uint(row.stopped, "stopped"),
    })),
    ...(givenUp.length > 0 && { givenUp }),
    waitingMs: uint(m.waitingMs, "waitingMs"),
    waitingShardId: uint(m.waitingShardId, "waitingShardId"),
    ...(ahead.ms > 0 && { ahead }),
    ...(newer > 0 && { newer }),
    budget: optionalName(m.budget, "budget"),
    budgetPercent: uint(m.budgetPercent, "budgetPercent"),
    budgetShardId: uint(m.budgetShardId, "budgetShardId"),
    windowMs: uint(m.windowMs, "windowMs"),
    runs: rows(m.runs, "methods").map((row) => ({
      type: optionalName(row.type, "type"),
      method: optionalName(row.method, "method"),
      outcomes: counts(row.outcomes, "outcomes"),
      durations: counts(row.durations, "durations"),
    })),
    showsKeys: m.showsKeys === true,
    hotKeys: rows(m.hotKeys, "hot keys").map((row) => ({
      type: optionalName(row.type, "type"),
      key: optionalName(row.key, "key"),
      runs: uint(row.runs, "runs"),
    })),
  };
}
