/** Converts the part of a host's report that is about objects (proto/object-reports.proto). Throws MalformedError. */
import type { drumline } from "#gen/drumline.js";
import { LIMITS } from "../limits.js";
import type { KeyspaceReport, MethodName } from "../types/object-reports.js";
import { checkListField, checkNameField, checkOptionalNameField, checkUintField, truncateForWire } from "./check.js";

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
  const rows = <Row>(given: Maybe<Row[]>, what: string): readonly Row[] =>
    checkListField(given, LIMITS.wireListMax, what);
  const counts = (given: Maybe<number[]>, what: string): number[] =>
    checkListField(given, COUNTS_MAX, what).map((n) => checkUintField(n, what));
  const givenUp = rows(m.givenUp, "effects that were given up").map((row) => ({
    type: checkOptionalNameField(row.type, "type"),
    method: checkOptionalNameField(row.method, "method"),
    count: checkUintField(row.count, "count"),
  }));
  const ahead = { shardId: checkUintField(m.aheadShardId, "aheadShardId"), ms: checkUintField(m.aheadMs, "aheadMs") };
  const newer = checkUintField(m.newer, "newer");
  const givenUpOverflow = checkUintField(m.givenUpOverflow, "givenUpOverflow");
  const keyPeriodMs = checkUintField(m.keyPeriodMs, "keyPeriodMs");
  return {
    keyspace: checkNameField(m.keyspace, "keyspace"),
    shards: checkUintField(m.shards, "shards"),
    objects: rows(m.objects, "types").map((row) => ({
      type: checkOptionalNameField(row.type, "type"),
      count: checkUintField(row.count, "count"),
    })),
    alarms: checkUintField(m.alarms, "alarms"),
    messages: checkUintField(m.messages, "messages"),
    timers: checkUintField(m.timers, "timers"),
    effects: checkUintField(m.effects, "effects"),
    failing: rows(m.failing, "failing methods").map((row) => ({
      type: checkOptionalNameField(row.type, "type"),
      method: checkOptionalNameField(row.method, "method"),
      count: checkUintField(row.count, "count"),
      stopped: checkUintField(row.stopped, "stopped"),
    })),
    ...(givenUp.length > 0 && { givenUp }),
    ...(givenUpOverflow > 0 && { givenUpOverflow }),
    ...(keyPeriodMs > 0 && { keyPeriodMs }),
    waitingMs: checkUintField(m.waitingMs, "waitingMs"),
    waitingShardId: checkUintField(m.waitingShardId, "waitingShardId"),
    ...(ahead.ms > 0 && { ahead }),
    ...(newer > 0 && { newer }),
    budget: checkOptionalNameField(m.budget, "budget"),
    budgetPercent: checkUintField(m.budgetPercent, "budgetPercent"),
    budgetShardId: checkUintField(m.budgetShardId, "budgetShardId"),
    windowMs: checkUintField(m.windowMs, "windowMs"),
    runs: rows(m.runs, "methods").map((row) => ({
      type: checkOptionalNameField(row.type, "type"),
      method: checkOptionalNameField(row.method, "method"),
      outcomes: counts(row.outcomes, "outcomes"),
      durations: counts(row.durations, "durations"),
    })),
    showsKeys: m.showsKeys === true,
    hotKeys: rows(m.hotKeys, "hot keys").map((row) => ({
      type: checkOptionalNameField(row.type, "type"),
      key: checkOptionalNameField(row.key, "key"),
      runs: checkUintField(row.runs, "runs"),
    })),
  };
}
