/**
 * R17: replicas with the same config change index have the same membership, also if it comes from a snapshot. The core
 * uses the applied one.
 */
import type { Membership } from "../../../../shared/types/membership.js";
import { membershipText } from "../machine.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";

export function membershipAgrees(world: World): Invariant {
  const { membershipAt } = world.ledger;
  const mustAgree = (node: SimNode, membership: Membership): void => {
    const text = membershipText(membership);
    const known = membershipAt.get(membership.configChangeIndex);
    if (membership.configChangeIndex < world.bootstrapBlock.last) return;
    if (known === undefined) membershipAt.set(membership.configChangeIndex, text);
    else if (known !== text) throw new Violation("R17", `node ${node.id} has membership ${text}, others ${known}`);
  };
  return {
    id: "R17",
    text: "same membership at same config change index, used by the core",
    onChange: (node) => mustAgree(node, node.membership),
    onRestore: (node, meta) => mustAgree(node, meta.membership),
    onStart(node) {
      if (node.disk.snapshot !== undefined) mustAgree(node, node.disk.snapshot.membership);
    },
    afterOutput(node) {
      const { core, applier } = node;
      if (core === undefined || applier.restoring) return;
      if (core.membership.configChangeIndex !== applier.membership.configChangeIndex) {
        const uses = core.membership.configChangeIndex;
        throw new Violation(
          "R17",
          `node ${node.id} uses membership ${uses}, applied is ${applier.membership.configChangeIndex}`,
        );
      }
    },
  };
}
