/** The requests with which masters drive the split of an object shard (docs/internals/splitting.md). */

import { SLOTS } from "../codec/slots.js";
import { invalid } from "../input/arguments.js";
import { isSafeUint, type ShardId } from "../types/ids.js";
import type { Plain } from "./value.js";

/** Split ids increase from 1. A request for a split that has ended changes nothing. */
export interface SplitOrder {
  readonly splitId: number;
}

/** A child has the parent's slots from `firstSlot` up to the next child's. */
export interface ChildShard {
  readonly shardId: ShardId;
  readonly firstSlot: number;
}

export interface RetireOrder extends SplitOrder {
  /** Two shards, in the order of their slots. */
  readonly children: readonly ChildShard[];
}

export interface Freezing {
  /** The log index at which the children begin. 0 unless the shard is sealed or retired under this split id. */
  readonly sealedIndex: number;
}

/** The answer to the claims and reports of attempts that began before a split. */
export interface InheritedAttempts {
  /** False while a shard that should get them is frozen. They must then be sent again. */
  readonly isApplied: boolean;
  /** The ids of the tasks whose claims are still valid. */
  readonly running: readonly number[];
}

export function splitOrderOf({ splitId }: Plain): SplitOrder {
  if (isPositive(splitId)) return { splitId };
  throw invalid("the id of a split must be a whole number from 1");
}

export function retireOrderOf(given: Plain): RetireOrder {
  const list: readonly unknown[] = Array.isArray(given["children"]) ? given["children"] : [];
  const children = list.map((child) => ({ shardId: Object(child).shardId, firstSlot: Object(child).firstSlot }));
  if (areChildren(children)) return { ...splitOrderOf(given), children };
  throw invalid(`a split has two children, with different shard ids and rising first slots below ${SLOTS}`);
}

export function areChildren(children: readonly ChildShard[]): boolean {
  const [low, high] = children;
  if (low === undefined || high === undefined || children.length > 2) return false;
  const isValid = ({ shardId, firstSlot }: ChildShard) => isPositive(shardId) && isSafeUint(firstSlot);
  if (!children.every(isValid)) return false;
  return low.shardId !== high.shardId && low.firstSlot < high.firstSlot && high.firstSlot < SLOTS;
}

function isPositive(value: unknown): value is number {
  return typeof value === "number" && isSafeUint(value) && value > 0;
}
