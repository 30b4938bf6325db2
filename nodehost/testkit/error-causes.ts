/**
 * Sets the application's exception as the `cause` of a `TestObjects` error, so that a failed test shows the line that
 * threw. A call's answer carries only a message, because on a host the answer passes through the log and the network.
 */
import type { ErrorHandler, ErrorSource } from "../../shared/env/error-tracker.js";
import { hasErrorCode } from "../../shared/errors.js";

type Called = Pick<ErrorSource, "type" | "key" | "name">;

/** Remembers each exception that application code throws, so that it can become the `cause` of the call's error. */
export class ErrorCauses {
  /** The exceptions that were thrown, but are not yet attached to the error of their call. The oldest comes first. */
  #waiting: (Called & { readonly thrown: unknown })[] = [];

  readonly add: ErrorHandler = (thrown, source) => {
    if (source.kind === "call") this.#waiting.push({ ...source, thrown });
  };

  /**
   * Sets the `cause` of `error` to the exception that `call` threw, and returns `error`. Without `call`, as for a watch
   * or a `find`, the latest exception is used. Only an error with the code DL_ERR_COMMAND_FAILED gets a `cause`.
   */
  explain(error: unknown, call?: Called): unknown {
    if (!hasErrorCode(error, "DL_ERR_COMMAND_FAILED")) return error;
    const at = this.#waiting.findIndex(
      ({ type, key, name }) => type === call?.type && key === call?.key && name === call?.name,
    );
    const [found] = call !== undefined && at < 0 ? [] : this.#waiting.splice(at, 1);
    if (found === undefined) return error;
    return Object.defineProperty(error, "cause", { value: found.thrown, writable: true, configurable: true });
  }

  /**
   * Drops the exceptions that `explain` has not attached to an error. They belong to calls that the test did not make
   * itself, for example to a call made by an effect.
   */
  clear(): void {
    this.#waiting = [];
  }
}
