/** Runs one task on its object, for the executor: finds its method, adds the reply to an ask, and records the result. */

import { LEVEL_3 } from "../state/entry.js";
import { type Answer, AnswerKind } from "../state/outcome.js";
import { DROPPED, effectOf, type Letter, replyTo, TaskKind, VerdictKind } from "../state/task.js";
import { bytesOf, methodOf, type Task } from "../state/task-store.js";
import { type Application, answered, failure, NO_ANSWER, tooNew, tooOld } from "./application.js";
import { type Obstacle, Sender, senderOf } from "./backpressure.js";
import type { CommandBatch } from "./command-batch.js";
import type { CrashGuard } from "./crash-guard.js";
import type { Ran } from "./method.js";

/** The parts of a replica that a task needs. */
export interface TaskParts {
  readonly application: Application;
  readonly courier: { refusalOf(message: Letter, sender: number): string | undefined };
  readonly crashes: Pick<CrashGuard, "refusalOf" | "begin">;
}

/** False if the method has returned or refused. */
export function hasFailed({ kind }: Answer): boolean {
  return kind !== AnswerKind.Returned && kind !== AnswerKind.Refused;
}

/** Returns an obstacle, and records nothing, if the task must wait for room. */
export function runTask(task: Task, run: CommandBatch, parts: TaskParts): Answer | Obstacle {
  const { application, courier } = parts;
  const ran = ranOf(task, run, parts);
  const ofTask = senderOf(task, ran.sentBytes);
  const reply = hasFailed(ran.answer) ? undefined : replyTo(task, ran.answer);
  if (reply !== undefined) {
    ran.sent = [...(ran.sent ?? []), reply];
    ran.sentBytes += bytesOf(reply);
  }
  const refusalOf = (message: Letter) => courier.refusalOf(message, message === reply ? Sender.Reply : ofTask);
  const blocked = ran.sent?.find((message) => refusalOf(message) !== undefined);
  if (blocked !== undefined) return () => refusalOf(blocked);
  const answer = run.keep(ran);
  const keepsDetails = hasFailed(answer) && run.machine.level >= LEVEL_3;
  run.addTask(task, answer, keepsDetails ? application.failures.textOfTask(answer, run.now) : answer.code);
  return answer;
}

function ranOf(task: Task, run: CommandBatch, { application, crashes }: TaskParts): Ran {
  const { kind, verdict } = task.detail ?? {};
  if (kind === TaskKind.Expiry) return { ...answered(NO_ANSWER), removed: true };
  const definition = run.machine.definitions.get(task.type);
  const methods = definition && application.methods(definition);
  const method = (kind === TaskKind.Result ? methods?.results : methods?.named)?.get(task.name);
  if (method === undefined) {
    // `done` and `failed` are optional. And an effect that the module has lost must not fail again once it is dropped.
    const isDropped = verdict?.kind === VerdictKind.Unknown && verdict.code === DROPPED;
    const isUnwanted =
      kind === TaskKind.Result && (isDropped || Object.hasOwn(definition?.effects ?? {}, effectOf(task)));
    return answered(isUnwanted ? NO_ANSWER : failure(`the module has no ${methodOf(task)}`));
  }
  const refusal =
    crashes.refusalOf(task) ?? tooNew(run.stored, method.definition) ?? tooOld(run.machine, method.definition);
  if (refusal !== undefined) return answered(failure(refusal));
  crashes.begin(task);
  return application.run(method, task, run);
}
