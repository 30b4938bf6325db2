/** Appends entries to the leader's log. No other code extends that log (R11). */
import { type BlockBody, type EntryBlock, sealBlock } from "../../shared/raft/block.js";
import type { RaftState } from "./state.js";

/** Seals `body` as the next block of the log, without appending it. */
export function sealNext(s: RaftState, body: BlockBody): EntryBlock {
  return sealBlock(body, { shardId: s.shardId, firstIndex: s.log.last + 1, term: s.term }, s.crc32);
}

/** Appends a block made by `sealNext`. The next output sends it. */
export function appendSealed(s: RaftState, block: EntryBlock): void {
  s.log.append(block);
  s.replicateDue = true;
  s.activeMs = s.nowMs;
}

/** Appends an entry that the leader itself created. */
export function appendOwn(s: RaftState, body: BlockBody): void {
  appendSealed(s, sealNext(s, body));
}
