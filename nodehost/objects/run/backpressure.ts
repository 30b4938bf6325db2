/**
 * Backpressure between objects. Messages that failed, and messages that wait for capacity to send, stay outside the
 * budget of a shard's inbox, so that they hold up no other object. To bound their memory, the shard closes the objects
 * that have most of them to new messages, and tells the sending shards with each receipt. Senders then refuse callers,
 * and let tasks wait.
 *
 * Invariant: a task never fails for lack of capacity. It waits, and the later tasks of its object wait behind it.
 */

import type { Message } from "../../../shared/objects/message.js";
import type { ClosedTarget } from "../../../shared/objects/operations.js";
import { bytesOf, isMessage, objectOf, type Task } from "../state/task-store.js";

/**
 * Kinds of senders, in the order in which they are stopped. A parked message may always send to a closed object, or two
 * objects that failed and send to each other would never drain. So may a reply, whose asker has waited for it.
 */
export const Sender = { Caller: 0, GrowingTask: 1, Task: 2, ParkedTask: 3, Reply: 4 } as const;

/** Single objects are closed if they are among the largest and have at least this fraction of the budget. */
const CLOSED_OBJECTS_MAX = 16;
const OBJECT_SHARE = 1 / 128;
/** A type is closed if its other objects have more than this fraction of the budget together. */
const TYPE_SHARE = 1 / 4;

export function senderOf(task: Task, sentBytes: number): number {
  if (isMessage(task) && task.failures > 0) return Sender.ParkedTask;
  return !isMessage(task) || sentBytes > bytesOf(task) ? Sender.GrowingTask : Sender.Task;
}

/** Closes the objects and types that have most of these messages. */
export function closeLargest(messages: Iterable<Message>, stops: number, budget: number): ClosedTarget[] {
  const objects = new Map<string, { readonly message: Message; bytes: number }>();
  for (const message of messages) {
    const object = objects.get(objectOf(message));
    if (object === undefined) objects.set(objectOf(message), { message, bytes: bytesOf(message) });
    else object.bytes += bytesOf(message);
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

/** Says why the target takes no message of this sender; undefined if it does. */
export function closedReason(
  closed: readonly ClosedTarget[],
  { type, key }: Pick<Message, "type" | "key">,
  sender: number,
): string | undefined {
  const found = closed.find((one) => one.type === type && (one.key ?? key) === key && sender <= one.stops);
  if (found === undefined) return undefined;
  const target = found.key === undefined ? `objects of type ${type}` : `${type} ${JSON.stringify(key)}`;
  return `too many messages for ${target} ${found.stops === Sender.Task ? "have failed" : "wait to run"}`;
}

/** Says why a task cannot send; undefined once it can. */
export type Backpressure = () => string | undefined;

/** The tasks that wait for capacity to send, by object. Only the runner has any. */
export class WaitList {
  readonly #objects = new Map<string, { readonly tasks: Task[]; readonly backpressure: Backpressure }>();
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#objects.size === 0;
  }

  /** Size of the messages in the list that are not parked. */
  get bytes(): number {
    return this.#bytes;
  }

  get objects(): Iterable<{ readonly tasks: readonly Task[]; readonly backpressure: Backpressure }> {
    return this.#objects.values();
  }

  add(task: Task, backpressure: Backpressure): void {
    if (!this.#objects.has(objectOf(task))) this.#objects.set(objectOf(task), { tasks: [], backpressure });
    this.joins(task);
  }

  /** Adds the task if its object waits already. */
  joins(task: Task): boolean {
    const object = this.isEmpty ? undefined : this.#objects.get(objectOf(task));
    if (object === undefined) return false;
    object.tasks.push(task);
    this.#bytes += waitingBytes(task);
    return true;
  }

  /** Removes and yields the tasks of each object whose first task can send now, or is gone. */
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
  return !isMessage(task) || task.failures > 0 ? 0 : bytesOf(task);
}
