/**
 * R13: only voters of the applied membership campaign and lead, and only after they have applied every committed
 * membership change. Only votes of voters and witnesses count. Only removed replicas are told that they are removed. No
 * message from a removed replica raises the term of a node that has applied the removal, except the TimeoutNow with
 * which a removed leader names its successor.
 */

import { MessageType } from "../../../../shared/raft/message.js";
import { isTextbookQuorum } from "../../../kit/majority.js";
import { membershipText } from "../machine.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";

export function onlyVotersCount(world: World): Invariant {
  /** Granted votes that reached each node in the newest term with any. */
  const grants = new Map<number, { readonly term: number; readonly from: Set<number> }>();
  /** Nodes in a campaign; only the beginning of a campaign is checked. */
  const campaigning = new Set<number>();
  const mustKnowItsQuorum = (node: SimNode): void => {
    const { core, view } = node;
    if (core !== undefined && core.applied < view.first - 1) {
      throw new Violation("R13", `node ${node.id} campaigns before snapshot ${view.first - 1} is restored`);
    }
    for (let index = node.applier.applied + 1; core !== undefined && index <= core.commit; index++) {
      const block = view.blockAt(index);
      if (block === undefined || !block.hasConfigChange) continue;
      if (world.decoder.decode(block)[index - block.baseIndex]?.change === undefined) continue;
      throw new Violation("R13", `node ${node.id} campaigns with the committed change ${index} not applied`);
    }
  };
  /** Nodes that are just receiving a message from a removed replica, with their term before it. */
  const heardRemoved = new Map<number, { readonly term: number; readonly from: number }>();
  return {
    id: "R13",
    text: "removed and non-voting replicas are never counted, never campaign, never lead",
    onDeliver(node, message) {
      const { core } = node;
      const isLastWord = message.type === MessageType.TimeoutNow && core?.leaderId === message.from;
      if (core?.membership.removed.has(message.from) && !isLastWord)
        heardRemoved.set(node.id, { term: core.term, from: message.from });
      else heardRemoved.delete(node.id);
      if (message.type !== MessageType.VoteResp || !message.granted) return;
      let known = grants.get(node.id);
      if (known === undefined || known.term < message.term) {
        known = { term: message.term, from: new Set() };
        grants.set(node.id, known);
      }
      if (known.term === message.term) known.from.add(message.from);
    },
    onLeader(node) {
      const { core } = node;
      if (core === undefined) return;
      const known = grants.get(node.id);
      const hasVoted = (id: number): boolean =>
        id === node.id ? node.disk.votes.get(core.term) === id : known?.term === core.term && known.from.has(id);
      if (isTextbookQuorum(core.membership, hasVoted)) return;
      const votes = `the votes of ${[...world.nodes.keys()].filter(hasVoted)} in ${membershipText(core.membership)}`;
      throw new Violation("R13", `node ${node.id} leads term ${core.term} with ${votes}`);
    },
    afterInput(node) {
      const heard = heardRemoved.get(node.id);
      heardRemoved.delete(node.id);
      if (heard !== undefined && node.core !== undefined && node.core.term > heard.term) {
        const terms = `from ${heard.term} to ${node.core.term}`;
        throw new Violation("R13", `node ${node.id} rises ${terms} on account of ${heard.from}, which is removed`);
      }
      const { core } = node;
      if (core === undefined || core.role === "follower") {
        campaigning.delete(node.id);
        return;
      }
      if (!core.membership.voters.has(node.id)) {
        throw new Violation("R13", `node ${node.id} is ${core.role} without being a voter`);
      }
      if (core.role === "leader" || campaigning.has(node.id)) return;
      campaigning.add(node.id);
      mustKnowItsQuorum(node);
    },
    onRemoved(node, why) {
      if (why !== "removed" || !world.ledger.membership.removed.has(node.id)) {
        throw new Violation("R13", `node ${node.id} stops as ${why} and is a member`);
      }
    },
  };
}
