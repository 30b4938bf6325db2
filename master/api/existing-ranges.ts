/**
 * Checks that existing shards have their objects in the ranges that a new keyspace would give them. A shard does not
 * know its own range, and an object outside of it could never be called again.
 */
import { builtinApps } from "../../nodehost/apps/index.js";
import { invalid } from "../../shared/codec/arguments.js";
import { firstSlotOf, slotOf } from "../../shared/codec/slots.js";
import { errorText, hasReason, isOpError } from "../../shared/errors.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { OrderContext } from "./host-orders.js";

/** Resolves to a warning for each shard that cannot be asked. Rejects with DL_ERR_INVALID_ARGUMENT. */
export async function checkExistingRanges(
  { master, view: { db } }: OrderContext,
  shardIds: readonly ShardId[],
): Promise<string[]> {
  // Shard 0 checks the ranges that it remembers, and one shard has all slots.
  if (shardIds.length < 2 || shardIds.some((shardId) => db.formerSlots.has(shardId))) return [];
  const builtIn = new Set(builtinApps().map(({ name }) => name));
  const check = async (shardId: ShardId, at: number): Promise<string[]> => {
    const shard = db.shards.get(shardId);
    if (shard === undefined || shard.tombstone || builtIn.has(shard.spec.app)) return [];
    let keys: readonly string[];
    try {
      keys = await master.backups.someKeys(shardId);
    } catch (error) {
      if (hasReason(error, "wasSplit")) throw invalid(`shard ${shardId} was split, and has no objects`);
      if (isOpError(error) && error.code === "DL_ERR_INVALID_OPERATION") return [];
      return [`warning: it is not checked that the objects of shard ${shardId} lie in its range: ${errorText(error)}`];
    }
    const [first, end] = [firstSlotOf(at, shardIds.length), firstSlotOf(at + 1, shardIds.length)];
    const stray = keys.find((key) => slotOf(key) < first || slotOf(key) >= end);
    if (stray === undefined) return [];
    const what = `shard ${shardId} would get slots ${first} to ${end - 1}, but has an object in slot ${slotOf(stray)}`;
    const advice =
      "if their keyspace was split, restore it from a backup with restore --keyspace <name> --as <new name>";
    throw invalid(`${what}: name all shards in the order of their slots; ${advice}`);
  };
  return (await Promise.all(shardIds.map(check))).flat();
}
