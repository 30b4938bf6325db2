/**
 * A shard that is a copy from a backup runs no alarms and no messages until an operator resumes it, because the
 * original may have run them already. Commands and queries work, and what they send waits in the outbox.
 *
 * The pause is the row of shard 0, which never sends, in the map of received message numbers. So it fits into the
 * snapshots of every version, and a rewind of that row ends it.
 */
import { MASTER_SHARD } from "../../../shared/types/ids.js";
import { rewindEntry } from "./entry.js";
import type { SnapshotHead } from "./snapshot.js";

const PAUSE_SENDER = MASTER_SHARD;
const PauseState = { Running: 0, Paused: 1 } as const;
/** The row of `received` that pauses a shard. */
export const PAUSE_ROW = [PAUSE_SENDER, PauseState.Paused] as const;
/** Interval at which the runner of a paused shard looks whether it was resumed. */
export const PAUSE_POLL_MS = 250;

export function isPaused({ received }: Pick<SnapshotHead, "received">): boolean {
  return received.get(PAUSE_SENDER) === PauseState.Paused;
}

export function resumeEntry(): Uint8Array {
  return rewindEntry(PAUSE_SENDER, PauseState.Paused, PauseState.Running);
}
