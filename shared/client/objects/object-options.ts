/** The options of one handle, and their checks. */

import { invalidArgument } from "../../input/arguments.js";
import { checkOptionsObject } from "../../objects/collection.js";
import type { ObjectOptions } from "../../objects/definition.js";
import type { FollowOptions } from "../../objects/follow.js";
import { describeWithoutContent } from "../../objects/order.js";
import { CALLER_CHARS_MAX } from "../../objects/port.js";

export type { ObjectOptions };

/** Options for all calls of the handle that a client's `object` returns. */
export interface HandleOptions extends ObjectOptions {
  /**
   * The name of the user on whose behalf the handle's calls and watches are made. `authorize` and the context get this
   * name as `caller`. The client needs role web. A client from `open` has that role. `undefined` is refused: leave the
   * option out to call in the client's name.
   */
  readonly caller?: string;
}

/** Options of a client's `follow`. */
export interface ClientFollowOptions extends FollowOptions<number | string> {
  /** Reads in the name of this user, as {@link HandleOptions} describes. */
  readonly caller?: string;
}

const NAMES = ["idempotencyKey", "signal", "timeoutMs"];

/** The longest delay that a Node timer supports. A timer with a longer delay fires immediately. */
const TIMEOUT_MAX_MS = 2 ** 31 - 1;

/**
 * Checks the options of a handle. Throws DL_ERR_INVALID_ARGUMENT, even for an unknown option: with a misspelled
 * `idempotencyKey`, a command could run twice.
 */
export function checkObjectOptions(options: ObjectOptions, names = NAMES): ObjectOptions {
  const { idempotencyKey, signal, timeoutMs } = checkOptionsObject(options, "object", names);
  if (idempotencyKey !== undefined && (typeof idempotencyKey !== "string" || ["", '""'].includes(idempotencyKey))) {
    throw invalidArgument(
      `idempotencyKey is ${describeWithoutContent(idempotencyKey)}, expected a string such as a new UUID for each command`,
    );
  }
  if (signal !== undefined && typeof Object(signal).addEventListener !== "function") {
    throw invalidArgument(`signal is ${describeWithoutContent(signal)}, expected an AbortSignal`);
  }
  if (timeoutMs !== undefined && !(typeof timeoutMs === "number" && timeoutMs > 0 && timeoutMs <= TIMEOUT_MAX_MS)) {
    throw invalidArgument(
      `timeoutMs is ${describeWithoutContent(timeoutMs)}, expected milliseconds from 1 to ${TIMEOUT_MAX_MS}`,
    );
  }
  return { ...options, timeoutMs: options.timeoutMs && Math.ceil(options.timeoutMs) };
}

/** Checks the options of a client's handle, which also takes `caller`. */
export function checkObjectOptionsWithCaller(options: HandleOptions): HandleOptions {
  const checked = checkObjectOptions(options, [...NAMES, "caller"]);
  readCallerOption(options);
  return checked;
}

/**
 * Returns the option `caller` of `object` or `follow`. Throws DL_ERR_INVALID_ARGUMENT for an invalid value. An explicit
 * `caller: undefined` is invalid too. If it were accepted, `{ caller: user?.name }` would give a visitor without a
 * login the permissions of the server.
 */
export function readCallerOption(options: unknown): string | undefined {
  if (typeof options !== "object" || options === null || !("caller" in options)) return undefined;
  const { caller } = options;
  if (typeof caller === "string" && caller !== "" && caller.length <= CALLER_CHARS_MAX && caller.isWellFormed()) {
    return caller;
  }
  const expected = `a user's name of 1 to ${CALLER_CHARS_MAX} characters`;
  throw invalidArgument(
    `caller is ${describeWithoutContent(caller)}, expected ${expected}; leave it out to call in the name of this client`,
  );
}
