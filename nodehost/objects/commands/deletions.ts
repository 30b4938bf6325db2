/** Says which commands may be written while a disk or a heap is full: those that only delete. */
import { EXACT_ENCODING, encodeWith, type PlainObjectOrArray } from "../../../shared/objects/value.js";
import type { RowsDraft } from "../drafts/rows-draft.js";
import { applyChanges } from "../state/formats/state-changes.js";
import { mustStoreState } from "./app-invoker.js";
import type { MethodRunResult } from "./method.js";

/**
 * The bytes that a deleting command may still add to its state and timers. For example, a cleanup command may update a
 * counter and set the time of its next run.
 */
const BOOKKEEPING_BYTES = 256;

/**
 * True if a run changes nothing, or deletes data and adds at most `BOOKKEEPING_BYTES`. `state` is the state before the
 * run, and undefined if the object does not exist. `rows` has the run's uncommitted row changes.
 */
export function isDeleteOnlyRun(
  result: MethodRunResult,
  state: PlainObjectOrArray | undefined,
  rows: RowsDraft | undefined,
): boolean {
  const { removed, changes, rowBytes, sent = [], sentBytes, startedBytes, taskChanges = [], alarmMs } = result;
  if (sent.length > 0 || startedBytes > 0) return false;
  if (removed || !mustStoreState(result)) return true;
  if (state === undefined || (rowBytes > 0 && rows?.hasSetRows === true)) return false;
  const growth = changes === undefined ? 0 : sizeOf(applyChanges(state, changes)) - sizeOf(state);
  const cancels = alarmMs === null || taskChanges.some(({ dueMs }) => dueMs === null);
  return (rowBytes > 0 || growth < 0 || cancels) && growth + sentBytes <= BOOKKEEPING_BYTES;
}

function sizeOf(state: PlainObjectOrArray): number {
  return encodeWith(state, "state", EXACT_ENCODING).length;
}
