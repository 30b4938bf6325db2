/**
 * Tracks which effect the process is running, including inside the timers and promises that the effect has created.
 * That serves two purposes:
 * - An error that an effect leaves unhandled does not crash the process (process-guard.ts).
 * - An effect that blocks or exits is named in the crash marker file of its host (crash-guard.ts).
 */

import type { Env, TimerHandle } from "../../../shared/env/env.js";
import type { ErrorHandler } from "../../../shared/env/error-tracker.js";
import { LogRateLimiter } from "../../../shared/env/log-rate-limiter.js";
import { inEmptyContext } from "../../../shared/patches/empty-context.js";
import {
  checkEffectErrorInterception,
  type EffectContextStorage,
  getEffectContextStorage,
  interceptUnhandledEffectErrors,
} from "../../../shared/patches/process-guard.js";
import type { Watchdog } from "../crashes/watchdog.js";
import { thrownTextAndStack } from "../method-runs/failure-recorder.js";
import type { Effect } from "../state/formats/task.js";

const STRAY_PERIOD_MS = 10_000;

/** One attempt of an effect, as the async context of its code records it. */
export interface EffectAttemptScope {
  /** The object type and effect name, for log and error messages. */
  readonly what: string;
  readonly task: Pick<Effect, "type" | "key" | "name" | "label">;
  readonly number: number;
  readonly state: "claimed" | "running" | "ended";
  /**
   * Writes this effect into the crash marker file (crash-marker.ts), where it stays until the next iteration of the
   * event loop. A host that crashes in that time finds the effect there after its restart.
   */
  mark(): void;
}

/** Runs each effect of a host in its own async context ("scope"), so that errors and hangs can be traced to it. */
export class EffectScopes {
  readonly #env: Pick<Env, "logger" | "metrics" | "timers" | "now">;
  readonly #watchdog: Watchdog | undefined;
  readonly #onError: ErrorHandler | undefined;
  readonly #lines = new LogRateLimiter(STRAY_PERIOD_MS);
  #storage: EffectContextStorage<EffectAttemptScope> | undefined;
  #beats: TimerHandle | undefined;

  /**
   * `env.logger` must be a logger that somebody reads, because an unhandled error may show nowhere else. `onError` must
   * not throw.
   */
  constructor(env: Pick<Env, "logger" | "metrics" | "timers" | "now">, watchdog?: Watchdog, onError?: ErrorHandler) {
    this.#onError = onError;
    this.#env = env;
    this.#watchdog = watchdog;
  }

  /** Runs code of the effect in a fresh async context. */
  enter<T>(scope: EffectAttemptScope, run: () => T): T {
    const isFirst = this.#storage === undefined;
    this.#storage ??= getEffectContextStorage();
    const storage = this.#storage;
    interceptUnhandledEffectErrors(storage);
    if (isFirst) checkEffectErrorInterception();
    this.blame(scope);
    try {
      return inEmptyContext(() => storage.run({ scope, scopes: this }, run));
    } finally {
      this.#watchdog?.end();
    }
  }

  /**
   * Leaves the calling effect's scope to run Drumline's own code, so that unhandled errors in that code still crash the
   * process.
   */
  leave<T>(run: () => T): T {
    return this.#storage === undefined ? run() : this.#storage.run(undefined, run);
  }

  /**
   * Sends heartbeats to the watchdog for as long as `isBusy` says that effects are running. The heartbeats let the
   * watchdog detect a blocked event loop.
   */
  watch(isBusy: () => boolean): void {
    const watchdog = this.#watchdog;
    if (watchdog === undefined || this.#beats !== undefined) return;
    watchdog.beat(true);
    this.#beats = this.#env.timers.every(watchdog.beatMs, () => {
      watchdog.beat(isBusy());
      if (isBusy()) return;
      this.#beats?.cancel();
      this.#beats = undefined;
    });
  }

  /** Records this effect as the cause, should the process hang or exit now. */
  blame(scope: EffectAttemptScope): void {
    this.leave(() => {
      scope.mark();
      this.#watchdog?.begin(scope.what, true);
    });
  }

  /**
   * Reports an error that was left unhandled in an effect's async context. That context lives on in the connections and
   * timers that the attempt has created. Once the attempt has ended, an error in that context is as likely to come from
   * other application code as from the effect, so the report names no object.
   */
  onStray({ what, task, number, state }: EffectAttemptScope, error: unknown, origin: string): void {
    const { logger, metrics } = this.#env;
    const help = "Rejected promises and exceptions that the application left unhandled";
    metrics.counter("drumline_object_stray_errors_total", help).add();
    const { type, key, name, label: id } = task;
    const hasEnded = state === "ended";
    const attempt = hasEnded ? {} : { type, key, name, id, attempt: number };
    this.#onError?.(error, { kind: "stray", ...attempt, contextOf: what });
    const details = thrownTextAndStack(error);
    // Rate-limit by the error's source location, so that a frequent error does not hide others.
    const leftOut = this.#lines.take(`${what} ${details.stack.split("\n", 1)[0]}`, this.#env.now());
    if (leftOut === undefined) return;
    const fields = { origin, ...details, ...(leftOut > 0 && { leftOut }) };
    if (hasEnded) {
      const message = "an error was left unhandled, on a connection or timer that an earlier effect made";
      logger.error({ ...fields, contextOf: what }, `${message}; the host keeps running`);
    } else logger.error({ ...fields, method: what, key }, "an effect left an error unhandled; the host keeps running");
  }
}
