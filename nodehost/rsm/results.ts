/**
 * Checks the results of state machines and formats their errors. Failures are compared between replicas by a hash of
 * their message. So the same error must give the same message on every replica, even on a replica that runs its state
 * machine in a worker thread.
 */
import { copyBytes } from "../../shared/codec/bytes.js";
import { isBytes, isError } from "../../shared/kinds.js";
import { truncateText } from "../../shared/text/thrown.js";
import type { Index } from "../../shared/types/ids.js";
import type { Result } from "./state-machine.js";

const SHOWN_CHARS_MAX = 60;

/**
 * An error that a state machine has thrown at an entry other than the first of its batch. It carries the index of that
 * entry, so that the failure is not attributed to the batch's first entry.
 */
export class EntryFailure extends Error {
  readonly index: Index;
  readonly reason: unknown;

  constructor(index: Index, reason: unknown) {
    super(errorTextWithoutStack(reason));
    this.index = index;
    this.reason = reason;
  }
}

/** Describes what is wrong with the results for a batch of `count` entries; undefined if they are valid. */
export function batchResultsProblem(results: unknown, count: number): string | undefined {
  if (!Array.isArray(results))
    return `update returned ${describeValue(results)}, expected an array with one result per entry`;
  if (results.length !== count) return `update returned ${results.length} results for ${count} entries`;
  for (const result of results) {
    const problem = entryResultProblem(result);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

/** Describes what is wrong with the result for one entry; undefined if it is valid. */
export function entryResultProblem(result: unknown): string | undefined {
  if (typeof result !== "object" || result === null || !("value" in result)) {
    return `update returned ${describeValue(result)} as a result, expected { value: integer, data?: bytes }`;
  }
  if (!Number.isSafeInteger(result.value))
    return `a result's value is ${describeValue(result.value)}, expected a safe integer of type number`;
  if (!("data" in result) || result.data === undefined || isBytes(result.data)) return undefined;
  return `a result's data is ${describeValue(result.data)}, expected bytes, such as a Buffer`;
}

/** Describes what is wrong with a value that `getHash` has returned; undefined if it is valid. */
export function stateHashResultProblem(hash: unknown): string | undefined {
  if (hash === undefined || typeof hash === "string") return undefined;
  return `getHash returned ${describeValue(hash)}, expected a string`;
}

/**
 * Describes the problem if a state machine's `open` has returned something other than a number; undefined otherwise.
 * Such a result is a bug in the state machine's code. Unlike an index that does not match the log, it does not suggest
 * that data was lost.
 */
export function openResultProblem(index: unknown): string | undefined {
  if (typeof index === "number") return undefined;
  return `open returned ${describeValue(index)}, expected a number: the index of the last applied entry, or 0`;
}

/** Formats a value with its type, because the bigint 0 and the string "0" would otherwise look like the number 0. */
function describeValue(value: unknown): string {
  if (typeof value === "bigint") return `the bigint ${truncateText(String(value), SHOWN_CHARS_MAX)}n`;
  if (typeof value === "string") return `the string ${JSON.stringify(truncateText(value, SHOWN_CHARS_MAX))}`;
  if (typeof value === "function") return "a function";
  if (typeof value !== "object" || value === null) return String(value);
  const type = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (type !== "Object") return `a value of type ${type}`;
  return `an object with the properties { ${truncateText(Object.keys(value).join(", "), SHOWN_CHARS_MAX)} }`;
}

/**
 * Copies a result that is kept beyond the next update. The state machine may reuse the object or its buffer, and `data`
 * may be a view of the command, which is part of the log. Extra fields and the class are kept, because callers in the
 * same process see them.
 */
export function copyResult(result: Result): Result {
  const { value, data } = result;
  const copy = data === undefined ? { ...result, value } : { ...result, value, data: copyBytes(data) };
  if (Object.getPrototypeOf(result) !== Object.prototype) inheritMembers(copy, result);
  return copy;
}

/**
 * Gives `copy` the class of `original`. The methods and getters of that class run on the original, because they may use
 * private fields, which cannot be copied.
 */
function inheritMembers(copy: object, original: object): void {
  Object.setPrototypeOf(copy, Object.getPrototypeOf(original));
  // The loop skips the last prototype, `Object.prototype`, whose methods work on the copy.
  for (let owner = original; Object.getPrototypeOf(owner) !== null; owner = Object.getPrototypeOf(owner)) {
    for (const key of Reflect.ownKeys(owner)) {
      if (key === "constructor" || Object.hasOwn(copy, key)) continue;
      const get = (): unknown => {
        const member: unknown = Reflect.get(original, key);
        return typeof member === "function" ? member.bind(original) : member;
      };
      Object.defineProperty(copy, key, { get, set: (value) => Reflect.set(original, key, value), configurable: true });
    }
  }
}

/** Copies a query or an answer of `lookup` if it consists of bytes. Other values are passed by reference. */
export function copyIfBytes(value: unknown): unknown {
  return isBytes(value) ? copyBytes(value) : value;
}

/**
 * Returns the text of an error without its stack. The stack names files of this host, and so differs between replicas.
 */
export function errorTextWithoutStack(error: unknown): string {
  return isError(error) ? `${error.name}: ${error.message}` : String(error);
}
