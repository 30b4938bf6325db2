/**
 * The queue of effects that wait for an attempt. It lives on the replica that runs commands. Due effects are served
 * round-robin: first across effect names, then across the objects that have effects of that name. The effects of one
 * object keep their order.
 *
 * The queue may hold tasks that have changed or are gone. `EffectStarter.begin` skips those.
 */

import { type EffectTask, qualifiedEffectName } from "../state/stores/task-store.js";
import { TaskHeap } from "../tasks/task-heap.js";

/** A queue of two stacks, because `shift` is slow on a long array. */
interface TaskQueue {
  readonly incarnation: number;
  added: EffectTask[];
  next: EffectTask[];
}

/** Decides whether a queued effect may start, for example by checking for a free slot, and starts the effect. */
export interface EffectStarter {
  hasCapacity(effect: string): boolean;
  objectHasCapacity(effect: string, incarnation: number): boolean;
  begin(task: EffectTask): void;
}

/** The effects of one shard that wait for an attempt. It starts the due ones round-robin. */
export class EffectQueue {
  readonly #later = new TaskHeap<EffectTask>([]);
  /**
   * The due effects, by type and effect name, then by the object's incarnation (an id that changes if the object is
   * created again). In both maps, the most recently served comes last.
   */
  readonly #due = new Map<string, Map<number, TaskQueue>>();
  #dueCount = 0;

  get size(): number {
    return this.#later.size + this.#dueCount;
  }

  /** True if due effects are still waiting to start, for example because no concurrency slot is free. */
  get isWaiting(): boolean {
    return this.#dueCount > 0;
  }

  get nextDueMs(): number | undefined {
    return this.#later.first?.dueMs;
  }

  /** Approximately when the longest-waiting effect became due. */
  get oldestDueMs(): number {
    let oldestMs = Number.POSITIVE_INFINITY;
    for (const queues of this.#due.values()) {
      const [queue] = queues.values();
      oldestMs = Math.min(oldestMs, (queue?.next.at(-1) ?? queue?.added[0])?.dueMs ?? oldestMs);
    }
    return oldestMs;
  }

  add(task: EffectTask): void {
    this.#later.push(task);
  }

  /** Starts due effects round-robin, until the `EffectStarter` allows none of the remaining ones to start. */
  serve(now: number, turns: EffectStarter): void {
    for (let task = this.#later.first; task !== undefined && task.dueMs <= now; task = this.#later.first) {
      this.#later.pop();
      this.#queueOf(task).added.push(task);
      this.#dueCount += 1;
    }
    // An object that is served below is deleted from its map and set again, which moves it to the end. A Map's iterator
    // visits such an entry again. So each iterator cycles through its objects until none of them can start another
    // effect.
    let round = Array.from(this.#due, ([effect, queues]) => ({ effect, queues, unvisited: queues.values() }));
    while (round.length > 0) {
      round = round.filter(({ effect, queues, unvisited }) => {
        const queue = turns.hasCapacity(effect) ? unvisited.next().value : undefined;
        if (queue === undefined) return false;
        if (!turns.objectHasCapacity(effect, queue.incarnation)) return true;
        if (queue.next.length === 0) [queue.next, queue.added] = [queue.added.reverse(), []];
        const task = queue.next.pop();
        this.#dueCount -= 1;
        queues.delete(queue.incarnation);
        if (queue.next.length + queue.added.length > 0) queues.set(queue.incarnation, queue);
        this.#due.delete(effect);
        if (queues.size > 0) this.#due.set(effect, queues);
        if (task !== undefined) turns.begin(task);
        return true;
      });
    }
  }

  #queueOf(task: EffectTask): TaskQueue {
    const effect = qualifiedEffectName(task);
    const { incarnation } = task;
    const queues = this.#due.get(effect) ?? new Map<number, TaskQueue>();
    const queue = queues.get(incarnation) ?? { incarnation, added: [], next: [] };
    this.#due.set(effect, queues.set(incarnation, queue));
    return queue;
  }
}
