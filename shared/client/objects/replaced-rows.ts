/** Finds the rows, effects and awaited replies that an import with `replace` would delete. */
import {
  type CallShardOperation,
  EFFECT_COUNT_KEY,
  type EncodedRecord,
  REPLY_COUNT_KEY,
} from "../../objects/operations.js";
import { hasIfRevision } from "../../objects/revision.js";
import type { ShardId } from "../../types/ids.js";
import { formatObjectName } from "./record-kinds.js";

/**
 * An imported record that may replace an existing object. `covered` names the collections that may be replaced without
 * a warning. A collection is covered if the import has rows for it, or if the record states how many of its rows come
 * in separate records.
 */
export interface ReplacingRecord {
  readonly record: EncodedRecord;
  readonly covered: readonly string[];
}

/**
 * Resolves to one item for each record. The item is a warning if the record would drop unfinished effects, drop awaited
 * replies, or empty a collection. Otherwise the item is undefined.
 */
export async function findDataLossWarnings(
  operators: {
    readonly operate: CallShardOperation;
    readonly keepWork: boolean;
  },
  shardId: ShardId,
  replacements: readonly ReplacingRecord[],
): Promise<(string | undefined)[]> {
  const objects = replacements.map(({ record: { type, key } }) => ({ type, key }));
  const sizes = await operators.operate(shardId, "sizes", { objects, withEffects: true, withReplies: true });
  return replacements.map(({ record, covered }, at) => {
    const kept =
      operators.keepWork && hasIfRevision(record) ? [...covered, EFFECT_COUNT_KEY, REPLY_COUNT_KEY] : covered;
    const lost = (sizes[at] ?? []).filter(([name, size]) => size > 0 && !kept.includes(name));
    if (lost.length === 0) return undefined;
    const rows = lost
      .flatMap(([name, size]) =>
        name === EFFECT_COUNT_KEY || name === REPLY_COUNT_KEY ? [] : `${size} rows of ${name}`,
      )
      .join(" and ");
    const effects = new Map(lost).get(EFFECT_COUNT_KEY);
    const replies = new Map(lost).get(REPLY_COUNT_KEY);
    const losses = [
      rows && `deletes its ${rows}, because the import has none for them`,
      effects && `gives up its ${effects} unfinished effects, which may have happened: neither done nor failed runs`,
      replies && `drops the ${replies} replies that it awaits`,
    ];
    return `replacing ${formatObjectName(record)} ${losses.filter(Boolean).join(", and ")}`;
  });
}
