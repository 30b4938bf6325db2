/** Finds the rows, effects and awaited replies that an import with `replace` would delete. */
import { EFFECTS, type EncodedRecord, type Operate, REPLIES } from "../../objects/operations.js";
import { isConditional } from "../../objects/revision.js";
import type { ShardId } from "../../types/ids.js";
import { nameOf } from "./record-kinds.js";

/**
 * An imported record that may replace an existing object. `covered` names the collections for which the import has
 * rows, or for which the record states the number of separate rows.
 */
export interface Replacement {
  readonly record: EncodedRecord;
  readonly covered: readonly string[];
}

/**
 * Resolves to one item for each record: a warning if the record would drop unfinished effects or awaited replies, or
 * would empty a collection, and otherwise undefined.
 */
export async function lossesOf(
  operators: { readonly operate: Operate; readonly operateOnce?: Operate; readonly keepWork: boolean },
  shardId: ShardId,
  replacements: readonly Replacement[],
): Promise<(string | undefined)[]> {
  const { operate, operateOnce = operate } = operators;
  const objects = replacements.map(({ record: { type, key } }) => ({ type, key }));
  const sizes = await operateOnce(shardId, "sizes", { objects, withEffects: true, withReplies: true });
  return replacements.map(({ record, covered }, at) => {
    const kept = operators.keepWork && isConditional(record) ? [...covered, EFFECTS, REPLIES] : covered;
    const lost = (sizes[at] ?? []).filter(([name, size]) => size > 0 && !kept.includes(name));
    if (lost.length === 0) return undefined;
    const rows = lost
      .flatMap(([name, size]) => (name === EFFECTS || name === REPLIES ? [] : `${size} rows of ${name}`))
      .join(" and ");
    const effects = new Map(lost).get(EFFECTS);
    const replies = new Map(lost).get(REPLIES);
    const losses = [
      rows && `deletes its ${rows}, because the import has none for them`,
      effects && `gives up its ${effects} unfinished effects, which may have happened: neither done nor failed runs`,
      replies && `drops the ${replies} replies that it awaits`,
    ];
    return `replacing ${nameOf(record)} ${losses.filter(Boolean).join(", and ")}`;
  });
}
