/**
 * Work that this host's code is too old for, as after a rollback: a newer version has stored it, or has changed its
 * object. Such a task is recorded as failed, which lists it and takes it out of the budget of its inbox. It is not tried
 * again and again, so its messages keep their order. It runs at once on a host that has the version.
 */
import type { ShardMachine } from "../state/machine.js";
import type { Stored } from "../state/stored-object.js";
import { isEffect } from "../state/task.js";
import { awaitsVersion, methodOf, type Task } from "../state/task-store.js";
import { tooNew } from "./application.js";

/** Says why this host must not run the task; undefined if it may. An effect does not see its object. */
export function newerReason(
  { definitions }: Pick<ShardMachine, "definitions">,
  task: Task,
  stored: Stored | undefined,
): string | undefined {
  const definition = definitions.get(task.type);
  if (definition === undefined) return undefined;
  const version = task.stamp?.version ?? 0;
  if (version <= definition.version) return isEffect(task) ? undefined : tooNew(stored, definition);
  const what = `version ${version} stored this ${methodOf(task)}, and this host has version ${definition.version}`;
  return `${what}: it runs when you deploy version ${version} or later, or use object drop`;
}

/** True if the task has waited for a version that this host has. */
export function hasItsVersion(machine: ShardMachine, task: Task): boolean {
  if (!awaitsVersion(task) || !machine.definitions.has(task.type)) return false;
  return newerReason(machine, task, machine.find(task.type, task.key)) === undefined;
}
