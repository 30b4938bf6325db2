/** `RetryAfter` and `GiveUp`: the errors that an effect throws to delay its next attempt, or to stop retrying. */

import { ANY, OptionTable } from "../input/option-table.js";
import { isError } from "../kinds.js";
import { describeWithoutContent } from "./order.js";

const OPTIONS = new OptionTable({ cause: ANY });

/** Registered symbols that mark these errors, so that all copies of this package recognize each other's errors. */
const RETRY_AFTER = Symbol.for("drumline.retryAfter");
const GIVE_UP = Symbol.for("drumline.giveUp");

/**
 * Thrown by the `run` of an effect when the external service has specified the delay before the next attempt. The
 * attempt counts as failed. The next attempt begins no sooner than `ms` from now, regardless of the effect's `retry`
 * option.
 *
 * @example
 * ```ts
 * import { RetryAfter } from "drumline/objects";
 *
 * const response = await fetch("https://mail.example/send", { method: "POST" });
 * if (response.status === 429) throw new RetryAfter(1000 * Number(response.headers.get("retry-after")));
 * ```
 */
export class RetryAfter extends Error {
  override readonly name = "RetryAfter";
  /** The pause in milliseconds. With 0 or less, the usual backoff applies. */
  readonly ms: number;

  /** Throws a TypeError unless `ms` is a finite number. */
  constructor(ms: number, options?: { readonly cause?: unknown }) {
    OPTIONS.check("RetryAfter", options);
    if (!Number.isFinite(ms))
      throw new TypeError(
        `the pause of RetryAfter is ${describeWithoutContent(ms)}, expected a number of milliseconds`,
        options,
      );
    super(`retry after ${ms} ms`, options);
    this.ms = ms;
  }
}

/**
 * Thrown by the `run` of an effect when no further attempt can help. `failed` runs immediately. Its error has the
 * outcome "unknown", the code "gave-up", and the reason as its message. If it is certain that the effect did not
 * happen, throw a `Refusal` instead.
 *
 * @example
 * ```ts
 * import { GiveUp } from "drumline/objects";
 *
 * const response = await fetch("https://mail.example/send", { method: "POST" });
 * if (response.status === 401) throw new GiveUp("the provider does not accept the key");
 * ```
 */
export class GiveUp extends Error {
  override readonly name = "GiveUp";

  /** `reason` becomes the message. */
  constructor(reason: string, options?: { readonly cause?: unknown }) {
    OPTIONS.check("GiveUp", options);
    super(reason, options);
  }
}

export function isRetryAfter(error: unknown): error is RetryAfter {
  return isError(error) && RETRY_AFTER in error && Number.isFinite(Reflect.get(error, "ms"));
}

export function isGiveUp(error: unknown): error is GiveUp {
  return isError(error) && GIVE_UP in error;
}

/**
 * Marks an error class with `symbol`, and makes `instanceof` also accept the errors of other copies of this package.
 * Subclasses inherit the `instanceof` function, but get the usual prototype check.
 */
function mark(kind: { readonly prototype: Error }, symbol: symbol, isOfKind: (error: unknown) => boolean): void {
  Object.defineProperty(kind.prototype, symbol, { value: true });
  Object.defineProperty(kind, Symbol.hasInstance, {
    value(this: unknown, error: unknown): boolean {
      return (this === kind && isOfKind(error)) || Function.prototype[Symbol.hasInstance].call(this, error);
    },
  });
}

mark(RetryAfter, RETRY_AFTER, isRetryAfter);
mark(GiveUp, GIVE_UP, isGiveUp);
