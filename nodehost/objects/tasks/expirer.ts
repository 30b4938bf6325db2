/**
 * Removes the objects whose expiry is due. It takes over all tasks of such an object from the task scheduler, and runs
 * them in this order:
 *
 * 1. The expiry and the object's earlier timers are turned into tasks ("fired"), ahead of the shard's other due timers.
 * 2. These timers and the alarm run. The effects that they start get higher task ids than the expiry's task. So if
 *    another replica becomes the runner, it can recognize these effects by their ids.
 * 3. The expiry waits for these effects (overdue-effects.ts), and then runs.
 *
 * Each decision is made from the current state of the state machine. It is therefore safe for a timer or effect to move
 * the expiry, and for the runner to change, between any two steps.
 *
 * If a newer version of the code has written an object, the object does not expire on this host. Some of its tasks may
 * be waiting for that version, and may move the expiry when they run. Once the newer version is deployed again, those
 * tasks run as overdue tasks, as they would after downtime.
 *
 * If an import has suspended an object's timers, the object stays in the `ObjectExpirer` until the timers are released.
 * Its calls and messages wait, because whatever they wrote would be removed with the object.
 *
 * Invariant: while an object is in the `ObjectExpirer`, the task scheduler runs none of the object's tasks by itself,
 * so no task is in a batch twice.
 */
import type { TimerHandle, Timers } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import type { EffectCallOrigin } from "../../../shared/objects/message.js";
import { activityOfTask, isAwaitedVersionAvailable, objectTooNewReason } from "../admission/gate.js";
import { commitEntry, type ReplicaPort } from "../ports/replica-port.js";
import {
  dueExpiryOf,
  type ExpiryTimer,
  encodeFireNamedTimersEntry,
  expiryOf,
  type ObjectName,
  type TimerRef,
} from "../state/expiry.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { isEffect, isEffectOrResult, TaskKind } from "../state/formats/task.js";
import {
  type EffectTask,
  objectIdOf,
  qualifiedMethodName,
  type Task,
  taskSizeBytes,
} from "../state/stores/task-store.js";
import { OverdueEffects } from "./overdue-effects.js";
import { compareTasks } from "./task-heap.js";

/** A task that runs this long after its due time counts as overdue. A shorter delay is normal queueing. */
const OVERDUE_MS = 1_000;
/** Maximum total size of an expired object's timers that are fired early, ahead of the shard's other due timers. */
const FIRED_BYTES_MAX = 16 * 1024 * 1024;
/**
 * The maximum number of timers in one `FireNamed` log entry, which lists the timers to fire by name. If all of them
 * have the longest possible name, the entry takes 0.8 MiB.
 */
const ENTRY_TIMERS = 512;
const NO_TASKS: readonly Task[] = [];

/** The callbacks through which the `ObjectExpirer` notifies the task scheduler. */
export interface ObjectExpirerListener {
  /** Called when `take` may have new tasks to return. */
  onWork(): void;
  /**
   * Called when the object is gone, or its expiry has moved to a later time. `tasks` are those that the scheduler had
   * handed over with `park`, and now gets back.
   */
  onEnded(object: ObjectName, tasks: readonly Task[]): void;
}

interface Expiring extends ObjectName {
  /**
   * The object's incarnation: an id that changes if the object is removed and created again
   * (state/formats/stored-object.ts). It is 0 until the object is first examined.
   */
  incarnation: number;
  parked: Task[];
  /** True if the object has too many timers to fire them ahead of the shard's backlog of due timers. */
  isLarge: boolean;
  deadline: TimerHandle | undefined;
}

/** The times that the task scheduler passes in for one of its steps. */
interface Step {
  readonly now: number;
  /**
   * No timer that is still stored as a row (state/stores/timer-rows.ts) is due before this time. In other words, all
   * timers that were due earlier have been turned into tasks.
   */
  readonly timerMs: number;
}

/** What an expirer shares with the effects of its host: their timers, and the rate limit of log lines. */
interface ExpirerHost {
  readonly options: { readonly timers?: Pick<Timers, "after"> };
  takeLogLine(what: string, nowMs: number): number | undefined;
}

/** Runs the remaining tasks of objects whose expiry is due, and then the task that removes each object. */
export class ObjectExpirer {
  listener: ObjectExpirerListener | undefined;
  readonly #replica: ReplicaPort;
  readonly #host: ExpirerHost;
  readonly #effects: OverdueEffects;
  readonly #objects = new Map<string, Expiring>();
  /** The expired objects that calls are waiting for. */
  readonly #called = new Set<Expiring>();
  /** The objects that must be examined again: first those for which calls wait, then the others. */
  readonly #changed = [new Set<Expiring>(), new Set<Expiring>()] as const;
  /**
   * The objects that wait for a condition that must be polled, each with a function that returns true while the object
   * must keep waiting.
   */
  readonly #polled = new Map<Expiring, (step: Step) => boolean>();
  #unfired: TimerRef[] = [];

  constructor(replica: ReplicaPort, host: ExpirerHost) {
    this.#replica = replica;
    this.#host = host;
    this.#effects = new OverdueEffects(replica);
  }

  /** Number of objects that `take` has yet to examine. */
  get backlog(): number {
    return this.#changed[0].size + this.#changed[1].size;
  }

  get isPolling(): boolean {
    return this.#polled.size > 0;
  }

  has(object: ObjectName): boolean {
    return this.#objects.size > 0 && this.#objects.has(objectIdOf(object));
  }

  /**
   * True if the object has expired, so that a call must wait. A call from one of the object's overdue effects,
   * identified by `origin`, need not wait. Works on every replica.
   */
  hasExpired(stored: StoredObject | undefined, now: number, origin?: EffectCallOrigin): boolean {
    const expiry = dueExpiryOf(this.#replica.machine, stored, now);
    if (expiry === undefined || this.#isTooNew(stored)) return false;
    return origin === undefined || !this.#effects.includes(expiry, origin);
  }

  /**
   * True if the task must be set aside unchanged, because a newer version has written its object. This applies only to
   * the object's due expiry, and to the timers that are due after that expiry.
   *
   * The object's other tasks, except effects, instead get a special due time that marks them as waiting for the newer
   * version. The expiry and the later timers must keep their real due times, because those times decide whether they
   * run when the newer version is deployed again.
   */
  isSuspended(task: Task, stored: StoredObject | undefined, now: number): boolean {
    if (!this.#isTooNew(stored) || !["expiry", "timer"].includes(activityOfTask(task))) return false;
    return task.dueMs >= (dueExpiryOf(this.#replica.machine, stored, now)?.dueMs ?? Number.POSITIVE_INFINITY);
  }

  #isTooNew(stored: StoredObject | undefined): boolean {
    const definition = stored && this.#replica.machine.definitions.get(stored.type);
    return definition !== undefined && objectTooNewReason("expiry", stored, definition) !== undefined;
  }

  /** Gives an expired object's overdue tasks priority over those of other objects. */
  hurry(name: ObjectName): void {
    const object = this.#enter(name);
    if (this.#called.has(object)) return;
    this.#called.add(object);
    this.#changed[1].delete(object);
    this.onChanged(object);
  }

  /** Takes over a due task of an expired object from the task scheduler. The task must not be a message. */
  park(task: Task): void {
    const object = this.#enter(task);
    object.parked.push(task);
    this.#mark(object);
  }

  /**
   * Forgets the tasks that `park` has taken over from the task scheduler. Must be called when the task scheduler
   * reloads all tasks from the state machine, because the scheduler then has these tasks again.
   */
  readAgain(): void {
    const { machine } = this.#replica;
    for (const object of this.#objects.values()) object.parked = [];
    for (const { all } of machine.tasks.failing.values())
      for (const task of all) if (isEffect(task) && isAwaitedVersionAvailable(machine, task)) this.#effects.add(task);
  }

  /** Forgets all objects. Must be called when the replica stops being the runner, or its state was replaced. */
  reset(): void {
    for (const { deadline } of this.#objects.values()) deadline?.cancel();
    for (const all of [this.#objects, this.#called, this.#polled, ...this.#changed]) all.clear();
    this.#unfired = [];
    this.#effects.prune();
  }

  /**
   * Schedules the object to be examined again. Must be called when something other than `take` may have changed its
   * tasks or its expiry.
   */
  onChanged(name: ObjectName): void {
    const object = this.#objects.size === 0 ? undefined : this.#objects.get(objectIdOf(name));
    if (object === undefined) return;
    this.#mark(object);
    this.listener?.onWork();
  }

  onEffect(task: EffectTask): void {
    this.#effects.onTask(task);
    this.onChanged(task);
  }

  onEffectGone(task: Task): void {
    if (isEffectOrResult(task)) this.#effects.onGone(task, this.has(task));
    this.onChanged(task);
  }

  /** For each expired object that calls are waiting for, yields its overdue effects that have not started yet. */
  *calledEffects(): Iterable<EffectTask> {
    for (const { incarnation } of this.#called) {
      for (const id of this.#effects.idsOf(incarnation)) {
        const task = this.#replica.machine.tasks.all.get(id);
        if (task !== undefined && isEffect(task) && task.attempts + task.failures === 0) yield task;
      }
    }
  }

  /** Commits entries that turn the timers found by the last `take` into tasks. Returns undefined if there are none. */
  fire(now: number): Promise<unknown> | undefined {
    const timers = this.#unfired.splice(0);
    const entries: Promise<unknown>[] = [];
    for (let at = 0; at < timers.length; at += ENTRY_TIMERS)
      entries.push(commitEntry(this.#replica, encodeFireNamedTimersEntry(now, timers.slice(at, at + ENTRY_TIMERS))));
    return entries.length === 0 ? undefined : Promise.all(entries);
  }

  /**
   * Returns up to `count` tasks of expired objects that must run now. Each object's tasks are in the order in which
   * they must run.
   */
  take(step: Step, count: number): Task[] {
    for (const [object, waits] of this.#polled) if (!waits(step)) this.#mark(object);
    const tasks: Task[] = [];
    const busy: Expiring[] = [];
    for (const changed of this.#changed) {
      for (const object of changed) {
        if (tasks.length + this.#unfired.length >= count) break;
        const next = this.#nextOf(object, step);
        changed.delete(object);
        if (next === undefined) continue;
        tasks.push(...next.slice(0, count - tasks.length));
        busy.push(object);
      }
    }
    for (const object of busy) this.#mark(object);
    return tasks;
  }

  /** Pauses the object of this task until `waits` returns false. */
  pause(task: Task, waits: () => boolean): void {
    const object = this.#objects.get(objectIdOf(task));
    if (object === undefined) return;
    for (const changed of this.#changed) changed.delete(object);
    this.#polled.set(object, waits);
  }

  /**
   * Must be called before a batch of tasks runs. Overdue timers in the batch may start effects, and their object's
   * expiry must wait for those effects. So this method records each object that has both an expiry and an overdue timer
   * in `tasks`. Call `endSlice` after the tasks have run.
   */
  beginSlice(tasks: readonly Task[], now: number): void {
    const { machine } = this.#replica;
    for (const task of tasks) {
      if (task.kind !== TaskKind.Timer && task.kind !== TaskKind.Alarm) continue;
      if (now - task.dueMs < OVERDUE_MS && !this.has(task)) continue;
      const incarnation = machine.find(task.type, task.key)?.refs?.incarnation ?? 0;
      if (incarnation !== 0 && expiryOf(machine, incarnation) !== undefined) this.#effects.starting.add(incarnation);
    }
  }

  endSlice(): void {
    this.#effects.starting.clear();
  }

  #enter({ type, key }: ObjectName): Expiring {
    const name = objectIdOf({ type, key });
    const known = this.#objects.get(name);
    if (known !== undefined) return known;
    const object = { type, key, incarnation: 0, parked: [], isLarge: false, deadline: undefined };
    this.#objects.set(name, object);
    return object;
  }

  #mark(object: Expiring): void {
    this.#polled.delete(object);
    this.#changed[this.#called.has(object) ? 0 : 1].add(object);
  }

  /**
   * Returns the object's tasks that run next. Returns an empty list if timers must be fired first, and undefined if the
   * object must wait or needs no further handling.
   */
  #nextOf(object: Expiring, step: Step): readonly Task[] | undefined {
    const { machine } = this.#replica;
    const stored = machine.find(object.type, object.key);
    const expiry = dueExpiryOf(machine, stored, step.now);
    object.deadline?.cancel();
    if (expiry === undefined || this.#isTooNew(stored)) return void this.#end(object);
    const isHeld = (): boolean => machine.data.imports.held(object) !== undefined;
    if (isHeld()) return void this.#polled.set(object, isHeld);
    if (expiry.incarnation !== object.incarnation) this.#effects.forget(object.incarnation);
    object.incarnation = expiry.incarnation;
    if (this.#findUnfired(object, expiry, step)) return NO_TASKS;
    // All of the object's timers up to this time have been turned into tasks.
    const firedMs = object.isLarge ? Math.min(expiry.dueMs, step.timerMs) : expiry.dueMs;
    const resumed = (task: Task): Task => (isAwaitedVersionAvailable(machine, task) ? { ...task, dueMs: 0 } : task);
    const owned = machine.tasks.ownedBy(expiry.incarnation).map(resumed);
    const timers = owned.filter(({ kind, dueMs }) => kind === TaskKind.Timer && dueMs < expiry.dueMs);
    const alarm = machine.tasks.alarmOf(object.type, object.key);
    const due = [...timers, ...(alarm === undefined ? [] : [resumed(alarm)])].filter(({ dueMs }) => dueMs <= firedMs);
    const results = owned.filter(({ kind, dueMs }) => kind === TaskKind.Result && dueMs <= step.now);
    if (due.length > 0) return [...due, ...results].sort(compareTasks);
    const last = owned.find(({ kind }) => kind === TaskKind.Expiry);
    if (last !== undefined && firedMs === expiry.dueMs)
      return this.#finish(object, { expiry, last, owned, results }, step);
    // The expiry cannot run yet. Poll until the timers before it have become tasks too.
    if (last !== undefined) this.#polled.set(object, ({ timerMs }) => timerMs < expiry.dueMs);
    return results.length > 0 ? results : undefined;
  }

  /**
   * True if the expiry, or timers before it, have not been turned into tasks yet. It also adds their names to
   * `#unfired`, so that `fire` turns them into tasks.
   */
  #findUnfired(object: Expiring, expiry: ExpiryTimer, { timerMs }: Step): boolean {
    const { incarnation } = expiry;
    const found: TimerRef[] = [];
    if (timerMs < expiry.dueMs && !object.isLarge) {
      let [count, bytes] = [0, 0];
      for (const timer of this.#replica.machine.data.timers.of(incarnation, LIMITS.objectHurriedTimersMax + 2)) {
        if (timer.label === expiry.label) continue;
        count += 1;
        bytes += taskSizeBytes(timer);
        object.isLarge = count > LIMITS.objectHurriedTimersMax || bytes > FIRED_BYTES_MAX;
        if (object.isLarge) break;
        if (timer.dueMs < expiry.dueMs) found.push({ incarnation, label: timer.label });
      }
    }
    const before = this.#unfired.length;
    if (expiry.id === undefined) this.#unfired.push({ incarnation, label: expiry.label });
    if (!object.isLarge) for (const name of found) this.#unfired.push(name);
    return this.#unfired.length > before;
  }

  /** Decides what runs after all of the object's timers have run: the results of its effects, and then the expiry. */
  #finish(
    object: Expiring,
    { expiry, last, owned, results }: RemainingTasks,
    { now }: Step,
  ): readonly Task[] | undefined {
    const unfinished = this.#effects.unfinished(expiry, owned);
    const leftMs = this.#effects.leftMs(expiry.incarnation);
    const hasTime = leftMs === undefined ? now - expiry.dueMs >= OVERDUE_MS : leftMs > 0;
    const waits = unfinished.some((task) => hasTime || this.#effects.isInFirstAttempt(task));
    // `results` are the tasks that run the `done` and `failed` handlers of finished effects. These handlers may start
    // more effects. So while an overdue expiry may still wait for effects, run the handlers without the expiry.
    // Otherwise run them together with the expiry (`last`), which discards any task that they start.
    if (results.length > 0 && (waits || hasTime)) return results;
    if (!waits) {
      for (const task of unfinished) if (!results.includes(task)) this.#warn(task);
      return [...results, last];
    }
    const timers = this.#host.options.timers ?? this.#replica.env.timers;
    if (leftMs !== undefined && leftMs > 0) object.deadline = timers.after(leftMs, () => this.onChanged(object));
    return undefined;
  }

  #warn(task: Task): void {
    const { env } = this.#replica;
    const leftOut = this.#host.takeLogLine(qualifiedMethodName(task), env.now());
    if (leftOut === undefined) return;
    const id = isEffectOrResult(task) ? task.label : undefined;
    const fields = { method: qualifiedMethodName(task), key: task.key, id, ...(leftOut > 0 && { leftOut }) };
    env.logger.warn(fields, "an effect has not ended within its timeoutMs, and is removed with its expired object");
  }

  #end(object: Expiring): void {
    this.#objects.delete(objectIdOf(object));
    this.#called.delete(object);
    this.#effects.forget(object.incarnation);
    this.listener?.onEnded(object, object.parked);
  }
}

/** The remaining tasks of an expired object whose timers have all run. */
interface RemainingTasks {
  readonly expiry: ExpiryTimer;
  /** The task of the expiry. */
  readonly last: Task;
  readonly owned: readonly Task[];
  /** The tasks for `done` and `failed` handlers that are due. */
  readonly results: readonly Task[];
}
