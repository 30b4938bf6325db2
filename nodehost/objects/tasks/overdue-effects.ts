/**
 * Tracks the effects that an expired object's removal (its expiry) waits for, and for how long. For example, after
 * downtime both a timer and the later expiry of its object are overdue. The timer runs first and starts an effect, and
 * the object must stay until that effect has had a chance to run.
 *
 * The expiry waits for two kinds of effects, both called overdue effects:
 * - effects that the object's overdue timers or overdue alarm have started;
 * - effects that had to wait for a host that has the version of the object type that they need.
 *
 * Each overdue effect gets its first attempt, however long it waits for a slot in which to run. Retries have a
 * deadline, which is `timeoutMs` after the first attempt began. The same deadline applies to the follow-up effects that
 * the `done` and `failed` handlers start. Each replica measures this time itself, from when it first sees the effect as
 * the runner, so the previous runner's downtime does not count.
 *
 * Any runner can identify overdue effects from the log: the expiry becomes a task before the timers run (expirer.ts),
 * so the effects get higher task ids than the expiry. The exception is an effect that was started before the expiry
 * became a task. Only the runner that ran the timer knows about that effect.
 */
import { LIMITS } from "../../../shared/limits.js";
import type { EffectCallOrigin } from "../../../shared/objects/message.js";
import type { ReplicaPort } from "../ports/replica-port.js";
import type { ExpiryTimer } from "../state/expiry.js";
import { EXPIRY_TIMER_LABEL, effectNameOfTask, isEffect, isEffectOrResult } from "../state/formats/task.js";
import type { EffectTask, Task } from "../state/stores/task-store.js";

interface Wait {
  /**
   * The unfinished effects that the object's timers have created, by task id. The value is true once the effect's first
   * attempt has begun.
   */
  readonly effects: Map<number, boolean>;
  /** The deadline for retries and follow-up effects, on the monotonic clock. */
  endMs: number;
  /**
   * True once `effects` also includes the effects that earlier runners have started. Any effect that appears after that
   * is a follow-up of these effects, for example one that a `done` or `failed` handler has started.
   */
  isComplete: boolean;
}

/** Tracks the effects that must be waited for before an expired object is removed, and for how long. */
export class OverdueEffects {
  readonly #replica: Pick<ReplicaPort, "env" | "machine">;
  /**
   * What each object's expiry is waiting for, by the object's incarnation (an id that changes when an object is removed
   * and created again).
   */
  readonly #waits = new Map<number, Wait>();
  /**
   * The objects whose overdue timers are running right now, each by its incarnation: the id that distinguishes an
   * object from an earlier, removed object with the same key.
   */
  readonly starting = new Set<number>();

  constructor(replica: Pick<ReplicaPort, "env" | "machine">) {
    this.#replica = replica;
  }

  onTask(task: EffectTask): void {
    const wait = this.#waits.get(task.incarnation);
    if (wait?.effects.has(task.id) === true) this.#note(task, wait);
    else if (this.starting.has(task.incarnation) && !hasBegun(task)) this.add(task);
  }

  add(task: EffectTask): void {
    this.#note(task, this.#waitOf(task));
  }

  /**
   * Must be called when the task of an effect, or of its result, is gone. If the object has expired, its deadline is
   * kept even when no effect is left. The effect's `done` or `failed` handler may still start follow-up effects, and
   * the same deadline applies to them.
   */
  onGone({ id, incarnation }: Pick<EffectTask, "id" | "incarnation">, hasExpired: boolean): void {
    const effects = this.#waits.get(incarnation)?.effects;
    if (effects?.delete(id) === true && !hasExpired) this.#forgetIfIdle(incarnation);
  }

  forget(incarnation: number): void {
    this.#waits.delete(incarnation);
  }

  /**
   * Forgets the effects that no longer exist. Must be called when the replica stops being the runner, or its state was
   * replaced.
   */
  prune(): void {
    const { all } = this.#replica.machine.tasks;
    for (const [incarnation, { effects }] of this.#waits) {
      for (const id of effects.keys()) if (!all.has(id)) effects.delete(id);
      this.#forgetIfIdle(incarnation);
    }
  }

  /**
   * True if the object's expiry waits for this effect. Such an effect may still call its object, although the object
   * has expired.
   */
  includes(expiry: ExpiryTimer, { taskId, incarnation }: EffectCallOrigin): boolean {
    const isLater = taskId > (expiry.id ?? Number.POSITIVE_INFINITY);
    return (
      incarnation === expiry.incarnation && (isLater || this.#waits.get(incarnation)?.effects.has(taskId) === true)
    );
  }

  /** The ids of the effects that the object's timers have started. */
  idsOf(incarnation: number): Iterable<number> {
    return this.#waits.get(incarnation)?.effects.keys() ?? [];
  }

  /**
   * How much longer the object's expiry waits for retries of the object's effects, and for the follow-up effects that
   * `done` and `failed` handlers start. Undefined if the expiry has not waited yet.
   */
  leftMs(incarnation: number): number | undefined {
    const wait = this.#waits.get(incarnation);
    return wait && Math.max(0, wait.endMs - this.#replica.env.now());
  }

  /**
   * Returns the effects and effect results that the object's expiry waits for until its deadline. They are selected
   * from `owned`, the object's tasks.
   */
  unfinished(expiry: ExpiryTimer, owned: readonly Task[]): Task[] {
    const { incarnation } = expiry;
    const found = owned.filter(
      (task) => isEffectOrResult(task) && this.includes(expiry, { taskId: task.id, incarnation }),
    );
    if (this.#waits.get(incarnation)?.isComplete !== true) {
      for (const task of found) if (isEffect(task)) this.add(task);
    }
    const wait = this.#waits.get(incarnation);
    if (wait === undefined) return [];
    wait.isComplete = true;
    return found;
  }

  /**
   * True if the task is an overdue effect whose first attempt has not ended, so that the expiry waits for it even after
   * the deadline. False for a follow-up effect.
   */
  isInFirstAttempt(task: Task): boolean {
    return isEffect(task) && task.failures === 0 && this.#waits.get(task.incarnation)?.effects.has(task.id) === true;
  }

  #forgetIfIdle(incarnation: number): void {
    const isExpiring = this.#replica.machine.tasks.timerOf(incarnation, EXPIRY_TIMER_LABEL) !== undefined;
    if (this.#waits.get(incarnation)?.effects.size === 0 && !isExpiring) this.#waits.delete(incarnation);
  }

  #waitOf({ incarnation }: EffectTask): Wait {
    const wait = this.#waits.get(incarnation) ?? {
      effects: new Map(),
      endMs: Number.NEGATIVE_INFINITY,
      isComplete: false,
    };
    this.#waits.set(incarnation, wait);
    return wait;
  }

  #note(task: EffectTask, wait: Wait): void {
    if (wait.effects.get(task.id) === true) return;
    wait.effects.set(task.id, hasBegun(task));
    if (!hasBegun(task)) return;
    const { machine, env } = this.#replica;
    const timeoutMs =
      machine.definitions.get(task.type)?.effects?.[effectNameOfTask(task)]?.timeoutMs ?? LIMITS.objectEffectMs;
    wait.endMs = Math.max(wait.endMs, env.now() + timeoutMs);
  }
}

function hasBegun({ attempts, failures }: EffectTask): boolean {
  return attempts + failures > 0;
}
