/**
 * Reads an object's timers in pages for an operator's export or inspection. For an import, it validates the timers of
 * each imported record, and converts them to changes of the shard's tasks.
 */

import { splitIntoPages } from "../../../shared/client/objects/record-kinds.js";
import { checkTimerVersionAndSeed } from "../../../shared/client/objects/timer-transfer.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { LIMITS } from "../../../shared/limits.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import {
  type EncodedRecord,
  type EncodedTimer,
  EXPORT_PAGE_LIMITS,
  maxEncodedTimerBytes,
  type TimerPage,
} from "../../../shared/objects/operations.js";
import { isPlain, type PlainObject } from "../../../shared/objects/value.js";
import { checkTimerName } from "../commands/context.js";
import { parseStoredTaskError } from "../method-runs/failure-recorder.js";
import { legacyTimerSeed, type TaskProvenance } from "../state/formats/provenance.js";
import { fallbackTypeVersionOf, type StoredObject } from "../state/formats/stored-object.js";
import { ALARM_TASK_NAME, EXPIRY_TASK_NAME, EXPIRY_TIMER_LABEL, TaskKind } from "../state/formats/task.js";
import type { TaskChange } from "../state/formats/task-changes.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { isAwaitingTypeVersion, type Task } from "../state/stores/task-store.js";
import type { Timer } from "../state/stores/timer-rows.js";
import { checkDueTime } from "../tasks/due-time.js";

const PAGE_TIMERS = 1_000;

/** Converts the task of a due timer or expiry back to a timer. Undefined for other kinds of tasks. */
export function timerOfTask(task: Task): Timer | undefined {
  return task.kind === TaskKind.Timer || task.kind === TaskKind.Expiry
    ? { ...task, dueMs: exportedDueTimeOf(task) }
    : undefined;
}

/**
 * The time to export for a task. If the task waits for a newer version of its object type, `dueMs` is only a marker and
 * not a real time. The result is then the time at which the wait began.
 */
export function exportedDueTimeOf(task: Task): number {
  return (isAwaitingTypeVersion(task) ? parseStoredTaskError(task.error).timeMs : undefined) ?? task.dueMs;
}

/**
 * Encodes a timer. Pass `owner`, the timer's object, to include the timer's provenance: the version of its object's
 * type, and the seed for ids.
 */
export function toEncodedTimer({ label, dueMs, name, args, provenance }: Timer, owner?: StoredObject): EncodedTimer {
  const timer = { name: label, time: dueMs, command: name, args };
  if (owner === undefined || label === EXPIRY_TIMER_LABEL) return timer;
  return { ...timer, ...(provenance ?? { version: fallbackTypeVersionOf(owner) }) };
}

/** The fields of a record that describe its alarm. */
export type ExportedAlarmFields = Pick<EncodedRecord, "wakeAt" | "wakeVersion" | "wakeSeed">;

/** Returns the fields of an exported record that describe its alarm; none if the object has no alarm. */
export function toExportedAlarmFields(
  wakeAt: number | undefined,
  provenance: TaskProvenance | undefined,
): ExportedAlarmFields {
  if (wakeAt === undefined) return {};
  return { wakeAt, ...(provenance && { wakeVersion: provenance.version, wakeSeed: provenance.seed }) };
}

interface TimerRange {
  /** The name of the last timer of the previous page. */
  readonly after?: string | undefined;
  readonly limit?: number;
  /** Includes each timer's provenance, as an export needs it. */
  readonly withStamps?: boolean;
}

/** Returns a page of an object's timers in name order, including those that are due or have failed. */
export function readTimerPage(
  machine: BaseObjectMachine,
  stored: StoredObject | undefined,
  range: TimerRange,
): TimerPage {
  const { after, limit = PAGE_TIMERS, withStamps = false } = range;
  const incarnation = stored?.refs?.incarnation ?? 0;
  const owner = withStamps ? stored : undefined;
  if (incarnation === 0) return { timers: [], hasMore: false };
  const due = machine.tasks.ownedBy(incarnation).flatMap((task) => timerOfTask(task) ?? []);
  const all = due.filter(({ label }) => after === undefined || label > after);
  let bytes = 0;
  for (const timer of machine.data.timers.of(incarnation, limit + 1, after)) {
    all.push(timer);
    if (bytes >= EXPORT_PAGE_LIMITS.bytes) break;
    bytes += maxEncodedTimerBytes(toEncodedTimer(timer, owner));
  }
  all.sort((a, b) => (a.label < b.label ? -1 : 1));
  const encoded = all.slice(0, limit).map((timer) => toEncodedTimer(timer, owner));
  const [timers = []] = splitIntoPages(encoded, maxEncodedTimerBytes);
  return { timers, hasMore: timers.length < all.length };
}

/** The object that an import writes. */
interface Imported {
  readonly definition: ObjectDefinition;
  /** The version of the object's record. It also applies to each timer or alarm that has no version of its own. */
  readonly version: number;
}

/**
 * Validates and returns the provenance (type version and id seed) of an imported alarm. Throws DL_ERR_INVALID_ARGUMENT.
 */
export function parseImportedAlarmProvenance(
  object: Imported,
  { wakeVersion, wakeSeed }: PlainObject,
  timeMs: number,
): TaskProvenance {
  const given = { version: wakeVersion, seed: wakeSeed };
  return importedProvenance(
    object,
    given,
    legacyTimerSeed(ALARM_TASK_NAME, timeMs),
    `the alarm of ${object.definition.name}`,
  );
}

function importedProvenance(object: Imported, given: PlainObject, oldSeed: string, what: string): TaskProvenance {
  const { version = object.version, seed = oldSeed } = checkTimerVersionAndSeed(given["version"], given["seed"], what);
  return { version, seed };
}

/**
 * Validates the timers of an imported record, and converts them to task changes. `nowMs` is the shard's time, and `what`
 * names the object. Throws DL_ERR_INVALID_ARGUMENT.
 */
export function parseImportedTimers(object: Imported, given: unknown, nowMs: number, what: string): TaskChange[] {
  const { definition } = object;
  const { name: type, commands } = definition;
  if (!Array.isArray(given)) throw invalidArgument(`the timers of ${type} must be an array`);
  return given.map((timer) => {
    const { name, time, command, args, version, seed } = isPlain(timer) ? timer : {};
    const dueMs = checkDueTime(time, name === EXPIRY_TIMER_LABEL ? "expireAt" : "schedule", nowMs, what);
    if (name === EXPIRY_TIMER_LABEL)
      return { kind: TaskKind.Expiry, label: name, dueMs, name: EXPIRY_TASK_NAME, args: new Uint8Array(0) };
    const label = checkTimerName(name);
    const provenance = importedProvenance(
      object,
      { version, seed },
      legacyTimerSeed(label, dueMs),
      `a timer of ${type}`,
    );
    // Accept an unknown command if a newer version stored the timer, as in the export of a keyspace that was rolled
    // back.
    const isNewer = provenance.version > definition.version;
    if (typeof command !== "string" || command === ALARM_TASK_NAME || !(isNewer || Object.hasOwn(commands, command))) {
      const names = Object.keys(commands).join(", ");
      throw invalidArgument(`a timer of ${type} has the command ${JSON.stringify(command)}, expected one of ${names}`);
    }
    if (!(args instanceof Uint8Array) || args.length > LIMITS.objectCallBytesMax) {
      throw invalidArgument(`the arguments of a timer of ${type} must have at most ${LIMITS.objectCallBytesMax} bytes`);
    }
    return { kind: TaskKind.Timer, label, dueMs, name: command, args, provenance };
  });
}
