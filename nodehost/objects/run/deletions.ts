/** Says what may be written while the disk is full: commands that only delete, and the entries that keep a shard going. */
import { EXACT, encodeWith, type Tree, ValueReader } from "../../../shared/objects/value.js";
import { applyChanges } from "../state/draft.js";
import { OUTCOME_KINDS, readKind } from "../state/entry.js";
import { ShardMachine } from "../state/machine.js";
import { type AppliedOutcome, EntryReader, StateChange } from "../state/outcome.js";
import { writesState } from "./application.js";
import type { RunResult } from "./method.js";
import type { RowDraft } from "./row-draft.js";

/** What a command that deletes may add to its state and timers, such as a counter and the time of its next run. */
const BOOKKEEPING_BYTES = 256;

/**
 * True if a run changes nothing, or deletes and adds no more than bookkeeping. `state` is the one that it ran on, and
 * undefined if the object does not exist. `rows` has its tentative changes.
 */
export function onlyDeletes(result: RunResult, state: Tree | undefined, rows: RowDraft | undefined): boolean {
  const { removed, changes, rowBytes, sent = [], sentBytes, startedBytes, taskChanges = [], alarmMs } = result;
  if (sent.length > 0 || startedBytes > 0) return false;
  if (removed || !writesState(result)) return true;
  if (state === undefined || (rowBytes > 0 && rows?.hasSetRows === true)) return false;
  const growth = changes === undefined ? 0 : sizeOf(applyChanges(state, changes)) - sizeOf(state);
  const cancels = alarmMs === null || taskChanges.some(({ dueMs }) => dueMs === null);
  return (rowBytes > 0 || growth < 0 || cancels) && growth + sentBytes <= BOOKKEEPING_BYTES;
}

function sizeOf(state: Tree): number {
  return encodeWith(state, "state", EXACT).length;
}

/** True for an entry of upkeep, and for outcomes that do nothing but remove objects. */
export function addsNothing(entry: Uint8Array): boolean {
  const r = new ValueReader(entry);
  const kind = readKind(r);
  if (!OUTCOME_KINDS.includes(kind)) return ShardMachine.isUpkeep(kind);
  const outcomes = new EntryReader(r, 0, kind, (type) => type);
  for (let left = outcomes.count; left > 0; left--) if (!outcomes.next(storesNothing)) return false;
  return true;
}

function storesNothing({ stateChange, sent, taskChanges = [], alarmMs }: AppliedOutcome): boolean {
  const hasTasks = sent.length > 0 || taskChanges.length > 0 || typeof alarmMs === "number";
  return !hasTasks && (stateChange === StateChange.Removed || stateChange === StateChange.None);
}
