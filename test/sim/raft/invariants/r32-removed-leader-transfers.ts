/**
 * R32: a leader that applies its own removal tells a voter with its whole log to campaign, so that the shard does not
 * wait for an election timeout.
 */

import { MessageType } from "../../../../shared/raft/message.js";
import type { ReplicaId } from "../../../../shared/types/ids.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";

export function removedLeadersHandOver(world: World): Invariant {
  /** Removed leaders that have not yet named a successor. */
  const owed = new Set<ReplicaId>();
  return {
    id: "R32",
    text: "a leader that is removed hands over",
    onStart(node) {
      owed.delete(node.id);
    },
    onChange(node) {
      if (node.core?.role === "leader" && node.membership.removed.has(node.id)) owed.add(node.id);
    },
    onSend(node, message) {
      if (message.type !== MessageType.TimeoutNow || !owed.delete(node.id)) return;
      mayLead(world, node, message.to);
    },
    afterOutput(node) {
      if (owed.delete(node.id)) throw new Violation("R32", `leader ${node.id} was removed and names nobody`);
    },
  };
}

function mayLead(world: World, node: SimNode, heir: ReplicaId): void {
  if (!node.membership.voters.has(heir))
    throw new Violation("R32", `leader ${node.id} names ${heir}, which is no voter`);
  const disk = world.node(heir)?.disk;
  if (disk === undefined || disk.hardState.term > node.disk.hardState.term) return;
  const { last } = node.view;
  if (disk.log.last !== last || disk.log.term(last) !== node.view.term(last)) {
    throw new Violation(
      "R32",
      `leader ${node.id} names ${heir}, whose log ends at ${disk.log.last}, its own at ${last}`,
    );
  }
}
