/**
 * The work that a shard's objects must do without a caller: alarms, messages that have arrived, timers that are due,
 * and effects. Part of the shard's replicated state.
 *
 * Invariant: an id is never used again. An outcome fits only while its tasks exist, and removes them, so each task
 * counts once however often it runs.
 */
import { type Message, readMessage, writeMessage } from "../../../shared/objects/message.js";
import type { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import { EffectBudget } from "./effect-budget.js";
import { type Envelope, effectOf, isOfEffect, readDetail, TaskKind, writeDetail } from "./task.js";

export interface Task extends Envelope {
  readonly id: number;
  readonly dueMs: number;
  /** Number of runs that threw, and the text of the last failure. */
  readonly failures: number;
  readonly error: string;
}

/** An alarm or message that has run. */
export interface TaskResult {
  readonly id: number;
  /** Time of the next run after a failure; 0 if the task is done. */
  readonly retryMs: number;
  readonly error: string;
}

/** The tasks of one method whose last run has thrown. */
export interface FailingMethod extends Pick<Message, "type" | "name"> {
  readonly all: Set<Task>;
  stopped: number;
}

/** No command can have this name. */
export const ALARM = "";
/** The time of a task that runs only after an operator's order or a change of its code: the last one of a Date. */
export const NEVER_MS = 8.64e15;
const NOTHING = new Uint8Array(0);
/** Memory of a message besides its key and arguments. */
const MESSAGE_BYTES = 300;
const RETRY_MS = 1_000;

/** Observes the tasks of the local replica. */
export interface TaskListener {
  /** Called for a new task, and when an effect has changed or its claim was repeated. */
  onTask(task: Task): void;
  /** Called when an effect or its result is gone. */
  onEffectGone(task: Task): void;
}

export class TaskStore {
  readonly #tasks = new Map<number, Task>();
  /** By type and key. */
  readonly #alarms = new Map<string, Task>();
  /** By incarnation and name. */
  readonly #timers = new Map<string, Task>();
  /** Ids of the tasks that end with their object, by its incarnation. */
  readonly #owned = new Map<number, Set<number>>();
  readonly #listener: TaskListener | undefined;
  readonly effectBudget = new EffectBudget();
  readonly #stopped = new Set<Task>();
  readonly #failing = new Map<string, FailingMethod>();
  /** Tasks that were running when a process ended, with the id of the first such process (crash-guard.ts). */
  suspects = new Map<number, number>();
  #messageBytes = 0;
  #parkedBytes = 0;
  #effects = 0;
  lastId = 0;

  constructor(listener?: TaskListener) {
    this.#listener = listener;
  }

  /** The tasks, in rising order of their ids. */
  get all(): ReadonlyMap<number, Task> {
    return this.#tasks;
  }

  get alarms(): number {
    return this.#alarms.size;
  }

  /** Number of timers that are due, or have failed. */
  get timers(): number {
    return this.#timers.size;
  }

  /** Number of effects, with those whose `done` or `failed` has not run yet. */
  get effects(): number {
    return this.#effects;
  }

  get messages(): number {
    return this.#tasks.size - this.alarms - this.timers - this.#effects;
  }

  /** Size of the messages that have not run yet. */
  get messageBytes(): number {
    return this.#messageBytes;
  }

  /** Size of the messages that have failed. They are parked outside the budget of the others. */
  get parkedBytes(): number {
    return this.#parkedBytes;
  }

  /** Tasks that are not tried again, because they ended a host (crash-guard.ts). */
  get stopped(): ReadonlySet<Task> {
    return this.#stopped;
  }

  /** The failing tasks, by type and name. */
  get failing(): ReadonlyMap<string, FailingMethod> {
    return this.#failing;
  }

  alarmOf(type: string, key: string): Task | undefined {
    return this.#alarms.get(`${type} ${key}`);
  }

  /** `null` clears the alarm. */
  setAlarm(type: string, key: string, dueMs: number | null): void {
    this.remove(this.alarmOf(type, key)?.id ?? 0);
    if (dueMs !== null) this.add({ type, key, name: ALARM, args: NOTHING }, dueMs);
  }

  timerOf(incarnation: number, label: string): Task | undefined {
    return this.#timers.get(`${incarnation} ${label}`);
  }

  /** The timers, effects and replies of one incarnation of an object. */
  ownedBy(incarnation: number): Task[] {
    return [...(this.#owned.get(incarnation) ?? [])].flatMap((id) => this.#tasks.get(id) ?? []);
  }

  add({ type, key, name, args, detail }: Envelope, dueMs: number, failures = 0, error = ""): void {
    this.lastId += 1;
    const task = { type, key, name, args, id: this.lastId, dueMs, failures, error, detail };
    this.#put(task);
    this.#listener?.onTask(task);
  }

  /** The attempt of this effect still runs. Nothing changes. */
  renew(task: Task): void {
    this.#listener?.onTask(task);
  }

  /** Changes an effect. It keeps its id over all attempts, so that a host that it has ended can name it. */
  replace(old: Task, changes: Partial<Pick<Task, "dueMs" | "failures" | "error" | "detail">>): void {
    const { type, key, name, args, id } = old;
    const { dueMs = old.dueMs, failures = old.failures, error = old.error, detail = old.detail } = changes;
    const task = { type, key, name, args, id, dueMs, failures, error, detail };
    this.#tasks.set(id, task);
    this.#noteFailure(old, -1);
    this.#noteFailure(task, 1);
    this.#listener?.onTask(task);
  }

  remove(id: number): Task | undefined {
    const task = this.#tasks.get(id);
    if (task === undefined) return undefined;
    this.#tasks.delete(id);
    this.suspects.delete(id);
    this.#note(task, -1);
    if (isOfEffect(task)) this.#listener?.onEffectGone(task);
    return task;
  }

  suspect(id: number, processId: number): void {
    if (this.#tasks.has(id) && !this.suspects.has(id)) this.suspects.set(id, processId);
  }

  /** Adds one task of a snapshot. */
  restore(r: ValueReader): void {
    const { type, key, name, args } = readMessage(r);
    const [id, dueMs, failures, error] = [r.varint(), r.varint(), r.varint(), r.text()];
    this.#put({ type, key, name, args, id, dueMs, failures, error, detail: r.isAtEnd ? undefined : readDetail(r) });
  }

  #put(task: Task): void {
    this.#tasks.set(task.id, task);
    this.#note(task, 1);
  }

  /** Enters the task into the other tables and sums, or takes it out. */
  #note(task: Task, change: 1 | -1): void {
    const { detail } = task;
    if (isMessage(task)) this.#count(task, change * bytesOf(task));
    else if (detail === undefined) setOrDelete(this.#alarms, objectOf(task), task, change);
    else if (!isOfEffect(task)) setOrDelete(this.#timers, `${detail.incarnation} ${detail.label}`, task, change);
    else {
      const resultBytes = detail.completion?.value.length ?? 0;
      this.#effects += change;
      this.effectBudget.charge(detail.incarnation, effectNameOf(task), change * bytesOf(task), change * resultBytes);
    }
    if (detail !== undefined && detail.kind !== TaskKind.Ask) this.#noteOwner(detail.incarnation, task.id, change);
    this.#noteFailure(task, change);
  }

  #noteOwner(incarnation: number, id: number, change: 1 | -1): void {
    const ids = this.#owned.get(incarnation) ?? new Set();
    if (change > 0) ids.add(id);
    else ids.delete(id);
    setOrDelete(this.#owned, incarnation, ids, ids.size);
  }

  #noteFailure(task: Task, change: 1 | -1): void {
    if (task.failures === 0) return;
    if (isStopped(task) && change > 0) this.#stopped.add(task);
    else this.#stopped.delete(task);
    this.#countFailing(task, change);
  }

  #countFailing(task: Task, change: 1 | -1): void {
    const { type, name } = task;
    const id = `${type} ${name}`;
    const method = this.#failing.get(id) ?? { type, name, all: new Set(), stopped: 0 };
    if (change > 0) method.all.add(task);
    else method.all.delete(task);
    if (isStopped(task)) method.stopped += change;
    if (method.all.size > 0) this.#failing.set(id, method);
    else this.#failing.delete(id);
  }

  #count({ failures }: Task, bytes: number): void {
    if (failures > 0) this.#parkedBytes += bytes;
    else this.#messageBytes += bytes;
  }
}

function setOrDelete<Key, Value>(map: Map<Key, Value>, key: Key, value: Value, change: number): void {
  if (change > 0) map.set(key, value);
  else map.delete(key);
}

/** True for what another object has sent: a plain message, an ask or a reply. */
export function isMessage({ name, detail }: Envelope): boolean {
  return detail === undefined ? name !== ALARM : detail.kind <= TaskKind.Reply;
}

/** Type and name of the effect to which a task belongs. */
export function effectNameOf(task: Envelope): string {
  return `${task.type} ${effectOf(task)}`;
}

/** The time at which a task runs again. The pause doubles with each earlier failure. */
export function retryAt(now: number, failures: number, pauseMaxMs: number): number {
  return now + Math.min(RETRY_MS * 2 ** failures, pauseMaxMs);
}

export function isStopped({ dueMs, failures }: Task): boolean {
  return dueMs === NEVER_MS && failures > 0;
}

/** Identifies an object within its shard. */
export function objectOf({ type, key }: Pick<Message, "type" | "key">): string {
  return `${type} ${key}`;
}

/** Type and command, for messages to people. */
export function methodOf({ type, name }: Pick<Message, "type" | "name">): string {
  return `${type}.${name || "alarm"}`;
}

/** Approximate size, in memory and in an entry. */
export function bytesOf({ key, args, detail }: Envelope): number {
  const bytes = MESSAGE_BYTES + 3 * key.length + args.length;
  if (detail === undefined) return bytes;
  const { label, asker, completion } = detail;
  return bytes + 3 * (label.length + (asker?.key.length ?? 0)) + (completion?.value.length ?? 0);
}

export function readTaskResult(r: ValueReader): TaskResult {
  return { id: r.varint(), retryMs: r.varint(), error: r.text() };
}

export function writeTask(w: ValueWriter, task: Task): ValueWriter {
  writeMessage(w, task).varint(task.id).varint(task.dueMs).varint(task.failures).text(task.error);
  return writeDetail(w, task.detail);
}
