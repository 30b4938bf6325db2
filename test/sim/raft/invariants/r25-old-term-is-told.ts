/**
 * R25: a node that campaigns or leads in an old term, and whose message arrives, is told the newer term; otherwise it
 * could stay behind for ever (P16). Checked only if the receiver has already sent a message in its term: that term is
 * then durable, and the answer can leave immediately. Removed replicas get a different answer.
 */
import { type Message, MessageType } from "../../../../shared/raft/message.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";

/** Messages whose answer contains the receiver's term. */
const ANSWERED: readonly number[] = [MessageType.Vote, MessageType.PreVote, MessageType.Heartbeat];

export function lowerTermsAreAnswered(_world: World): Invariant {
  /** The highest term in which each node sent a message since its start. */
  const spokenIn = new Map<number, number>();
  /** Nodes that each node still has to answer. */
  const owed = new Map<number, Set<number>>();
  const isOwed = (node: SimNode, { type, term, from, lineage }: Message): boolean => {
    const { core } = node;
    if (core === undefined || term >= core.term || !ANSWERED.includes(type)) return false;
    const { removed, lineage: own } = core.membership;
    return spokenIn.get(node.id) === core.term && !removed.has(from) && lineage >= own;
  };
  return {
    id: "R25",
    text: "who is heard in a lower term is told the newer one",
    onStart(node) {
      spokenIn.delete(node.id);
      owed.delete(node.id);
    },
    onDeliver(node, message) {
      if (!isOwed(node, message)) return;
      const to = owed.get(node.id) ?? new Set();
      owed.set(node.id, to.add(message.from));
    },
    onSend(node, message) {
      if (claimsTerm(message)) spokenIn.set(node.id, message.term);
      if (message.term === node.core?.term) owed.get(node.id)?.delete(message.to);
    },
    afterOutput(node) {
      const [silentTo] = owed.get(node.id) ?? [];
      owed.delete(node.id);
      // The node has learned of an even newer term, which must become durable before it can answer.
      if (silentTo === undefined || spokenIn.get(node.id) !== node.core?.term) return;
      throw new Violation("R25", `node ${node.id} does not tell ${silentTo} of term ${node.core?.term}`);
    },
  };
}

/** True if the message leaves only after the sender's term is durable. */
function claimsTerm(message: Message): boolean {
  const { type } = message;
  if (type === MessageType.PreVoteResp) return !message.granted;
  if (type === MessageType.CommitNews) return false;
  return type !== MessageType.PreVote && type !== MessageType.RemovedNotice && type !== MessageType.Superseded;
}
