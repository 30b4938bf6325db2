/**
 * Promises that wait for an event by key, with a timeout and an optional AbortSignal.
 *
 * Invariant: each promise settles exactly once, and its timer and abort listener are removed at the same time.
 */
import type { TimerHandle, Timers } from "../env/env.js";
import { OpError } from "../errors.js";
import type { RequestOptions } from "./port.js";

interface Wait<V> {
  readonly resolve: (value: V) => void;
  readonly reject: (error: Error) => void;
  readonly release: () => void;
}

/** A table of pending promises by key. Each waits until its key is settled, its timeout passes or its signal aborts. */
export class PendingPromises<V> {
  readonly #timers: Timers;
  readonly #waits = new Map<string, Wait<V>>();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  get size(): number {
    return this.#waits.size;
  }

  has(key: string): boolean {
    return this.#waits.has(key);
  }

  /**
   * Returns a promise that waits until `key` is settled. It rejects with DL_ERR_TIMEOUT or DL_ERR_CANCELED, with `what`
   * in the message. `key` must not be in use.
   */
  start(key: string, what: string, options: RequestOptions): Promise<V> {
    return new Promise((resolve, reject) => {
      const { signal, timeoutMs } = options;
      const timer: TimerHandle = this.#timers.after(timeoutMs, () => {
        this.fail(key, new OpError("DL_ERR_TIMEOUT", `${what} within ${timeoutMs} ms`));
      });
      const onAbort = (): void => {
        this.fail(key, new OpError("DL_ERR_CANCELED", what));
      };
      signal?.addEventListener("abort", onAbort, { once: true });
      const release = (): void => {
        timer.cancel();
        signal?.removeEventListener("abort", onAbort);
      };
      this.#waits.set(key, { resolve, reject, release });
    });
  }

  /** Resolves the promise that waits for `key`, if there is one. */
  settle(key: string, value: V): void {
    this.#take(key)?.resolve(value);
  }

  fail(key: string, error: Error): void {
    this.#take(key)?.reject(error);
  }

  settleAll(value: V): void {
    for (const key of [...this.#waits.keys()]) this.settle(key, value);
  }

  /** Rejects all waiting promises, and returns how many there were. */
  failAll(makeError: () => Error): number {
    const keys = [...this.#waits.keys()];
    for (const key of keys) this.fail(key, makeError());
    return keys.length;
  }

  #take(key: string): Wait<V> | undefined {
    const wait = this.#waits.get(key);
    if (wait === undefined) return undefined;
    this.#waits.delete(key);
    wait.release();
    return wait;
  }
}
