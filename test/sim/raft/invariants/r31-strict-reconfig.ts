/**
 * R31: with `strictReconfig` a leader appends a membership change from a client only if the members it hears are a
 * quorum of the new membership. It hears itself and those that answered within an election timeout.
 */
import { applyConfigChange } from "../../../../nodehost/rsm/members.js";
import type { Index, ReplicaId, Term } from "../../../../shared/types/ids.js";
import type { Membership } from "../../../../shared/types/membership.js";
import { isTextbookQuorum } from "../../../kit/majority.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";

/** The members that a leader heard when its log grew. */
interface Grown {
  readonly last: Index;
  readonly heard: ReadonlySet<ReplicaId>;
}

interface Leadership {
  readonly term: Term;
  last: Index;
  /** Each growth of the leader's log that is not yet handed to the disk, oldest first. */
  grown: Grown[];
}

export function changesKeepQuorums(world: World): Invariant {
  const { strictReconfig, electionTimeoutMs } = world.options;
  const leaderships = new Map<ReplicaId, Leadership>();
  const invariant: Invariant = { id: "R31", text: "after a membership change those that are heard are a quorum" };
  if (!strictReconfig) return invariant;
  return {
    ...invariant,
    onStart(node) {
      leaderships.delete(node.id);
    },
    afterInput(node) {
      const { core } = node;
      if (core?.role !== "leader") {
        leaderships.delete(node.id);
        return;
      }
      const { term, last } = core;
      const known = leaderships.get(node.id);
      if (known?.term !== term) leaderships.set(node.id, { term, last, grown: [] });
      else if (last > known.last) {
        known.last = last;
        known.grown.push({ last, heard: heardBy(node, electionTimeoutMs) });
      }
    },
    beforeAppend(node, update) {
      const known = leaderships.get(node.id);
      if (known === undefined || known.grown.length === 0) return;
      for (const block of update.blocks) {
        if (!block.hasConfigChange || block.term !== known.term) continue;
        const at = known.grown.find(({ last }) => last >= block.last);
        const change = world.decoder.decode(block)[block.first - block.baseIndex]?.change;
        if (at === undefined || change === undefined) continue;
        const { membership, refusal } = applyConfigChange(node.membership, change, block.last);
        if (refusal !== undefined || isQuorum(at.heard, node.membership, membership)) continue;
        const heard = [...at.heard].join(", ");
        throw new Violation("R31", `leader ${node.id} hears ${heard} and appends ${change.kind} ${change.replicaId}`);
      }
      known.grown = [];
    },
  };
}

function heardBy(node: SimNode, withinMs: number): ReadonlySet<ReplicaId> {
  const peers = node.core?.status().peers ?? [];
  const sinceMs = node.clock() - withinMs;
  const heard = peers.filter(({ match, lastContactMs }) => match > 0 && lastContactMs >= sinceMs);
  return new Set([node.id, ...heard.map(({ replicaId }) => replicaId)]);
}

/** A change that leaves the number of voters and witnesses as it is is always allowed. */
function isQuorum(heard: ReadonlySet<ReplicaId>, before: Membership, after: Membership): boolean {
  if (after.voters.size + after.witnesses.size === before.voters.size + before.witnesses.size) return true;
  return isTextbookQuorum(after, (id) => heard.has(id));
}
