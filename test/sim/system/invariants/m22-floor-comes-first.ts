/**
 * M22: masters lift a deployment to feature level 11 before they do anything else, because they have no rules for a lower
 * level. So below that level shard 0 has no host and no joint configuration, and no master sends a request.
 */
import { textOf } from "../ledger.js";
import { textOfRequest } from "../tap.js";
import type { Invariant, Sight } from "./invariant.js";

const FLOOR = 11;

export function m22({ system, fail }: Sight): Invariant {
  return {
    sample: () => {
      for (const [number, { store }] of system.masters) {
        if (store.featureLevel < FLOOR && store.view().hosts.size > 0)
          fail(`M22: master ${number} has registered a host at feature level ${store.featureLevel}`);
      }
    },
    onRequest: ({ master, request }) => {
      const level = system.masters.get(master)?.store.featureLevel ?? FLOOR;
      if (level < FLOOR) fail(`M22: ${textOfRequest(request)} at feature level ${level}`);
    },
    onMasterMembership: (membership) => {
      const level = Math.max(...[...system.masters.values()].map(({ store }) => store.featureLevel));
      if (membership.joint !== undefined && level < FLOOR)
        fail(`M22: the masters have ${textOf(membership)} at feature level ${level}`);
    },
  };
}
