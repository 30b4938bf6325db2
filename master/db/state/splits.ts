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
import type { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import { readMembership, writeMembership } from "../../../shared/raft/membership-codec.js";
import type { Index, ShardId } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { ChildSlots } from "../../../shared/types/split.js";
import { readEnumValue, readList, readReplicaLocation, writeList, writeReplicaLocation } from "./records.js";
import type { ReadonlyTable } from "./table.js";
import type { ReplicaLocation, ShardRecord } from "./types.js";

/** A stage's index in this list is its number on disk, so new stages must be appended. */
const STAGES = ["preparing", "published", "done", "aborted", "undone"] as const;

/**
 * How far the split of a shard has got:
 * - preparing: the split has begun, and the parent still has its slots.
 * - published: shard 0 has given the parent's slots to the two children.
 * - done: the shards have acted on the publication. The children accept commands, and the parent has retired.
 * - aborted: the split was given up before its publication.
 * - undone: the parent has acted on the abort, and accepts commands again.
 */
export type SplitStage = (typeof STAGES)[number];

/** The last split of a shard. The record is kept for as long as the shard or one of its descendants exists. */
export interface SplitRecord {
  /** The parent: the shard that is split. */
  readonly shardId: ShardId;
  /** The id of the split, which is also the id of its operation. */
  readonly splitId: number;
  /** "" if the keyspace was deleted without its shards. */
  readonly keyspace: string;
  readonly stage: SplitStage;
  /** The two new shards, in the order of their slots. */
  readonly children: readonly SplitChild[];
  /**
   * The split is aborted unless it is published within this time. Publishing gives the parent's slots to the children.
   */
  readonly pauseMaxMs: number;
  readonly begunAtMs: number;
  /** Time of the last change of `stage`. */
  readonly changedAtMs: number;
}

/** A range of slots. Both ends are inclusive. Every object key maps to one slot. */
export interface SlotBounds {
  readonly firstSlot: number;
  readonly lastSlot: number;
}

/** One of the two new shards of a split, with the slots that it takes over from the parent. */
export interface SplitChild extends SlotBounds {
  readonly shardId: ShardId;
  /** The membership of the parent, with new replica ids. */
  readonly membership: Membership;
  readonly places: readonly ReplicaLocation[];
}

/** How a keyspace grows. */
export interface KeyspaceGrowth {
  /**
   * The keyspace's initial number of shards. A repeated request to create the keyspace is compared with this number.
   */
  readonly createdShards: number;
  readonly wasCreatedAuto: boolean;
  /** The masters split shards until the keyspace has this many. With 0, shards are split only on an admin request. */
  readonly wanted: number | "auto";
  /** True if the operator has accepted that shards may pause for a long time while they are split to reach `wanted`. */
  readonly allowsPause: boolean;
  /** Number of splits that were aborted since the last published split. */
  readonly failures: number;
  /** The time at which the last of those splits was aborted. */
  readonly failedAtMs: number;
}

export type SplitCommand =
  /** Opens the split's operation. The ids of the split and the children are assigned when the command is applied. */
  | {
      readonly kind: "beginSplit";
      readonly shardId: ShardId;
      /** The first slot of the second child. */
      readonly atSlot: number;
      /**
       * `lineage` and `cci` (the config change index) identify the membership for which the split was planned. That
       * membership is the shard's confirmed membership, as recorded in shard 0.
       */
      readonly lineage: number;
      readonly cci: Index;
      /**
       * The id of the last split that the shard reports. The new split gets a higher id, even if the masters were
       * restored from a backup and do not know that split.
       */
      readonly afterSplitId: number;
      readonly pauseMaxMs: number;
      readonly reason: string;
      readonly atMs: number;
    }
  /** Gives the slots to the children. */
  | { readonly kind: "publishSplit"; readonly shardId: ShardId; readonly splitId: number; readonly atMs: number }
  /**
   * Ends a published or aborted split, once the shards have acted on that decision (see `SplitStage`). By then, none of
   * them is still paused ("frozen") for the split.
   */
  | { readonly kind: "endSplit"; readonly shardId: ShardId; readonly splitId: number; readonly atMs: number }
  /**
   * Records a split that is reported by a retired shard but is unknown to shard 0. This happens, for example, if shard
   * 0 was restored from an older backup. Until this command is applied, the children are treated as ordinary shards.
   */
  | {
      readonly kind: "adoptSplit";
      readonly shardId: ShardId;
      readonly splitId: number;
      readonly children: readonly ChildSlots[];
      readonly atMs: number;
    }
  | {
      readonly kind: "setWantedShards";
      readonly keyspace: string;
      readonly wanted: KeyspaceGrowth["wanted"];
      readonly allowsPause: boolean;
      readonly reason: string;
      readonly atMs: number;
    };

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

export function writeSplitRecord(w: ByteWriter, s: SplitRecord): void {
  w.u64(s.shardId).u64(s.splitId).text(s.keyspace).u8(STAGES.indexOf(s.stage));
  writeList(w, s.children, (to, child) => {
    writeMembership(to.u64(child.shardId).u32(child.firstSlot).u32(child.lastSlot), child.membership);
    writeList(to, child.places, writeReplicaLocation);
  });
  w.u64(s.pauseMaxMs).u64(s.begunAtMs).u64(s.changedAtMs);
}

export function readSplitRecord(r: ByteReader): SplitRecord {
  return {
    shardId: r.u64(),
    splitId: r.u64(),
    keyspace: r.text(),
    stage: readEnumValue(r, STAGES),
    children: readList(r, (from) => ({
      shardId: from.u64(),
      firstSlot: from.u32(),
      lastSlot: from.u32(),
      membership: readMembership(from),
      places: readList(from, readReplicaLocation),
    })),
    pauseMaxMs: r.u64(),
    begunAtMs: r.u64(),
    changedAtMs: r.u64(),
  };
}

export function writeKeyspaceGrowth(w: ByteWriter, g: KeyspaceGrowth): void {
  writeWanted(w.u64(g.createdShards).u8(g.wasCreatedAuto ? 1 : 0), g)
    .u64(g.failures)
    .u64(g.failedAtMs);
}

export function readKeyspaceGrowth(r: ByteReader): KeyspaceGrowth {
  return {
    createdShards: r.u64(),
    wasCreatedAuto: r.bool(),
    wanted: readWanted(r),
    allowsPause: r.bool(),
    failures: r.u64(),
    failedAtMs: r.u64(),
  };
}

function writeWanted(
  w: ByteWriter,
  { wanted, allowsPause }: Pick<KeyspaceGrowth, "wanted" | "allowsPause">,
): ByteWriter {
  return (wanted === "auto" ? w.u8(1) : w.u8(0).u64(wanted)).u8(allowsPause ? 1 : 0);
}

function readWanted(r: ByteReader): KeyspaceGrowth["wanted"] {
  return r.bool() ? "auto" : r.u64();
}

export function isSplitCommand(c: { readonly kind: string }): c is SplitCommand {
  return Object.hasOwn(SPLIT_COMMAND_READERS, c.kind);
}

export function writeSplitCommand(w: ByteWriter, c: SplitCommand): void {
  if (c.kind === "beginSplit") {
    w.u64(c.shardId).u32(c.atSlot).u64(c.lineage).u64(c.cci).u64(c.afterSplitId).u64(c.pauseMaxMs).text(c.reason);
  } else if (c.kind === "setWantedShards") writeWanted(w.text(c.keyspace), c).text(c.reason);
  else w.u64(c.shardId).u64(c.splitId);
  if (c.kind === "adoptSplit") writeList(w, c.children, (to, child) => to.u64(child.shardId).u32(child.firstSlot));
  w.u64(c.atMs);
}

type Readers = { readonly [K in SplitCommand["kind"]]: (r: ByteReader) => Extract<SplitCommand, { readonly kind: K }> };

/**
 * The decoder for each kind of command. Object literals are evaluated from left to right, so the order of the fields is
 * the order of the bytes.
 */
export const SPLIT_COMMAND_READERS: Readers = {
  beginSplit: (r) => ({
    kind: "beginSplit",
    shardId: r.u64(),
    atSlot: r.u32(),
    lineage: r.u64(),
    cci: r.u64(),
    afterSplitId: r.u64(),
    pauseMaxMs: r.u64(),
    reason: r.text(),
    atMs: r.u64(),
  }),
  publishSplit: (r) => ({ kind: "publishSplit", shardId: r.u64(), splitId: r.u64(), atMs: r.u64() }),
  endSplit: (r) => ({ kind: "endSplit", shardId: r.u64(), splitId: r.u64(), atMs: r.u64() }),
  adoptSplit: (r) => ({
    kind: "adoptSplit",
    shardId: r.u64(),
    splitId: r.u64(),
    children: readList(r, (from) => ({ shardId: from.u64(), firstSlot: from.u32() })),
    atMs: r.u64(),
  }),
  setWantedShards: (r) => ({
    kind: "setWantedShards",
    keyspace: r.text(),
    wanted: readWanted(r),
    allowsPause: r.bool(),
    reason: r.text(),
    atMs: r.u64(),
  }),
};
