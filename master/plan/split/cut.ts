/** Chooses the slot at which a range is split. */
import { SLOTS } from "../../../shared/codec/slots.js";

/**
 * The first slot of the second half. If the keyspace is on its way to `shards` shards, the range is cut so that further
 * splits can make all its pieces equal: for three pieces, after a third.
 */
export function cutSlot(firstSlot: number, slots: number, shards = 0): number {
  const pieces = Math.max(2, Math.round((slots * shards) / SLOTS));
  return firstSlot + Math.max(1, Math.round((slots * Math.floor(pieces / 2)) / pieces));
}
