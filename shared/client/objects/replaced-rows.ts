/** Finds the rows and effects that an import with `replace` would delete. */
import { EFFECTS, type EncodedRecord, type Operate } from "../../objects/operations.js";
import type { ShardId } from "../../types/ids.js";
import { nameOf } from "./record-kinds.js";

/** A record, with the collections that have rows in it or whose number of separate rows it states. */
export interface Replacement {
  readonly record: EncodedRecord;
  readonly covered: readonly string[];
}

/** Resolves to a warning for each record that ends effects or replaces rows by none, and to undefined for the others. */
export async function lossesOf(
  operators: { readonly operate: Operate; readonly operateOnce?: Operate },
  shardId: ShardId,
  replacements: readonly Replacement[],
): Promise<(string | undefined)[]> {
  const { operate, operateOnce = operate } = operators;
  const objects = replacements.map(({ record: { type, key } }) => ({ type, key }));
  const sizes = await operateOnce(shardId, "sizes", { objects, withEffects: true });
  return replacements.map(({ record, covered }, at) => {
    const lost = (sizes[at] ?? []).filter(([name, size]) => size > 0 && !covered.includes(name));
    if (lost.length === 0) return undefined;
    const rows = lost.flatMap(([name, size]) => (name === EFFECTS ? [] : `${size} rows of ${name}`)).join(" and ");
    const effects = new Map(lost).get(EFFECTS);
    const losses = [
      rows && `deletes its ${rows}, because the import has none for them`,
      effects && `gives up its ${effects} unfinished effects, which may have happened: neither done nor failed runs`,
    ];
    return `replacing ${nameOf(record)} ${losses.filter(Boolean).join(", and ")}`;
  });
}
