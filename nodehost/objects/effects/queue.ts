/**
 * The effects that wait for an attempt, on the replica that runs commands. Due effects are served round-robin: first
 * across effect names, then across the objects that have effects of that name. The effects of one object keep their
 * order.
 *
 * The queue may hold tasks that have changed or are gone. `Turns.begin` skips those.
 */

import { type EffectTask, effectNameOf } from "../state/task-store.js";
import { TaskHeap } from "../tasks/task-heap.js";

/** A queue of two stacks, because `shift` is slow on a long array. */
interface Line {
  readonly incarnation: number;
  added: EffectTask[];
  next: EffectTask[];
}

/** Decides which effects may begin. */
export interface Turns {
  hasRoom(effect: string): boolean;
  objectHasRoom(effect: string, incarnation: number): boolean;
  begin(task: EffectTask): void;
}

export class EffectQueue {
  readonly #later = new TaskHeap<EffectTask>([]);
  /** By type and name, then by incarnation. The one that was served last is at the end. */
  readonly #due = new Map<string, Map<number, Line>>();
  #dueCount = 0;

  get size(): number {
    return this.#later.size + this.#dueCount;
  }

  /** True if effects are due, and wait for a free slot. */
  get isWaiting(): boolean {
    return this.#dueCount > 0;
  }

  get nextDueMs(): number | undefined {
    return this.#later.first?.dueMs;
  }

  /** Approximately when the longest-waiting effect became due. */
  get oldestDueMs(): number {
    let oldestMs = Number.POSITIVE_INFINITY;
    for (const lines of this.#due.values()) {
      const [line] = lines.values();
      oldestMs = Math.min(oldestMs, (line?.next.at(-1) ?? line?.added[0])?.dueMs ?? oldestMs);
    }
    return oldestMs;
  }

  add(task: EffectTask): void {
    this.#later.push(task);
  }

  /** Starts due effects round-robin, until none of them can get a slot. */
  serve(now: number, turns: Turns): void {
    for (let task = this.#later.first; task !== undefined && task.dueMs <= now; task = this.#later.first) {
      this.#later.pop();
      this.#line(task).added.push(task);
      this.#dueCount += 1;
    }
    // A Map's iterator also visits entries that are deleted and set again, so each iterator cycles until its objects
    // have no free slots.
    let round = Array.from(this.#due, ([effect, lines]) => ({ effect, lines, unvisited: lines.values() }));
    while (round.length > 0) {
      round = round.filter(({ effect, lines, unvisited }) => {
        const line = turns.hasRoom(effect) ? unvisited.next().value : undefined;
        if (line === undefined) return false;
        if (!turns.objectHasRoom(effect, line.incarnation)) return true;
        if (line.next.length === 0) [line.next, line.added] = [line.added.reverse(), []];
        const task = line.next.pop();
        this.#dueCount -= 1;
        lines.delete(line.incarnation);
        if (line.next.length + line.added.length > 0) lines.set(line.incarnation, line);
        this.#due.delete(effect);
        if (lines.size > 0) this.#due.set(effect, lines);
        if (task !== undefined) turns.begin(task);
        return true;
      });
    }
  }

  #line(task: EffectTask): Line {
    const effect = effectNameOf(task);
    const { incarnation } = task;
    const lines = this.#due.get(effect) ?? new Map<number, Line>();
    const line = lines.get(incarnation) ?? { incarnation, added: [], next: [] };
    this.#due.set(effect, lines.set(incarnation, line));
    return line;
  }
}
