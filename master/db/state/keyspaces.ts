/**
 * The records of keyspaces, and the commands that change them. Every object key maps to one of a fixed number of slots,
 * and a keyspace assigns each range of slots to one shard. update-keyspaces.ts applies the commands.
 *
 * Invariants: the ranges of a keyspace cover every slot exactly once. Once a range has a shard, neither its bounds nor
 * its shard change, because its objects are stored there. Only a split can replace the range, with two smaller ranges
 * (splits.ts).
 */

import {
  bool,
  type Codec,
  constant,
  converted,
  type Infer,
  type InferKinds,
  list,
  record,
  sinceVersion,
  storedApart,
  text,
  u32,
  u64,
} from "../../../shared/codec/record.js";
import { firstSlotOfNthEqualRange, KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { ShardSlots } from "../../../shared/types/registry.js";
import { LimitChangesCodec } from "./field-codecs.js";
import type { KeyspaceGrowth } from "./splits.js";
import type { ReadonlyTable } from "./table.js";
import { ReplicaLocation, ShardDefaults, ShardSpec } from "./types.js";

/** The maximum number of shards in one keyspace. */
export const KEYSPACE_SHARDS_MAX = 1_024;

/** Slots that belong to one shard, from `firstSlot` up to the next range. Every object key maps to one slot. */
export const SlotRange = record({
  firstSlot: u32,
  /** 0 = the shard is not created yet. */
  shardId: u64,
});
export type SlotRange = Infer<typeof SlotRange>;

const StoredKeyspace = record({
  /**
   * The spec for the keyspace's shards. `spec.name` is the keyspace's name. The shards are named `<keyspace>-1`,
   * `<keyspace>-2`, and so on. `spec.limits` applies to the keyspace as a whole.
   */
  spec: ShardSpec,
  ranges: list(SlotRange),
  createdAtMs: u64,
  /**
   * Set for a copy: a new keyspace that is made from a backup and has not been promoted to an ordinary keyspace yet
   * (restored-keyspaces.ts).
   */
  isCopy: storedApart<true>(),
  /**
   * The settings and state for splitting shards. Absent until they are needed, because masters below feature level 4
   * cannot store them. Read them through `keyspaceGrowthOf`, which supplies the defaults.
   */
  growth: storedApart<KeyspaceGrowth>(),
});

/** The masters' replicated record of one keyspace. Its `name` is stored only as `spec.name`. */
export const KeyspaceRecord = converted(
  StoredKeyspace,
  (stored) => ({ name: stored.spec.name, ...stored }) as const,
  (keyspace) => keyspace,
);
export type KeyspaceRecord = Infer<typeof KeyspaceRecord>;

/** The fields in their order on disk. */
const MEMBER_FIELDS = ["voters", "nonVotings", "witnesses", "placement"] as const;

/** All fields, with zero values for the absent ones, and then one byte per field that says if it is present. */
const SomeMembers: Codec<Partial<ShardDefaults>> = {
  write(w, members, version) {
    ShardDefaults.write(w, { voters: 0, nonVotings: 0, witnesses: 0, placement: [], ...members }, version);
    for (const field of MEMBER_FIELDS) w.u8(field in members ? 1 : 0);
  },
  read(r, version) {
    const all = ShardDefaults.read(r, version);
    return Object.fromEntries(MEMBER_FIELDS.filter(() => r.bool()).map((field) => [field, all[field]]));
  },
};

/** The commands of shard 0 that create, change and delete keyspaces. */
export const KEYSPACE_COMMANDS = {
  /** Records the keyspace. The planner then creates the shards that are missing. */
  createKeyspace: record({
    spec: ShardSpec,
    /** One id for each slot range: an existing shard that already has the range's objects, or 0 for a new shard. */
    shardIds: list(u64),
    /**
     * Lets the masters choose the keyspace's number of shards after its creation. Needs feature level 4. A command
     * with this field is encoded in format version 2 (commands.ts).
     */
    isAuto: sinceVersion(2, constant(true)),
    atMs: u64,
  }),
  /** Creates the missing shard of one range. Ids are assigned when the command is applied. */
  createKeyspaceShard: record({
    keyspace: text,
    firstSlot: u32,
    /** The hosts of the initial members. Their `replicaId` is ignored. */
    places: list(ReplicaLocation),
    atMs: u64,
  }),
  /**
   * Changes the member counts or placement rules of the keyspace and all its shards atomically. For a field that is
   * absent from `members`, each shard keeps its current value.
   */
  changeKeyspace: record({ keyspace: text, members: SomeMembers, reason: text, atMs: u64 }),
  /** Changes the limits of the keyspace. Needs feature level 11. */
  limitKeyspace: record({ keyspace: text, changes: LimitChangesCodec, reason: text, atMs: u64 }),
  deleteKeyspace: record({
    keyspace: text,
    /** Also deletes the shards, with all objects. Otherwise they stay as ordinary shards. */
    deletesShards: bool,
    reason: text,
    atMs: u64,
  }),
};
export type KeyspaceCommand = InferKinds<typeof KEYSPACE_COMMANDS>;

/** Splits the slots into ranges of equal size, one per shard. */
export function divideSlotsEvenly(shardIds: readonly ShardId[]): SlotRange[] {
  return shardIds.map((shardId, i) => ({ firstSlot: firstSlotOfNthEqualRange(i, shardIds.length), shardId }));
}

/** Returns the keyspace's settings and state for splitting shards, or the defaults if it has none. */
export function keyspaceGrowthOf({ growth, ranges }: KeyspaceRecord): KeyspaceGrowth {
  return (
    growth ?? {
      createdShards: ranges.length,
      wasCreatedAuto: false,
      wanted: 0,
      allowsPause: false,
      failures: 0,
      failedAtMs: 0,
    }
  );
}

/**
 * True if the numbers are valid first slots for a keyspace's ranges: they start at 0, rise, and are below
 * `KEYSPACE_SLOT_COUNT`.
 */
export function areValidRangeStarts(firstSlots: readonly number[]): boolean {
  return firstSlots[0] === 0 && firstSlots.every((slot, i) => slot < (firstSlots[i + 1] ?? KEYSPACE_SLOT_COUNT));
}

/** Returns each range of the keyspace in order, as its shard id (0 = not created yet) and its first and last slot. */
export function slotRangesOfKeyspace({ name, ranges }: KeyspaceRecord): (readonly [ShardId, ShardSlots])[] {
  return ranges.map(({ firstSlot, shardId }, i) => {
    return [shardId, { keyspace: name, firstSlot, lastSlot: (ranges[i + 1]?.firstSlot ?? KEYSPACE_SLOT_COUNT) - 1 }];
  });
}

/** Maps each shard that belongs to a keyspace to its range of slots. */
export function slotsByShard(keyspaces: ReadonlyTable<string, KeyspaceRecord>): ReadonlyMap<ShardId, ShardSlots> {
  return new Map([...keyspaces.values()].flatMap(slotRangesOfKeyspace));
}
