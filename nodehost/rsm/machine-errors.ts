/**
 * Passes the exceptions of a state machine's methods to the host's log, with their stack. Everywhere else such an
 * exception is reduced to a string without a stack.
 */
import { isDiskFull, isOpError } from "../../shared/errors.js";
import type { RsmListener } from "./types.js";

/**
 * Calls a method of the state machine, and reports its exception or rejection to the sink. The caller gets the error
 * too. OpErrors, a full disk and errors after an abort are not reported: they are not bugs of the state machine, and
 * the host handles them.
 */
export function callStateMachineAndReportErrors<T>(
  sink: RsmListener,
  method: string,
  call: () => T,
  signal?: AbortSignal,
): T {
  const report = (error: unknown): void => {
    if (!isOpError(error) && !isDiskFull(error) && signal?.aborted !== true) sink.onMachineError?.(method, error);
  };
  try {
    const answer = call();
    if (answer instanceof Promise) answer.catch(report);
    return answer;
  } catch (error) {
    report(error);
    throw error;
  }
}
