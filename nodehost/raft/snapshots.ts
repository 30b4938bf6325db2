/**
 * Handles the snapshots that this replica created: their transfer to slow peers, and log compaction. follower.ts
 * receives snapshots from a leader, and membership.ts adopts a snapshot's membership after the restore.
 */

import type { SnapshotMeta } from "../../shared/raft/message.js";
import type { Index, ReplicaId } from "../../shared/types/ids.js";
import type { RaftState } from "./state.js";

/**
 * Records that a new snapshot of this replica is durable. Lagging peers get this snapshot from now on, and the log is
 * compacted up to `compactTo` at most. The log is never compacted beyond the snapshot or the applied index, and not at
 * all while the replica restores a snapshot.
 */
export function handleSnapshotCreated(s: RaftState, meta: SnapshotMeta, compactTo: Index): void {
  if (s.snapshot === undefined || s.snapshot.index < meta.index) s.snapshot = meta;
  if (s.restoring !== undefined) return;
  const index = Math.min(compactTo, meta.index, s.log.applied);
  if (index < s.log.first) return;
  const term = s.termAt(index) ?? (index === meta.index ? meta.term : undefined);
  if (term !== undefined) s.log.compact(index, term);
}

/**
 * Called when the snapshot stream to the peer `to` has ended. After a success the leader waits for the peer's next
 * heartbeat response and then sends it the entries after the snapshot. After a failure it waits an election timeout
 * before the next attempt.
 */
export function handleSnapshotSendEnded(s: RaftState, to: ReplicaId, index: Index, ok: boolean): void {
  const peer = s.peers.get(to);
  if (peer === undefined || peer.state !== "snapshot") return;
  peer.becomeProbe(ok ? Math.min(index, s.log.last) + 1 : peer.match + 1);
  peer.paused = true;
  if (!ok) peer.snapshotNotBeforeMs = s.nowMs + s.config.electionTimeoutMs;
}
