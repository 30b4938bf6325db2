/** Finds the rows and timers that an import would delete without having been asked to. */
import { OpError } from "../../errors.js";
import {
  type CallShardOperation,
  type EncodedRecord,
  TIMER_COUNT_KEY,
  WORK_COUNT_KEYS,
} from "../../objects/operations.js";
import { pluralize } from "../../text/count.js";
import type { ShardId } from "../../types/ids.js";
import { formatObjectName } from "./record-kinds.js";

/** An imported record that may replace an existing object. */
export interface ReplacingRecord {
  readonly record: EncodedRecord;
  readonly place: string;
  /**
   * What the record replaces on purpose. A collection is covered if the import has rows for it, or if the record states
   * how many of its rows come in separate records. `TIMER_COUNT_KEY` is included if the record says which timers the
   * object has.
   */
  readonly covered: readonly string[];
}

/** Throws DL_ERR_UNSAFE at the first record that would empty a collection, or delete timers that it does not mention. */
export async function checkNothingIsLost(
  {
    operate,
    keepWork,
    dropRows,
  }: { readonly operate: CallShardOperation; readonly keepWork: boolean; readonly dropRows: boolean },
  shardId: ShardId,
  replacements: readonly ReplacingRecord[],
): Promise<void> {
  const objects = replacements.map(({ record: { type, key, ifRevision } }) => ({ type, key, ifRevision }));
  const withTimers = keepWork && replacements.some(({ covered }) => !covered.includes(TIMER_COUNT_KEY));
  const sizes = await operate(shardId, "sizes", { objects, withTimers });
  for (const [at, { record, place, covered }] of replacements.entries()) {
    for (const [name, size] of sizes[at] ?? []) {
      if (size === 0 || WORK_COUNT_KEYS.includes(name) || covered.includes(name)) continue;
      if (dropRows && name !== TIMER_COUNT_KEY) continue;
      const [lost, option] =
        name === TIMER_COUNT_KEY
          ? [pluralize(size, "timer, alarm or expiry", "timers, alarms or expiries"), "--drop-work (keepWork: false)"]
          : [`${pluralize(size, "row")} of ${name}`, "--drop-rows (dropRows: true)"];
      const what = `replacing ${formatObjectName(record)} would delete its ${lost}, because the import has none for it up to here`;
      throw new OpError("DL_ERR_UNSAFE", `${place}: ${what}: add them, or accept the loss with ${option}`);
    }
  }
}
