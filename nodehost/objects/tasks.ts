/**
 * The work that a shard's objects must do without a caller: alarms, and messages that have arrived. Part of the
 * shard's replicated state.
 *
 * Invariant: an id is never used again. An outcome fits only while its tasks exist, and removes them, so each task
 * counts once however often it runs.
 */
import type { ValueReader, ValueWriter } from "./value.js";

/** A command to run on an object. */
export interface Message {
  readonly type: string;
  readonly key: string;
  /** Name of the command, or `ALARM`. */
  readonly name: string;
  readonly args: Uint8Array;
}

export interface Task extends Message {
  readonly id: number;
  readonly dueMs: number;
  /** Number of runs that threw, and the text of the last failure. */
  readonly failures: number;
  readonly error: string;
}

/** No command can have this name. */
export const ALARM = "";
const NOTHING = new Uint8Array(0);
/** Memory of a message besides its key and arguments. */
const MESSAGE_BYTES = 300;

export class Tasks {
  readonly #tasks = new Map<number, Task>();
  /** By type and key. */
  readonly #alarms = new Map<string, Task>();
  readonly #onAdded: (task: Task) => void;
  #messageBytes = 0;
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

  get messageBytes(): number {
    return this.#messageBytes;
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
    if (task.name === ALARM) this.#alarms.delete(`${task.type} ${task.key}`);
    else this.#messageBytes -= bytesOf(task);
    return task;
  }

  /** Adds one task of a snapshot. */
  restore(r: ValueReader): void {
    const { type, key, name, args } = readMessage(r);
    this.#put({ type, key, name, args, id: r.varint(), dueMs: r.varint(), failures: r.varint(), error: r.text() });
  }

  #put(task: Task): void {
    this.#tasks.set(task.id, task);
    if (task.name === ALARM) this.#alarms.set(`${task.type} ${task.key}`, task);
    else this.#messageBytes += bytesOf(task);
  }
}

/** Approximate size, in memory and in an entry. */
export function bytesOf({ key, args }: Message): number {
  return MESSAGE_BYTES + 3 * key.length + args.length;
}

export function writeMessage(w: ValueWriter, { type, key, name, args }: Message): ValueWriter {
  return w.text(type).text(key).text(name).blob(args);
}

export function readMessage(r: ValueReader): Message {
  const [type, key, name, args] = [r.text(), r.text(), r.text(), r.blob()];
  return { type, key, name, args: args.length === 0 ? NOTHING : new Uint8Array(args) };
}

export function writeTask(w: ValueWriter, task: Task): ValueWriter {
  return writeMessage(w, task).varint(task.id).varint(task.dueMs).varint(task.failures).text(task.error);
}
