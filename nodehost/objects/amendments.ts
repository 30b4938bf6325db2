/**
 * An operator's changes of a shard that need no code of the application: run failing tasks again, drop tasks, remove
 * objects. They work for types that the module lacks, or whose `migrate` throws. Each call does one page.
 */

import type { AmendedPage, Amendment } from "../../shared/objects/operations.js";
import { amendEntry } from "./entry.js";
import { commit, type ReplicaPort, shardTime } from "./replica-port.js";
import { effectOf, isOfEffect, TaskKind } from "./task-detail.js";
import { isMessage, type Task } from "./tasks.js";

const PAGE_TASKS = 10_000;
const PAGE_OBJECTS = 1_000;

export async function amend(replica: ReplicaPort, order: Amendment, timeoutMs?: number): Promise<AmendedPage> {
  const { machine } = replica;
  const { action, type = "", key, from = { afterId: 0, lastId: machine.tasks.lastId, afterKey: undefined } } = order;
  const tasks: Task[] = [];
  for (const task of machine.tasks.all.values()) {
    if (task.id > from.lastId || tasks.length === PAGE_TASKS) break;
    if (task.id > from.afterId && isSelected(task, order)) tasks.push(task);
  }
  let keys: readonly string[] = [];
  if (action === "remove" && key === undefined) keys = machine.keys(type, from.afterKey, PAGE_OBJECTS);
  else if (action === "remove" && key !== undefined && from.afterKey === undefined && machine.find(type, key))
    keys = [key];
  if (!order.dryRun && tasks.length + keys.length > 0) {
    const retryMs = action === "retry" ? Math.max(1, shardTime(replica)) : 0;
    // Effects go with their object. Dropped before that, they would run its `failed`.
    const dropped = action === "remove" ? tasks.filter((task) => !isOfEffect(task)) : tasks;
    const changed = dropped.map(({ id }) => ({ id, retryMs, error: "" }));
    const removed = keys.map((one) => ({ type, key: one }));
    await commit(replica, amendEntry(changed, removed), timeoutMs);
  }
  const next = {
    afterId: tasks.length === PAGE_TASKS ? (tasks.at(-1)?.id ?? 0) : from.lastId,
    lastId: from.lastId,
    afterKey: keys.at(-1) ?? from.afterKey,
  };
  const isLast = tasks.length < PAGE_TASKS && keys.length < PAGE_OBJECTS;
  return { tasks: tasks.length, objects: keys.length, next: isLast ? undefined : next };
}

/** The name of an effect selects its `run`, `done` and `failed`. */
export function hasName(task: Task, name: string | undefined): boolean {
  return name === undefined || name === (task.name || "alarm") || (isOfEffect(task) && name === effectOf(task));
}

function isSelected(task: Task, { action, type, key, name }: Amendment): boolean {
  if ((type ?? task.type) !== task.type || (key ?? task.key) !== task.key || !hasName(task, name)) return false;
  // An effect that runs again already would be aborted.
  if (action === "retry" && task.detail?.runner) return false;
  const waits = isMessage(task) || task.detail?.kind === TaskKind.Effect;
  return task.failures > 0 || action === "remove" || (action === "dropAll" && waits);
}
