/** The IPC messages between the parent process, which starts the instances, and the process of each instance. */
import { ERROR_CODES, type ErrorCode, errorText, isErrorCode, isOpError, OpError } from "../errors.js";
import { fieldsOf } from "../input/fields.js";

/**
 * The parent's first message to an instance, which is one of several child processes that run the same program. `count`
 * is the total number of instances.
 */
export interface InstanceStartMessage {
  /** The instance number, starting at 1. */
  readonly instance: number;
  readonly count: number;
  /** Input of the program, for example its settings. */
  readonly data: unknown;
}

/**
 * A message from the parent to an instance. `notReady` lists the numbers of the instances that are not ready, and is
 * sent whenever that list changes.
 */
export type MessageToInstance = { readonly start: InstanceStartMessage } | { readonly notReady: readonly number[] };
/** A message from an instance to its parent process. */
export type MessageFromInstance =
  /** `facts` is the value that the instance passed to `sendReady`. */
  | { readonly event: "ready"; readonly facts: unknown }
  /**
   * While `isBehind` is true, the instance is running but catching up, and the parent reports it to all instances as
   * not ready.
   */
  | { readonly event: "behind"; readonly isBehind: boolean }
  | { readonly event: "failed"; readonly failure: Failure };

/** Why an instance did not start. */
interface Failure {
  /** Empty if the error is not an OpError. */
  readonly code: ErrorCode | "";
  readonly message: string;
  /** The message of the error's cause. It shows whether the failure is transient or permanent. */
  readonly cause?: string;
}

/** Converts an error to a plain object that can be sent to the parent over IPC. */
export function packFailure(error: unknown): Failure {
  const cause = error instanceof Error && error.cause instanceof Error ? { cause: error.cause.message } : {};
  return { code: isOpError(error) ? error.code : "", message: errorText(error), ...cause };
}

function unpackFailure(code: string, message: string, cause: unknown): Error {
  const options = typeof cause === "string" ? { cause: new Error(cause) } : {};
  if (!isErrorCode(code)) return new Error(message, options);
  // Strips the prefix, because the constructor of OpError adds it again.
  const prefix = `${ERROR_CODES[code].text}: `;
  return new OpError(code, message.startsWith(prefix) ? message.slice(prefix.length) : message, options);
}

/** Parses an IPC message from an instance. Returns undefined for other messages, which belong to the program itself. */
export function parseMessageFromInstance(
  message: unknown,
): { readonly facts: unknown } | { readonly isBehind: boolean } | { readonly error: Error } | undefined {
  const { event, facts, isBehind, failure } = fieldsOf(message);
  if (event === "ready") return { facts };
  if (event === "behind") return { isBehind: isBehind === true };
  if (event !== "failed") return undefined;
  const { code, message: text, cause } = fieldsOf(failure);
  return { error: unpackFailure(String(code), String(text), cause) };
}

/** Parses an IPC message from the parent. Returns undefined for other messages, which belong to the program itself. */
export function parseMessageToInstance(message: unknown): MessageToInstance | undefined {
  const { notReady, start } = fieldsOf(message);
  if (Array.isArray(notReady)) return { notReady: notReady.map(Number) };
  const { instance, count, data } = fieldsOf(start);
  if (typeof instance !== "number" || typeof count !== "number") return undefined;
  return { start: { instance, count, data } };
}
