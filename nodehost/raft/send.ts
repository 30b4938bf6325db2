/**
 * Every message of the core goes through `send`. Messages that carry the current term wait here until that term is
 * durable, because otherwise a crash could make this replica forget a term that it has announced (R9 in
 * test/sim/raft/invariants/). Pre-votes, granted pre-votes, CommitNews and removal notices state nothing about the
 * sender's term and do not wait.
 */
import { EMPTY_LIST, pushOrCreate } from "../../shared/collections/lazy-list.js";
import { type Message, MessageType } from "../../shared/raft/message.js";
import type { ReplicaId, RequestKey } from "../../shared/types/ids.js";
import { DEFERRED_MESSAGES_MAX } from "./constants.js";
import type { RaftState } from "./state.js";
import type { RequestDropReason } from "./types.js";

/**
 * Adds a message to the output. A message that carries the current term first waits until that term is durable, and is
 * dropped if too many messages wait already.
 */
export function send(s: RaftState, message: Message): void {
  if (s.durableTerm === s.term || !claimsTerm(message)) s.out.messages = pushOrCreate(s.out.messages, message);
  else if (s.out.waiting.length < DEFERRED_MESSAGES_MAX) s.out.waiting = pushOrCreate(s.out.waiting, message);
  else abandonMessage(s, message, "busy");
}

function claimsTerm(message: Message): boolean {
  switch (message.type) {
    case MessageType.PreVote:
    case MessageType.CommitNews:
    case MessageType.RemovedNotice:
    case MessageType.Superseded:
      return false;
    case MessageType.PreVoteResp:
      return !message.granted;
    default:
      return true;
  }
}

/** Sends the messages that waited for the current term to become durable. */
export function sendDeferredMessages(s: RaftState): void {
  if (s.out.waiting.length === 0) return;
  const waiting = s.out.waiting;
  s.out.waiting = EMPTY_LIST;
  s.out.messages = [...s.out.messages, ...waiting];
}

/**
 * Discards the messages that were waiting for their term to become durable. Called when a new term begins, which makes
 * these messages outdated.
 */
export function dropDeferredMessages(s: RaftState): void {
  if (s.out.waiting.length === 0) return;
  const waiting = s.out.waiting;
  s.out.waiting = EMPTY_LIST;
  for (const message of waiting) abandonMessage(s, message, "leaderChanged");
}

function abandonMessage(s: RaftState, message: Message, reason: RequestDropReason): void {
  if (message.type !== MessageType.Propose) return;
  dropProposal(s, message.body.firstKey, message.body.count, reason);
}

/** Reports in the next output that `count` proposals, from `firstKey` on, were not appended. */
export function dropProposal(s: RaftState, firstKey: RequestKey, count: number, reason: RequestDropReason): void {
  s.out.dropped = pushOrCreate(s.out.dropped, { kind: "propose", firstKey, count, reason });
}

export function dropRead(s: RaftState, key: RequestKey, reason: RequestDropReason): void {
  s.out.dropped = pushOrCreate(s.out.dropped, { kind: "readIndex", firstKey: key, count: 1, reason });
}

export function sendHeartbeatResp(s: RaftState, to: ReplicaId, round: number): void {
  const { shardId, id: from, term, lineage } = s;
  send(s, { type: MessageType.HeartbeatResp, shardId, from, to, term, lineage, round });
}
