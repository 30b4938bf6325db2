/**
 * Applies entries to the tasks of a shard: its messages, timers and effects.
 *
 * Invariants:
 * - A timer, an effect and a reply belong to one incarnation of their object, and end with it. An object that is
 *   removed and created again is a new incarnation (stored-object.ts).
 * - A timer is either a row in the table of rows (timer-rows.ts) or, once it has fired, a task. It is never both.
 * - An effect is replaced by its result in one step, so an effect has at most one result.
 * - A replica claims an attempt of an effect before it runs the attempt, so the count of attempts includes attempts
 *   whose host has died. Attempts that a planned stop has requeued keep their numbers, and are counted separately.
 */
import type { Message } from "../../../shared/objects/message.js";
import { encodeValue, type ValueReader } from "../../../shared/objects/value.js";
import type { TypeVersions } from "./formats/entry.js";
import { legacyTimerSeed, type TaskProvenance } from "./formats/provenance.js";
import type { SentMessage } from "./formats/sent-message.js";
import { fallbackTypeVersionOf, type StoredObject } from "./formats/stored-object.js";
import type { TaskResult } from "./formats/task.js";
import {
  ALARM_TASK_NAME,
  CANCELED_ERROR_CODE,
  createEffectResultTask,
  createReplyTask,
  createUnknownEffectResult,
  DROPPED_ERROR_CODE,
  type EffectOrAskResult,
  EffectOrAskResultKind,
  type Envelope,
  EXPIRY_TIMER_LABEL,
  type NewTask,
  TaskKind,
} from "./formats/task.js";
import type {
  EffectAttemptBatch,
  EffectAttemptClaim,
  EffectAttemptReport,
  EventLoopStall,
  TaskChange,
} from "./formats/task-changes.js";
import type { ChangeLog } from "./stores/change-log.js";
import { type GivenUpEffect, type GivenUpEffects, Revival } from "./stores/given-up-effects.js";
import type { Outbox } from "./stores/outbox.js";
import type { ShardData } from "./stores/shard-data.js";
import { type TaskStore, taskSizeBytes } from "./stores/task-store.js";

/** Limits the timers that one entry fires. All replicas must apply an entry alike, so these must never change. */
export const FIRE_TIMERS_ENTRY_LIMITS = { timers: 512, bytes: 1024 * 1024 };

const DROPPED_ASK: EffectOrAskResult = {
  kind: EffectOrAskResultKind.Refused,
  code: DROPPED_ERROR_CODE,
  value: encodeValue({}, "data"),
};
const DROPPED_EFFECT = createUnknownEffectResult(DROPPED_ERROR_CODE, "an operator has dropped the effect");
const CANCELED_EFFECT = createUnknownEffectResult(CANCELED_ERROR_CODE, "a command has canceled the effect");

type Named = Pick<Message, "type" | "key">;

/** The parts of the state machine that are needed to apply changes to tasks. */
export interface TaskApplyContext {
  readonly data: ShardData;
  readonly tasks: TaskStore;
  readonly outbox: Outbox;
  readonly givenUp: GivenUpEffects;
  readonly changeLog?: ChangeLog | undefined;
  /**
   * Whether unanswered asks (messages that expect a reply) are counted, so that an import can tell which objects await
   * a reply. True from feature level 8 on.
   */
  readonly countsAsks: boolean;
  /** The committed time of the shard. */
  readonly timeMs: number;
  readonly listener:
    | { onSent(message: SentMessage): void; onTimer(dueMs: number): void; onStall(stall: EventLoopStall): void }
    | undefined;
}

function incarnationOf({ data }: TaskApplyContext, { type, key }: Named): number | undefined {
  return data.tables.objects.get(type, key)?.refs?.incarnation;
}

/**
 * Derives the provenance for a task that was stored without one, below feature level 4. A provenance (provenance.ts)
 * has two parts:
 * - The type version under which the task was stored. It is assumed to be the version that the task's object had at the
 *   upgrade to feature level 4.
 * - A seed for the ids that the task generates. Only timers and alarms get one here, and messages do not.
 */
export function deriveLegacyProvenance(
  task: NewTask,
  dueMs: number,
  stored: StoredObject | undefined,
  written: TypeVersions,
): TaskProvenance {
  const version = stored === undefined ? (written.get(task.type) ?? 0) : fallbackTypeVersionOf(stored);
  if (task.kind === TaskKind.Timer) return { version, seed: legacyTimerSeed(task.label, dueMs) };
  return { version, seed: task.kind === TaskKind.Alarm ? legacyTimerSeed(ALARM_TASK_NAME, dueMs) : "" };
}

/**
 * True if an outcome creates a timer or an effect, or sends an ask (a message that expects a reply). Timers, effects
 * and asks are stored under the object's incarnation id (stored-object.ts), so the object must then have such an id.
 */
export function needsObjectIncarnation(taskChanges: readonly TaskChange[], sent: readonly Envelope[]): boolean {
  return taskChanges.some(({ dueMs }) => dueMs !== null) || sent.some(({ kind }) => kind === TaskKind.Ask);
}

/** Sets and cancels the timers of an outcome, and starts and cancels its effects, in the order of the commands. */
export function applyTaskChanges(
  parts: TaskApplyContext,
  { type, key }: Named,
  taskChanges: readonly TaskChange[],
): void {
  const { data, tasks } = parts;
  const incarnation = incarnationOf(parts, { type, key }) ?? 0;
  if (incarnation === 0) return;
  for (const { kind, label, dueMs, name, args, provenance } of taskChanges) {
    if (kind === TaskKind.Effect) {
      if (dueMs === null) cancelEffects(parts, incarnation, name);
      else tasks.add({ kind, type, key, name, args, provenance, incarnation, label, attempts: 0, runner: 0 }, dueMs);
      continue;
    }
    tasks.remove(tasks.timerOf(incarnation, label)?.id ?? 0);
    parts.givenUp.replaceTimer(type, key, label);
    if (dueMs === null) data.timers.delete(incarnation, label);
    else {
      data.timers.set({ type, key, name, args, provenance, incarnation, label, dueMs });
      parts.listener?.onTimer(dueMs);
    }
  }
}

function cancelEffects({ tasks, timeMs }: TaskApplyContext, incarnation: number, name: string): void {
  // Sort by id, because each result gets the next task id, and all replicas must assign the same ids.
  for (const task of tasks.ownedBy(incarnation).sort((a, b) => a.id - b.id)) {
    if (task.kind !== TaskKind.Effect || task.name !== name) continue;
    tasks.remove(task.id);
    tasks.add(createEffectResultTask(task, CANCELED_EFFECT), timeMs);
  }
}

/**
 * Puts a message into the outbox. An ask, which expects a reply, also records the current incarnation id of the sending
 * object (stored-object.ts). The reply is addressed to that incarnation.
 */
export function addToOutbox(parts: TaskApplyContext, envelope: Envelope): void {
  const withProvenance =
    envelope.kind === TaskKind.Ask ? { ...envelope, incarnation: incarnationOf(parts, envelope.asker) ?? 0 } : envelope;
  if (parts.countsAsks && withProvenance.kind === TaskKind.Ask && withProvenance.incarnation !== 0) {
    parts.data.imports.countAsks(withProvenance.incarnation, 1);
  }
  const numbered = parts.outbox.add(withProvenance, parts.timeMs);
  parts.listener?.onSent(numbered);
}

/** Turns an incoming message into a task, unless it is a reply to an object that was removed. */
export function receiveMessageAsTask(parts: TaskApplyContext, envelope: Envelope): void {
  if (envelope.kind === TaskKind.Reply) {
    const { incarnation } = envelope;
    if (incarnation === 0 || incarnationOf(parts, envelope) !== incarnation) return;
    parts.data.imports.countAsks(incarnation, -1);
  }
  parts.tasks.add(envelope, parts.timeMs);
}

/** Turns the earliest due timers into tasks, up to `FIRE_TIMERS_ENTRY_LIMITS`. */
export function fireDueTimers(parts: TaskApplyContext, timeMs: number): void {
  let bytes = 0;
  for (const timer of parts.data.timers.takeDue(timeMs, FIRE_TIMERS_ENTRY_LIMITS.timers)) {
    const { type, key, name, args, provenance, incarnation, label, dueMs } = timer;
    const kind = label === EXPIRY_TIMER_LABEL ? TaskKind.Expiry : TaskKind.Timer;
    if (incarnationOf(parts, timer) === incarnation)
      parts.tasks.add({ kind, type, key, name, args, provenance, incarnation, label }, dueMs);
    // Leave the label out of the size. Existing logs were applied without it, so counting it would make a replay of
    // such a log fire fewer timers than its first run did.
    bytes += taskSizeBytes({ key, args });
    if (bytes >= FIRE_TIMERS_ENTRY_LIMITS.bytes) return;
  }
}

/**
 * Retries, stops or drops tasks, and removes objects, at the request of an operator or a restarted host. Returns the
 * number of tasks that were not found.
 *
 * An object that waits for a dropped task is notified: a dropped effect gets a failure as its result, and a dropped ask
 * (a message that expects a reply) gets a failure as its reply.
 */
export function applyTaskRepair(
  parts: TaskApplyContext,
  changed: readonly TaskResult[],
  removed: readonly Named[],
): number {
  const { data, tasks } = parts;
  const missed = changed.filter(({ id }) => !tasks.all.has(id)).length;
  for (const { id, retryMs, error } of changed) {
    const task = tasks.remove(id);
    if (task === undefined) continue;
    parts.changeLog?.addTask(task);
    if (retryMs > 0) {
      const unclaimed = task.kind === TaskKind.Effect ? { ...task, runner: 0 } : task;
      tasks.add(unclaimed, retryMs, task.failures + (error === "" ? 0 : 1), error || task.error);
    } else if (task.kind === TaskKind.Effect) tasks.add(createEffectResultTask(task, DROPPED_EFFECT), parts.timeMs);
    else if (task.kind === TaskKind.Ask) addToOutbox(parts, createReplyTask(task, DROPPED_ASK));
  }
  for (const { type, key } of removed) {
    const stored = data.tables.objects.get(type, key);
    parts.changeLog?.addRemoval(stored);
    data.remove(stored);
    tasks.setAlarm(type, key, null);
  }
  return missed;
}

/**
 * True if a refused task can run again. A message always can. Other tasks belong to their object as it was: they cannot
 * run if the object has been removed, or if a command has replaced or canceled their timer or alarm.
 */
export function canRunAgain(
  {
    data,
    tasks,
  }: { readonly data: Pick<ShardData, "tables" | "timers">; readonly tasks: Pick<TaskStore, "alarmOf" | "timerOf"> },
  { refused: task, reason }: GivenUpEffect,
): boolean {
  if (task === undefined || reason !== "refused") return false;
  const stored = data.tables.objects.get(task.type, task.key);
  if (task.name === ALARM_TASK_NAME) return stored !== undefined && tasks.alarmOf(task.type, task.key) === undefined;
  if (task.kind === TaskKind.Message || task.kind === TaskKind.Alarm) return true;
  const { incarnation, label } = task;
  if (stored?.refs?.incarnation !== incarnation) return false;
  return (
    task.kind !== TaskKind.Timer ||
    (data.timers.get(incarnation, label) ?? tasks.timerOf(incarnation, label)) === undefined
  );
}

/** Applies the entry `revive` (given-up-effects.ts). A task that cannot run again stays in the list. */
export function applyRevive(parts: TaskApplyContext, r: ValueReader): void {
  const { tasks, counts } = Revival.read(r);
  for (const { id } of tasks) {
    const work = parts.givenUp.get(id);
    if (work?.refused === undefined || !canRunAgain(parts, work)) continue;
    parts.givenUp.remove(id);
    parts.tasks.add(work.refused, parts.timeMs);
    parts.changeLog?.addTask(parts.tasks.all.get(parts.tasks.lastId));
  }
  for (const { type, name } of counts) parts.data.overflow.reset(type, name);
}

/**
 * Applies a batch of claims and reports. A claim says that a replica runs an attempt of an effect, and a report says
 * how an attempt has ended. Any claim or report may be a duplicate, or come from a replica that no longer owns the
 * attempt.
 */
export function applyEffectAttemptBatch(
  parts: TaskApplyContext,
  { replicaId, claims, reports, stall }: EffectAttemptBatch,
): void {
  if (stall !== undefined) parts.listener?.onStall(stall);
  for (const report of reports) applyReport(parts, report);
  for (const claim of claims) applyClaim(parts, claim, replicaId);
}

function applyClaim({ tasks, timeMs }: TaskApplyContext, { id, attempt }: EffectAttemptClaim, runner: number): void {
  const task = tasks.all.get(id);
  if (task?.kind !== TaskKind.Effect) return;
  if (attempt === task.attempts && task.runner === runner) tasks.renew(task);
  else if (attempt === task.attempts + 1 && task.runner === 0) {
    // A stopped effect is due in the far future (`STOPPED_TASK_DUE_MS`). It is claimed again once its code is
    // corrected, so move its due time back to the present.
    tasks.replace(task, { attempts: attempt, runner, dueMs: Math.min(task.dueMs, timeMs) });
  }
}

function applyReport({ tasks, givenUp, timeMs }: TaskApplyContext, report: EffectAttemptReport): void {
  const { id, attempt, completion, retry, requeuedBy } = report;
  const task = tasks.all.get(id);
  if (task?.kind !== TaskKind.Effect) return;
  // The report may be about an earlier attempt. Accept a success, because the effect has happened. Ignore a failure,
  // which says nothing about the later attempt.
  if (attempt !== task.attempts && completion?.kind !== EffectOrAskResultKind.Returned) return;
  if (requeuedBy !== undefined) {
    if (task.runner === requeuedBy) tasks.replace(task, { runner: 0, uncounted: (task.uncounted ?? 0) + 1 });
  } else if (retry === undefined) {
    tasks.remove(id);
    if (completion !== undefined) tasks.add(createEffectResultTask(task, completion), timeMs);
    else if (report.givenUp !== undefined) givenUp.add(task, report.givenUp);
  } else if (task.runner !== 0 || retry.dueMs !== task.dueMs) {
    tasks.replace(task, { ...retry, runner: 0, failures: task.failures + 1 });
  }
}
