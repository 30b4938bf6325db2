/**
 * The work that a shard's objects must do without a caller: alarms, and messages that have arrived. Part of the
 * shard's replicated state.
 *
 * Invariant: an id is never used again. An outcome fits only while its tasks exist, and removes them, so each task
 * counts once however often it runs.
 */
import { type Message, readMessage, writeMessage } from "../../shared/objects/message.js";
import type { ValueReader, ValueWriter } from "../../shared/objects/value.js";

export interface Task extends Message {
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

export class Tasks {
  readonly #tasks = new Map<number, Task>();
  /** By type and key. */
  readonly #alarms = new Map<string, Task>();
  readonly #onAdded: (task: Task) => void;
  readonly #stopped = new Set<Task>();
  readonly #failing = new Map<string, FailingMethod>();
  /** Tasks that were running when a process ended, with the id of the first such process (crashes.ts). */
  suspects = new Map<number, number>();
  #messageBytes = 0;
  #parkedBytes = 0;
  lastId = 0;

  constructor(onAdded: (task: Task) => void) {
    this.#onAdded = onAdded;
  }

  /** The tasks, in rising order of their ids. */
  get all(): ReadonlyMap<number, Task> {
    return this.#tasks;
  }

  get alarms(): number {
    return this.#alarms.size;
  }

  /** Size of the messages that have not run yet. */
  get messageBytes(): number {
    return this.#messageBytes;
  }

  /** Size of the messages that have failed. They are parked outside the budget of the others. */
  get parkedBytes(): number {
    return this.#parkedBytes;
  }

  /** Tasks that are not tried again, because they ended a host (crashes.ts). */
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

  add({ type, key, name, args }: Message, dueMs: number, failures = 0, error = ""): void {
    this.lastId += 1;
    const task = { type, key, name, args, id: this.lastId, dueMs, failures, error };
    this.#put(task);
    this.#onAdded(task);
  }

  remove(id: number): Task | undefined {
    const task = this.#tasks.get(id);
    if (task === undefined) return undefined;
    this.#tasks.delete(id);
    this.suspects.delete(id);
    if (task.name === ALARM) this.#alarms.delete(`${task.type} ${task.key}`);
    else this.#count(task, -bytesOf(task));
    if (isStopped(task)) this.#stopped.delete(task);
    if (task.failures > 0) this.#countFailing(task, -1);
    return task;
  }

  suspect(id: number, processId: number): void {
    if (this.#tasks.has(id) && !this.suspects.has(id)) this.suspects.set(id, processId);
  }

  /** Adds one task of a snapshot. */
  restore(r: ValueReader): void {
    const { type, key, name, args } = readMessage(r);
    this.#put({ type, key, name, args, id: r.varint(), dueMs: r.varint(), failures: r.varint(), error: r.text() });
  }

  #put(task: Task): void {
    this.#tasks.set(task.id, task);
    if (task.name === ALARM) this.#alarms.set(`${task.type} ${task.key}`, task);
    else this.#count(task, bytesOf(task));
    if (isStopped(task)) this.#stopped.add(task);
    if (task.failures > 0) this.#countFailing(task, 1);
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
export function bytesOf({ key, args }: Message): number {
  return MESSAGE_BYTES + 3 * key.length + args.length;
}

export function readTaskResult(r: ValueReader): TaskResult {
  return { id: r.varint(), retryMs: r.varint(), error: r.text() };
}

export function writeTask(w: ValueWriter, task: Task): ValueWriter {
  return writeMessage(w, task).varint(task.id).varint(task.dueMs).varint(task.failures).text(task.error);
}
