/**
 * The log entries of an import, from feature level 8 on (docs/internals/imports.md). There are three kinds of entries,
 * and a `rule` is part of an `import` entry:
 *
 *   import    failure (given-up-effects.ts); varint count, each a rule; bytes of an entry with outcomes (outcome.ts)
 *   rule      u8 1 if `keepsWork`, varint `missingPages` + 1 (0: the timers are not suspended), varint `timerCount` + 1
 *             (0: any count)
 *   release   varint count, each a text type and a text key
 *   progress  text id, text progress (import-rows.ts)
 *
 * In an `import` entry, the first rule belongs to the first outcome, and so on. One further outcome, without a rule,
 * may carry the import call itself. The results of the other outcomes are stored as the answer to that call.
 *
 * Invariants: an object is written, and its timers are suspended (held), in one step. Each page of timers is applied
 * once.
 */
import { MalformedError } from "../../../shared/codec/bytes.js";
import { ImportRecordResult } from "../../../shared/objects/imports.js";
import { encodeValue, ValueReader } from "../../../shared/objects/value.js";
import type { TaskApplyContext } from "./apply-tasks.js";
import type { ObjectName } from "./expiry.js";
import {
  beginEntry,
  EntryKind,
  encodeEntry,
  ObjectNames,
  OUTCOME_ENTRY_KINDS,
  readEntryKind,
} from "./formats/entry.js";
import { type DecodedOutcome, type OutcomeApplier, StateChangeKind } from "./formats/outcome.js";
import { latin1Of } from "./formats/stored-object.js";
import { isEffectOrResult, TaskKind } from "./formats/task.js";
import { GiveUpCause, type TaskChange } from "./formats/task-changes.js";
import type { Task } from "./stores/task-store.js";

/**
 * The maximum number of timers that one entry releases for one object. Once the entry has released this many timers in
 * total, it does not start on another object. All replicas must apply an entry alike, so this number must never change.
 */
const RELEASED_TIMERS = 2048;

/** How one outcome of an import is applied. */
export interface ImportRule {
  /**
   * If true, the object keeps its incarnation, the id to which its tasks belong (stored-object.ts). So it also keeps
   * its effects and the replies that it awaits.
   */
  readonly keepsWork?: boolean;
  /**
   * If set, the timers, alarm and expiry that the outcome sets are suspended until a release entry is applied. The
   * value is the number of pages of timers that the import has still to send.
   */
  readonly missingPages?: number | undefined;
  /**
   * If set, the outcome is applied only if the object still has this many timers (`countTimers`). Comparing the
   * object's revision is not enough: a timer that only sends a message fires without changing the revision. The import
   * would then set that timer again, although it has fired.
   */
  readonly timerCount?: number | undefined;
}

interface Readable {
  readonly data: Pick<TaskApplyContext["data"], "tables" | "timers" | "imports">;
  readonly tasks: Pick<TaskApplyContext["tasks"], "ownedBy" | "alarmOf">;
}

/** Builds the log entry that imports objects: their encoded `outcomes`, with one rule for each object. */
export function encodeImportEntry(
  failure: GiveUpCause,
  rules: readonly ImportRule[],
  outcomes: Uint8Array,
): Uint8Array {
  const w = GiveUpCause.write(beginEntry(EntryKind.Import), failure).varint(rules.length);
  for (const { keepsWork = false, missingPages = -1, timerCount = -1 } of rules) {
    w.u8(Number(keepsWork));
    w.varint(missingPages + 1).varint(timerCount + 1);
  }
  return w.blob(outcomes).finish();
}

/** Builds the log entry that lets the suspended timers of these imported objects run. */
export function encodeReleaseTimersEntry(objects: readonly ObjectName[]): Uint8Array {
  return encodeEntry(EntryKind.Release, ObjectNames, objects);
}

/** Builds the log entry that records how far an import has come. */
export function encodeImportProgressEntry(id: string, progress: string): Uint8Array {
  return beginEntry(EntryKind.ImportProgress).text(id).text(progress).finish();
}

/**
 * Applies an import entry, and returns an `ImportRecordResult` for each imported object. `perform` applies one outcome,
 * and `applyAll` iterates over all outcomes of the entry.
 */
export function applyImport(
  state: () => TaskApplyContext,
  r: ValueReader,
  perform: OutcomeApplier,
  applyAll: (outcomes: ValueReader, kind: number, apply: OutcomeApplier) => unknown,
): Uint8Array {
  const [failure, rules, outcomes] = [GiveUpCause.read(r), r.items(readRule), new ValueReader(r.blob())];
  const kind = readEntryKind(outcomes);
  if (!OUTCOME_ENTRY_KINDS.includes(kind)) throw new MalformedError(`an import holds an entry of kind ${kind}`);
  const results: number[] = [];
  applyAll(outcomes, kind, (outcome, reader, end) => {
    const write = (changed: DecodedOutcome): boolean => perform(changed, reader, end);
    const rule = rules[results.length];
    if (rule === undefined) {
      // This last outcome carries the import call itself, whose stored answer is the list of results. The results are
      // filled in here, and not by the proposer, because a command may have changed an object since the entry was
      // proposed.
      const value = latin1Of(encodeValue(Uint8Array.from(results), "import"));
      return write({ ...outcome, calls: outcome.calls.map((call) => ({ ...call, value })) });
    }
    results.push(importOne(state(), outcome, { ...rule, failure }, write));
    return true;
  });
  return Uint8Array.from(results);
}

function readRule(r: ValueReader): ImportRule {
  const optional = (stored: number): number | undefined => (stored === 0 ? undefined : stored - 1);
  return { keepsWork: r.u8() === 1, missingPages: optional(r.varint()), timerCount: optional(r.varint()) };
}

function importOne(
  state: TaskApplyContext,
  outcome: DecodedOutcome,
  { keepsWork, missingPages, timerCount, failure }: ImportRule & { readonly failure: GiveUpCause },
  write: (outcome: DecodedOutcome) => boolean,
): number {
  const { data, tasks, givenUp } = state;
  const held = data.imports.held(outcome);
  if (outcome.stateChange === StateChangeKind.None) {
    if (held === undefined || held.missingPages - 1 !== missingPages || !write(outcome))
      return ImportRecordResult.Skipped;
    hold(state, outcome, held.alarmId, missingPages);
    return ImportRecordResult.Written;
  }
  if (timerCount !== undefined && timerCount !== countTimers(state, outcome)) return ImportRecordResult.Skipped;
  const effects = keepsWork ? [] : tasks.ownedBy(incarnationOf(state, outcome)).filter(isEffectOrResult);
  const dropsWork = effects.length > 0 || (!keepsWork && countAwaitedReplies(state, outcome) > 0);
  if (!(keepsWork ? update(state, outcome, write) : write(outcome))) return ImportRecordResult.Skipped;
  for (const effect of effects.sort((a, b) => a.id - b.id)) givenUp.add(effect, failure);
  // Suspend (hold) the object's timers if this import asks for that by setting `missingPages`. If an earlier import has
  // suspended them, they stay suspended, although this import has overwritten the object.
  if (missingPages !== undefined || held !== undefined) {
    hold(state, outcome, tasks.alarmOf(outcome.type, outcome.key)?.id ?? 0, missingPages ?? 0);
  }
  return dropsWork ? ImportRecordResult.DroppedWork : ImportRecordResult.Written;
}

/**
 * Replaces an object's state, rows and timers, but keeps its incarnation, the id to which its tasks belong.
 *
 * If the outcome leaves a due timer or the alarm unchanged, the task for that timer or alarm is kept instead of being
 * created again. So the task keeps its count of failures, and also its id. The id matters for an expiry: it waits for
 * the effects of overdue timers, and recognizes them because their ids are above its own (expirer.ts).
 */
function update(
  state: TaskApplyContext,
  outcome: DecodedOutcome,
  write: (outcome: DecodedOutcome) => boolean,
): boolean {
  const { data, tasks, changeLog } = state;
  const incarnation = incarnationOf(state, outcome);
  const changes = new Map(outcome.taskChanges?.map((change) => [change.label, change]));
  const due = tasks.ownedBy(incarnation).filter(isTimer);
  const unchanged = new Set(due.filter((task) => isSameTimer(task, changes.get(task.label))));
  for (const { label } of unchanged) changes.delete(label);
  const isSameAlarm = tasks.alarmOf(outcome.type, outcome.key)?.dueMs === outcome.alarmMs;
  const updated = {
    ...outcome,
    alarmMs: isSameAlarm ? undefined : outcome.alarmMs,
    data: outcome.data && { ...outcome.data, keepsIncarnation: true },
    taskChanges: [...changes.values()],
  };
  if (!write(updated)) return false;
  for (const label of data.timers.labelsOf(incarnation))
    if (!changes.has(label)) data.timers.delete(incarnation, label);
  for (const task of due.sort((a, b) => a.id - b.id)) {
    // The `write` above was recorded in the change log as removing all of the object's timers, so record the kept
    // timers again.
    if (unchanged.has(task)) changeLog?.addTask(task);
    else tasks.remove(task.id);
  }
  return true;
}

function isSameTimer({ dueMs, name, args }: Task, change: TaskChange | undefined): boolean {
  return change?.dueMs === dueMs && change.name === name && Buffer.compare(change.args, args) === 0;
}

function hold(state: TaskApplyContext, outcome: DecodedOutcome, alarmId: number, missingPages: number): void {
  const incarnation = incarnationOf(state, outcome);
  for (const { label } of outcome.taskChanges ?? []) state.data.timers.hold(incarnation, label);
  state.data.imports.setHeld(outcome, { alarmId, missingPages });
}

/**
 * Applies a release entry, which resumes the timers, alarms and expiries that an import has suspended.
 *
 * Normally all tasks of an object are released in one step, so that they run in time order. But `RELEASED_TIMERS`
 * limits the work of one entry in two ways:
 * - Once that many timers are released in total, the remaining objects of the entry stay suspended.
 * - An object with very many timers needs several entries, which release its earliest timers first.
 */
export function applyReleaseTimers(state: TaskApplyContext, r: ValueReader): void {
  const { data, tasks, listener } = state;
  let total = 0;
  for (const object of ObjectNames.read(r)) {
    if (total >= RELEASED_TIMERS) return;
    const held = data.imports.held(object);
    if (held === undefined) continue;
    const times = data.timers.release(incarnationOf(state, object), RELEASED_TIMERS);
    if (times[0] !== undefined) listener?.onTimer(times[0]);
    total += times.length;
    if (times.length === RELEASED_TIMERS) return;
    data.imports.deleteHeld(object);
    // The task scheduler dropped the alarm from its queue while it was suspended, so set it again as a new task.
    const alarm = tasks.alarmOf(object.type, object.key);
    if (alarm?.id === held.alarmId) tasks.setAlarm(object.type, object.key, alarm.dueMs, alarm.provenance);
  }
}

/** The number of an object's timers, including its alarm and its expiry. */
export function countTimers(state: Readable, object: ObjectName): number {
  const { data, tasks } = state;
  const incarnation = incarnationOf(state, object);
  const alarms = tasks.alarmOf(object.type, object.key) === undefined ? 0 : 1;
  return alarms + tasks.ownedBy(incarnation).filter(isTimer).length + data.timers.labelsOf(incarnation).length;
}

/**
 * Counts the replies that an object still has to process for its `ask` messages, whether or not those replies have
 * arrived.
 */
export function countAwaitedReplies(state: Readable, object: ObjectName): number {
  const incarnation = incarnationOf(state, object);
  const arrived = state.tasks.ownedBy(incarnation).filter(({ kind }) => kind === TaskKind.Reply);
  return arrived.length + state.data.imports.openAsks(incarnation);
}

function incarnationOf({ data }: Readable, { type, key }: ObjectName): number {
  return data.tables.objects.get(type, key)?.refs?.incarnation ?? 0;
}

function isTimer(task: Task): task is Extract<Task, { kind: typeof TaskKind.Timer | typeof TaskKind.Expiry }> {
  return task.kind === TaskKind.Timer || task.kind === TaskKind.Expiry;
}
