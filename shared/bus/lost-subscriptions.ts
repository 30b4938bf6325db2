/**
 * A broker may end subscriptions while the connection stays open. NATS does so when its reloaded configuration denies
 * those subscriptions. This file renews such subscriptions.
 *
 * Invariants: a subscription counts as lost until the broker has handled a new attempt without refusing it, so a broker
 * that keeps refusing never makes the bus look healthy. Attempts continue for as long as any subscription is lost.
 */

import type { Env, TimerHandle } from "../env/env.js";
import { backoffMs } from "../retries/backoff.js";

export interface LostSubscriptionsOptions {
  readonly env: Pick<Env, "timers" | "random" | "logger">;
  /**
   * Subscribes again, and calls `handled` once the broker has processed the attempt, and any refusals have arrived.
   * Does nothing without a connection.
   */
  readonly resubscribe: (sids: readonly number[], handled: () => void) => void;
  /** Called when the first subscription is lost, and when none is lost any more. */
  readonly onChange: () => void;
}

const RETRY_FIRST_MS = 200;
const RETRY_MAX_MS = 5_000;

/** Tracks the subscriptions that the broker has ended on an open connection, and retries them with backoff. */
export class LostSubscriptions {
  readonly #options: LostSubscriptionsOptions;
  /** The subject pattern of each lost subscription, by subscription id. */
  readonly #lost = new Map<number, string>();
  /** The subscription ids in the latest attempt to resubscribe. An id is removed when the broker refuses it. */
  #attempt = new Set<number>();
  #failures = 0;
  #timer: TimerHandle | undefined;

  constructor(options: LostSubscriptionsOptions) {
    this.#options = options;
  }

  /** The pattern of one lost subscription; undefined if there is none. */
  get first(): string | undefined {
    return this.#lost.values().next().value;
  }

  add(sid: number, pattern: string, reason: string): void {
    const { env, onChange } = this.#options;
    const isFirst = this.#lost.size === 0;
    if (!this.#lost.has(sid)) {
      const text =
        "the message broker ended a subscription; retrying. Check the permissions and limits of the NATS user";
      env.logger.warn({ subject: pattern, error: reason }, text);
    }
    this.#lost.set(sid, pattern);
    this.#attempt.delete(sid);
    if (this.#timer === undefined) {
      const delayMs = backoffMs(RETRY_FIRST_MS, RETRY_MAX_MS, this.#failures) * (1 - env.random.next() / 2);
      this.#failures += 1;
      this.#timer = env.timers.after(delayMs, () => this.retry());
    }
    if (isFirst) onChange();
  }

  /**
   * Tries to restore all lost subscriptions. It must also be called after a reconnect, because an attempt that was made
   * on the previous connection is never answered.
   */
  retry(): void {
    this.#cancelTimer();
    if (this.#lost.size === 0) return;
    const attempt = new Set(this.#lost.keys());
    this.#attempt = attempt;
    this.#options.resubscribe([...attempt], () => {
      if (this.#attempt === attempt) for (const sid of attempt) this.delete(sid);
    });
  }

  /** Stops treating a subscription as lost, because it works again or has been closed. */
  delete(sid: number): void {
    if (!this.#lost.delete(sid) || this.#lost.size > 0) return;
    this.#cancelTimer();
    this.#failures = 0;
    this.#options.env.logger.info({}, "no subscription to the message bus is missing any more");
    this.#options.onChange();
  }

  close(): void {
    this.#cancelTimer();
    this.#lost.clear();
  }

  #cancelTimer(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
