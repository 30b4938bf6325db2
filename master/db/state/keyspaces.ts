/**
 * The records of keyspaces, and the commands that change them. Every object key maps to one of a fixed number of slots,
 * and a keyspace assigns each range of slots to one shard. update-keyspaces.ts applies the commands.
 *
 * Invariants: the ranges of a keyspace cover every slot exactly once. Once a range has a shard, neither its bounds nor
 * its shard change, because its objects are stored there. Only a split can replace the range, with two smaller ranges
 * (splits.ts).
 */
import type { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import { firstSlotOfNthEqualRange, KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { ShardSlots } from "../../../shared/types/registry.js";
import type { LimitChanges } from "../../../shared/types/shard-limits.js";
import {
  readLimitChanges,
  readList,
  readReplicaLocation,
  readShardDefaults,
  readShardSpec,
  type ShardSpecEncodingVersion,
  writeLimitChanges,
  writeList,
  writeReplicaLocation,
  writeShardDefaults,
  writeShardSpec,
} from "./records.js";
import type { KeyspaceGrowth } from "./splits.js";
import type { ReadonlyTable } from "./table.js";
import type { ReplicaLocation, ShardDefaults, ShardSpec } from "./types.js";

/** The maximum number of shards in one keyspace. */
export const KEYSPACE_SHARDS_MAX = 1_024;

/** The masters' replicated record of one keyspace. */
export interface KeyspaceRecord {
  readonly name: string;
  /**
   * The spec for the keyspace's shards. `spec.name` is the keyspace's name. The shards are named `<keyspace>-1`,
   * `<keyspace>-2`, and so on. `spec.limits` applies to the keyspace as a whole.
   */
  readonly spec: ShardSpec;
  readonly ranges: readonly SlotRange[];
  readonly createdAtMs: number;
  /**
   * Set for a copy: a new keyspace that is made from a backup and has not been promoted to an ordinary keyspace yet
   * (restored-keyspaces.ts).
   */
  readonly isCopy?: true;
  /**
   * The settings and state for splitting shards. Absent until they are needed, because masters below feature level 4
   * cannot store them. Read them through `keyspaceGrowthOf`, which supplies the defaults.
   */
  readonly growth?: KeyspaceGrowth;
}

/** Slots that belong to one shard, from `firstSlot` up to the next range. Every object key maps to one slot. */
export interface SlotRange {
  readonly firstSlot: number;
  /** 0 = the shard is not created yet. */
  readonly shardId: ShardId;
}

/** The commands of shard 0 that create, change and delete keyspaces. */
export type KeyspaceCommand =
  /** Records the keyspace. The planner then creates the shards that are missing. */
  | {
      readonly kind: "createKeyspace";
      readonly spec: ShardSpec;
      /** One id for each slot range: an existing shard that already has the range's objects, or 0 for a new shard. */
      readonly shardIds: readonly ShardId[];
      /**
       * Lets the masters choose the keyspace's number of shards after its creation. Needs feature level 4. A command
       * with this field is encoded in format version 2 (commands.ts).
       */
      readonly isAuto?: true;
      readonly atMs: number;
    }
  /** Creates the missing shard of one range. Ids are assigned when the command is applied. */
  | {
      readonly kind: "createKeyspaceShard";
      readonly keyspace: string;
      readonly firstSlot: number;
      /** The hosts of the initial members. Their `replicaId` is ignored. */
      readonly places: readonly ReplicaLocation[];
      readonly atMs: number;
    }
  /**
   * Changes the member counts or placement rules of the keyspace and all its shards atomically. For a field that is
   * absent from `members`, each shard keeps its current value.
   */
  | {
      readonly kind: "changeKeyspace";
      readonly keyspace: string;
      readonly members: Partial<ShardDefaults>;
      readonly reason: string;
      readonly atMs: number;
    }
  /** Changes the limits of the keyspace. Needs feature level 11. */
  | {
      readonly kind: "limitKeyspace";
      readonly keyspace: string;
      readonly changes: LimitChanges;
      readonly reason: string;
      readonly atMs: number;
    }
  | {
      readonly kind: "deleteKeyspace";
      readonly keyspace: string;
      /** Also deletes the shards, with all objects. Otherwise they stay as ordinary shards. */
      readonly deletesShards: boolean;
      readonly reason: string;
      readonly atMs: number;
    };

const KEYSPACE_KINDS: ReadonlySet<string> = new Set<KeyspaceCommand["kind"]>([
  "createKeyspace",
  "createKeyspaceShard",
  "changeKeyspace",
  "limitKeyspace",
  "deleteKeyspace",
]);

export function isKeyspaceCommand(c: { readonly kind: string }): c is KeyspaceCommand {
  return KEYSPACE_KINDS.has(c.kind);
}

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

export function writeKeyspaceRecord(w: ByteWriter, k: KeyspaceRecord): void {
  writeShardSpec(w, k.spec, 2);
  writeList(w, k.ranges, (to, { firstSlot, shardId }) => to.u32(firstSlot).u64(shardId));
  w.u64(k.createdAtMs);
}

export function readKeyspaceRecord(r: ByteReader): KeyspaceRecord {
  const spec = readShardSpec(r, 2);
  const ranges = readList(r, (from) => ({ firstSlot: from.u32(), shardId: from.u64() }));
  return { name: spec.name, spec, ranges, createdAtMs: r.u64() };
}

export function writeKeyspaceCommand(w: ByteWriter, c: KeyspaceCommand): void {
  switch (c.kind) {
    case "createKeyspace":
      writeShardSpec(w, c.spec, 2);
      writeList(w, c.shardIds, (to, shardId) => to.u64(shardId));
      break;
    case "createKeyspaceShard":
      writeList(w.text(c.keyspace).u32(c.firstSlot), c.places, writeReplicaLocation);
      break;
    case "changeKeyspace":
      writeSomeMembers(w.text(c.keyspace), c.members);
      w.text(c.reason);
      break;
    case "limitKeyspace":
      writeLimitChanges(w.text(c.keyspace), c.changes);
      w.text(c.reason);
      break;
    case "deleteKeyspace":
      w.text(c.keyspace)
        .u8(c.deletesShards ? 1 : 0)
        .text(c.reason);
      break;
  }
  w.u64(c.atMs);
}

/** The fields in their order on disk. */
const FIELDS = ["voters", "nonVotings", "witnesses", "placement"] as const;

/** Writes all fields, with zero values for the absent ones, and then one byte per field that says if it is present. */
function writeSomeMembers(w: ByteWriter, members: Partial<ShardDefaults>): void {
  writeShardDefaults(w, { voters: 0, nonVotings: 0, witnesses: 0, placement: [], ...members });
  for (const field of FIELDS) w.u8(field in members ? 1 : 0);
}

function readSomeMembers(r: ByteReader): Partial<ShardDefaults> {
  const all = readShardDefaults(r);
  return Object.fromEntries(FIELDS.filter(() => r.bool()).map((field) => [field, all[field]]));
}

type Readers = {
  readonly [K in KeyspaceCommand["kind"]]: (
    r: ByteReader,
    version: ShardSpecEncodingVersion,
  ) => Extract<KeyspaceCommand, { readonly kind: K }>;
};

/**
 * The decoder for each kind of command. Do not reorder the fields of these object literals: they are evaluated from
 * left to right, and each field reads the next bytes.
 */
export const KEYSPACE_COMMAND_READERS: Readers = {
  createKeyspace: (r, version) => ({
    kind: "createKeyspace",
    spec: readShardSpec(r, 2),
    shardIds: readList(r, (from) => from.u64()),
    ...(version === 2 && { isAuto: true }),
    atMs: r.u64(),
  }),
  createKeyspaceShard: (r) => ({
    kind: "createKeyspaceShard",
    keyspace: r.text(),
    firstSlot: r.u32(),
    places: readList(r, readReplicaLocation),
    atMs: r.u64(),
  }),
  changeKeyspace: (r) => ({
    kind: "changeKeyspace",
    keyspace: r.text(),
    members: readSomeMembers(r),
    reason: r.text(),
    atMs: r.u64(),
  }),
  limitKeyspace: (r) => ({
    kind: "limitKeyspace",
    keyspace: r.text(),
    changes: readLimitChanges(r),
    reason: r.text(),
    atMs: r.u64(),
  }),
  deleteKeyspace: (r) => ({
    kind: "deleteKeyspace",
    keyspace: r.text(),
    deletesShards: r.bool(),
    reason: r.text(),
    atMs: r.u64(),
  }),
};
