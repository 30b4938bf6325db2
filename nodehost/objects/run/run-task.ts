/** Runs one task on its object, for the executor: finds its method, adds the reply to an ask, and records the result. */

import { LEVEL_3 } from "../state/entry.js";
import { type Answer, AnswerKind } from "../state/outcome.js";
import { type Completion, CompletionKind, DROPPED, type Envelope, effectOf, replyTo, TaskKind } from "../state/task.js";
import { bytesOf, methodOf, type Task } from "../state/task-store.js";
import { type Application, answered, failure, NO_ANSWER, tooNew, tooOld } from "./application.js";
import { type Backpressure, Sender, senderOf } from "./backpressure.js";
import type { CommandBatch } from "./command-batch.js";
import type { CrashGuard } from "./crash-guard.js";
import type { RunResult } from "./method.js";

/** The parts of a replica that a task needs. */
export interface TaskParts {
  readonly application: Application;
  readonly courier: { blockReason(message: Envelope, sender: number): string | undefined };
  readonly crashGuard: Pick<CrashGuard, "blockReason" | "begin">;
}

/** False if the method has returned or refused. */
export function hasFailed({ kind }: Answer): boolean {
  return kind !== AnswerKind.Returned && kind !== AnswerKind.Refused;
}

/** Returns backpressure, and records nothing, if the task must wait for room. */
export function runTask(task: Task, batch: CommandBatch, parts: TaskParts): Answer | Backpressure {
  const { application, courier } = parts;
  const result = runMethod(task, batch, parts);
  const ofTask = senderOf(task, result.sentBytes);
  const reply = task.kind === TaskKind.Ask && !hasFailed(result.answer) ? replyTo(task, result.answer) : undefined;
  if (reply !== undefined) {
    result.sent = [...(result.sent ?? []), reply];
    result.sentBytes += bytesOf(reply);
  }
  const blockReason = (message: Envelope) => courier.blockReason(message, message === reply ? Sender.Reply : ofTask);
  const blocked = result.sent?.find((message) => blockReason(message) !== undefined);
  if (blocked !== undefined) return () => blockReason(blocked);
  const answer = batch.keep(result);
  const keepsDetails = hasFailed(answer) && batch.machine.level >= LEVEL_3;
  batch.addTask(task, answer, keepsDetails ? application.failures.textOfTask(answer, batch.now) : answer.code);
  return answer;
}

function runMethod(task: Task, batch: CommandBatch, { application, crashGuard }: TaskParts): RunResult {
  const { kind } = task;
  if (kind === TaskKind.Expiry) return { ...answered(NO_ANSWER), removed: true };
  const definition = batch.machine.definitions.get(task.type);
  const methods = definition && application.methods(definition);
  const method = (kind === TaskKind.Result ? methods?.results : methods?.named)?.get(task.name);
  if (method === undefined) {
    // `done` and `failed` are optional. And an effect that the module has lost must not fail again once it is dropped.
    const isUnwanted =
      kind === TaskKind.Result &&
      (isDropped(task.completion) || Object.hasOwn(definition?.effects ?? {}, effectOf(task)));
    return answered(isUnwanted ? NO_ANSWER : failure(`the module has no ${methodOf(task)}`));
  }
  const reason =
    crashGuard.blockReason(task) ?? tooNew(batch.stored, method.definition) ?? tooOld(batch.machine, method.definition);
  if (reason !== undefined) return answered(failure(reason));
  crashGuard.begin(task);
  return application.run(method, task, batch);
}

function isDropped({ kind, code }: Completion): boolean {
  return kind === CompletionKind.Unknown && code === DROPPED;
}
