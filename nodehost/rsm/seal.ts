/**
 * The two log entries with which a restored shard replaces a live one. Both are no-ops with a command of one byte, so
 * they work for every kind of state machine.
 *
 * - The *seal* ends the old shard. Later commands are skipped, and linearizable reads are refused.
 * - The *activation* ends the standby in which the restored shard begins. A shard on standby does not run
 *   `whileLeader`, because the old shard still does.
 *
 * A split closes a shard in a similar way, but only for a while (split.ts).
 *
 * Invariant: a seal is permanent. Every snapshot after it records it, so no replica can get past it unsealed.
 */
import { OpError } from "../../shared/errors.js";
import { type Entry, EntryType } from "../../shared/raft/block.js";
import type { Index, ShardId } from "../../shared/types/ids.js";
import { shardWasSplitError } from "../../shared/types/split.js";
import { NEVER_SPLIT, type SplitState, splitStateAfter } from "./split.js";

/** The command of the no-op entry that seals a shard. */
export const SEAL_COMMAND: Uint8Array = Uint8Array.of(2);
/** The command of the no-op entry that ends a shard's standby. */
export const ACTIVATE_COMMAND: Uint8Array = Uint8Array.of(3);

/** The part of a shard's replicated state that the two entries and the steps of a split change. */
export interface SealState {
  /** The index of the seal; 0 if the shard is not sealed. */
  readonly sealedAt: Index;
  readonly isStandby: boolean;
  /** Absent unless the shard has taken part in a split. */
  readonly split?: SplitState;
}

/** The state of a shard that takes no part in a replacement. */
export const UNSEALED: SealState = { sealedAt: 0, isStandby: false };

/** Returns the state after an entry that the state machine does not get. */
export function sealStateAfter(state: SealState, entry: Entry): SealState {
  const { type, cmd, index } = entry;
  if (type !== EntryType.Noop) return state;
  const split = splitStateAfter(state.split ?? NEVER_SPLIT, entry);
  if (split !== (state.split ?? NEVER_SPLIT)) return { ...state, split };
  if (cmd.length !== 1 || state.sealedAt !== 0) return state;
  if (cmd[0] === SEAL_COMMAND[0]) return { ...state, sealedAt: index, isStandby: false };
  if (cmd[0] !== ACTIVATE_COMMAND[0]) return state;
  return state.split === undefined ? UNSEALED : { ...state, isStandby: false };
}

/** True if the shard takes no commands and no linearizable reads, because of its seal or a split. */
export function isClosed({ sealedAt, split }: SealState): boolean {
  return sealedAt !== 0 || (split !== undefined && split.phase !== "open");
}

/** The error of a shard that `isClosed`. Set `mayBeApplied` if a part or another attempt of the request may take effect. */
export function shardClosedError(shardId: ShardId, { sealedAt, split }: SealState, mayBeApplied = false): OpError {
  const outcome = mayBeApplied ? "unknown" : "rejected";
  if (split?.phase === "retired") return shardWasSplitError(shardId, outcome);
  if (sealedAt !== 0) return shardSealedError(shardId, mayBeApplied);
  return new OpError("DL_ERR_SHARD_NOT_READY", `shard ${shardId} is being split`, { outcome });
}

/** The error of a sealed shard. Set `mayBeApplied` if a part or an earlier attempt of the request preceded the seal. */
export function shardSealedError(shardId: ShardId, mayBeApplied = false): OpError {
  if (!mayBeApplied) return new OpError("DL_ERR_SHARD_SEALED", `shard ${shardId}`);
  const what = `shard ${shardId} may have applied an earlier attempt, or a part of the batch`;
  return new OpError("DL_ERR_SHARD_SEALED", what, { outcome: "unknown" });
}
