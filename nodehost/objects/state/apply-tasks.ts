/**
 * Applies what entries do to the open work of a shard: messages, timers and effects.
 *
 * Invariants: a timer, an effect and a reply belong to one life of their object (stored-object.ts), and end with it. A timer
 * is either a row or a task, never both. An effect becomes its result in one step, so it has at most one. An attempt is
 * claimed before it runs, so the count of attempts includes those whose host has died.
 */
import type { Message } from "../../../shared/objects/message.js";
import { encodeValue } from "../../../shared/objects/value.js";
import type { Outbox, SentMessage } from "./outbox.js";
import type { ShardData } from "./shard-data.js";
import {
  DROPPED,
  type Letter,
  replyTo,
  resultOfEffect,
  TaskKind,
  unknownOutcome,
  type Verdict,
  VerdictKind,
} from "./task.js";
import type { Claim, EffectNews, Report, WorkChange } from "./task-changes.js";
import { bytesOf, type Task, type TaskResult, type Tasks } from "./task-store.js";

/** These numbers decide what an entry does, so they must not change. */
const FIRED = { timers: 512, bytes: 1024 * 1024 };

const DROPPED_ASK: Verdict = { kind: VerdictKind.Refused, code: DROPPED, value: encodeValue({}, "data") };
const DROPPED_EFFECT = unknownOutcome(DROPPED, "an operator has dropped the effect");

type Named = Pick<Message, "type" | "key">;

/** The parts of a machine that hold its work. */
export interface WorkParts {
  readonly data: ShardData;
  readonly tasks: Tasks;
  readonly outbox: Outbox;
  /** The committed time of the shard. */
  readonly timeMs: number;
  readonly listener: { onSent(message: SentMessage): void; onTimer(dueMs: number): void } | undefined;
}

function lifeOf({ data }: WorkParts, { type, key }: Named): number | undefined {
  return data.table.objects.get(type, key)?.extra?.life;
}

/** True if the object of this outcome must have a life, to which its work can belong. */
export function needsLife(work: readonly WorkChange[], sent: readonly Letter[]): boolean {
  return work.some(({ dueMs }) => dueMs !== null) || sent.some(({ detail }) => detail?.kind === TaskKind.Ask);
}

/** Sets and cancels the timers of an outcome, and starts its effects. */
export function changeWork(parts: WorkParts, { type, key }: Named, work: readonly WorkChange[]): void {
  const { data, tasks } = parts;
  const life = lifeOf(parts, { type, key }) ?? 0;
  if (life === 0) return;
  for (const { kind, label, dueMs, name, args } of work) {
    if (kind === TaskKind.Effect) {
      tasks.add({ type, key, name, args, detail: { kind, life, label, attempts: 0, runner: 0 } }, dueMs ?? 0);
      continue;
    }
    tasks.remove(tasks.timerOf(life, label)?.id ?? 0);
    if (dueMs === null) data.timers.delete(life, label);
    else {
      data.timers.set({ type, key, name, args, life, label, dueMs });
      parts.listener?.onTimer(dueMs);
    }
  }
}

/** Puts a message into the outbox. An ask gets the life that its sender has now. */
export function send(parts: WorkParts, letter: Letter): void {
  const { detail } = letter;
  const life = detail?.asker && (lifeOf(parts, detail.asker) ?? 0);
  const stamped = detail === undefined || life === undefined ? letter : { ...letter, detail: { ...detail, life } };
  const numbered = parts.outbox.add(stamped, parts.timeMs);
  parts.listener?.onSent(numbered);
}

/** Makes a task of a message that has arrived, unless it is a reply to an object that was removed. */
export function receive(parts: WorkParts, letter: Letter): void {
  const { detail } = letter;
  if (detail?.kind === TaskKind.Reply && (detail.life === 0 || lifeOf(parts, letter) !== detail.life)) return;
  parts.tasks.add(letter, parts.timeMs);
}

/** Makes tasks of the first timers that are due. */
export function fire(parts: WorkParts, timeMs: number): void {
  let bytes = 0;
  for (const timer of parts.data.timers.takeDue(timeMs, FIRED.timers)) {
    const { type, key, name, args, life, label, dueMs } = timer;
    const kind = label === "" ? TaskKind.Expiry : TaskKind.Timer;
    if (lifeOf(parts, timer) === life) parts.tasks.add({ type, key, name, args, detail: { kind, life, label } }, dueMs);
    bytes += bytesOf(timer);
    if (bytes >= FIRED.bytes) return;
  }
}

/**
 * An operator's or a restarted host's change of tasks, and removal of objects. Who waits for a dropped task is told.
 * Returns the number of tasks that were not found.
 */
export function amendWork(parts: WorkParts, changed: readonly TaskResult[], removed: readonly Named[]): number {
  const { data, tasks } = parts;
  const missed = changed.filter(({ id }) => !tasks.all.has(id)).length;
  for (const { id, retryMs, error } of changed) {
    const task = tasks.remove(id);
    if (task === undefined) continue;
    if (retryMs > 0) tasks.add(unclaimed(task), retryMs, task.failures + (error === "" ? 0 : 1), error || task.error);
    else if (task.detail?.kind === TaskKind.Effect) tasks.add(resultOfEffect(task, DROPPED_EFFECT), parts.timeMs);
    else {
      const reply = replyTo(task, DROPPED_ASK);
      if (reply !== undefined) send(parts, reply);
    }
  }
  for (const { type, key } of removed) {
    data.remove(data.table.objects.get(type, key));
    tasks.setAlarm(type, key, null);
  }
  return missed;
}

/** Every claim and report may be repeated, or come from a replica that has lost its attempt. */
export function applyEffectNews(parts: WorkParts, { replicaId, claims, reports }: EffectNews): void {
  for (const report of reports) applyReport(parts, report);
  for (const claim of claims) applyClaim(parts, claim, replicaId);
}

function applyClaim({ tasks, timeMs }: WorkParts, { id, attempt }: Claim, runner: number): void {
  const task = tasks.all.get(id);
  if (task?.detail?.kind !== TaskKind.Effect) return;
  const { kind, life, label, attempts = 0 } = task.detail;
  if (attempt === attempts && task.detail.runner === runner) tasks.renew(task);
  else if (attempt === attempts + 1 && task.detail.runner === 0) {
    const detail = { kind, life, label, attempts: attempt, runner };
    // An effect that was stopped, and runs with corrected code, is not stopped any more.
    tasks.replace(task, { detail, dueMs: Math.min(task.dueMs, timeMs) });
  }
}

function applyReport({ tasks, timeMs }: WorkParts, { id, attempt, verdict, retry }: Report): void {
  const task = tasks.all.get(id);
  if (task?.detail?.kind !== TaskKind.Effect) return;
  // The success of an earlier attempt is still true. Its failure says nothing about the later one.
  if (attempt !== task.detail.attempts && verdict?.kind !== VerdictKind.Returned) return;
  if (retry === undefined) {
    tasks.remove(id);
    if (verdict !== undefined) tasks.add(resultOfEffect(task, verdict), timeMs);
  } else if (task.detail.runner !== 0 || retry.dueMs !== task.dueMs) {
    tasks.replace(task, { ...retry, detail: unclaimed(task).detail, failures: task.failures + 1 });
  }
}

function unclaimed(task: Task): Letter {
  return task.detail?.runner ? { ...task, detail: { ...task.detail, runner: 0 } } : task;
}
