/**
 * R24: while a leader's lease runs on its own clock, nobody is elected in a higher term. Three checks: no lease of an
 * earlier leader runs when a node becomes leader; a node that has promised not to vote neither votes nor campaigns,
 * except in a transfer; while a lease runs, the leader and the voters bound by their promise are a quorum. So a read by
 * lease is as fresh as one confirmed by a heartbeat round; R16 compares both with the commit index.
 */

import { MessageType } from "../../../../shared/raft/message.js";
import { isTextbookQuorum } from "../../../kit/majority.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";

export function leasesExclude(world: World): Invariant {
  /** The last vote request that each node received. */
  const asked = new Map<number, { readonly from: number; readonly term: number; readonly transfer: boolean }>();
  /** The last term whose leader each node has known. Evidence of a failure makes the node itself forget that leader. */
  const ledTerms = new Map<number, number>();
  const promised = (node: SimNode): boolean => {
    // A node that is down makes the promise again when it starts.
    return node.core === undefined || node.core.promisedUntilMs > node.clock();
  };
  const leftMs = (node: SimNode): number => (node.core?.leaseUntilMs ?? Number.NEGATIVE_INFINITY) - node.clock();
  const isBacked = (leader: SimNode): boolean =>
    isTextbookQuorum(leader.membership, (id) => {
      const node = world.node(id);
      return id === leader.id || (node !== undefined && promised(node));
    });
  return {
    id: "R24",
    text: "nobody becomes leader while the lease of an earlier one runs",
    onLeader(node) {
      for (const other of world.nodes.values()) {
        if (other.core?.role !== "leader" || other.core.term >= (node.core?.term ?? 0) || leftMs(other) <= 0) continue;
        const lease = `the lease of ${other.id} (term ${other.core.term}) runs for ${leftMs(other)} ms`;
        throw new Violation("R24", `node ${node.id} is elected in term ${node.core?.term}, ${lease}`);
      }
    },
    onDeliver(node, message) {
      if (message.type !== MessageType.Vote) return;
      const { from, term, transfer } = message;
      asked.set(node.id, { from, term, transfer });
    },
    onSend(node, message) {
      const { core } = node;
      if (core === undefined || !promised(node)) return;
      if (message.type === MessageType.Vote && !message.transfer && core.role === "candidate") {
        throw new Violation("R24", `node ${node.id} campaigns in term ${core.term}, and promised its vote to nobody`);
      }
      // A late vote for a term that already has its leader elects nobody.
      if (message.type !== MessageType.VoteResp || !message.granted) return;
      if (core.leaderId !== 0 || ledTerms.get(node.id) === message.term) return;
      const vote = asked.get(node.id);
      if (vote?.from !== message.to || vote.term !== message.term || vote.transfer) return;
      throw new Violation("R24", `node ${node.id} votes for ${message.to}, and promised its vote to nobody`);
    },
    afterInput(node) {
      if (node.core !== undefined && node.core.leaderId !== 0) ledTerms.set(node.id, node.core.term);
      if (node.core?.role !== "leader" || leftMs(node) <= 0 || isBacked(node)) return;
      const what = `the lease of ${node.id} (term ${node.core.term}) runs for ${leftMs(node)} ms`;
      throw new Violation("R24", `${what}, and no quorum with it has promised`);
    },
  };
}
