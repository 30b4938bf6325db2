/**
 * R27: a node that learns that its forwarded proposals were refused reports this to their owner, whatever its role and
 * term are by then. A refusal is final, and without the report the clients would wait for a timeout (P19).
 */
import { type Message, MessageType } from "../../../../shared/raft/message.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";

export function refusalsReachOwners(_world: World): Invariant {
  /** Per node the refused keys, and whether an output was taken since the refusal. */
  const owed = new Map<number, Map<string, boolean>>();
  return {
    id: "R27",
    text: "whose proposal was refused is told so",
    onStart(node) {
      owed.delete(node.id);
    },
    onDeliver(node, message) {
      const key = refusedKey(node, message);
      if (key === undefined) return;
      const keys = owed.get(node.id) ?? new Map<string, boolean>();
      owed.set(node.id, keys.set(key, false));
    },
    // Called before the reports of this output, so a key is late only if an earlier output should have reported it.
    afterOutput(node) {
      const keys = owed.get(node.id);
      if (keys === undefined) return;
      for (const [key, late] of keys) {
        if (late) throw new Violation("R27", `node ${node.id} does not report that ${key} was refused`);
        keys.set(key, true);
      }
    },
    onDropped(node, { kind, firstKey }) {
      if (kind === "propose") owed.get(node.id)?.delete(keyText(firstKey.incarnation, firstKey.sequence));
    },
  };
}

function refusedKey(node: SimNode, message: Message): string | undefined {
  const { core } = node;
  if (message.type !== MessageType.ProposeRefused) return undefined;
  if (core === undefined || message.incarnation !== node.incarnation) return undefined;
  const { removed, lineage } = core.membership;
  if (removed.has(message.from) || message.lineage < lineage) return undefined;
  return keyText(message.incarnation, message.firstSequence);
}

function keyText(incarnation: number, sequence: number): string {
  return `${incarnation}/${sequence}`;
}
