/**
 * Backpressure between objects. Two kinds of messages do not count against the budget of a shard's inbox, so that they
 * block no other object: messages that have failed, and messages whose command waits for capacity to send. To bound the
 * memory of these messages, the shard "closes" the objects that have most of them, by listing those objects in each
 * delivery receipt. On the sending shards, a call that sends to a closed object then fails, and a task that sends to a
 * closed object waits.
 *
 * Invariant: a task never fails for lack of capacity. It waits, and the later tasks of its object wait behind it.
 */

import type { Message } from "../../../shared/objects/message.js";
import type { BackpressureTarget } from "../../../shared/objects/operations.js";
import { isMessageAskOrReply, objectIdOf, type Task, taskSizeBytes } from "../state/stores/task-store.js";

/**
 * The kinds of work that send messages, in the order in which backpressure stops them. Backpressure "closes" an object
 * that has too many messages, so that it accepts no new ones. Two kinds of work may always send to a closed object:
 * - A parked task, which is a message that has failed before. Otherwise two failed objects that send to each other
 *   would never drain.
 * - A reply, because its receiver is waiting for it.
 */
export const MessageSenderKind = { Caller: 0, GrowingTask: 1, Task: 2, ParkedTask: 3, Reply: 4 } as const;

/** At most this many objects are closed individually to new messages. Those with the largest backlogs are chosen. */
const CLOSED_OBJECTS_MAX = 16;
/** An object is closed individually only if its backlog uses at least this fraction of the budget. */
const OBJECT_SHARE = 1 / 128;
/**
 * A whole type is closed to new messages if its remaining objects together use more than this fraction of the budget.
 * The remaining objects are those that are not closed individually.
 */
const TYPE_SHARE = 1 / 4;

/**
 * Returns the `MessageSenderKind` of a task that sends `sentBytes`. If the task is an incoming message that has failed
 * before, it is a `ParkedTask`. Otherwise it is a `GrowingTask` if it adds to the backlog: either the task is not a
 * message, or it sends more bytes than its own size.
 */
export function messageSenderKindOf(task: Task, sentBytes: number): number {
  if (isMessageAskOrReply(task) && task.failures > 0) return MessageSenderKind.ParkedTask;
  return !isMessageAskOrReply(task) || sentBytes > taskSizeBytes(task)
    ? MessageSenderKind.GrowingTask
    : MessageSenderKind.Task;
}

/**
 * Picks the objects and types that receive the largest share of `messages`, so that they can be closed to new messages.
 * The picked targets refuse every `MessageSenderKind` up to and including `stops`. For example, with `GrowingTask` they
 * refuse the messages of callers and of growing tasks.
 */
export function pickOverloadedTargets(
  messages: Iterable<Message>,
  stops: number,
  budget: number,
): BackpressureTarget[] {
  const objects = new Map<string, { readonly message: Message; bytes: number }>();
  for (const message of messages) {
    const object = objects.get(objectIdOf(message));
    if (object === undefined) objects.set(objectIdOf(message), { message, bytes: taskSizeBytes(message) });
    else object.bytes += taskSizeBytes(message);
  }
  const large = [...objects.values()].filter(({ bytes }) => bytes >= OBJECT_SHARE * budget);
  const closed = new Set(large.sort((a, b) => b.bytes - a.bytes).slice(0, CLOSED_OBJECTS_MAX));
  const types = new Map<string, number>();
  for (const object of objects.values()) {
    if (!closed.has(object)) types.set(object.message.type, (types.get(object.message.type) ?? 0) + object.bytes);
  }
  return [
    ...[...closed].map(({ message: { type, key } }) => ({ type, key, stops })),
    ...[...types].filter(([, bytes]) => bytes > TYPE_SHARE * budget).map(([type]) => ({ type, stops })),
  ];
}

/**
 * Returns the reason why the target object refuses messages from this `MessageSenderKind`, or undefined if it accepts
 * them.
 */
export function overloadedTargetReason(
  closed: readonly BackpressureTarget[],
  { type, key }: Pick<Message, "type" | "key">,
  sender: number,
): string | undefined {
  const found = closed.find((one) => one.type === type && (one.key ?? key) === key && sender <= one.stops);
  if (found === undefined) return undefined;
  const target = found.key === undefined ? `objects of type ${type}` : `${type} ${JSON.stringify(key)}`;
  return `too many messages for ${target} ${found.stops === MessageSenderKind.Task ? "have failed" : "wait to run"}`;
}

/** A callback that returns the reason why a task must wait, or undefined once it can run. */
export type BackpressureCheck = () => string | undefined;

/**
 * The tasks that cannot run yet, by object. A task waits for capacity to send its messages, for capacity to write on
 * this host, or until its object's due expiry is processed. Only the runner has such tasks.
 */
export class BackpressuredTasks {
  readonly #objects = new Map<string, { readonly tasks: Task[]; readonly backpressure: BackpressureCheck }>();
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#objects.size === 0;
  }

  /** The size of the waiting messages, excluding those that have failed before. */
  get bytes(): number {
    return this.#bytes;
  }

  get objects(): Iterable<{ readonly tasks: readonly Task[]; readonly backpressure: BackpressureCheck }> {
    return this.#objects.values();
  }

  add(task: Task, backpressure: BackpressureCheck): void {
    if (!this.#objects.has(objectIdOf(task))) this.#objects.set(objectIdOf(task), { tasks: [], backpressure });
    this.joins(task);
  }

  /**
   * If the task's object already has waiting tasks, adds the task behind them and returns true. Otherwise does nothing.
   */
  joins(task: Task): boolean {
    const object = this.isEmpty ? undefined : this.#objects.get(objectIdOf(task));
    if (object === undefined) return false;
    object.tasks.push(task);
    this.#bytes += waitingBytes(task);
    return true;
  }

  /**
   * Removes and yields the waiting tasks of each object that is no longer blocked: either its first waiting task can
   * send now, or that task is no longer in `all`.
   */
  *takeReady(all: ReadonlyMap<number, Task>): Iterable<Task> {
    for (const [name, { tasks, backpressure }] of this.#objects) {
      if (all.has(tasks[0]?.id ?? 0) && backpressure() !== undefined) continue;
      this.#objects.delete(name);
      for (const task of tasks) this.#bytes -= waitingBytes(task);
      yield* tasks;
    }
  }

  clear(): void {
    this.#objects.clear();
    this.#bytes = 0;
  }
}

function waitingBytes(task: Task): number {
  return !isMessageAskOrReply(task) || task.failures > 0 ? 0 : taskSizeBytes(task);
}
