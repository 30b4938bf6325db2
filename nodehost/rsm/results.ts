/**
 * Checks the results of machines and formats their errors. Failure texts must be equal on all replicas, even when one
 * of them runs its machine in a worker thread.
 */
import { copyBytes } from "../../shared/codec/bytes.js";
import { isBytes, isError } from "../../shared/kinds.js";
import type { Index } from "../../shared/types/ids.js";
import type { Result } from "./state-machine.js";

/** The error of a machine at an entry that is not the first of its batch. */
export class EntryFailure extends Error {
  readonly index: Index;
  readonly reason: unknown;

  constructor(index: Index, reason: unknown) {
    super(failureText(reason));
    this.index = index;
    this.reason = reason;
  }
}

/** Describes what is wrong with the results for a batch of `count` entries; undefined if they are valid. */
export function resultsProblem(results: unknown, count: number): string | undefined {
  if (Array.isArray(results) && results.length === count && results.every(isResult)) return undefined;
  return `the machine must answer ${count} results { value: integer, data?: bytes }`;
}

/**
 * Copies a result that is kept beyond the next update. The machine may reuse the object or its buffer, and `data` may be
 * a view of the command, which is part of the log. Extra fields are kept, because callers in the same process see them.
 */
export function copyResult(result: Result): Result {
  const { value, data } = result;
  return data === undefined ? { ...result, value } : { ...result, value, data: copyBytes(data) };
}

/** Copies a query or an answer of `lookup` if it consists of bytes. Other values are passed by reference. */
export function copyIfBytes(value: unknown): unknown {
  return isBytes(value) ? copyBytes(value) : value;
}

/** Text of an error without its stack, which names files of this host and so differs between replicas. */
export function failureText(error: unknown): string {
  return isError(error) ? `${error.name}: ${error.message}` : String(error);
}

function isResult(value: unknown): value is Result {
  if (typeof value !== "object" || value === null || !("value" in value) || !Number.isSafeInteger(value.value)) {
    return false;
  }
  return !("data" in value) || value.data === undefined || isBytes(value.data);
}
