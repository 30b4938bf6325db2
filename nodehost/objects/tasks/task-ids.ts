/**
 * Generates the ids of effects, and the seeds of timers, alarms and messages. A seed is a string that is stored with a
 * task, and from which the task later derives the ids and seeds that it creates. A call has no seed, so the ids and
 * seeds that it creates are random.
 *
 * Because of its seed, a timer that fires again after a restore from a backup starts effects with the same ids as the
 * first time. That also holds for effects that it starts indirectly, however many timers, messages and effects lie in
 * between.
 *
 * The input of the hash must never change, because a backup of one release may be restored under another.
 */
import { createHash } from "node:crypto";
import type { Random } from "../../../shared/env/env.js";
import { TaskKind } from "../state/formats/task.js";
import type { Task } from "../state/stores/task-store.js";

/** Generates the ids of effects, and the seeds of timers, alarms and messages, for one run of a task or a call. */
export class TaskIds {
  readonly #task: Task | undefined;
  readonly #random: Pick<Random, "uuid">;
  /**
   * Counts the generated ids per name, and the count goes into the next id. Each name has its own count, so that ids
   * with different names do not affect each other. For example, a run that creates one more timer than an earlier run
   * of the task must not change any effect's id.
   */
  #ordinals: Map<string, number> | undefined;

  /** Creates the id generator for one run of `task`, or of a call if `task` is undefined. */
  constructor(task: Task | undefined, random: Pick<Random, "uuid">) {
    this.#task = task;
    this.#random = random;
  }

  /** Returns the next id. `name` says what the id is for, such as `["start", "charge"]`. */
  next(...name: readonly string[]): string {
    const task = this.#task;
    const seed = task?.provenance && (task.kind === TaskKind.Result ? task.label : task.provenance.seed);
    if (task === undefined || !seed) return this.#random.uuid();
    // The seed alone is not unique. A reply has the same seed as the message that it answers, and an effect's `done`
    // handler has the same seed as its `failed` handler.
    const input = JSON.stringify([seed, task.kind, task.type, task.key, task.name, ...name]);
    this.#ordinals ??= new Map();
    const ordinal = this.#ordinals.get(input) ?? 0;
    this.#ordinals.set(input, ordinal + 1);
    return uuidOf(createHash("sha256").update(`${input}${ordinal}`).digest("hex"));
  }
}

/** Formats a hash as a version 4 UUID, like the random ids, because some external services check that format. */
function uuidOf(hex: string): string {
  const variant = "89ab".charAt(Number.parseInt(hex.charAt(16), 16) % 4);
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}-${hex.slice(20, 32)}`;
}
