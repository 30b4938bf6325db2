/**
 * R30: a follower that has applied everything it knows to be committed accepts the next entries, however many
 * uncommitted ones it holds. Only further entries can commit or remove those, so a refusal would stop the shard for
 * ever.
 */

import { type Message, MessageType } from "../../../../shared/raft/message.js";
import type { Index, ReplicaId } from "../../../../shared/types/ids.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";

export function idleFollowersTakeEntries(world: World): Invariant {
  /** The last index that the node's log must reach with the current input. */
  const expected = new Map<ReplicaId, Index>();
  const invariant: Invariant = { id: "R30", text: "a follower with nothing to apply takes its leader's entries" };
  if (world.options.busyBytesMax === 0) return invariant;
  return {
    ...invariant,
    onDeliver(node, message) {
      const last = lastOf(node, message);
      if (last !== undefined) expected.set(node.id, last);
    },
    afterInput(node) {
      const last = expected.get(node.id);
      if (last === undefined) return;
      expected.delete(node.id);
      if (node.core === undefined || node.core.last >= last) return;
      throw new Violation("R30", `node ${node.id} refuses entries to ${last} and has nothing to apply`);
    },
  };
}

/** Last index of the entries that `node` must accept; undefined if the message has none or the node may refuse them. */
function lastOf({ core, witness }: SimNode, message: Message): Index | undefined {
  if (message.type !== MessageType.Replicate || core === undefined || core.applied < core.commit) return undefined;
  if (core.leaderId !== message.from || core.term !== message.term || message.lineage < core.membership.lineage) {
    return undefined;
  }
  if (core.membership.removed.has(message.from)) return undefined;
  const { last, lastTerm } = core.status();
  if (message.prevIndex !== last || message.prevTerm !== lastTerm) return undefined;
  if (message.blocks.some((block) => block.isMetadata !== witness)) return undefined;
  return message.blocks.at(-1)?.last;
}
