/**
 * Handles a shard's admin requests to retry failing tasks, drop tasks or remove objects. These requests need no
 * application code. They work even if the module lacks the type, or the type's `migrate` throws. Each call processes
 * one page.
 */

import type {
  RetryDropOrRemoveRequest,
  RetryDropOrRemoveResult,
  TaskSelection,
} from "../../../shared/objects/operations.js";
import { commitEntry, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import { canRunAgain } from "../state/apply-tasks.js";
import { encodeTaskRepairEntry } from "../state/formats/entry.js";
import { effectNameOfTask, isEffect, isEffectOrResult, taskDisplayName } from "../state/formats/task.js";
import {
  encodeForgetGivenUpEffectsEntry,
  encodeReviveEntry,
  type GivenUpEffect,
} from "../state/stores/given-up-effects.js";
import type { OverflowCount } from "../state/stores/overflow-counts.js";
import { isMessageAskOrReply, type Task } from "../state/stores/task-store.js";

const PAGE_TASKS = 10_000;
const PAGE_OBJECTS = 1_000;
/**
 * The maximum number of rounds in `dropRenumbered`. Without a limit, tasks that keep failing could keep the request
 * from ever ending.
 */
const ROUNDS_MAX = 20;

/** Runs one page of an operator's request to retry or drop tasks, or to remove objects. */
export async function repairTasks(
  replica: ReplicaPort,
  request: RetryDropOrRemoveRequest,
  timeoutMs?: number,
): Promise<RetryDropOrRemoveResult> {
  const { machine } = replica;
  if (request.action === "dropGivenUp")
    return { tasks: await forget(replica, request, timeoutMs), objects: 0, next: undefined };
  if (request.action === "retryGivenUp")
    return { tasks: await revive(replica, request, timeoutMs), objects: 0, next: undefined };
  const { action, type = "", key, from = { afterId: 0, lastId: machine.tasks.lastId, afterKey: undefined } } = request;
  const tasks = pageOf(replica, request, ({ id }) => id > from.afterId && id <= from.lastId);
  let keys: readonly string[] = [];
  if (action === "remove" && key === undefined) keys = machine.keys(type, from.afterKey, PAGE_OBJECTS);
  else if (action === "remove" && key !== undefined && from.afterKey === undefined && machine.find(type, key))
    keys = [key];
  let count = request.dryRun ? tasks.length : await change(replica, request, { tasks, keys }, timeoutMs);
  const isLast = tasks.length < PAGE_TASKS && keys.length < PAGE_OBJECTS;
  if (isLast && !request.dryRun && action !== "retry")
    count += await dropRenumbered(replica, { ...request, from }, timeoutMs);
  if (isLast && action === "remove") await forget(replica, request, timeoutMs);
  const next = {
    afterId: tasks.length === PAGE_TASKS ? (tasks.at(-1)?.id ?? 0) : from.lastId,
    lastId: from.lastId,
    afterKey: keys.at(-1) ?? from.afterKey,
  };
  return { tasks: count, objects: keys.length, next: isLast ? undefined : next };
}

/**
 * Returns the given-up effects and refused tasks that match the selection, oldest first
 * (state/stores/given-up-effects.ts).
 */
export function selectGivenUpEffects(
  shard: Pick<ReplicaPort, "machine" | "time">,
  selection: TaskSelection,
): GivenUpEffect[] {
  const all = shard.machine.givenUp.at(shard.time());
  return all.filter((effect) => matchesMethod(effect, selection) && (selection.key ?? effect.key) === effect.key);
}

/** Returns the matching counts of given-up work that the full list has discarded. They belong to no single key. */
export function selectOverflow({ machine }: Pick<ReplicaPort, "machine">, selection: TaskSelection): OverflowCount[] {
  return selection.key === undefined ? machine.data.overflow.all.filter((one) => matchesMethod(one, selection)) : [];
}

function matchesMethod(work: Pick<Task, "type" | "name">, { type = work.type, name }: TaskSelection): boolean {
  const isOfEffect = work.name.includes(".") && name === effectNameOfTask(work);
  return type === work.type && (name === undefined || name === taskDisplayName(work.name) || isOfEffect);
}

/** Runs the selected refused tasks again, in the order of their refusal, and returns their number. */
async function revive(replica: ReplicaPort, request: RetryDropOrRemoveRequest, timeoutMs?: number): Promise<number> {
  const { machine } = replica;
  const tasks = selectGivenUpEffects(replica, request).filter((work) => canRunAgain(machine, work));
  if (tasks.length === 0 || request.dryRun) return tasks.length;
  for (const page of pagesOf(tasks)) await commitEntry(replica, encodeReviveEntry(page, []), timeoutMs);
  // A task stays in the list if a command has replaced it meanwhile.
  const left = new Set(machine.givenUp.stored.map(({ id }) => id));
  return tasks.filter(({ id }) => !left.has(id)).length;
}

/**
 * Removes the selected work from the list of work that was given up, and returns its number. It also resets the
 * selected counts of discarded work.
 */
async function forget(replica: ReplicaPort, request: RetryDropOrRemoveRequest, timeoutMs?: number): Promise<number> {
  const effects = selectGivenUpEffects(replica, request);
  for (const page of request.dryRun ? [] : pagesOf(effects))
    await commitEntry(replica, encodeForgetGivenUpEffectsEntry(page), timeoutMs);
  const counts = selectOverflow(replica, request);
  if (counts.length > 0 && !request.dryRun) await commitEntry(replica, encodeReviveEntry([], counts), timeoutMs);
  return effects.length;
}

/**
 * Drops the tasks that the request's earlier pages have missed. Those pages cover only the task ids that existed when
 * the request began, but a task gets a new id whenever it fails. So a task that fails during the request can escape
 * them.
 */
async function dropRenumbered(
  replica: ReplicaPort,
  request: RetryDropOrRemoveRequest,
  timeoutMs?: number,
): Promise<number> {
  // The action "drop" spares tasks with only one failure, because they were not failing yet when the request began.
  const failuresMin = request.action === "drop" ? 2 : 1;
  const lastId = request.from?.lastId ?? 0;
  let count = 0;
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const tasks = pageOf(replica, request, ({ id, failures }) => id > lastId && failures >= failuresMin);
    if (tasks.length === 0) break;
    count += await change(replica, request, { tasks, keys: [] }, timeoutMs);
  }
  return count;
}

/** A shard may keep a million refused messages, which one log entry must not name. */
function* pagesOf(work: readonly GivenUpEffect[]): Iterable<GivenUpEffect[]> {
  for (let at = 0; at < work.length; at += PAGE_TASKS) yield work.slice(at, at + PAGE_TASKS);
}

function pageOf(
  { machine }: ReplicaPort,
  request: RetryDropOrRemoveRequest,
  isWanted: (task: Task) => boolean,
): Task[] {
  const tasks: Task[] = [];
  for (const task of machine.tasks.all.values()) {
    if (tasks.length === PAGE_TASKS) break;
    if (isWanted(task) && isSelected(task, request)) tasks.push(task);
  }
  return tasks;
}

/**
 * Commits a log entry that retries or drops `tasks`, and removes the objects with these `keys`. Returns the number of
 * tasks that were dropped or scheduled for a retry.
 */
async function change(
  replica: ReplicaPort,
  { action, type = "" }: RetryDropOrRemoveRequest,
  { tasks, keys }: { readonly tasks: readonly Task[]; readonly keys: readonly string[] },
  timeoutMs?: number,
): Promise<number> {
  if (tasks.length + keys.length === 0) return 0;
  const retryMs = action === "retry" ? Math.max(1, shardTime(replica)) : 0;
  // For "remove", do not drop the effects: they are removed together with their object. Dropping them first would run
  // the object's `failed` handler.
  const dropped = action === "remove" ? tasks.filter((task) => !isEffectOrResult(task)) : tasks;
  const changed = dropped.map(({ id }) => ({ id, retryMs, error: "" }));
  const removed = keys.map((key) => ({ type, key }));
  const { value: missed } = await commitEntry(replica, encodeTaskRepairEntry(changed, removed), timeoutMs);
  return action === "retry" ? tasks.length : tasks.length - missed;
}

/**
 * True if the task matches the name, or no name is given. The name of an effect matches the tasks of all its parts:
 * `run`, `done` and `failed`.
 */
export function matchesTaskName(task: Task, name: string | undefined): boolean {
  return (
    name === undefined ||
    name === taskDisplayName(task.name) ||
    (isEffectOrResult(task) && name === effectNameOfTask(task))
  );
}

function isSelected(task: Task, { action, type, key, name }: RetryDropOrRemoveRequest): boolean {
  if ((type ?? task.type) !== task.type || (key ?? task.key) !== task.key || !matchesTaskName(task, name)) return false;
  // Do not retry an effect whose next attempt is already running, because that would abort the attempt.
  if (action === "retry" && isEffect(task) && task.runner !== 0) return false;
  const waits = isMessageAskOrReply(task) || isEffect(task);
  return task.failures > 0 || action === "remove" || (action === "dropAll" && waits);
}
