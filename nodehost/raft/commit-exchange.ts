/**
 * Exchanges the commit index between members that have no leader. Without the exchange, a member may not know that a
 * membership change is committed. It then counts votes by the old membership, and could wait forever for the votes of
 * removed members. TiKV's Raft exchanges the index too, with extra fields in its vote messages.
 */
import { defined } from "../../shared/assert.js";
import { type CommitNewsMessage, MessageType } from "../../shared/raft/message.js";
import type { ReplicaId } from "../../shared/types/ids.js";
import { membersOf } from "../../shared/types/membership.js";
import { send } from "./send.js";
import type { RaftState } from "./state.js";

/**
 * Sends this replica's commit index to all members during an election. Members with a higher commit index reply with
 * theirs. Does nothing unless the log contains a membership change that is not known to be committed.
 */
export function exchangeCommitIndex(s: RaftState): void {
  const newest = s.log.pendingConfigs.at(-1);
  if (newest === undefined || newest <= s.log.commit) return;
  for (const [id] of membersOf(s.membership)) if (id !== s.id) tellCommit(s, id);
}

/**
 * Sends the commit index and the term of the entry at that index. If the receiver has an entry with that index and
 * term, it can commit up to that entry, whatever its current term is. The reason is that two logs that contain the same
 * entry are identical up to that entry.
 */
function tellCommit(s: RaftState, to: ReplicaId): void {
  const { shardId, id: from, term, lineage } = s;
  const { commit: index } = s.log;
  const entryTerm = defined(s.termAt(index), "the log is known from commit on");
  send(s, { type: MessageType.CommitNews, shardId, from, to, term, lineage, index, entryTerm });
}

export function handleCommitIndexExchange(s: RaftState, m: CommitNewsMessage): void {
  const { log } = s;
  if (m.lineage !== s.lineage) return;
  if (m.index < log.commit) tellCommit(s, m.from);
  if (m.index <= log.commit || m.index > log.last || s.role === "leader") return;
  if (s.termAt(m.index) !== m.entryTerm) return;
  log.commitTo(m.index);
  // Every leader has all committed entries, so this log matches the leader's log up to `m.index`.
  if (s.verified < m.index) s.verified = m.index;
}
