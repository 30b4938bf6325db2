/** The application's `onError`, and the wrapper through which it is always called. */
import { AsyncLocalStorage } from "node:async_hooks";
import { inEmptyContext } from "../patches/empty-context.js";
import { describeThrown } from "../text/thrown.js";
import type { Logger } from "./env.js";
import { LogRateLimiter } from "./log-rate-limiter.js";

const PERIOD_MS = 10_000;
const TEXT_CHARS_MAX = 1_000;
/** Identifies code that runs inside `onError`. The AsyncLocalStorage costs nothing until the first error. */
const IN_HANDLER = new AsyncLocalStorage<true>();

/** Where an error has happened. */
export interface ErrorSource {
  /**
   * - "call": a command or query of a caller, or its `authorize`
   * - "task": an alarm, message, timer or reply, or the `done` or `failed` of an effect
   * - "effect": an attempt of an effect
   * - "index": an index function or `migrate`, while an index is filled or an object is imported
   * - "stray": a rejection or exception that nobody has handled
   */
  readonly kind: "call" | "task" | "effect" | "index" | "stray";
  /**
   * Name of the object's type. An error of the kind "stray" has `type`, `key` and `name` only if it was thrown in the
   * async context of an effect whose attempt was still running.
   */
  readonly type?: string;
  /** Key of the object. */
  readonly key?: string;
  /** Name of the command or query, "alarm", or a function of an effect such as "charge.run". */
  readonly name?: string;
  /** The id of an effect. */
  readonly id?: string;
  /** Number of the effect's attempt, or of the task's run. It counts from 1. */
  readonly attempt?: number;
  /** Set if an effect gets no further attempt. */
  readonly isFinal?: true;
  /**
   * For a stray error, the effect in whose async context it was thrown, such as "order.charge.run". That effect is not
   * necessarily at fault: it may only have opened the connection on which other code has failed.
   */
  readonly contextOf?: string;
}

/**
 * A handler that receives the errors of the application's objects, for example to pass them to an error tracker.
 * `error` is the value that was thrown, or an Error from Drumline if nothing was thrown, as after a timeout. Drumline
 * does not wait for the handler, and logs the error if the handler throws or rejects.
 *
 * @example
 * ```ts
 * import type { ErrorHandler } from "drumline/objects";
 *
 * export const onError: ErrorHandler = (error, { kind, type, name }) => console.error(kind, type, name, error);
 * ```
 */
export type ErrorHandler = (error: unknown, source: ErrorSource) => unknown;

/** True inside timers and promises that `onError` has created. */
export function isInErrorHandler(): boolean {
  return IN_HANDLER.getStore() === true;
}

/**
 * Wraps `onError` in a function that never throws. The wrapper calls `onError` in a microtask, so it never interrupts
 * the host's own code. `onError` also runs outside of the async context of effects and callers.
 */
export function guardErrorHandler(
  onError: ErrorHandler,
  env: { readonly logger: Logger; now(): number },
): (error: unknown, source: ErrorSource) => void {
  const budget = new LogRateLimiter(PERIOD_MS);
  const complain = (error: unknown): void => {
    const leftOut = budget.take("", env.now());
    if (leftOut === undefined) return;
    const fields = { text: describeThrown(error, TEXT_CHARS_MAX), ...(leftOut > 0 && { leftOut }) };
    env.logger.error(fields, "onError has failed");
  };
  return (error, source) =>
    inEmptyContext(() => {
      Promise.resolve()
        .then(() => IN_HANDLER.run(true, onError, error, source))
        .catch(complain);
    });
}
