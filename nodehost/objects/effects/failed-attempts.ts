/** Tells the application's tracker and the operators about attempts of effects that have not succeeded. */
import { shardSupports } from "../../../shared/types/features.js";
import type { Failures } from "../run/failures.js";
import { type ReplicaPort, shardTime } from "../run/replica-port.js";
import type { FinalFailure } from "../state/given-up.js";
import type { Answer } from "../state/outcome.js";
import { type Completion, CompletionKind } from "../state/task.js";
import type { EffectTask } from "../state/task-store.js";

export interface FailedAttempt {
  readonly task: EffectTask;
  readonly attempt: number;
  readonly answer: Answer;
}

export function trackAttempt(failures: Failures, { task, attempt, answer }: FailedAttempt, isFinal: boolean): void {
  const { type, key, name, label: id } = task;
  failures.track(answer, { kind: "effect", type, key, name, id, attempt, ...(isFinal && { isFinal }) });
}

/**
 * For an effect that has failed for good, and has no `failed`. Returns what its report must carry. Below feature level 4
 * the log cannot hold that, so this host remembers the effect instead.
 */
export function giveUp(
  replica: ReplicaPort,
  failures: Failures,
  { task, attempt, answer }: FailedAttempt,
  { kind, code }: Completion,
): FinalFailure | undefined {
  const timeMs = shardTime(replica);
  const isRefused = kind === CompletionKind.Refused;
  const error = failures.textOfTask(isRefused ? { ...answer, code: `refused: ${code}` } : answer, timeMs);
  const failure = { timeMs, reason: isRefused ? "refused" : code, error };
  if (shardSupports(replica.machine.level, "givenUpEffects")) return failure;
  failures.rememberGivenUp(replica.shardId, { ...task, attempts: attempt, ...failure });
  return undefined;
}
