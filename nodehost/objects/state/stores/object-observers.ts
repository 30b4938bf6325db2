/**
 * Tells the watches of one replica when their object changes. It is not part of the replicated state.
 *
 * Invariant: observers are called while an entry is applied, so they must only note work for later, and not do it.
 */

import type { Message } from "../../../../shared/objects/message.js";
import { objectIdOf } from "./task-store.js";

type ObjectName = Pick<Message, "type" | "key">;

/** Calls each observer once, at the next change of its object. */
export class ObjectObservers {
  readonly #byObject = new Map<string, Set<() => void>>();

  /** Adds an observer of an object, which need not exist. Returns the function that removes the observer. */
  add(object: ObjectName, observer: () => void): () => void {
    const id = objectIdOf(object);
    const observers = this.#byObject.get(id) ?? new Set();
    this.#byObject.set(id, observers.add(observer));
    return () => {
      observers.delete(observer);
      if (observers.size === 0 && this.#byObject.get(id) === observers) this.#byObject.delete(id);
    };
  }

  /** Must be called whenever an object gets a new revision, or is removed. */
  notify(object: ObjectName): void {
    if (this.#byObject.size > 0) this.#notify(objectIdOf(object));
  }

  /** Must be called when all objects of the shard are dropped or replaced. */
  notifyAll(): void {
    for (const id of this.#byObject.keys()) this.#notify(id);
  }

  #notify(id: string): void {
    const observers = this.#byObject.get(id);
    if (observers === undefined) return;
    this.#byObject.delete(id);
    for (const observer of observers) observer();
  }
}
