/**
 * The lifecycle states of a shard. The lifecycle state is replicated, and only log entries change it. admission/gate.ts
 * says what may run in each state, and split.ts describes the phases of a frozen shard (born, draining and sealed).
 *
 *   copy of a backup                          child of a split
 *          │                                         │
 *          ▼     resume           freeze             ▼                 retire
 *       paused ──────────► open ──────────► frozen: born,          ──────────► retired
 *                               ◄──────────  or draining ► sealed    if sealed
 *                                  thaw
 *
 * A shard that is created from a backup (`restore --as`) is paused until an operator resumes it, because the original
 * shard may have run the same tasks already.
 *
 * The pause has no field of its own, so that it fits into the snapshots of every version. It is stored in the map that
 * holds the last message number received from each shard. Shard 0 never sends messages, so its number is free to serve
 * as a flag: 1 means paused. A `rewind` entry, which lowers such a number, ends the pause by setting it to 0.
 */
import { MASTER_SHARD_ID } from "../../../shared/types/ids.js";
import { encodeRewindReceivedNumberEntry } from "./formats/entry.js";
import { SplitPhase } from "./formats/split.js";
import type { SnapshotHead } from "./snapshot.js";

/**
 * Where a shard is in its life. "open" is normal operation. A shard is "paused" after a restore from a backup, "frozen"
 * while it takes part in a split, and "retired" once a split has replaced it.
 */
export type ShardLifecycleState = "open" | "paused" | "frozen" | "retired";

const PAUSE_SENDER = MASTER_SHARD_ID;
const PauseState = { Running: 0, Paused: 1 } as const;
/**
 * A shard that `restore --as` creates from a backup is paused until an operator resumes it. The pause is stored as this
 * key and value in the shard's `received` map. The map's other entries have the last message number from each sending
 * shard.
 */
export const RESTORE_PAUSE_MARKER = [PAUSE_SENDER, PauseState.Paused] as const;

export function shardLifecycleStateOf(shard: Pick<SnapshotHead, "received" | "split">): ShardLifecycleState {
  const { phase } = shard.split;
  if (phase === SplitPhase.Open) return isPausedAfterRestore(shard) ? "paused" : "open";
  return phase === SplitPhase.Retired ? "retired" : "frozen";
}

/** True if the shard was restored from a backup, and no operator has resumed it yet. */
export function isPausedAfterRestore({ received }: Pick<SnapshotHead, "received">): boolean {
  return received.get(PAUSE_SENDER) === PauseState.Paused;
}

/** Builds the log entry that ends the pause of a restored shard. */
export function encodeResumeShardEntry(): Uint8Array {
  return encodeRewindReceivedNumberEntry(PAUSE_SENDER, PauseState.Paused, PauseState.Running);
}
