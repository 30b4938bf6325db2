/**
 * Keeps the details of a run that has thrown, for operators. Callers only learn the id of an exception.
 *
 * A failing alarm or message carries these details in its own error text, in the shard's state, so that the details
 * outlive the host that ran the task. Failed calls change no state, so each host remembers its latest failed calls in
 * memory.
 *
 * Invariant: details leave a host only through operations that need the role `admin`.
 */

import type { ErrorHandler, ErrorSource } from "../../../shared/env/error-tracker.js";
import { errorDetailOf, errorText, hasErrorCode } from "../../../shared/errors.js";
import type { Message } from "../../../shared/objects/message.js";
import {
  type EncodedFailure,
  FAILED_CALLS_PER_HOST_MAX,
  type FailureDetails,
} from "../../../shared/objects/operations.js";
import { describeThrown, stackOf, truncateText } from "../../../shared/text/thrown.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { Answer } from "../state/formats/outcome.js";
import { taskDisplayName } from "../state/formats/task.js";
import type { GivenUpEffect } from "../state/stores/given-up-effects.js";
import type { Task } from "../state/stores/task-store.js";

/**
 * Separates a task's stored error from its JSON details. JSON never contains this character, so the last occurrence
 * marks the start of the details.
 */
const SEPARATOR = "\0";
/**
 * A shard may have hundreds of thousands of failing messages, so each stores only a short text. The host's log has
 * everything.
 */
const TASK_TEXT_CHARS = 300;
const TASK_STACK_CHARS = 200;
const CALL_ARGUMENTS_BYTES = 4096;
/** The maximum length of a failure message, in characters. */
export const ERROR_CHARS_MAX = 1000;
const STACK_CHARS_MAX = 2000;
/** The modules that call the application's code. Stack traces are cut off at their frames. */
const RUN_URL = new URL("../commands/app-invoker.js", import.meta.url).href;
const ATTEMPT_URL = new URL("../effects/running-attempt.js", import.meta.url).href;

/** Identifies the call or task whose application code has failed: its object, its method and its caller. */
export interface FailedMethodRef extends Message {
  readonly caller?: string | undefined;
}

/** Remembers a host's recent failures of application code for operators, and passes errors to `onError`. */
export class FailureRecorder {
  readonly #hostId: string;
  readonly #recent: EncodedFailure[] = [];
  readonly #onError: ErrorHandler | undefined;

  /** `onError` must not throw. */
  constructor(hostId: string, onError?: ErrorHandler) {
    this.#hostId = hostId;
    this.#onError = onError;
  }

  /** Passes the error of a failed run to the application's `onError` handler. */
  track(answer: Answer, source: ErrorSource): void {
    this.#onError?.("error" in answer ? answer.error : new Error(answer.code), source);
  }

  /** Passes a task's error to `onError`. Call it once the failure is committed. */
  trackTask({ type, key, name, failures }: Task, answer: Answer): void {
    this.track(answer, { kind: "task", type, key, name: taskDisplayName(name), attempt: failures + 1 });
  }

  /** The text to store with a task that has failed with this answer. */
  textOfTask({ code, thrown, error }: Answer, timeMs: number): string {
    const [frame = ""] = thrown?.stack.split("\n") ?? [];
    const whole = thrown?.text ?? "";
    // Shorten a long error with `describeThrown`, because cutting off its end would lose its causes.
    const text = whole.length <= TASK_TEXT_CHARS ? whole : describeThrown(error ?? whole, TASK_TEXT_CHARS);
    const details = [timeMs, this.#hostId, text, truncateText(frame, TASK_STACK_CHARS)];
    return `${code}${SEPARATOR}${JSON.stringify(details)}`;
  }

  /** Keeps a failed call or effect among this host's recent failures. A call's error is also passed to `onError`. */
  remember(shardId: ShardId, run: FailedMethodRef, answer: Answer, timeMs: number): void {
    const { code, thrown } = answer;
    const { type, key, name, caller } = run;
    // A copy, because the arguments may be a view of a large network buffer.
    const args = run.args.length <= CALL_ARGUMENTS_BYTES ? new Uint8Array(run.args) : undefined;
    const kind = "dueMs" in run ? "effect" : "call";
    const details = { timeMs, hostId: this.#hostId, text: thrown?.text ?? "", stack: thrown?.stack ?? "" };
    this.#recent.push({ kind, shardId, type, key, name, args, caller, error: code, ...details });
    if (this.#recent.length > FAILED_CALLS_PER_HOST_MAX) this.#recent.shift();
    if (kind === "call") this.track(answer, { kind, type, key, name });
  }

  /** The remembered failures of these shards. */
  recent(shardIds: readonly unknown[]): readonly EncodedFailure[] {
    return this.#recent.filter(({ shardId }) => shardIds.includes(shardId));
  }
}

/** Converts an effect that has failed permanently to the form in which operators see failures. */
export function failureOfGivenUpEffect(shardId: ShardId, effect: Omit<GivenUpEffect, "number">): EncodedFailure {
  const { type, key, name, args, label: id, attempts: failures, reason, error, timeMs } = effect;
  return {
    kind: "effect",
    shardId,
    type,
    key,
    name,
    args,
    id,
    timeMs,
    ...parseStoredTaskError(error),
    failures,
    givenUp: reason,
  };
}

/**
 * Splits the error text that is stored with a task into two parts: the error as a caller would see it, and the details
 * for operators, if there are any.
 */
export function parseStoredTaskError(stored: string): { readonly error: string } & Partial<FailureDetails> {
  const at = stored.lastIndexOf(SEPARATOR);
  const [timeMs, hostId, text, stack] = at < 0 ? [] : listOf(stored.slice(at + 1));
  if (
    typeof timeMs !== "number" ||
    typeof hostId !== "string" ||
    typeof text !== "string" ||
    typeof stack !== "string"
  ) {
    return { error: stored };
  }
  return { error: stored.slice(0, at), timeMs, hostId, text, stack };
}

function listOf(json: string): readonly unknown[] {
  try {
    const value: unknown = JSON.parse(json);
    return Array.isArray(value) ? value : [];
  } catch {
    return [];
  }
}

/**
 * Returns the message of one of Drumline's own errors. For DL_ERR_INVALID_ARGUMENT it returns only the error's detail.
 * That error is also raised for a value that cannot be stored. Such a value is not an argument, so the full message
 * would mislead.
 */
export function drumlineErrorMessageOf(error: unknown): string {
  return (hasErrorCode(error, "DL_ERR_INVALID_ARGUMENT") && errorDetailOf(error)) || errorText(error);
}

/** Describes a thrown value, with its codes and causes. Never throws. */
export function thrownValueText(thrown: unknown): string {
  return describeThrown(thrown, ERROR_CHARS_MAX);
}

/** Returns the text of an exception and the application's frames of its stack, both truncated. */
export function thrownTextAndStack(thrown: unknown): NonNullable<Answer["thrown"]> {
  const frames = stackOf(thrown).match(/(?<=^ +)at .*/gm) ?? [];
  // Find the frame from which Drumline has called the application's code. That frame and all later ones are dropped.
  const own = frames.findIndex(
    (frame) => frame.includes(ATTEMPT_URL) || (frame.includes(RUN_URL) && frame.startsWith("at AppInvoker.")),
  );
  return {
    text: thrownValueText(thrown),
    stack: truncateText(frames.slice(0, own < 0 ? undefined : own).join("\n"), STACK_CHARS_MAX),
  };
}
