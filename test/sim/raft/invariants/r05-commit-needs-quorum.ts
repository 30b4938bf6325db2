/**
 * R5: an entry that is committed for the first time has the term of the committing leader, and is durable on a quorum
 * of voters and witnesses with at least one voter among them.
 */

import type { ReplicaId } from "../../../../shared/types/ids.js";
import { isTextbookQuorum } from "../../../kit/majority.js";
import { membershipText } from "../machine.js";
import { type Invariant, Violation, type World } from "../model.js";

export function committedIsDurable(world: World): Invariant {
  return {
    id: "R5",
    text: "first committed on a durable quorum, in the leader's own term",
    onFirstCommit(node) {
      const { core } = node;
      if (core === undefined) return;
      const { commit, term } = core;
      const { ledger } = world;
      if (core.role !== "leader") {
        throw new Violation("R5", `node ${node.id} holds ${commit} as committed, leaders committed ${ledger.commit}`);
      }
      const here = node.view.term(commit);
      if (here !== term)
        throw new Violation("R5", `leader ${node.id} of term ${term} commits ${commit} of term ${here}`);
      const { membership } = core;
      const holds = (id: ReplicaId): boolean => {
        const log = world.node(id)?.disk.log;
        return log !== undefined && (log.term(commit) === here || log.first > commit + 1);
      };
      if (!isTextbookQuorum(membership, holds) || ![...membership.voters.keys()].some(holds)) {
        const where = `durable on ${[...world.nodes.keys()].filter(holds)} of ${membershipText(membership)}`;
        throw new Violation("R5", `leader ${node.id} commits ${commit}@${here}: ${where}`);
      }
      if (!isTextbookQuorum(membership, (id) => membership.voters.has(id) && holds(id))) ledger.witnessCommits += 1;
    },
  };
}
