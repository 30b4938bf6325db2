/**
 * A shard's list of work that was given up. It is kept for operators, even when its object is removed, and is part of
 * the shard's replicated state. The list has:
 * - From feature level 4 on, effects that have failed permanently without a `failed` handler, or whose object an import
 *   has replaced. They never run again, and expire from the list.
 * - From feature level 11 on, tasks that their command has refused, such as messages. An operator can run them again,
 *   so they do not expire.
 * - From feature level 12 on, the unfinished effects and failing tasks that the expiry of their object has ended.
 *
 * The list is bounded, and discards its oldest items. From level 12 on, refused messages and replies are exempt. They
 * count as failed messages instead, whose budget stops their senders (tasks/inbox.ts).
 *
 * In these formats, a `frame` is one item in a snapshot, and the last three are log entries:
 *
 *   frame    varint number, varint task id, message (entry.ts), text id of the effect, varint attempts, `failure`;
 *            for a refused task also u8 1, and the task's extension if it has one (task.ts)
 *   failure  varint time, text reason, text of the error in the form in which a task stores it
 *   forget   varint count, task ids
 *   replace  `failure`, bytes of an entry with outcomes
 *   revive   varint count, ids of refused tasks that run again; varint count, each a text type and a text name whose
 *            count of discarded work is reset (overflow-counts.ts)
 */

import { MalformedError } from "../../../../shared/codec/bytes.js";
import { LIMITS } from "../../../../shared/limits.js";
import { type Message, readObjectMessage, writeObjectMessage } from "../../../../shared/objects/message.js";
import type { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import { type Infer, list, record, text, varint } from "../formats/codecs.js";
import { EntryKind, encodeEntry } from "../formats/entry.js";
import {
  ALARM_TASK_NAME,
  createPlainMessage,
  isEffectOrResult,
  type NewTask,
  readTaskKindFields,
  TaskKind,
  type TaskResult,
  writeTaskKindFields,
} from "../formats/task.js";
import { GiveUpCause } from "../formats/task-changes.js";
import { qualifiedEffectName, type Task, taskSizeBytes } from "./task-store.js";

/** The error of an effect that had not failed when its object expired. It is stored, so it must not change. */
const EXPIRED_ERROR = "the object expired before the effect had ended";

interface Group {
  all: Set<GivenUpEffect>;
  bytes: number;
}

/** An effect that never runs again, or a refused task. It is kept so that operators can inspect it. */
export interface GivenUpEffect extends Message, GiveUpCause {
  /** Increases in the order in which the effects were added. */
  readonly number: number;
  /** The id that the effect's task had. */
  readonly id: number;
  readonly label: string;
  readonly attempts: number;
  /** The task, if its command has refused it, or it was failing when its object expired. Undefined for an effect that was given up. */
  readonly refused?: NewTask | undefined;
}

/** An effect task, or the task that delivers an effect's result. A result task has no attempt count. */
type Unfinished = Message & Pick<GivenUpEffect, "id" | "label" | "refused"> & { readonly attempts?: number };

/** A shard's replicated list of given-up effects and refused tasks. The list is kept for operators to inspect. */
export class GivenUpEffects {
  /** The effects by task id, oldest first. */
  readonly #all = new Map<number, GivenUpEffect>();
  /** The effects that the bounds apply to, grouped by object type and effect name. */
  readonly #groups = new Map<string, Group>();
  /** The refused timers and alarms that no command has replaced or canceled since, by `timerIdOf`. */
  readonly #timers = new Map<string, GivenUpEffect>();
  /** The refused messages that the bounds do not apply to, grouped like the others. Undefined below feature level 12. */
  #messages: Map<string, Group> | undefined;
  /** The totals of `#messages`, in the units of failed messages (task-store.ts). */
  readonly kept = { count: 0, bytes: 0, errorChars: 0 };
  /** The size of the effects in `#groups`. */
  #bytes = 0;
  /** A lower bound for the time at which the next effect expires from this list. */
  #expiryMs = Number.POSITIVE_INFINITY;
  #last: GivenUpEffect | undefined;
  readonly #onOverflow: ((discarded: GivenUpEffect) => void) | undefined;

  /** `onOverflow` is called for each item that is discarded because the list is full. */
  constructor(onOverflow?: (discarded: GivenUpEffect) => void) {
    this.#onOverflow = onOverflow;
  }

  /**
   * All stored effects, oldest first. They may include expired ones, because effects expire by the shard's time, which
   * advances only with its commands.
   */
  get stored(): GivenUpEffect[] {
    return [...this.#all.values()];
  }

  /** Returns the effects that have not expired at this time, oldest first. */
  at(nowMs: number): GivenUpEffect[] {
    return this.stored.filter((effect) => nowMs < expiryOf(effect));
  }

  /** Counts the effects that have not expired at this time, by method. It does not visit the kept messages. */
  *countsAt(nowMs: number): Iterable<Pick<Message, "type" | "name"> & { readonly count: number }> {
    for (const { all } of this.#messages?.values() ?? []) {
      const [first] = all;
      if (first !== undefined) yield { type: first.type, name: first.name, count: all.size };
    }
    for (const effect of this.#bounded())
      if (nowMs < expiryOf(effect)) yield { type: effect.type, name: effect.name, count: 1 };
  }

  /** The refused messages that count as failed messages. */
  *keptMessages(): Iterable<NewTask> {
    for (const { all } of this.#messages?.values() ?? [])
      for (const { refused } of all) if (refused !== undefined) yield refused;
  }

  /** Exempts refused messages from the bounds. Must be called when the shard reaches feature level 12. */
  keepMessages(): void {
    if (this.#messages !== undefined) return;
    const messages = this.stored.filter(isRefusedMessage);
    for (const message of messages) this.#track(message, -1);
    this.#messages = new Map();
    for (const message of messages) this.#track(message, 1);
  }

  get(id: number): GivenUpEffect | undefined {
    return this.#all.get(id);
  }

  /** Adds a task that its command has refused. `error` is in the form in which a task stores it. */
  addRefused(task: Task, timeMs: number, error: string): void {
    this.add({ ...task, label: "", attempts: task.failures + 1, refused: task }, { timeMs, reason: "refused", error });
  }

  /**
   * Adds what an expiry has left undone: the unfinished effects among the object's tasks, and the tasks that have failed.
   * `ran` are the tasks that ran in the outcome of the expiry.
   */
  addExpired(owned: readonly Task[], ran: readonly TaskResult[], timeMs: number): void {
    const errors = new Map(ran.map(({ id, error }) => [id, error]));
    for (const task of owned.toSorted((a, b) => a.id - b.id)) {
      const error = errors.get(task.id) ?? (task.error || (isEffectOrResult(task) ? EXPIRED_ERROR : ""));
      if (error === "") continue;
      const attempts = task.failures + Number(errors.has(task.id));
      const work = isEffectOrResult(task) ? task : { ...task, label: "", attempts, refused: task };
      this.add(work, { timeMs, reason: "expired", error });
    }
  }

  add({ id, type, key, name, args, label, attempts = 0, refused }: Unfinished, failure: GiveUpCause): void {
    this.expire(failure.timeMs);
    if (refused?.kind === TaskKind.Timer) this.replaceTimer(type, key, refused.label);
    else if (refused?.name === ALARM_TASK_NAME) this.replaceTimer(type, key, undefined);
    // Derive the number from the stored effects, and not from a counter. A snapshot contains only the effects, and a
    // replica that has restored the snapshot must choose the same number.
    const number = ((this.#last ?? this.stored.at(-1))?.number ?? 0) + 1;
    this.#put({ number, id, type, key, name, args, label, attempts, ...failure, refused });
    while (this.#all.size - this.kept.count > LIMITS.shardGivenUpMax) this.#evict(({ all }) => all.size);
    while (this.#bytes > LIMITS.shardGivenUpBytesMax) this.#evict(({ bytes }) => bytes);
  }

  /**
   * Notes that a command has set or canceled the timer `label` of an object, or its alarm if `label` is undefined. A
   * refused one stays in the list with the reason "replaced", and never runs again.
   */
  replaceTimer(type: string, key: string, label: string | undefined): void {
    if (this.#timers.size === 0) return;
    const timerId = timerIdOf(type, key, label);
    const old = this.#timers.get(timerId);
    const group = old && this.#groups.get(groupOf(old));
    if (old === undefined || group === undefined) return;
    // Do not change `old` in place, because a snapshot that is being written may refer to it.
    const replaced = { ...old, reason: "replaced" };
    this.#timers.delete(timerId);
    this.#all.set(old.id, replaced);
    group.all = new Set([...group.all].map((one) => (one === old ? replaced : one)));
    if (this.#last === old) this.#last = replaced;
  }

  /** Removes the effect with this task id. Returns false if it is not listed. */
  remove(id: number): boolean {
    const effect = this.#all.get(id);
    if (effect === undefined) return false;
    this.#all.delete(id);
    const timerId = timerIdOfRefused(effect);
    if (timerId !== undefined && this.#timers.get(timerId) === effect) this.#timers.delete(timerId);
    this.#track(effect, -1);
    if (this.#last === effect) this.#last = undefined;
    return true;
  }

  expire(nowMs: number): void {
    if (nowMs < this.#expiryMs) return;
    this.#expiryMs = Number.POSITIVE_INFINITY;
    for (const effect of this.#bounded()) {
      if (nowMs >= expiryOf(effect)) this.remove(effect.id);
      else this.#expiryMs = Math.min(this.#expiryMs, expiryOf(effect));
    }
  }

  /** Adds one effect of a snapshot. */
  restore(r: ValueReader): void {
    const [number, id, message] = [r.varint(), r.varint(), readObjectMessage(r)];
    const effect = { number, id, ...message, label: r.text(), attempts: r.varint(), ...GiveUpCause.read(r) };
    this.remove(id);
    this.#put({ ...effect, refused: r.isAtEnd ? undefined : readRefusedTask(r, message) });
  }

  #put(effect: GivenUpEffect): void {
    this.#all.set(effect.id, effect);
    const timerId = timerIdOfRefused(effect);
    if (timerId !== undefined) this.#timers.set(timerId, effect);
    this.#track(effect, 1);
    this.#expiryMs = Math.min(this.#expiryMs, expiryOf(effect));
    this.#last = effect;
  }

  /** Keeps the groups and totals in step with `#all`. `change` is 1 to add the effect, and -1 to remove it. */
  #track(effect: GivenUpEffect, change: 1 | -1): void {
    const name = groupOf(effect);
    const isKept = this.#messages !== undefined && isRefusedMessage(effect);
    const groups = (isKept && this.#messages) || this.#groups;
    const group = groups.getOrInsertComputed(name, () => ({ all: new Set(), bytes: 0 }));
    if (change > 0) group.all.add(effect);
    else group.all.delete(effect);
    group.bytes += change * sizeOf(effect);
    if (group.all.size === 0) groups.delete(name);
    if (isKept) {
      this.kept.count += change;
      this.kept.bytes += change * taskSizeBytes(effect.refused ?? effect);
      this.kept.errorChars += change * effect.error.length;
    } else this.#bytes += change * sizeOf(effect);
  }

  #bounded(): GivenUpEffect[] {
    return [...this.#groups.values()].flatMap(({ all }) => [...all]);
  }

  /**
   * Removes the oldest effect of the largest group, as measured by `weigh`. Effects are grouped by object type and
   * effect name, so that a flood of effects with one name evicts no effects with other names.
   *
   * If several groups are equally large, the oldest of their effects is removed. The order of `#groups` must not break
   * the tie, because that order differs on a replica that has restored a snapshot.
   */
  #evict(weigh: (group: Group) => number): void {
    let victim: GivenUpEffect | undefined;
    let heaviest = 0;
    for (const group of this.#groups.values()) {
      const [oldest] = group.all;
      const weight = weigh(group);
      if (oldest === undefined || weight < heaviest) continue;
      if (victim === undefined || weight > heaviest || oldest.number < victim.number) victim = oldest;
      heaviest = weight;
    }
    if (victim === undefined) return;
    this.remove(victim.id);
    this.#onOverflow?.(victim);
  }
}

function isRefusedMessage({ refused, name, reason }: GivenUpEffect): boolean {
  // An alarm that was read from a snapshot has the kind of a message.
  const isMessage =
    refused?.kind === TaskKind.Reply || (refused?.kind === TaskKind.Message && name !== ALARM_TASK_NAME);
  return isMessage && reason === "refused";
}

function groupOf(effect: GivenUpEffect): string {
  return effect.refused === undefined ? qualifiedEffectName(effect) : ` ${effect.type} ${effect.name}`;
}

function timerIdOf(type: string, key: string, label: string | undefined): string {
  return JSON.stringify([type, key, label]);
}

function timerIdOfRefused({ type, key, refused, reason }: GivenUpEffect): string | undefined {
  if (refused === undefined || reason !== "refused") return undefined;
  if (refused.kind === TaskKind.Timer) return timerIdOf(type, key, refused.label);
  return refused.name === ALARM_TASK_NAME ? timerIdOf(type, key, undefined) : undefined;
}

function readRefusedTask(r: ValueReader, message: Message): NewTask {
  if (r.u8() !== 1) throw new MalformedError("unknown form of work that was given up");
  return r.isAtEnd ? createPlainMessage(message) : readTaskKindFields(r, message);
}

function expiryOf({ timeMs, refused, reason }: GivenUpEffect): number {
  return refused === undefined || reason === "expired" ? timeMs + LIMITS.objectGivenUpMs : Number.POSITIVE_INFINITY;
}

function sizeOf(effect: GivenUpEffect): number {
  return taskSizeBytes(effect.refused ?? effect) + 2 * effect.error.length;
}

export function writeGivenUpEffect(w: ValueWriter, effect: GivenUpEffect): ValueWriter {
  writeObjectMessage(w.varint(effect.number).varint(effect.id), effect).text(effect.label).varint(effect.attempts);
  GiveUpCause.write(w, effect);
  return effect.refused === undefined ? w : writeTaskKindFields(w.u8(1), effect.refused);
}

/** Tasks or effects by their ids. */
export const TaskIds = list(record({ id: varint }));

/** Builds the log entry that removes these effects from the list of effects that were given up. */
export function encodeForgetGivenUpEffectsEntry(effects: readonly GivenUpEffect[]): Uint8Array {
  return encodeEntry(EntryKind.Forget, TaskIds, effects);
}

/** The content of a `revive` entry. */
export const Revival = record({ tasks: TaskIds, counts: list(record({ type: text, name: text })) });

/** Builds the log entry that runs these refused tasks again, and resets these counts of discarded work. */
export function encodeReviveEntry(
  tasks: readonly GivenUpEffect[],
  counts: Infer<typeof Revival>["counts"],
): Uint8Array {
  return encodeEntry(EntryKind.Revive, Revival, { tasks, counts });
}
