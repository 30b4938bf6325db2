/**
 * Runs several instances of a program, each in a process of its own, and restarts any instance that exits.
 *
 * Invariants: an instance never runs twice. The pause before a restart doubles with each failure, up to a limit. After
 * `stop` nothing is started.
 */

import type { Env, TimerHandle } from "../env/env.js";
import { errorText } from "../errors.js";
import { backoffMs } from "../retries/backoff.js";
import type { ChildExit, ChildHandle, StartChild } from "./child.js";

const RESTART_MIN_MS = 1_000;
const RESTART_MAX_MS = 30_000;
/** The restart backoff of an instance is reset if it stayed ready for this time. */
const STEADY_MS = 60_000;

export interface InstanceSupervisorOptions {
  readonly count: number;
  /** Input of the program. It must be expressible in JSON. */
  readonly data: unknown;
  readonly env: Pick<Env, "now" | "timers" | "logger">;
  readonly startChild: StartChild;
  /** Called whenever an instance becomes ready, with the value that it passed to `sendReady`. */
  readonly onReady?: (facts: unknown) => void;
}

interface Instance {
  readonly number: number;
  child: ChildHandle | undefined;
  /** The time at which the instance became ready. Undefined while it is not ready. */
  readySinceMs: number | undefined;
  /** True if the instance is running, but its replicas have not caught up. */
  isBehind: boolean;
  /** Why the last start failed, if the process said so. */
  failure: Error | undefined;
  /**
   * The exponent of the restart backoff. It is the number of exits since the instance last stayed ready for
   * `STEADY_MS`.
   */
  failures: number;
  restart: TimerHandle | undefined;
}

/** Runs several instances of a program as child processes, and restarts any instance that exits. */
export class InstanceSupervisor {
  /**
   * Resolves when all instances are ready for the first time. Rejects if every instance failed before any was ready. In
   * that case the failures probably have a common cause, so no instance is restarted.
   */
  readonly ready: Promise<void>;
  readonly #options: InstanceSupervisorOptions;
  readonly #instances: readonly Instance[];
  /** Settles `ready`. */
  #settle: { readonly resolve: () => void; readonly reject: (error: Error) => void } | undefined;
  /** Called when the last process has exited after `stop`. */
  #onStopped: (() => void) | undefined;
  #isStopping = false;
  #wasReady = false;
  #inOrder = true;

  constructor(options: InstanceSupervisorOptions) {
    this.#options = options;
    this.ready = new Promise((resolve, reject) => {
      this.#settle = { resolve, reject };
    });
    // Prevents an unhandled rejection if the owner never awaits `ready`.
    this.ready.catch(() => {});
    this.#instances = Array.from({ length: options.count }, (_, at) => ({
      number: at + 1,
      child: undefined,
      readySinceMs: undefined,
      isBehind: false,
      failure: undefined,
      failures: 0,
      restart: undefined,
    }));
    for (const instance of this.#instances) this.#start(instance);
  }

  /**
   * Asks all instances to shut down gracefully, and kills those that still run after `limitMs`. Resolves when all
   * instances have exited. The result is true if every exit code was 0.
   */
  async stop(limitMs: number): Promise<boolean> {
    this.#release();
    if (this.#instances.some(({ child }) => child !== undefined)) {
      const limit = this.#options.env.timers.after(limitMs, () => this.kill());
      await new Promise<void>((resolve) => {
        this.#onStopped = resolve;
      });
      limit.cancel();
    }
    return this.#inOrder;
  }

  /** Kills all processes with SIGKILL. None is restarted. */
  kill(): void {
    this.#isStopping = true;
    for (const { child } of this.#instances) child?.kill();
  }

  #start(instance: Instance): void {
    const { count, data, startChild } = this.#options;
    instance.failure = undefined;
    instance.restart = undefined;
    instance.isBehind = false;
    const child = startChild(instance.number, {
      ready: (facts) => {
        this.#onReady(instance);
        this.#options.onReady?.(facts);
      },
      behind: (isBehind) => {
        instance.isBehind = isBehind;
        this.#announce();
      },
      failed: (error) => {
        instance.failure = error;
      },
      exited: (exit) => this.#onExit(instance, exit),
    });
    instance.child = child;
    child.send({ start: { instance: instance.number, count, data } });
    this.#announce();
  }

  #onReady(instance: Instance): void {
    instance.readySinceMs = this.#options.env.now();
    this.#wasReady = true;
    this.#announce();
    if (this.#instances.every(({ readySinceMs }) => readySinceMs !== undefined)) this.#settle?.resolve();
  }

  #onExit(instance: Instance, exit: ChildExit): void {
    const { env } = this.#options;
    const { readySinceMs, number: id } = instance;
    instance.child = undefined;
    instance.readySinceMs = undefined;
    if (this.#isStopping) {
      this.#inOrder &&= exit.code === 0;
      if (this.#instances.every(({ child }) => child === undefined)) this.#onStopped?.();
      return;
    }
    if (readySinceMs !== undefined && env.now() - readySinceMs >= STEADY_MS) instance.failures = 0;
    const delayMs = backoffMs(RESTART_MIN_MS, RESTART_MAX_MS, instance.failures);
    instance.failures += 1;
    if (!this.#wasReady && this.#instances.every(({ failures }) => failures > 0)) {
      this.#giveUp();
      return;
    }
    const why = instance.failure === undefined ? exitText(exit) : errorText(instance.failure);
    env.logger.warn({ instance: id, why, restartInMs: delayMs }, "an instance exited and is being restarted");
    instance.restart = env.timers.after(delayMs, () => this.#start(instance));
    this.#announce();
  }

  #release(): void {
    this.#isStopping = true;
    for (const { child, restart } of this.#instances) {
      restart?.cancel();
      child?.release();
    }
  }

  #giveUp(): void {
    this.#release();
    const failure = this.#instances.map((instance) => instance.failure).find((error) => error !== undefined);
    this.#settle?.reject(failure ?? new Error("no instance has started: see their log output"));
  }

  #announce(): void {
    const notReady = this.#instances
      .filter(({ readySinceMs, isBehind }) => readySinceMs === undefined || isBehind)
      .map(({ number }) => number);
    for (const { child } of this.#instances) child?.send({ notReady });
  }
}

function exitText({ code, signal }: ChildExit): string {
  return signal === null ? `exit code ${code}` : `signal ${signal}`;
}
