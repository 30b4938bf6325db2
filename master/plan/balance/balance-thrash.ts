/**
 * Measures thrashing: how many moves are soon followed by another move of the same shard. A high share of such moves
 * shows that balancing does not converge.
 */
import type { ShardId } from "../../../shared/types/ids.js";
import type { MasterStateView } from "../../db/index.js";

const RECENT_MS = 3_600_000;

/** How many replica moves were completed, and how many of them soon followed another move of the same shard. */
export interface RepeatedMoveCounts {
  /** Number of completed moves in the history of operations. */
  readonly moves: number;
  /** How many of these moves concerned a shard that had been moved less than an hour before. */
  readonly again: number;
}

export function countRepeatedMoves({ history }: Pick<MasterStateView, "history">): RepeatedMoveCounts {
  const last = new Map<ShardId, number>();
  let moves = 0;
  let again = 0;
  for (const { kind, state, shardId, createdAtMs, updatedAtMs } of history) {
    if (kind !== "move" || state !== "done") continue;
    moves += 1;
    if (createdAtMs - (last.get(shardId) ?? Number.NEGATIVE_INFINITY) < RECENT_MS) again += 1;
    last.set(shardId, updatedAtMs);
  }
  return { moves, again };
}
