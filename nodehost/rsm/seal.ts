/**
 * The two log entries with which a restored shard replaces a live one. Both are no-ops with a command of one byte, so
 * they work for every kind of state machine.
 *
 * - The *seal* ends the old shard. Later commands are skipped, and linearizable reads are refused.
 * - The *activation* ends the standby in which the restored shard begins. A shard on standby does not run
 *   `whileLeader`, because the old shard still does.
 *
 * Invariant: a seal is permanent. Every snapshot after it records it, so no replica can get past it unsealed.
 */
import { OpError } from "../../shared/errors.js";
import { type Entry, EntryType } from "../../shared/raft/block.js";
import type { Index, ShardId } from "../../shared/types/ids.js";

/** The command of the no-op entry that seals a shard. */
export const SEAL_COMMAND: Uint8Array = Uint8Array.of(2);
/** The command of the no-op entry that ends a shard's standby. */
export const ACTIVATE_COMMAND: Uint8Array = Uint8Array.of(3);

/** The part of a shard's replicated state that the two entries change. */
export interface SealState {
  /** The index of the seal; 0 if the shard is not sealed. */
  readonly sealedAt: Index;
  readonly isStandby: boolean;
}

/** The state of a shard that takes no part in a replacement. */
export const UNSEALED: SealState = { sealedAt: 0, isStandby: false };

/** Returns the state after an entry that the state machine does not get. */
export function sealStateAfter(state: SealState, { type, cmd, index }: Entry): SealState {
  if (type !== EntryType.Noop || cmd.length !== 1 || state.sealedAt !== 0) return state;
  if (cmd[0] === SEAL_COMMAND[0]) return { sealedAt: index, isStandby: false };
  return cmd[0] === ACTIVATE_COMMAND[0] ? UNSEALED : state;
}

/** The error of a sealed shard. Set `mayBeApplied` if a part or an earlier attempt of the request preceded the seal. */
export function shardSealedError(shardId: ShardId, mayBeApplied = false): OpError {
  if (!mayBeApplied) return new OpError("DL_ERR_SHARD_SEALED", `shard ${shardId}`);
  const what = `shard ${shardId} may have applied an earlier attempt, or a part of the batch`;
  return new OpError("DL_ERR_SHARD_SEALED", what, { outcome: "unknown" });
}
