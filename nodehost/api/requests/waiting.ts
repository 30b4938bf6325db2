/** Time limits and cancellation for calls that are not requests to a shard. */
import { type Env, pause, type TimerHandle } from "../../../shared/env/env.js";
import { OpError, type Outcome, toDiskOpError } from "../../../shared/errors.js";
import { MachineFailure } from "../../rsm/index.js";
import type { CallOptions } from "../options/call-options.js";
import { HOST_CALL_OPTIONS } from "../options/call-options.js";
import { resolveCallTimeoutMs } from "../options/options.js";

/** How long the caller still waits for canceled work to end. */
const GIVE_UP_MS = 1_000;

/**
 * Runs `work` with a signal that aborts at the caller's timeout or cancellation. Without `timeoutMs` there is no time
 * limit. Disk and state machine errors become OpErrors.
 *
 * When the signal aborts, `work` must undo what it has done, because the caller is told the outcome `rejected`. If
 * `work` does not end within GIVE_UP_MS of the abort, for example because the disk hangs, the caller no longer waits
 * for it. `work` then ends later, without effect.
 */
export async function runCancellable<T>(
  env: Env,
  options: CallOptions | undefined,
  what: string,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  HOST_CALL_OPTIONS.check(what, options);
  const controller = new AbortController();
  const { signal } = controller;
  const deadline = watch(env, options, (code) => controller.abort(new OpError(code, what, { outcome: "rejected" })));
  const left = leftBehind(env, signal);
  try {
    signal.throwIfAborted();
    return await Promise.race([work(signal), left.over]);
  } catch (error) {
    throw convertStorageOrStateMachineError(error, what, "rejected");
  } finally {
    deadline.end();
    left.end();
  }
}

/**
 * Waits for work that cannot be canceled. At a timeout or cancellation the caller stops waiting, and the outcome is
 * `unknown`. Without `timeoutMs` there is no time limit. Disk and state machine errors become OpErrors.
 */
export async function awaitWithinTimeout<T>(
  env: Env,
  options: CallOptions | undefined,
  what: string,
  work: () => Promise<T>,
): Promise<T> {
  HOST_CALL_OPTIONS.check(what, options);
  const run = async (): Promise<T> => {
    try {
      return await work();
    } catch (error) {
      throw convertStorageOrStateMachineError(error, what, "unknown");
    }
  };
  if (options?.timeoutMs === undefined && options?.signal === undefined) return run();
  resolveCallTimeoutMs(options);
  if (options.signal?.aborted === true) throw new OpError("DL_ERR_CANCELED", what, { outcome: "rejected" });
  const running = run();
  // After a timeout nothing waits for `running`, so a later failure must not become an unhandled rejection.
  running.catch(() => {});
  return new Promise((resolve, reject) => {
    const deadline = watch(env, options, (code) => {
      deadline.end();
      reject(new OpError(code, `${what} is still in progress`, { outcome: "unknown" }));
    });
    running.then(resolve, reject).finally(deadline.end);
  });
}

/**
 * Limits the wait for canceled work. GIVE_UP_MS after the signal has aborted, the promise `over` rejects with the
 * signal's reason. Calling `end` prevents that rejection.
 */
function leftBehind(env: Env, signal: AbortSignal): { readonly over: Promise<never>; readonly end: () => void } {
  let timer: TimerHandle | undefined;
  let begin = (): void => {};
  const over = new Promise<never>((_, reject) => {
    begin = () => {
      timer = env.timers.after(GIVE_UP_MS, () => reject(signal.reason));
    };
  });
  over.catch(() => {});
  signal.addEventListener("abort", begin, { once: true });
  const end = (): void => {
    timer?.cancel();
    signal.removeEventListener("abort", begin);
  };
  return { over, end };
}

/** Converts errors of the disk or of a state machine to OpErrors. */
export function convertStorageOrStateMachineError(error: unknown, what: string, outcome: Outcome): unknown {
  if (error instanceof MachineFailure) {
    return new OpError("DL_ERR_REPLICA_FENCED", `${what}: ${error.message}`, { cause: error });
  }
  return toDiskOpError(error, what, outcome);
}

/** Resolves after `forMs`. Rejects with DL_ERR_CANCELED (outcome `rejected`) when the signal aborts. */
export function sleepUnlessCanceled(env: Env, forMs: number, signal: AbortSignal | undefined): Promise<void> {
  return pause(env.timers, forMs, signal, () => new OpError("DL_ERR_CANCELED", undefined, { outcome: "rejected" }));
}

/**
 * Calls `over` once, at the timeout or cancellation of the caller. Throws DL_ERR_INVALID_CONFIG for an invalid
 * `timeoutMs`.
 */
function watch(
  env: Env,
  options: CallOptions | undefined,
  over: (code: "DL_ERR_TIMEOUT" | "DL_ERR_CANCELED") => void,
): { readonly end: () => void } {
  const { signal } = options ?? {};
  const timer =
    options?.timeoutMs === undefined
      ? undefined
      : env.timers.after(resolveCallTimeoutMs(options), () => over("DL_ERR_TIMEOUT"));
  const abort = (): void => over("DL_ERR_CANCELED");
  if (signal?.aborted === true) abort();
  else signal?.addEventListener("abort", abort, { once: true });
  const end = (): void => {
    timer?.cancel();
    signal?.removeEventListener("abort", abort);
  };
  return { end };
}
