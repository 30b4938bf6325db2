/**
 * R10: a replica votes at most once per term, both on disk and in all messages ever sent. This includes a candidate's
 * vote for itself: nobody leads before that vote is durable.
 */
import { MessageType } from "../../../../shared/raft/message.js";
import { type Invariant, Violation, type World } from "../model.js";

export function oneVotePerTerm(_world: World): Invariant {
  /** Replica and term → the candidate that got the vote. */
  const granted = new Map<number, number>();
  return {
    id: "R10",
    text: "one vote per term, durable before the reply",
    beforeDurable(node, update) {
      const { vote, term } = update.hardState;
      const known = node.disk.votes.get(term);
      if (known !== undefined && known !== vote) {
        throw new Violation("R10", `node ${node.id} votes for ${vote} in term ${term}, durable is ${known}`);
      }
    },
    onLeader(node) {
      const term = node.core?.term ?? 0;
      if (node.disk.votes.get(term) === node.id) return;
      throw new Violation("R10", `node ${node.id} leads in term ${term}, its own vote is not durable`);
    },
    onSend(node, message) {
      if (message.type !== MessageType.VoteResp || !message.granted) return;
      const slot = message.term * 256 + node.id;
      const known = granted.get(slot);
      if (known === undefined) granted.set(slot, message.to);
      else if (known !== message.to) {
        throw new Violation("R10", `node ${node.id} granted term ${message.term} to ${known} and ${message.to}`);
      }
    },
  };
}
