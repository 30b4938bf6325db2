/**
 * R26: a node that uses pre-vote, and learns during a campaign that its term is outdated, campaigns again within two
 * heartbeat intervals on its clock, unless it hears from a leader first. Otherwise a member with an incomplete log that
 * does not use pre-vote could keep raising the term faster than the only possible winner campaigns (P17).
 */
import { type Message, MessageType } from "../../../../shared/raft/message.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";
import { protocolConfig } from "../options-protocol.js";

export function lateCampaignsAreRepeated(world: World): Invariant {
  /** The node that is just learning of a newer term. */
  let notified: { readonly node: SimNode; readonly term: number } | undefined;
  return {
    id: "R26",
    text: "whose campaign was late asks again within two heartbeats",
    onDeliver(node, message) {
      notified = isNewsOfTerm(node, message) ? { node, term: message.term } : undefined;
    },
    afterInput(node) {
      const { core } = node;
      if (notified?.node !== node || core === undefined) return;
      const { term } = notified;
      notified = undefined;
      // The node ignored the message, for example because its sender is removed.
      if (core.term !== term || !protocolConfig(world.options, node.id).preVote) return;
      world.ledger.faults.add("lateCampaigns");
      const waitMs = core.deadlineMs - node.clock();
      if (waitMs <= 2 * world.options.heartbeatIntervalMs) return;
      throw new Violation("R26", `node ${node.id} was late for term ${term} and waits ${waitMs} ms`);
    },
  };
}

function isNewsOfTerm({ core }: SimNode, message: Message): boolean {
  const { type, term } = message;
  if (core === undefined || term <= core.term) return false;
  if (core.role !== "preCandidate" && core.role !== "candidate") return false;
  return type === MessageType.VoteResp || (type === MessageType.PreVoteResp && !message.granted);
}
