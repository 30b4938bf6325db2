/**
 * One attempt of an effect: calls the application's `run`, and ends when `run` settles, when the timeout passes, or
 * when the attempt is aborted. An attempt ends only once: whatever `run` does afterwards is ignored.
 */

import { setMaxListeners } from "node:events";
import type { TimerHandle, Timers } from "../../../shared/env/env.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { LIMITS } from "../../../shared/limits.js";
import { isObjectDefinition, isRefusal } from "../../../shared/objects/define.js";
import type { EffectContext, EffectDefinition } from "../../../shared/objects/definition.js";
import { createObjectHandle } from "../../../shared/objects/handle.js";
import { isGiveUp, isRetryAfter } from "../../../shared/objects/retry.js";
import { EFFECT_TRACER } from "../../../shared/objects/tracing.js";
import { decodeValue } from "../../../shared/objects/value.js";
import { type AppInvoker, EMPTY_ANSWER, failedAnswer } from "../commands/app-invoker.js";
import { storedVersionOfTask } from "../commands/method.js";
import type { FailureRecorder } from "../method-runs/failure-recorder.js";
import { drumlineErrorMessageOf } from "../method-runs/failure-recorder.js";
import { type ReplicaPort, shardTime } from "../ports/replica-port.js";
import { type Answer, AnswerKind } from "../state/formats/outcome.js";
import {
  createUnknownEffectResult,
  type EffectOrAskResult,
  EffectOrAskResultKind,
  effectNameOfTask,
} from "../state/formats/task.js";
import type { GiveUpCause } from "../state/formats/task-changes.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { type EffectTask, qualifiedEffectName, qualifiedMethodName } from "../state/stores/task-store.js";
import type { EffectCalls } from "./effect-calls.js";
import type { EffectLimiter } from "./effect-limiter.js";
import type { EffectAttemptScope } from "./effect-scopes.js";
import { answerOfThrownRefusal, encodeEffectResult } from "./result.js";

/**
 * If a call of an effect's `run` takes this long to return its promise, it has blocked the event loop for that time.
 * The effect is then blamed for the surrounding stall of the event loop.
 */
const BLOCKS_MS = 1_000;

/** The parts of a replica that an attempt uses. */
export interface EffectAttemptDeps {
  readonly application: AppInvoker;
  readonly limiter: EffectLimiter;
  readonly inside: Pick<EffectCalls, "call" | "optionsOf">;
  readonly timers: Pick<Timers, "after">;
  readonly machine: Pick<BaseObjectMachine, "find" | "definitions">;
  now(): number;
  keyspace?(): string | undefined;
  mark(task: EffectTask): void;
  /** Called when the attempt is blocking the event loop, or has just done so. */
  onBlocks(attempt: RunningAttempt): void;
  /**
   * Called when the attempt ends. `answer` is the result of this attempt. If `completion` is given, the whole effect is
   * over and is not retried, regardless of the answer.
   */
  onEnded(attempt: RunningAttempt, answer: Answer, completion?: EffectOrAskResult): void;
}

/** One attempt of an effect: a single call of the application's `run`, with its timeout and abort signal. */
export class RunningAttempt implements EffectAttemptScope {
  readonly task: EffectTask;
  readonly effect: EffectDefinition;
  /** The number of this attempt, starting at 1. */
  readonly number: number;
  readonly claimedMs: number;
  state: "claimed" | "running" | "ended" = "claimed";
  /** The pause that `run` has asked for with `RetryAfter`; 0 if it has not. */
  retryAfterMs = 0;
  readonly #deps: EffectAttemptDeps;
  #timer: TimerHandle | undefined;
  #isInCall = false;
  /** The controller of the attempt's signal. Created lazily, because it costs more than the rest of an attempt. */
  #controller: AbortController | undefined;
  #reason: Error | undefined;
  #endTrace: ((reason: Error) => void) | undefined;
  /**
   * Codes of the refusals that `run` received from objects that it called. If `run` does not catch such a refusal, the
   * effect may still have done part of its work. So an uncaught refusal of another object counts as a failure of the
   * attempt, and not as the effect's own refusal.
   */
  #foreign: Set<string> | undefined;

  constructor(task: EffectTask, effect: EffectDefinition, claimedMs: number, deps: EffectAttemptDeps) {
    this.task = task;
    this.effect = effect;
    this.number = task.attempts + 1;
    this.claimedMs = claimedMs;
    this.#deps = deps;
  }

  get what(): string {
    return qualifiedMethodName(this.task);
  }

  get key(): string {
    return this.task.key;
  }

  mark(): void {
    this.#deps.mark(this.task);
    // Outside the synchronous call of `run`, `mark` is called only if the watchdog finds the event loop blocked, or if
    // the process exits from within the effect. So such a call is taken to mean that this attempt blocks the loop.
    if (!this.#isInCall) this.#deps.onBlocks(this);
  }

  begin(): void {
    const { timeoutMs = LIMITS.objectEffectMs } = this.effect;
    const { options } = this.#deps.limiter;
    const run = options.replaced?.get(qualifiedEffectName(this.task)) ?? this.effect.run;
    this.state = "running";
    this.#timer = (options.timers ?? this.#deps.timers).after(timeoutMs, () => {
      const text = `${this.what} has not ended within ${timeoutMs} ms`;
      this.#end(failedAnswer(text));
      this.abort(text, "TimeoutError");
    });
    const call = async () => await run(this.#context(), ...(decodeValue(this.task.args) as never[]));
    const settled = this.#inScope(EFFECT_TRACER.hasSubscribers ? () => this.#trace(call) : call);
    settled.then(
      (value) => this.#returned(value),
      (error) => this.#threw(error),
    );
  }

  /**
   * Runs `call` in a diagnostics trace. The trace also ends when the attempt is aborted, because a `run` that ignores
   * its signal may never settle.
   */
  #trace(call: () => Promise<unknown>): Promise<unknown> {
    const { type, key } = this.task;
    const context = {
      keyspace: this.#deps.keyspace?.(),
      type,
      key,
      name: effectNameOfTask(this.task),
      attempt: this.number,
    };
    const { promise: aborted, reject } = Promise.withResolvers<never>();
    this.#endTrace = reject;
    return EFFECT_TRACER.tracePromise(() => Promise.race([call(), aborted]), context);
  }

  /** Aborts the signal. This runs the application's listeners. */
  abort(text: string, name = "AbortError"): void {
    this.state = "ended";
    this.#timer?.cancel();
    this.#reason ??= new DOMException(text, name);
    this.#endTrace?.(this.#reason);
    const controller = this.#controller;
    if (controller !== undefined) this.#inScope(() => controller.abort(this.#reason));
  }

  #inScope<T>(run: () => T): T {
    const { scopes } = this.#deps.limiter.options;
    const startMs = this.#deps.now();
    this.#isInCall = true;
    try {
      return scopes === undefined ? run() : scopes.enter(this, run);
    } finally {
      this.#isInCall = false;
      if (this.#deps.now() - startMs >= BLOCKS_MS) this.#deps.onBlocks(this);
    }
  }

  #signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      // Each call that the effect has in flight to an object adds a listener to this signal, so lift Node's limit on
      // listeners.
      setMaxListeners(0, this.#controller.signal);
      if (this.#reason !== undefined) this.#controller.abort(this.#reason);
    }
    return this.#controller.signal;
  }

  #context(): EffectContext {
    const signal = (): AbortSignal => this.#signal();
    const { task } = this;
    const { machine } = this.#deps;
    const stored = task.provenance === undefined ? machine.find(task.type, task.key) : undefined;
    return {
      id: task.label,
      key: task.key,
      from: storedVersionOfTask(task, stored, machine.definitions.get(task.type)?.version ?? 1),
      attempt: this.number,
      get signal() {
        return signal();
      },
      object: (type, key, options) => this.#handle(type, key, options) as never,
    };
  }

  #handle(type: unknown, key: string, given: unknown): unknown {
    const { limiter, inside } = this.#deps;
    const { scopes } = limiter.options;
    const name = isObjectDefinition(type) ? type.name : type;
    if (typeof name !== "string" || name === "")
      throw invalidArgument("the first argument of object() must be a definition, or the name of a type");
    const options = inside.optionsOf(given);
    return createObjectHandle(name, key, {
      call: async (message) => {
        const call = () => inside.call(message, this.task, this.#signal(), options);
        const answer = await (scopes === undefined ? call() : scopes.leave(call));
        if (answer.refusal !== undefined) this.#foreign = (this.#foreign ?? new Set()).add(answer.refusal);
        return answer;
      },
      watch: () => {
        throw invalidArgument("an effect cannot watch a query: call the query instead");
      },
    });
  }

  #returned(value: unknown): void {
    if (this.state !== "running") return;
    // Without a `done` handler, the result is not stored, so it may be anything, such as the Response of `fetch`.
    if (this.effect.done === undefined) {
      this.#end(EMPTY_ANSWER, EMPTY_ANSWER);
      return;
    }
    try {
      const answer = {
        kind: AnswerKind.Returned,
        code: "",
        value: encodeEffectResult(value, this.what),
      };
      this.#end(answer, answer);
    } catch (error) {
      // Do not retry: the effect has happened, and another attempt would return an equally unstorable result.
      const answer = failedAnswer(drumlineErrorMessageOf(error));
      this.#end(answer, createUnknownEffectResult("result", answer.code));
    }
  }

  #threw(error: unknown): void {
    if (this.state !== "running") return;
    const answer = { ...this.#answerTo(error), error };
    this.#end(answer, answer.kind === AnswerKind.Refused ? answer : this.#handleRetrySignal(error));
  }

  /**
   * Handles the two errors with which `run` controls its retries. For a `RetryAfter`, it records the delay before the
   * next attempt. For a `GiveUp`, it returns the completion, which ends the effect without a retry.
   */
  #handleRetrySignal(error: unknown): EffectOrAskResult | undefined {
    try {
      if (isRetryAfter(error)) this.retryAfterMs = error.ms;
      return isGiveUp(error)
        ? createUnknownEffectResult("gave-up", failedAnswer(String(error.message)).code)
        : undefined;
    } catch {
      // A value that cannot be read is an ordinary failure.
      return undefined;
    }
  }

  #answerTo(error: unknown): Answer {
    try {
      if (isRefusal(error) && this.#foreign?.has(error.code) === true) {
        return failedAnswer(`${this.what} did not catch the refusal "${error.code}" of an object that it called`);
      }
      const { application } = this.#deps;
      return answerOfThrownRefusal(error) ?? application.failed(error, this.what, this.key, { logs: false });
    } catch {
      return failedAnswer(`${this.what} has thrown a value that cannot be read`);
    }
  }

  #end(answer: Answer, completion?: EffectOrAskResult): void {
    this.state = "ended";
    this.#timer?.cancel();
    this.#deps.onEnded(this, answer, completion);
  }
}

/** An attempt of an effect that has failed. `attempt` is its number, and `answer` describes the failure. */
export interface FailedAttempt {
  readonly task: EffectTask;
  readonly attempt: number;
  readonly answer: Answer;
}

/** Passes the error of a failed effect attempt to the application's `onError` handler. */
export function reportFailedAttempt(
  failures: FailureRecorder,
  { task, attempt, answer }: FailedAttempt,
  isFinal: boolean,
): void {
  const { type, key, name, label: id } = task;
  failures.track(answer, { kind: "effect", type, key, name, id, attempt, ...(isFinal && { isFinal }) });
}

/**
 * Gives up an effect that has failed permanently and has no `failed` handler. Returns the failure, which the caller
 * writes to the shard's log in its report of the attempt.
 */
export function giveUpEffect(
  replica: ReplicaPort,
  failures: FailureRecorder,
  answer: Answer,
  { kind, code }: EffectOrAskResult,
): GiveUpCause {
  const timeMs = shardTime(replica);
  const isRefused = kind === EffectOrAskResultKind.Refused;
  const error = failures.textOfTask(isRefused ? { ...answer, code: `refused: ${code}` } : answer, timeMs);
  return { timeMs, reason: isRefused ? "refused" : code, error };
}
