/**
 * Suspends calls that must wait for an event, such as the end of a split (gate.ts). It enforces their timeouts, and
 * limits their number.
 */
import { type ErrorCode, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { DEFAULT_OBJECT_CALL_TIMEOUT_MS, type ReplicaPort } from "../ports/replica-port.js";

/** Ends one wait. The wait's promise rejects with `code` if a code is given, and resolves if none is given. */
type End = (code?: ErrorCode) => void;

/** Suspends calls until a named event occurs, enforces their timeouts, and limits their number. */
export class WaitingCalls {
  readonly #env: ReplicaPort["env"];
  readonly #busyText: string;
  /** Keyed by the name of the awaited event. */
  readonly #waits = new Map<string, Set<End>>();
  #calls = 0;
  #closedWith: ErrorCode | undefined;

  constructor(env: ReplicaPort["env"], busyText: string) {
    this.#env = env;
    this.#busyText = busyText;
  }

  /**
   * Waits for the next `end(name)`, and then resolves to `options` with the timeout reduced to the time that remains.
   * Rejects with an OpError that has `reason` as its text. `calls` is the number of calls that wait together.
   */
  add<Options extends CallOptions>(name: string, reason: string, options: Options, calls = 1): Promise<Options> {
    const env = this.#env;
    const { timeoutMs = DEFAULT_OBJECT_CALL_TIMEOUT_MS, signal } = options;
    const endMs = env.now() + timeoutMs;
    const errorOf = (code: ErrorCode): OpError => new OpError(code, reason, { outcome: "rejected" });
    return new Promise((resolve, reject) => {
      if (this.#closedWith !== undefined || signal?.aborted === true)
        throw errorOf(this.#closedWith ?? "DL_ERR_CANCELED");
      if (this.#calls >= LIMITS.objectCallsMax) throw new OpError("DL_ERR_SYSTEM_BUSY", this.#busyText);
      const ends = this.#waits.get(name) ?? new Set();
      const timer = env.timers.after(timeoutMs, () => end("DL_ERR_TIMEOUT"));
      const abort = (): void => end("DL_ERR_CANCELED");
      const end: End = (code) => {
        ends.delete(end);
        if (ends.size === 0) this.#waits.delete(name);
        this.#calls -= calls;
        timer.cancel();
        signal?.removeEventListener("abort", abort);
        if (code === undefined) resolve({ ...options, timeoutMs: Math.max(1, Math.ceil(endMs - env.now())) });
        else reject(errorOf(code));
      };
      this.#waits.set(name, ends.add(end));
      this.#calls += calls;
      signal?.addEventListener("abort", abort);
    });
  }

  end(name: string): void {
    for (const end of this.#waits.get(name) ?? []) end();
  }

  close(code: ErrorCode): void {
    this.#closedWith = code;
    for (const ends of this.#waits.values()) for (const end of ends) end(code);
  }
}
