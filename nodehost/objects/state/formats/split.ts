/**
 * The state of a shard during a split (docs/internals/splitting.md). Part of its replicated state, from feature level 4
 * on. The parent is prepared, so that its hosts can make the children, and then frozen, so that calls wait.
 * It is sealed once its outbox is empty, and then either retired, which hands its objects to the two children, or thawed, which lets it serve calls again.
 *
 * The encodings of the four log entries, and of the state in a snapshot:
 *
 *   prepare   varint split id
 *   freeze    varint split id, varint shard id
 *   thaw      varint split id
 *   retire    varint split id, children
 *   state     varint split id, u8 phase, varint shard id, varint sealed index, announced type versions, children;
 *             varint `sealedLevel`, only if the shard is sealed and that feature level is 5 or higher, or if more follows;
 *             varints `preparedIndex` and `awaitedPart`, only if one of them is set
 *   children  varint count, each a varint shard id and a varint first hash slot of the child's keys
 *
 * Invariants:
 * - Only a log entry ends a freeze, never a timer.
 * - Once the shard is sealed, the state that a child inherits does not change.
 * - The split id never decreases, so a late request from an earlier split changes nothing.
 * - A retired shard stays retired.
 */

import { MalformedError } from "../../../../shared/codec/bytes.js";
import { hashKeyToSlot } from "../../../../shared/codec/slots.js";
import { OUTCOMES_PER_ENTRY_MAX } from "../../../../shared/objects/operations.js";
import { areValidChildShards, type ChildShard, type SplitRetireRequest } from "../../../../shared/objects/split.js";
import type { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import type { ShardId } from "../../../../shared/types/ids.js";
import type { Result } from "../../../rsm/state-machine.js";
import { list, record, u8, varint } from "./codecs.js";
import { beginEntry, EntryKind, FEATURE_LEVEL_4, VersionAnnouncements } from "./entry.js";

/** The phases of a split. In all phases but `Open`, the shard is frozen. The numbers are stored, so must not change. */
export const SplitPhase = {
  Open: 0,
  /** A parent whose outbox still has messages. */
  Draining: 1,
  Sealed: 2,
  Retired: 3,
  /** A child that has not been thawed yet. */
  Born: 4,
} as const;

/** A shard's replicated record of its current or last split. `phase` is a `SplitPhase`. */
export interface SplitState {
  /**
   * The id of the last split that involved the shard, or 0 if there was none. A split involves the shard if it created
   * the shard, or if the shard has applied a freeze, thaw or retire entry for that split.
   */
  readonly splitId: number;
  readonly phase: number;
  /**
   * The shard's own id, set in the phase `Draining`, so that the shard can recognize the messages that it sends to
   * itself.
   */
  readonly shardId: ShardId;
  /**
   * The log index at which the shard was sealed. From that index on, the state that a child inherits does not change.
   */
  readonly sealedIndex: number;
  /**
   * The type versions that the replicas had announced at `sealedIndex`, which the children inherit. This is a copy,
   * because the live announcements keep changing after the seal: they are used to choose the runner.
   */
  readonly announced: VersionAnnouncements;
  /**
   * The shard's feature level at `sealedIndex`, which the children inherit. Valid while the shard is sealed. It is
   * stored apart from the shard's current level, because that level may rise while the hosts create the children.
   */
  readonly sealedLevel: number;
  readonly children: readonly ChildShard[];
  /** The index of the split's entry `prepare`, or 0. The shard stays open until the freeze, while its hosts make the children. */
  readonly preparedIndex: number;
  /** In a child that was made before the freeze: the next part of the parent's changes. 0 once the child is complete. */
  readonly awaitedPart: number;
}

/**
 * A prepared child begins this many log entries after the entry `prepare`, and its parent must be sealed before that index.
 * Revisions are log indexes, so those of the child must be higher than all that it inherits. This number must never change.
 */
const PREPARATION_ENTRIES_MAX = 2 ** 24;

const Children = list(record({ shardId: varint, firstSlot: varint }));
/** The fields of a `SplitState` that every snapshot has. */
const StoredSplit = record({
  splitId: varint,
  phase: u8,
  shardId: varint,
  sealedIndex: varint,
  announced: VersionAnnouncements,
  children: Children,
});

export const NEVER_SPLIT: SplitState = {
  splitId: 0,
  phase: SplitPhase.Open,
  shardId: 0,
  sealedIndex: 0,
  announced: new Map(),
  sealedLevel: FEATURE_LEVEL_4,
  children: [],
  preparedIndex: 0,
  awaitedPart: 0,
};

/**
 * The result of an entry that a shard has refused because it is frozen for a split. The entry has changed nothing.
 * Values up to `OUTCOMES_PER_ENTRY_MAX` count rejected outcomes, and the next value means a malformed entry
 * (machine.ts).
 */
export const REFUSED_BY_FROZEN_SHARD_RESULT: Result = { value: OUTCOMES_PER_ENTRY_MAX + 2 };

/**
 * The child of a split inherits records that name replicas of its parent: claims (which replica runs an effect) and
 * announcements of type versions. This offset is added to those replica ids, so that no replica of the child mistakes
 * such an id for its own.
 */
const INHERITED_RUNNER = 2 ** 52;

/**
 * True if an entry delivers messages that the shard has sent to itself while it empties its outbox for a split. `r`
 * must be positioned at the id of the sending shard, and is not advanced.
 */
export function isDeliveryToSelf(split: SplitState, r: ValueReader): boolean {
  const { offset } = r;
  const from = r.varint();
  r.seek(offset);
  return acceptsMessagesFrom(split, from);
}

/**
 * True if the shard accepts messages from shard `from`. A shard that is frozen for a split accepts none, with one
 * exception: while it empties its outbox, it still accepts its own messages.
 */
export function acceptsMessagesFrom({ phase, shardId }: SplitState, from: ShardId): boolean {
  return phase === SplitPhase.Open || (phase === SplitPhase.Draining && from === shardId);
}

/** Returns the split state after the entry of a step. Returns `split` itself if the entry is ignored. */
export function applySplitEntry(
  split: SplitState,
  kind: number,
  r: ValueReader,
  { index, isPaused }: { readonly index: number; readonly isPaused: boolean },
): SplitState {
  const splitId = r.varint();
  const shardId = kind === EntryKind.Freeze ? r.varint() : 0;
  const children = kind === EntryKind.Retire ? Children.read(r) : [];
  r.end();
  if (split.phase === SplitPhase.Retired || splitId < split.splitId || split.awaitedPart > 0) return split;
  const open = { ...NEVER_SPLIT, splitId };
  if (kind === EntryKind.Thaw) return open;
  const isNew = splitId > split.splitId && !isPaused;
  if (kind === EntryKind.Prepare) return isNew ? { ...open, preparedIndex: index } : split;
  if (kind === EntryKind.Freeze) {
    if (!isNew && !isPreparingSplit(split, splitId)) return split;
    return { ...(isNew ? open : split), phase: SplitPhase.Draining, shardId };
  }
  if (!areValidChildShards(children)) throw new MalformedError("a shard cannot be retired without its two children");
  if (!isSealedForSplit(split, splitId)) return split;
  return { ...NEVER_SPLIT, splitId, phase: SplitPhase.Retired, sealedIndex: split.sealedIndex, children };
}

/**
 * True if the shard is sealed for the split with this id, so that the state that a child inherits no longer changes.
 */
export function isSealedForSplit({ phase, splitId }: SplitState, id: number): boolean {
  return phase === SplitPhase.Sealed && splitId === id;
}

/** True between the entries `prepare` and `freeze` of the split with this id. */
export function isPreparingSplit({ phase, splitId, preparedIndex }: SplitState, id: number): boolean {
  return phase === SplitPhase.Open && splitId === id && preparedIndex > 0;
}

/** Returns the log index at which the children begin. */
export function childIndexOf({ preparedIndex, sealedIndex }: SplitState): number {
  return preparedIndex > 0 ? preparedIndex + PREPARATION_ENTRIES_MAX : sealedIndex;
}

export function isRetiredBySplit({ split }: { readonly split: SplitState }): boolean {
  return split.phase === SplitPhase.Retired;
}

/** For a retired shard, returns the child that now owns this key. */
export function childShardForKey({ children }: SplitState, key: string): ShardId {
  const slot = hashKeyToSlot(key);
  return (children.findLast(({ firstSlot }) => firstSlot <= slot) ?? children[0])?.shardId ?? 0;
}

/**
 * Converts the id of a replica of a split's parent, or of an earlier ancestor, to the id that the child shard stores
 * for that replica. The result cannot be mistaken for the id of one of the child's own replicas.
 *
 * Such ids occur in the records that the child inherits: claims (which replica runs an effect) and announcements of
 * type versions.
 */
export function toInheritedReplicaId(replicaId: number): number {
  return replicaId === 0 || isInheritedReplicaId(replicaId) ? replicaId : INHERITED_RUNNER + replicaId;
}

export function isInheritedReplicaId(runner: number): boolean {
  return runner >= INHERITED_RUNNER;
}

/** Builds the log entry whose state the children of a split begin with. */
export function encodePrepareEntry(splitId: number): Uint8Array {
  return beginEntry(EntryKind.Prepare).varint(splitId).finish();
}

/** Builds the log entry that freezes a shard for a split, so that its calls wait. */
export function encodeFreezeEntry(splitId: number, shardId: ShardId): Uint8Array {
  return beginEntry(EntryKind.Freeze).varint(splitId).varint(shardId).finish();
}

/** Builds the log entry that lets a frozen shard serve calls. */
export function encodeThawEntry(splitId: number): Uint8Array {
  return beginEntry(EntryKind.Thaw).varint(splitId).finish();
}

/** Builds the log entry that retires the parent of a split, and hands its objects to the children. */
export function encodeRetireEntry({ splitId, children }: SplitRetireRequest): Uint8Array {
  return Children.write(beginEntry(EntryKind.Retire).varint(splitId), children).finish();
}

export function writeSplitState(w: ValueWriter, split: SplitState): ValueWriter {
  StoredSplit.write(w, split);
  const { sealedLevel, preparedIndex, awaitedPart } = split;
  if (preparedIndex + awaitedPart > 0) return w.varint(sealedLevel).varint(preparedIndex).varint(awaitedPart);
  return sealedLevel > FEATURE_LEVEL_4 ? w.varint(sealedLevel) : w;
}

/** Reads the split state, which must be the last thing in `r`. */
export function readSplitState(r: ValueReader): SplitState {
  const split = StoredSplit.read(r);
  const { splitId, phase, children } = split;
  const hasChildren = phase === SplitPhase.Retired ? areValidChildShards(children) : children.length === 0;
  if (splitId === 0 || !hasChildren || phase > SplitPhase.Born)
    throw new MalformedError(`split ${splitId} cannot be in phase ${phase} with ${children.length} children`);
  const sealedLevel = r.isAtEnd ? FEATURE_LEVEL_4 : r.varint();
  const [preparedIndex, awaitedPart] = r.isAtEnd ? [0, 0] : [r.varint(), r.varint()];
  return { ...split, sealedLevel, preparedIndex, awaitedPart };
}
