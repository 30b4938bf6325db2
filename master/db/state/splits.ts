/**
 * The records of shard splits, and the commands that change them (docs/internals/splitting.md). A split replaces a
 * parent shard with two children, which are "published" when they take over the parent's slots. update-splits.ts
 * applies the commands.
 *
 *   preparing ─ publishSplit → published ─ endSplit → done
 *       └ its operation ends → aborted ─── endSplit → undone
 *
 * Invariants: the children have no shard records and no slots before the publication, and the parent has no slots
 * after it. A published split is never aborted. A keyspace has at most one open split, that is, a split whose stage is
 * neither "done" nor "undone".
 */

import {
  bool,
  type Codec,
  constant,
  type Infer,
  type InferKinds,
  list,
  oneOf,
  record,
  sinceVersion,
  text,
  u32,
  u64,
} from "../../../shared/codec/record.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { MembershipCodec } from "./field-codecs.js";
import type { ReadonlyTable } from "./table.js";
import { ReplicaLocation, type ShardRecord } from "./types.js";

/**
 * How far the split of a shard has got:
 * - preparing: the split has begun, and the parent still has its slots.
 * - published: shard 0 has given the parent's slots to the two children.
 * - done: the shards have acted on the publication. The children accept commands, and the parent has retired.
 * - aborted: the split was given up before its publication.
 * - undone: the parent has acted on the abort, and accepts commands again.
 */
export const SplitStage = oneOf(["preparing", "published", "done", "aborted", "undone"]);
export type SplitStage = Infer<typeof SplitStage>;

/** A range of slots. Both ends are inclusive. Every object key maps to one slot. */
export const SlotBounds = record({ firstSlot: u32, lastSlot: u32 });
export type SlotBounds = Infer<typeof SlotBounds>;

/** One of the two new shards of a split, with the slots that it takes over from the parent. */
export const SplitChild = record({
  shardId: u64,
  ...SlotBounds.fields,
  /** The membership of the parent, with new replica ids. */
  membership: MembershipCodec,
  places: list(ReplicaLocation),
});
export type SplitChild = Infer<typeof SplitChild>;

/** The last split of a shard. The record is kept for as long as the shard or one of its descendants exists. */
export const SplitRecord = record({
  /** The parent: the shard that is split. */
  shardId: u64,
  /** The id of the split, which is also the id of its operation. */
  splitId: u64,
  /** "" if the keyspace was deleted without its shards. */
  keyspace: text,
  stage: SplitStage,
  /** The two new shards, in the order of their slots. */
  children: list(SplitChild),
  /**
   * The split is aborted unless it is published within this time. Publishing gives the parent's slots to the children.
   */
  pauseMaxMs: u64,
  begunAtMs: u64,
  /** Time of the last change of `stage`. */
  changedAtMs: u64,
});
export type SplitRecord = Infer<typeof SplitRecord>;

const WantedShards: Codec<number | "auto"> = {
  write: (w, wanted) => (wanted === "auto" ? w.u8(1) : w.u8(0).u64(wanted)),
  read: (r) => (r.bool() ? "auto" : r.u64()),
};

/** How a keyspace grows. */
export const KeyspaceGrowth = record({
  /**
   * The keyspace's initial number of shards. A repeated request to create the keyspace is compared with this number.
   */
  createdShards: u64,
  wasCreatedAuto: bool,
  /** The masters split shards until the keyspace has this many. With 0, shards are split only on an admin request. */
  wanted: WantedShards,
  /** True if the operator has accepted that shards may pause for a long time while they are split to reach `wanted`. */
  allowsPause: bool,
  /** Number of splits that were aborted since the last published split. */
  failures: u64,
  /** The time at which the last of those splits was aborted. */
  failedAtMs: u64,
});
export type KeyspaceGrowth = Infer<typeof KeyspaceGrowth>;

export const SPLIT_COMMANDS = {
  /** Opens the split's operation. The ids of the split and the children are assigned when the command is applied. */
  beginSplit: record({
    shardId: u64,
    /** The first slot of the second child. */
    atSlot: u32,
    /**
     * `lineage` and `cci` (the config change index) identify the membership for which the split was planned. That
     * membership is the shard's confirmed membership, as recorded in shard 0.
     */
    lineage: u64,
    cci: u64,
    /**
     * The id of the last split that the shard reports. The new split gets a higher id, even if the masters were
     * restored from a backup and do not know that split.
     */
    afterSplitId: u64,
    pauseMaxMs: u64,
    reason: text,
    atMs: u64,
    /** Set if the children are made before the freeze. It needs feature level 12. */
    isPrepared: sinceVersion(2, constant(true)),
  }),
  /** Gives the slots to the children. */
  publishSplit: record({ shardId: u64, splitId: u64, atMs: u64 }),
  /**
   * Ends a published or aborted split, once the shards have acted on that decision (see `SplitStage`). By then, none of
   * them is still paused ("frozen") for the split.
   */
  endSplit: record({ shardId: u64, splitId: u64, atMs: u64 }),
  /**
   * Records a split that is reported by a retired shard but is unknown to shard 0. This happens, for example, if shard
   * 0 was restored from an older backup. Until this command is applied, the children are treated as ordinary shards.
   */
  adoptSplit: record({
    shardId: u64,
    splitId: u64,
    children: list(record({ shardId: u64, firstSlot: u32 })),
    atMs: u64,
  }),
  setWantedShards: record({ keyspace: text, wanted: WantedShards, allowsPause: bool, reason: text, atMs: u64 }),
};
export type SplitCommand = InferKinds<typeof SPLIT_COMMANDS>;

type Splits = { readonly splits: ReadonlyTable<ShardId, SplitRecord> };

/** True until the stage is "done" or "undone". The shards of an open split may be frozen and serve no requests. */
export function isSplitOpen({ stage }: SplitRecord): boolean {
  return stage !== "done" && stage !== "undone";
}

/** Returns the splits that are still open, which means neither done nor undone. */
export function listOpenSplits({ splits }: Splits): SplitRecord[] {
  return splits.size === 0 ? [] : [...splits.values()].filter(isSplitOpen);
}

/**
 * Returns the split that "retired" the shard, that is, the split that gave the shard's slots to its children. Undefined
 * if the shard is not retired.
 */
export function findSplitThatRetiredShard({ splits }: Splits, shardId: ShardId): SplitRecord | undefined {
  const split = splits.get(shardId);
  return split?.stage === "published" || split?.stage === "done" ? split : undefined;
}

/**
 * Returns a keyspace's retired shards in the order of their ids, leaving out deleted shards. A shard is retired once a
 * split has given its slots to its children.
 */
export function retiredShardsOf(
  db: Splits & { readonly shards: ReadonlyTable<ShardId, ShardRecord> },
  keyspace: string,
): ShardId[] {
  const own = [...db.splits.values()].filter(
    (split) => split.keyspace === keyspace && findSplitThatRetiredShard(db, split.shardId),
  );
  const kept = own.filter(({ shardId }) => db.shards.get(shardId)?.tombstone === false);
  return kept.map(({ shardId }) => shardId).sort((a, b) => a - b);
}

/** Returns the range of slots that the parent had, which is the union of the children's ranges. */
export function parentSlotBoundsOf({ children }: SplitRecord): SlotBounds {
  return { firstSlot: children[0]?.firstSlot ?? 0, lastSlot: children.at(-1)?.lastSlot ?? 0 };
}
