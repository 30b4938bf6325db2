/** The timers of an object for operators: pages for an export or an inspection, and those that an import sets. */

import { invalid } from "../../../shared/codec/arguments.js";
import { PHRASES } from "../../../shared/codec/older-peers.js";
import { invalidBecause, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { type EncodedTimer, PAGE, sizeOfTimer, type TimerPage } from "../../../shared/objects/operations.js";
import { checkLevel, isPlain, type Plain } from "../../../shared/objects/value.js";
import { timeOf, timerName } from "../run/context.js";
import { commit, type ReplicaPort } from "../run/replica-port.js";
import type { ShardMachine } from "../state/machine.js";
import { encodeEntry, StateChange } from "../state/outcome.js";
import { EXPIRY, EXPIRY_LABEL, TaskKind } from "../state/task.js";
import type { TaskChange } from "../state/task-changes.js";
import type { Task } from "../state/task-store.js";
import type { Timer } from "../state/timer-rows.js";

const PAGE_TIMERS = 1_000;
/** A page does not fit if a command changes its object meanwhile. */
const TRIES_MAX = 20;

/** A timer that is due is a task. Undefined for the other kinds. */
export function timerOfTask(task: Task): Timer | undefined {
  return task.kind === TaskKind.Timer || task.kind === TaskKind.Expiry ? task : undefined;
}

export function encodedTimer({ label, dueMs, name, args }: Timer): EncodedTimer {
  return { name: label, time: dueMs, command: name, args };
}

/** The timers of an object after the one named `after`, by name, also those that are due or have failed. */
export function timerPage(machine: ShardMachine, incarnation: number, after?: string, limit = PAGE_TIMERS): TimerPage {
  if (incarnation === 0) return { timers: [], hasMore: false };
  const due = machine.tasks.ownedBy(incarnation).flatMap((task) => timerOfTask(task) ?? []);
  const all = due.filter(({ label }) => after === undefined || label > after);
  let bytes = 0;
  for (const timer of machine.data.timers.of(incarnation, limit + 1, after)) {
    all.push(timer);
    if (bytes >= PAGE.bytes) break;
    bytes += sizeOfTimer(encodedTimer(timer));
  }
  const timers: EncodedTimer[] = [];
  bytes = 0;
  for (const timer of all.sort((a, b) => (a.label < b.label ? -1 : 1))) {
    if (timers.length === limit || bytes >= PAGE.bytes) break;
    timers.push(encodedTimer(timer));
    bytes += sizeOfTimer(encodedTimer(timer));
  }
  return { timers, hasMore: timers.length < all.length };
}

/** Throws DL_ERR_INVALID_ARGUMENT. */
export function importedTimers(
  { name: type, commands }: ObjectDefinition,
  given: unknown,
  level: number,
): TaskChange[] {
  if (!Array.isArray(given)) throw invalid(`the timers of ${type} must be an array`);
  return given.map((timer) => {
    const { name, time, command, args } = isPlain(timer) ? timer : {};
    const dueMs = timeOf(time, name === EXPIRY_LABEL ? EXPIRY : "a timer");
    if (name === EXPIRY_LABEL)
      return { kind: TaskKind.Expiry, label: name, dueMs, name: EXPIRY, args: new Uint8Array(0) };
    if (typeof command !== "string" || !Object.hasOwn(commands, command)) {
      const names = Object.keys(commands).join(", ");
      throw invalid(`a timer of ${type} has the command ${JSON.stringify(command)}, expected one of ${names}`);
    }
    if (!(args instanceof Uint8Array) || args.length > LIMITS.objectCallBytesMax) {
      throw invalid(`the arguments of a timer of ${type} must have at most ${LIMITS.objectCallBytesMax} bytes`);
    }
    checkLevel(args, `the arguments of a timer of ${type}`, level);
    return { kind: TaskKind.Timer, label: timerName(name), dueMs, name: command, args };
  });
}

/** Adds timers to an object that an import has written with its first ones. Without a key it only checks them. */
export async function setTimers(replica: ReplicaPort, fields: Plain, timeoutMs?: number): Promise<void> {
  const { machine } = replica;
  const { key, timers } = fields;
  const definition = machine.definitions.get(String(fields["type"]));
  if (definition === undefined) {
    const known = [...machine.definitions.keys()].join(" or ");
    throw invalidBecause("unknownRecordType", PHRASES.unknownRecordType(String(fields["type"])) + known);
  }
  const taskChanges = importedTimers(definition, timers, machine.level);
  if (typeof key !== "string") return;
  const nothing = { version: 0, calls: [], tasks: [], sent: [], alarmMs: undefined, size: 0, bytes: [] };
  for (let tries = 0; tries < TRIES_MAX; tries++) {
    const revision = machine.find(definition.name, key)?.revision ?? 0;
    const outcome = { ...nothing, type: definition.name, key, revision, taskChanges, stateChange: StateChange.None };
    if ((await commit(replica, encodeEntry(0, [outcome]), timeoutMs)).value === 0) return;
  }
  const what = `${definition.name} ${JSON.stringify(key)}`;
  throw new OpError("DL_ERR_DROPPED", `commands keep changing ${what}, so its timers were not set: import it again`);
}
