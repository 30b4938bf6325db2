/**
 * R28: a candidate whose log has a membership change that it does not know to be committed sends its commit index to
 * all other members, so that one that knows more can answer. Otherwise it counts votes by the old membership and may
 * wait for ever. Checked when a campaign begins with a pre-vote and `view` is up to date.
 */

import { MessageType } from "../../../../shared/raft/message.js";
import { membersOf } from "../../../../shared/types/membership.js";
import { unappliedChange } from "../changes.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";

export function candidatesAskForCommits(world: World): Invariant {
  /** Members that a new candidate has not yet sent its commit index to. */
  const owed = new Map<number, Set<number>>();
  const asking = new Set<number>();
  const hasOpenChange = (node: SimNode): boolean => {
    const index = unappliedChange(world, node);
    return index !== undefined && index > (node.core?.commit ?? 0);
  };
  return {
    id: "R28",
    text: "who asks for votes without knowing the members tells them how far it knows of",
    onStart(node) {
      owed.delete(node.id);
      asking.delete(node.id);
    },
    afterInput(node) {
      const { core } = node;
      if (core?.role !== "preCandidate") {
        asking.delete(node.id);
        owed.delete(node.id);
        return;
      }
      if (asking.has(node.id)) return;
      asking.add(node.id);
      if (node.behind || !hasOpenChange(node)) return;
      const others = [...membersOf(core.membership)].map(([id]) => id).filter((id) => id !== node.id);
      owed.set(node.id, new Set(others));
    },
    onSend(node, message) {
      if (message.type === MessageType.CommitNews) owed.get(node.id)?.delete(message.to);
    },
    afterOutput(node) {
      const [unnotified] = owed.get(node.id) ?? [];
      owed.delete(node.id);
      if (unnotified !== undefined)
        throw new Violation("R28", `node ${node.id} asks for votes and not ${unnotified} for more`);
    },
  };
}
