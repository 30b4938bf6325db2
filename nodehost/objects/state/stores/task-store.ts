/**
 * The tasks of a shard (task.ts): alarms, messages that have arrived, timers that are due, and effects. Part of the
 * shard's replicated state.
 *
 * Invariant: a task id is never reused. An outcome is applied only if the tasks that it ran still exist, and it removes
 * them. So each task takes effect once, however often it runs.
 */

import { assert, assertNever } from "../../../../shared/assert.js";
import { type Message, readObjectMessage, writeObjectMessage } from "../../../../shared/objects/message.js";
import type { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import type { TaskProvenance } from "../formats/provenance.js";
import {
  ALARM_TASK_NAME,
  createPlainMessage,
  type Effect,
  type Envelope,
  effectNameOfTask,
  type FlatTaskFields,
  isEffectOrResult,
  type NewTask,
  readTaskKindFields,
  TaskKind,
  taskDisplayName,
  writeTaskKindFields,
} from "../formats/task.js";
import { EffectBudget } from "./effect-budget.js";

interface Progress {
  readonly id: number;
  readonly dueMs: number;
  /** The number of runs that threw. */
  readonly failures: number;
  /** The text of the last failure. */
  readonly error: string;
}

/** Work that an object does without a caller, as its shard stores it: with an id, a due time and its failures. */
export type Task = NewTask & Progress;
/** A stored task that runs an effect. */
export type EffectTask = Effect & Progress;

/** A method of an object type, together with its failing tasks: the tasks that threw in their last run. */
export interface FailingMethod extends Pick<Message, "type" | "name"> {
  readonly all: Set<Task>;
  stopped: number;
}

/**
 * The due time of a stopped task, which runs again only after an operator's retry or a change of the task's code. The
 * value is the highest time that a Date can hold.
 */
export const STOPPED_TASK_DUE_MS = 8.64e15;
/**
 * The special due time of a task that waits until a host has the type version that the task needs (admission/gate.ts). The
 * value `STOPPED_TASK_DUE_MS - 1` is not free for this: it is the cap on the due time after a `RetryAfter`.
 */
export const AWAITS_TYPE_VERSION_DUE_MS = STOPPED_TASK_DUE_MS - 2;
const NOTHING = new Uint8Array(0);
/** Memory of a message besides its key and arguments. */
const MESSAGE_BYTES = 300;

/** Observes the tasks of the local replica. */
export interface TaskListener {
  /**
   * Called for a new task, and when an effect has changed. Also called for the heartbeat of a running effect attempt. A
   * replica claims an attempt in the log before running it, and repeats that claim as the heartbeat.
   */
  onTask(task: Task): void;
  /** Called when an effect or its result is gone. */
  onEffectGone(task: Task): void;
}

/**
 * A function that derives a provenance (a type version and a seed for ids) for a task that was stored without one. It
 * returns undefined below feature level 4.
 */
export type LegacyProvenanceFactory = (task: NewTask, dueMs: number) => TaskProvenance | undefined;

/** The pending tasks of one shard, which are part of its replicated state. */
export class TaskStore {
  readonly #tasks = new Map<number, Task>();
  /** The alarms, by object type and key. */
  readonly #alarms = new Map<string, Task>();
  /** The timers that have become tasks, by their object's incarnation and their name. */
  readonly #timers = new Map<string, Task>();
  /** The ids of the tasks that are removed together with their object, by the object's incarnation. */
  readonly #owned = new Map<number, Set<number>>();
  readonly #listener: TaskListener | undefined;
  readonly #oldProvenance: LegacyProvenanceFactory | undefined;
  readonly effectBudget = new EffectBudget();
  readonly #stopped = new Set<Task>();
  readonly #failing = new Map<string, FailingMethod>();
  /**
   * The tasks that were running when a process crashed (crash-guard.ts). The key is the task's id. The value is the id
   * of the first process that crashed while running the task.
   */
  suspects = new Map<number, number>();
  #messageBytes = 0;
  #parkedBytes = 0;
  #parked = 0;
  #effects = 0;
  /** The total length of the error messages of failed tasks, in characters. */
  readonly errorChars = { messages: 0, effects: 0 };
  lastId = 0;
  /** The highest id that a stored task has had. `lastId` comes from another part of a snapshot, and must agree. */
  highestId = 0;

  constructor(listener?: TaskListener, oldProvenance?: LegacyProvenanceFactory) {
    this.#oldProvenance = oldProvenance;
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

  /** The number of effects, including those that have ended but whose `done` or `failed` handler has not run yet. */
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

  /** The size of the messages whose command has failed. They are "parked": they do not count in `messageBytes`. */
  get parkedBytes(): number {
    return this.#parkedBytes;
  }

  /** Number of the messages that have failed. */
  get parked(): number {
    return this.#parked;
  }

  /** Tasks that are not tried again, because they crashed a host (crash-guard.ts). */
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

  /** Sets or replaces an object's alarm. `null` clears the alarm. */
  setAlarm(type: string, key: string, dueMs: number | null, provenance?: TaskProvenance): void {
    this.remove(this.alarmOf(type, key)?.id ?? 0);
    if (dueMs !== null)
      this.add({ kind: TaskKind.Alarm, type, key, name: ALARM_TASK_NAME, args: NOTHING, provenance }, dueMs);
  }

  timerOf(incarnation: number, label: string): Task | undefined {
    return this.#timers.get(`${incarnation} ${label}`);
  }

  /** The timers, effects and replies of one incarnation of an object. */
  ownedBy(incarnation: number): Task[] {
    return [...(this.#owned.get(incarnation) ?? [])].flatMap((id) => this.#tasks.get(id) ?? []);
  }

  add(given: NewTask, dueMs: number, failures = 0, error = ""): void {
    this.lastId += 1;
    assert(this.lastId > this.highestId, "a task id is never used again");
    const provenance = given.provenance ?? this.#oldProvenance?.(given, dueMs);
    const task = taskOf(given, { id: this.lastId, dueMs, failures, error }, provenance);
    this.#put(task);
    this.#listener?.onTask(task);
  }

  /**
   * Gives every task a provenance (a type version and a seed for ids), when the shard reaches feature level 4. The
   * listener is not notified.
   */
  addProvenance(): void {
    for (const old of this.#tasks.values()) {
      this.#track(old, -1);
      this.#put(taskOf(old, old, old.provenance ?? this.#oldProvenance?.(old, old.dueMs)));
    }
  }

  /**
   * Handles the heartbeat of a running effect attempt, which a replica sends by repeating its claim of that attempt in
   * the log. Only the listener is notified, and no state changes.
   */
  renew(task: Task): void {
    this.#listener?.onTask(task);
  }

  /**
   * Updates an effect. The effect keeps its task id across attempts, so that a host can identify the effect after a
   * restart if the host crashed while running it.
   */
  replace(
    old: EffectTask,
    changes: Partial<Pick<EffectTask, "dueMs" | "failures" | "error" | "attempts" | "runner" | "uncounted">>,
  ): void {
    assert(this.#tasks.get(old.id) === old, "only the stored version of an effect is replaced");
    const changed = { ...old, ...changes };
    const task = taskOf(changed, changed);
    this.#tasks.set(task.id, task);
    this.#trackFailure(old, -1);
    this.#trackFailure(task, 1);
    this.#listener?.onTask(task);
  }

  remove(id: number): Task | undefined {
    const task = this.#tasks.get(id);
    if (task === undefined) return undefined;
    this.#tasks.delete(id);
    this.suspects.delete(id);
    this.#track(task, -1);
    if (isEffectOrResult(task)) this.#listener?.onEffectGone(task);
    return task;
  }

  suspect(id: number, processId: number): void {
    if (this.#tasks.has(id) && !this.suspects.has(id)) this.suspects.set(id, processId);
  }

  /** Adds one task of a snapshot. In the child of a split, it may replace an earlier version of the task. */
  restore(r: ValueReader): void {
    const task = readTask(r);
    const old = this.#tasks.get(task.id);
    if (old !== undefined) this.#track(old, -1);
    this.#put(task);
  }

  #put(task: Task): void {
    if (task.id > this.highestId) this.highestId = task.id;
    this.#tasks.set(task.id, task);
    this.#track(task, 1);
  }

  /** Keeps the lookup maps and the totals in step with `#tasks`. `change` is 1 to add the task, and -1 to remove it. */
  #track(task: Task, change: 1 | -1): void {
    switch (task.kind) {
      case TaskKind.Message:
      case TaskKind.Ask:
      case TaskKind.Reply:
        if (task.failures > 0) this.#parkedBytes += change * taskSizeBytes(task);
        else this.#messageBytes += change * taskSizeBytes(task);
        break;
      case TaskKind.Alarm:
        setOrDelete(this.#alarms, objectIdOf(task), task, change);
        break;
      case TaskKind.Timer:
      case TaskKind.Expiry:
        setOrDelete(this.#timers, `${task.incarnation} ${task.label}`, task, change);
        break;
      case TaskKind.Effect:
      case TaskKind.Result: {
        const resultBytes = task.kind === TaskKind.Result ? task.completion.value.length : 0;
        this.#effects += change;
        this.effectBudget.charge(
          task.incarnation,
          qualifiedEffectName(task),
          change * taskSizeBytes(task),
          change * resultBytes,
        );
        break;
      }
      default:
        assertNever(task);
    }
    if (isOwned(task)) this.#trackOwner(task.incarnation, task.id, change);
    this.#trackFailure(task, change);
  }

  #trackOwner(incarnation: number, id: number, change: 1 | -1): void {
    const ids = this.#owned.get(incarnation) ?? new Set();
    if (change > 0) ids.add(id);
    else ids.delete(id);
    setOrDelete(this.#owned, incarnation, ids, ids.size);
  }

  #trackFailure(task: Task, change: 1 | -1): void {
    if (task.failures === 0) return;
    if (isMessageAskOrReply(task)) {
      this.#parked += change;
      this.errorChars.messages += change * task.error.length;
    } else if (isEffectOrResult(task)) this.errorChars.effects += change * task.error.length;
    if (isTaskStoppedAfterCrash(task) && change > 0) this.#stopped.add(task);
    else this.#stopped.delete(task);

    const { type, name } = task;
    const id = `${type} ${name}`;
    const method = this.#failing.get(id) ?? { type, name, all: new Set(), stopped: 0 };
    if (change > 0) method.all.add(task);
    else method.all.delete(task);
    if (isTaskStoppedAfterCrash(task)) method.stopped += change;
    if (method.all.size > 0) this.#failing.set(id, method);
    else this.#failing.delete(id);
  }
}

/**
 * Builds a task object. Every task gets one of only two V8 hidden classes, which keeps the code that reads tasks fast.
 * A plain message with the name `ALARM_TASK_NAME` becomes an alarm, because both have the same encoding.
 */
function taskOf(given: NewTask, { id, dueMs, failures, error }: Progress, provenance = given.provenance): Task {
  const { kind, type, key, name, args } = given;
  if (kind === TaskKind.Message || kind === TaskKind.Alarm) {
    return {
      kind: name === ALARM_TASK_NAME ? TaskKind.Alarm : TaskKind.Message,
      type,
      key,
      name,
      args,
      provenance,
      id,
      dueMs,
      failures,
      error,
    };
  }
  const { incarnation, label, asker, completion, attempts, runner, uncounted }: FlatTaskFields = given;
  // biome-ignore format: one line for the fields of every task, and one for those of the extensions
  return {
    kind, type, key, name, args, provenance, id, dueMs, failures, error,
    incarnation, label, asker, completion, attempts, runner, uncounted,
  } as Task;
}

function setOrDelete<Key, Value>(map: Map<Key, Value>, key: Key, value: Value, change: number): void {
  if (change > 0) map.set(key, value);
  else map.delete(key);
}

/** True for a task that another object has sent. */
export function isMessageAskOrReply(task: Task): task is Envelope & Progress {
  return task.kind === TaskKind.Message || task.kind === TaskKind.Ask || task.kind === TaskKind.Reply;
}

/**
 * True for a task that belongs to one incarnation of its object (stored-object.ts), and is deleted when that
 * incarnation ends.
 */
function isOwned(task: Task): task is Exclude<Extract<Task, { incarnation: number }>, { asker: unknown }> {
  return task.kind !== TaskKind.Message && task.kind !== TaskKind.Alarm && task.kind !== TaskKind.Ask;
}

/** Type and name of the effect to which a task belongs. */
export function qualifiedEffectName(task: Pick<Message, "type" | "name">): string {
  return `${task.type} ${effectNameOfTask(task)}`;
}

/** True if the task is not retried automatically, because it has crashed a host (crash-guard.ts). */
export function isTaskStoppedAfterCrash({ dueMs, failures }: Task): boolean {
  return dueMs === STOPPED_TASK_DUE_MS && failures > 0;
}

/** True if the task waits for a host with a newer version of its object type (admission/gate.ts). */
export function isAwaitingTypeVersion({ dueMs, failures }: Task): boolean {
  return dueMs === AWAITS_TYPE_VERSION_DUE_MS && failures > 0;
}

/** Identifies an object within its shard. */
export function objectIdOf({ type, key }: Pick<Message, "type" | "key">): string {
  return `${type} ${key}`;
}

/** Returns "type.method" for a task, for use in logs and error messages. */
export function qualifiedMethodName({ type, name }: Pick<Message, "type" | "name">): string {
  return `${type}.${taskDisplayName(name)}`;
}

/**
 * The approximate size of a task, in memory and in a log entry. The formula must not change: it decides how many timers
 * one entry fires, and all replicas must apply an entry alike.
 */
export function taskSizeBytes(task: Omit<FlatTaskFields, "type" | "name">): number {
  const { key, args, label = "", asker, completion } = task;
  const chars = key.length + label.length + (asker?.key.length ?? 0);
  return MESSAGE_BYTES + 3 * chars + args.length + (completion?.value.length ?? 0);
}

export function writeTask(w: ValueWriter, task: Task): ValueWriter {
  writeObjectMessage(w, task).varint(task.id).varint(task.dueMs).varint(task.failures).text(task.error);
  return writeTaskKindFields(w, task);
}

/** Reads a task, which must be the rest of the input. */
export function readTask(r: ValueReader): Task {
  const message = readObjectMessage(r);
  const progress = { id: r.varint(), dueMs: r.varint(), failures: r.varint(), error: r.text() };
  return taskOf(r.isAtEnd ? createPlainMessage(message) : readTaskKindFields(r, message), progress);
}
