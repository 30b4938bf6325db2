/** The options of the calls that a client of objects makes in a user's name, or its own. */

import { CALL_RULES, narrowing, OptionTable, rule, SIGNAL } from "../../input/option-table.js";
import { FOLLOW_OPTIONS } from "../../objects/cursor.js";
import type { ObjectOptions } from "../../objects/definition.js";
import type { FollowOptions } from "../../objects/follow.js";
import { CALLER_CHARS_MAX } from "../../objects/port.js";
import type { ClientCallOptions } from "../hosts/host-client.js";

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

/** Options of a client's `exists`. */
interface ExistsOptions extends ClientCallOptions {
  /** Asks in the name of this user, as {@link HandleOptions} describes. */
  readonly caller?: string | undefined;
}

/** The longest delay that a Node timer supports. A timer with a longer delay fires immediately. */
const TIMEOUT_MAX_MS = 2 ** 31 - 1;

/**
 * The rule for `caller`. If it accepted undefined, `{ caller: user?.name }` would give a visitor without a login the
 * permissions of the server.
 */
export const CALLER = narrowing(
  rule(
    `a user's name of 1 to ${CALLER_CHARS_MAX} characters`,
    (name) => typeof name === "string" && name !== "" && name.length <= CALLER_CHARS_MAX && name.isWellFormed(),
  ),
);

/** The options of a handle that has no caller, such as an effect's. */
export const OBJECT_OPTIONS = new OptionTable<ObjectOptions>(
  {
    idempotencyKey: rule(
      "a string such as a new UUID for each command",
      (key) => typeof key === "string" && key !== "" && key !== '""',
    ),
    signal: SIGNAL,
    timeoutMs: rule(
      `milliseconds from 1 to ${TIMEOUT_MAX_MS}`,
      (ms) => typeof ms === "number" && ms > 0 && ms <= TIMEOUT_MAX_MS,
    ),
  },
  { selects: true },
);
export const HANDLE_OPTIONS = new OptionTable<HandleOptions>({ ...OBJECT_OPTIONS.rules, caller: CALLER });
export const CLIENT_FOLLOW_OPTIONS = new OptionTable<ClientFollowOptions>({ ...FOLLOW_OPTIONS.rules, caller: CALLER });
export const EXISTS_OPTIONS = new OptionTable<ExistsOptions>({ ...CALL_RULES, caller: CALLER });
export const KEYS_OPTIONS = new OptionTable<ClientCallOptions>(CALL_RULES, {
  selects: true,
  hint: "keys yields all keys of the type; to select objects, use find with an index",
});

/** Copies the checked options of a handle, which outlives the object that the caller has passed. */
export function copyHandleOptions({ idempotencyKey, signal, timeoutMs }: ObjectOptions): ObjectOptions {
  return { idempotencyKey, signal, timeoutMs: timeoutMs && Math.ceil(timeoutMs) };
}
