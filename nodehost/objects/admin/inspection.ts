/** Answers an operator's questions about one object, and about failing tasks. It runs no application code. */

import { sumOf } from "../../../shared/collections/sum.js";
import {
  type EncodedFailure,
  type EncodedInspection,
  EXPORT_PAGE_LIMITS,
  type FailingTasksPage,
  type ObjectShardStatus,
  type ShardOperationSignatures,
  type TaskSelection,
} from "../../../shared/objects/operations.js";
import { EXACT_ENCODING, encodeWith } from "../../../shared/objects/value.js";
import { failureOfGivenUpEffect, parseStoredTaskError } from "../method-runs/failure-recorder.js";
import type { ReplicaPort } from "../ports/replica-port.js";
import {
  ALARM_TASK_NAME,
  effectNameOfTask,
  isEffectOrResult,
  type NewTask,
  TaskKind,
  taskDisplayName,
} from "../state/formats/task.js";
import type { GivenUpEffect } from "../state/stores/given-up-effects.js";
import {
  isAwaitingTypeVersion,
  isMessageAskOrReply,
  isTaskStoppedAfterCrash,
  qualifiedMethodName,
  STOPPED_TASK_DUE_MS,
  type Task,
} from "../state/stores/task-store.js";
import { exportedDueTimeOf, readTimerPage } from "../transfers/timer-transfer.js";
import { matchesTaskName, selectGivenUpEffects, selectOverflow } from "./task-repair.js";

type Shard = Pick<ReplicaPort, "shardId" | "machine" | "time">;

type OpenEffect = Extract<Task, { kind: typeof TaskKind.Effect | typeof TaskKind.Result }>;

/** Maximum number of tasks in one answer. An answer with large arguments has fewer. */
const TASKS_MAX = 100;

/** Returns an object's stored state, without migrating it, and its pending tasks. */
export function inspectStoredObject(
  shard: Shard,
  { type, key }: ShardOperationSignatures["inspect"][0],
): EncodedInspection {
  const { machine, shardId } = shard;
  const stored = machine.find(type, key);
  const alarm = machine.tasks.alarmOf(type, key);
  const waiting: Task[] = [];
  const failing: Task[] = [];
  const effects: OpenEffect[] = [];
  for (const task of machine.tasks.all.values()) {
    if (task.key !== key || task.type !== type) continue;
    if (task.failures > 0) failing.push(task);
    else if (isMessageAskOrReply(task)) waiting.push(task);
    if (isEffectOrResult(task)) effects.push(task);
  }
  const state = stored && encodeWith(stored.state, "state", EXACT_ENCODING);
  const { timers, hasMore } = readTimerPage(machine, stored, { limit: TASKS_MAX });
  const heads = stored?.refs?.collections ?? [];
  const indexes = stored === undefined ? {} : machine.data.valuesOf(stored);
  return {
    shardId,
    ...(stored && state && { state, version: stored.version, revision: stored.revision, sizeBytes: state.length }),
    ...(heads.length > 0 && {
      collections: Object.fromEntries(heads.map(({ name, size, last }) => [name, { size, last }])),
    }),
    ...(Object.keys(indexes).length > 0 && { indexes }),
    ...(alarm && !isTaskStoppedAfterCrash(alarm) && { wakeAt: exportedDueTimeOf(alarm) }),
    ...(timers.length > 0 && { timers }),
    ...(hasMore && { hasMoreTimers: true }),
    ...(effects.length > 0 && { effects: pageOf(effects).map(openEffectOf), effectCount: effects.length }),
    waitingCount: waiting.length,
    waiting: pageOf(waiting).map(({ name, args }) => ({ name, args })),
    failingCount: failing.length,
    failing: pageOf(failing).map((task) => failureOf(shard, task)),
    ...givenUpPage(shard, { type, key }),
  };
}

/** Lists failing tasks round-robin by method, so that a method with many failures does not hide the others. */
export function listFailingTasks(shard: Shard, { type, key, name }: TaskSelection): FailingTasksPage {
  const ranked: { readonly rank: number; readonly task: Task }[] = [];
  let count = 0;
  for (const method of shard.machine.tasks.failing.values()) {
    const [first] = method.all;
    if ((type ?? method.type) !== method.type || first === undefined || !matchesTaskName(first, name)) continue;
    let rank = 0;
    for (const task of method.all) {
      if (key === undefined && rank === TASKS_MAX) break;
      if ((key ?? task.key) !== task.key) continue;
      if (rank < TASKS_MAX) ranked.push({ rank, task });
      rank += 1;
    }
    count += key === undefined ? method.all.size : rank;
  }
  const tasks = ranked.sort((a, b) => a.rank - b.rank).map(({ task }) => task);
  const failing = pageOf(tasks).map((task) => failureOf(shard, task));
  return { count, failing, ...givenUpPage(shard, { type, key, name }), ...overflowOf(shard, { type, key, name }) };
}

/**
 * Lists the work that was given up (state/stores/given-up-effects.ts), for `status`. The list omits details such as
 * arguments, because the status is open to callers that have only the role `operate`.
 */
export function givenUpEffectsStatus(
  shard: Shard,
): Pick<ObjectShardStatus, "givenUp" | "givenUpCount" | "givenUpOverflow"> {
  const all = selectGivenUpEffects(shard, {});
  const givenUp = inTurn(all)
    .slice(0, TASKS_MAX)
    .map(({ type, key, name, attempts: failures, error, reason }) => {
      return {
        type,
        key,
        name: taskDisplayName(name),
        failures,
        error: parseStoredTaskError(error).error,
        dueMs: STOPPED_TASK_DUE_MS,
        givenUp: reason,
      };
    });
  return { ...(all.length > 0 && { givenUp, givenUpCount: all.length }), ...overflowOf(shard, {}) };
}

function overflowOf(shard: Shard, selection: TaskSelection): Pick<FailingTasksPage, "givenUpOverflow"> {
  const givenUpOverflow = sumOf(selectOverflow(shard, selection), ({ count }) => count);
  return givenUpOverflow === 0 ? {} : { givenUpOverflow };
}

function failureOfGivenUp({ shardId }: Shard, work: GivenUpEffect): EncodedFailure {
  const { type, key, refused, attempts: failures, reason, error } = work;
  if (refused === undefined) return failureOfGivenUpEffect(shardId, work);
  return { shardId, type, key, ...identityOf(refused), ...parseStoredTaskError(error), failures, givenUp: reason };
}

function givenUpPage(shard: Shard, selection: TaskSelection): Pick<FailingTasksPage, "givenUp" | "givenUpCount"> {
  const all = selectGivenUpEffects(shard, selection);
  const givenUp = pageOf(inTurn(all)).map((work) => failureOfGivenUp(shard, work));
  return all.length === 0 ? {} : { givenUp, givenUpCount: all.length };
}

/** Orders up to `TASKS_MAX` effects of each name round-robin: the newest of each name, then the second newest, and so on. */
function inTurn(effects: readonly GivenUpEffect[]): GivenUpEffect[] {
  const counts = new Map<string, number>();
  const ranked: { readonly rank: number; readonly effect: GivenUpEffect }[] = [];
  for (const effect of effects.toReversed()) {
    const name = qualifiedMethodName(effect);
    const rank = counts.get(name) ?? 0;
    if (rank === TASKS_MAX) continue;
    counts.set(name, rank + 1);
    ranked.push({ rank, effect });
  }
  return ranked.sort((a, b) => a.rank - b.rank).map(({ effect }) => effect);
}

function openEffectOf(task: OpenEffect): NonNullable<EncodedInspection["effects"]>[number] {
  const named = { name: effectNameOfTask(task), id: task.label, args: task.args };
  if (task.kind === TaskKind.Result) return { ...named, state: "ended" };
  return { ...named, state: task.runner === 0 ? "waiting" : "running", attempts: task.attempts };
}

function pageOf<Item extends Pick<Task, "args">>(tasks: readonly Item[]): Item[] {
  let bytes = 0;
  return tasks.slice(0, TASKS_MAX).filter(({ args }) => {
    const fits = bytes < EXPORT_PAGE_LIMITS.bytes;
    bytes += args.length;
    return fits;
  });
}

function failureOf({ shardId }: Shard, task: Task): EncodedFailure {
  const { type, key, failures, dueMs } = task;
  return {
    shardId,
    type,
    key,
    ...identityOf(task),
    ...parseStoredTaskError(task.error),
    failures,
    ...(isTaskStoppedAfterCrash(task)
      ? { isStopped: true }
      : isAwaitingTypeVersion(task)
        ? { awaitsVersion: true }
        : { dueMs }),
  };
}

function identityOf(task: NewTask): Pick<EncodedFailure, "kind" | "name" | "args" | "id"> {
  const { name, args } = task;
  // A refused alarm that was read from a snapshot has the kind of a message, because both have the same encoding.
  if (task.kind === TaskKind.Alarm || name === ALARM_TASK_NAME) return { kind: "alarm", name: "alarm" };
  switch (task.kind) {
    case TaskKind.Message:
    case TaskKind.Ask:
    case TaskKind.Reply:
      return { kind: "message", name, args };
    case TaskKind.Timer:
    case TaskKind.Expiry:
      return { kind: "timer", name, args, id: task.label };
    case TaskKind.Effect:
    case TaskKind.Result:
      return { kind: "effect", name, args, id: task.label };
  }
}
