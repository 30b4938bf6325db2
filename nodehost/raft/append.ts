/** Appends entries to the leader's log. No other code extends that log (R11 in test/sim/raft/invariants). */
import { type BlockBody, type EntryBlock, sealBlock } from "../../shared/raft/block.js";
import type { RaftState } from "./state.js";

/**
 * Turns `body` into the next block (a batch of consecutive entries) of the log. It "seals" the block by giving it an
 * index, a term and a checksum, but does not append it.
 */
export function buildNextEntryBlock(s: RaftState, body: BlockBody): EntryBlock {
  return sealBlock(body, { shardId: s.shardId, firstIndex: s.log.last + 1, term: s.term }, s.crc32);
}

/** Appends a block made by `buildNextEntryBlock`. The next `takeOutput` sends it to the followers. */
export function appendEntryBlock(s: RaftState, block: EntryBlock): void {
  s.log.append(block);
  s.replicateDue = true;
  s.activeMs = s.nowMs;
}

/** Appends an entry that the leader itself created. */
export function appendLeaderEntry(s: RaftState, body: BlockBody): void {
  appendEntryBlock(s, buildNextEntryBlock(s, body));
}
