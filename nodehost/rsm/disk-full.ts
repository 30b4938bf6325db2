/**
 * Detects that a state machine's error means a full disk. A full disk does not fence the replica of an on-disk state
 * machine: the replica is restarted and continues from the index that the state machine's `open` returns.
 */

import { isDiskFull } from "../../shared/errors.js";
import { isError } from "../../shared/kinds.js";
import { EntryFailure } from "./results.js";

/** True if a state machine's error, or the cause that it wraps, means that the disk is full. */
export async function isDiskFullError(error: unknown): Promise<boolean> {
  return isDiskFull(await reasonOf(error instanceof EntryFailure ? error.reason : error));
}

/** lmdb puts the cause of a failed commit in `commitError`, a promise that rejects and so must be handled. */
async function reasonOf(error: unknown): Promise<unknown> {
  if (!isError(error) || !("commitError" in error)) return error;
  return Promise.resolve(error.commitError).catch((reason: unknown) => reason);
}
