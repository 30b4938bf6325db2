/**
 * Finds the limits that apply to a shard.
 *
 * Invariant: a shard of a keyspace has no limits in its own spec. Its share of the keyspace's limits is derived from its
 * slots, so a split needs no change of any limit.
 */
import type { ShardId } from "../../../shared/types/ids.js";
import type { AssignedLimits, ShardLimits } from "../../../shared/types/shard-limits.js";
import { type KeyspaceRecord, slotRangesOfKeyspace } from "./keyspaces.js";
import type { SlotBounds } from "./splits.js";
import type { MasterStateView } from "./state.js";
import { isFeatureEnabled } from "./supports.js";
import type { ShardSpec } from "./types.js";

/** Returns the spec with other limits. */
export function withLimits({ limits: _, ...spec }: ShardSpec, limits: ShardLimits | undefined): ShardSpec {
  return limits === undefined ? spec : { ...spec, limits };
}

/** Assigns a keyspace's limits to the shard that has these slots. */
export function assignLimits(
  shardId: ShardId,
  limits: ShardLimits,
  { firstSlot, lastSlot }: SlotBounds,
): AssignedLimits {
  return { shardId, limits, slots: lastSlot - firstSlot + 1 };
}

/** Returns the keyspace's limits for each of its shards that exist. Empty if the keyspace has no limits. */
export function limitsOfKeyspaceShards(keyspace: KeyspaceRecord): AssignedLimits[] {
  const { limits } = keyspace.spec;
  if (limits === undefined) return [];
  return slotRangesOfKeyspace(keyspace).flatMap(([id, slots]) => (id === 0 ? [] : assignLimits(id, limits, slots)));
}

/** Caches `limitsOfKeyspaceShards` for all keyspaces, because a list of shards asks once for each shard. */
const sharesByTable = new WeakMap<MasterStateView["keyspaces"], ReadonlyMap<ShardId, AssignedLimits>>();

function sharesOf({ keyspaces }: MasterStateView): ReadonlyMap<ShardId, AssignedLimits> {
  const shares =
    sharesByTable.get(keyspaces) ??
    new Map([...keyspaces.values()].flatMap(limitsOfKeyspaceShards).map((row) => [row.shardId, row]));
  sharesByTable.set(keyspaces, shares);
  return shares;
}

/** Hosts of 0.11 would drop this mark, and their digest would never match. */
function isKeyspaceDeleted(db: MasterStateView, shardId: ShardId): boolean {
  return db.formerSlots.has(shardId) && isFeatureEnabled(db, "commandsOf12");
}

/** Returns the limits of a shard, or undefined if it has none and its keyspace is not deleted. */
export function limitsOfShard(db: MasterStateView, shardId: ShardId): AssignedLimits | undefined {
  const limits = db.ownLimits.get(shardId);
  if (isKeyspaceDeleted(db, shardId)) return { shardId, limits: limits ?? {}, slots: 0, isKeyspaceDeleted: true };
  return limits === undefined ? sharesOf(db).get(shardId) : { shardId, limits, slots: 0 };
}

/** Yields `limitsOfShard` for all shards. */
export function* allShardLimits(db: MasterStateView): Generator<AssignedLimits> {
  for (const [shardId] of new Map<ShardId, unknown>([...db.ownLimits.entries(), ...db.formerSlots.entries()])) {
    const own = limitsOfShard(db, shardId);
    if (own !== undefined) yield own;
  }
  yield* sharesOf(db).values();
}

/** Explains why a shard of a keyspace cannot have limits of its own. */
export function describeKeyspaceShardLimits(shardId: ShardId, keyspace: string): string {
  return `shard ${shardId} shares the limits of keyspace ${keyspace}: set them with drumline keyspace change ${keyspace}`;
}
