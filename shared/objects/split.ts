/** The requests with which masters drive the split of an object shard (docs/internals/splitting.md). */

import { KEYSPACE_SLOT_COUNT } from "../codec/slots.js";
import { invalidArgument } from "../input/arguments.js";
import { isSafeUint, type ShardId } from "../types/ids.js";
import type { PlainObject } from "./value.js";

/**
 * A request that belongs to one split. Split ids increase from 1. A request for a split that has ended has no effect.
 */
export interface SplitStepRequest {
  readonly splitId: number;
}

/**
 * One of the two new shards of a split. Keys are hashed to slots, and this child gets the original shard's slots from
 * its own `firstSlot` up to the `firstSlot` of the next child.
 */
export interface ChildShard {
  readonly shardId: ShardId;
  readonly firstSlot: number;
}

/** The request for the last step of a split, `retire`, after which the original shard forwards calls to `children`. */
export interface SplitRetireRequest extends SplitStepRequest {
  /** Two shards, in the order of their slots. */
  readonly children: readonly ChildShard[];
}

/** The result of the shard operation `freeze`. */
export interface SplitFreezeResult {
  /**
   * The shard's data does not change after this log index, and the two new shards begin at it. The index is nonzero
   * only while the split with the requested id has the shard in the phase "sealed" or "retired".
   */
  readonly sealedIndex: number;
}

/**
 * The answer to the shard operation `attempts`, which forwards the claims and results of effect attempts that began
 * before a split. A claim records that a host is running the attempt.
 */
export interface ForwardedEffectAttemptsResult {
  /** False if the claims and results must be sent again, because a shard that should get them is frozen by a split. */
  readonly isApplied: boolean;
  /** The task ids of the effects whose claims are still valid. */
  readonly running: readonly number[];
}

export function parseSplitStepRequest({ splitId }: PlainObject): SplitStepRequest {
  if (isPositive(splitId)) return { splitId };
  throw invalidArgument("the id of a split must be a whole number from 1");
}

export function parseSplitRetireRequest(given: PlainObject): SplitRetireRequest {
  const list: readonly unknown[] = Array.isArray(given["children"]) ? given["children"] : [];
  const children = list.map((child) => ({ shardId: Object(child).shardId, firstSlot: Object(child).firstSlot }));
  if (areValidChildShards(children)) return { ...parseSplitStepRequest(given), children };
  throw invalidArgument(
    `a split has two children, with different shard ids and rising first slots below ${KEYSPACE_SLOT_COUNT}`,
  );
}

export function areValidChildShards(children: readonly ChildShard[]): boolean {
  const [low, high] = children;
  if (low === undefined || high === undefined || children.length > 2) return false;
  const isValid = ({ shardId, firstSlot }: ChildShard) => isPositive(shardId) && isSafeUint(firstSlot);
  if (!children.every(isValid)) return false;
  return low.shardId !== high.shardId && low.firstSlot < high.firstSlot && high.firstSlot < KEYSPACE_SLOT_COUNT;
}

function isPositive(value: unknown): value is number {
  return typeof value === "number" && isSafeUint(value) && value > 0;
}
