/**
 * A leader whose own removal is in its log accepts no proposals until the removal is applied. The removal therefore
 * stays the last entry, so a voter that helped to commit it has the whole log, and can take over immediately when it
 * gets TimeoutNow. Otherwise the shard would have no leader until an election timeout expires.
 */
import { type EntryBlock, entriesOf } from "../../shared/raft/block.js";
import { decodeConfigChange } from "../../shared/raft/membership-codec.js";
import type { Index } from "../../shared/types/ids.js";
import type { Progress } from "./progress.js";
import type { RaftState } from "./state.js";
import { sendTimeoutNow } from "./transfer.js";

/** True while this leader's own removal is in its log and not applied. */
export function isRemovingSelf(s: RaftState): boolean {
  return pendingSelfRemovalIndex(s) > 0;
}

/**
 * Index of the unapplied membership change that removes this replica. 0 if there is none, or if the change will be
 * refused because no voter would be left.
 */
export function pendingSelfRemovalIndex(s: RaftState): Index {
  const index = s.log.pendingConfigs.at(-1);
  if (index === undefined || s.membership.voters.size < 2) return 0;
  const blocks: EntryBlock[] = [];
  s.log.sliceInto(blocks, index, index, 1);
  for (const block of blocks) {
    for (const entry of entriesOf(block)) {
      const change = decodeConfigChange(entry.cmd);
      if (change.kind === "remove" && change.replicaId === s.id) return index;
    }
  }
  return 0;
}

/**
 * Called once the leader has applied its own removal. Among the voters that have the whole log, sends TimeoutNow to the
 * voter that was in contact most recently.
 */
export function transferLeadershipAfterOwnRemoval(s: RaftState): void {
  if (s.role !== "leader") return;
  let successor: Progress | undefined;
  for (const peer of s.peers.values()) {
    if (!s.membership.voters.has(peer.id) || peer.match !== s.log.last) continue;
    if (successor === undefined || peer.lastContactMs > successor.lastContactMs) successor = peer;
  }
  if (successor === undefined) return;
  s.leaseBarred = true;
  sendTimeoutNow(s, successor.id);
}
