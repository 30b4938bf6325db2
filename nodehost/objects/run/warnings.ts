/**
 * Tells the developer about likely mistakes in an object's method. Each warning appears once per process, and appears
 * even if no logger is configured.
 */

import { type Logger, silentLogger } from "../../../shared/env/env.js";
import { isDefaultLogger } from "../../../shared/env/fallback-logger.js";
import {
  appendCallSite,
  CallWarningDeduplicator,
  captureCallSite,
  emitProcessWarning,
} from "../../../shared/objects/call-warnings.js";
import type { ListOptions } from "../../../shared/objects/collection.js";
import { encodeRowKey, type RowKey } from "../../../shared/objects/order.js";
import type { Method } from "./method.js";
import type { RowsDraft } from "./rows-draft.js";

/** Warns the developer about likely mistakes in the methods of objects, once for each method and topic. */
export class MethodWarnings {
  readonly #logger: Logger;
  readonly #given = new Set<string>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Logs a warning once per method and topic. `topic` distinguishes different mistakes in the same method. */
  once(method: string, topic: string, text: string): void {
    const id = `${topic} ${method}`;
    if (this.#given.has(id)) return;
    this.#given.add(id);
    if (this.#logger === silentLogger) process.emitWarning(text, "DrumlineWarning");
    else this.#logger.warn({ method }, text);
  }
}

const FIRST_STRING = encodeRowKey("", "a key");

/** The collection that a warning is about, with the command or query that is using it. */
export interface CollectionWarningContext {
  readonly method: Method;
  readonly rows: RowsDraft;
  readonly name: string;
}

type Callee = (...args: never) => unknown;

/** Warns when a call to a collection is valid, but is probably a mistake (shared/objects/call-warnings.ts). */
export class CollectionWarnings {
  readonly #given = new CallWarningDeduplicator();
  readonly #logger: Logger;
  /** Whether to detect rows that `follow` would miss. It costs a read for each `set`, so only tests do it. */
  readonly checksLateRows: boolean;

  constructor(logger: Logger, checksLateRows: boolean) {
    this.#logger = logger;
    this.checksLateRows = checksLateRows;
  }

  /**
   * Warns about suspicious options of a `list` call. `conditions` are the validated options, and `keys` the encoded
   * keys that they have selected.
   */
  list(used: CollectionWarningContext, conditions: ListOptions, keys: readonly string[], callee: Callee): void {
    const { after, before, reverse } = conditions;
    const warn = (text: string): void => this.#warn(used, `list: ${text}`, callee);
    if (reverse === true && after !== undefined && !Object.hasOwn(conditions, "before")) {
      const remedy = "give the last key as before for the next page, or add before: undefined if after is meant";
      warn(`after selects greater keys, even with reverse: ${remedy}`);
    }
    if (after !== undefined && typeof after === typeof before && (after as RowKey) > (before as RowKey)) {
      warn("after is greater than before, so no row is listed: after is the lower bound, even with reverse");
    }
    for (const name of ["after", "before", "prefix"] as const) {
      const bound = conditions[name];
      if (typeof bound !== "string" || fitsKeys(used, bound, keys, name !== "prefix")) continue;
      warn(`${name} is a string, but the keys are numbers, and numbers come before all strings`);
    }
  }

  /**
   * Warns if `set` inserts a row below the last key, where a running `follow` misses it. Must be called before the row
   * is set. `last` is the collection's last key before this command.
   */
  set(used: CollectionWarningContext, key: unknown, last: number, callee: Callee): void {
    const { method, rows, name } = used;
    if (typeof key !== "number" || !Number.isInteger(key) || key < 1 || key > last) return;
    if (method.definition.collections?.[name]?.follow !== true) return;
    if (rows.get(name, encodeRowKey(key, "a key")) !== undefined) return;
    this.#warn(used, "set adds a row below the last key, which a running follow does not deliver: use append", callee);
  }

  /**
   * Logs a warning once, with its call site. The same mistake may recur in every call, so the stack is captured only
   * the first time.
   */
  #warn({ method, name }: CollectionWarningContext, mistake: string, callee: Callee): void {
    const text = `${method.what}: ${name}.${mistake}`;
    if (!this.#given.isNew(text)) return;
    const warning = appendCallSite(text, captureCallSite(callee));
    if (isDefaultLogger(this.#logger)) emitProcessWarning(warning);
    else this.#logger.warn({ method: method.what }, warning);
  }
}

/**
 * Checks whether a bound of `list` (`after`, `before` or `prefix`) fits the collection's keys. `isBound` is true for
 * `after` and `before`, and false for `prefix`. Returns false if the bound seems to have the wrong type:
 * - the collection has only number keys; or
 * - `after` or `before` is a string of digits, such as "42", and the listed keys include numbers.
 */
function fitsKeys(
  { rows, name }: CollectionWarningContext,
  bound: string,
  keys: readonly string[],
  isBound: boolean,
): boolean {
  if (rows.head(name).size === 0) return true;
  const hasNumber = keys.some((key) => key < FIRST_STRING);
  if (isBound && hasNumber && /^\d+$/.test(bound)) return false;
  return keys.some((key) => key >= FIRST_STRING) || rows.keys(name, { from: FIRST_STRING }, 1).length > 0;
}
