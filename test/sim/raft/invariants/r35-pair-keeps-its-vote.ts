/**
 * R35: no member withholds its half of a pair's vote from members that depend on it.
 * - A member that takes itself for non-voting, and has a change that it does not know to be committed, sends its commit
 *   index to all members when it refuses a candidate for its shorter log.
 * - A member of a pair does not stop on a notice of removal from its leader, which may be the only one that knows.
 */
import { MessageType } from "../../../../shared/raft/message.js";
import type { ReplicaId } from "../../../../shared/types/ids.js";
import { isInJointPair, membersOf } from "../../../../shared/types/membership.js";
import { unappliedChange } from "../changes.js";
import { type Invariant, Violation, type World } from "../model.js";

export function pairsKeepTheirVote(world: World): Invariant {
  /** The members that a node must tell in its next output. */
  const owed = new Map<ReplicaId, Set<ReplicaId>>();
  /** Members of a pair that have received a notice of removal from their leader, and no other reason to stop. */
  const mustStay = new Map<ReplicaId, boolean>();
  return {
    id: "R35",
    text: "a member that joins or leaves a pair does not block an election",
    onStart(node) {
      owed.delete(node.id);
      mustStay.delete(node.id);
    },
    onRemoved(node) {
      if (mustStay.get(node.id) !== true || node.membership.removed.has(node.id)) return;
      throw new Violation("R35", `node ${node.id} leaves its pair on the word of its leader alone`);
    },
    onDeliver(node, m) {
      const { core, view } = node;
      if (m.type === MessageType.InstallSnapshot && m.snapshot.membership.removed.has(node.id))
        mustStay.set(node.id, false);
      if (m.type === MessageType.RemovedNotice && core !== undefined && mustStay.get(node.id) !== false) {
        mustStay.set(node.id, m.from === core.leaderId && isInJointPair(core.membership, node.id));
      }
      if (m.type !== MessageType.PreVote || core === undefined || node.behind || m.term <= core.term) return;
      const { nonVotings, removed } = core.membership;
      const mayAnswer = core.leaderId === 0 && core.promisedUntilMs <= node.clock() && !removed.has(m.from);
      const isAhead = m.lastIndex < view.last && m.lastTerm <= (view.term(view.last) ?? 0);
      if (!mayAnswer || !isAhead || !nonVotings.has(node.id)) return;
      if ((unappliedChange(world, node) ?? 0) <= core.commit) return;
      owed.set(node.id, new Set([...membersOf(core.membership)].map(([id]) => id).filter((id) => id !== node.id)));
    },
    onSend(node, message) {
      if (message.type === MessageType.CommitNews) owed.get(node.id)?.delete(message.to);
    },
    afterOutput(node) {
      const [untold] = owed.get(node.id) ?? [];
      owed.delete(node.id);
      if (untold !== undefined) throw new Violation("R35", `node ${node.id} does not tell ${untold} its commit index`);
    },
  };
}
