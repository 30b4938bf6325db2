/**
 * M6: the membership that masters have confirmed for a shard never goes back, and equals the shard's own membership at
 * that index.
 */
import type { ShardId } from "../../../../shared/types/ids.js";
import type { Membership } from "../../../../shared/types/membership.js";
import { textOf } from "../ledger.js";
import type { Invariant, Sight } from "./invariant.js";

export function m6({ system, ledger, fail }: Sight): Invariant {
  const seen = new Map<number, Map<ShardId, Membership>>();
  const revisions = new Map<number, number>();
  return {
    onCrash: (number) => {
      seen.delete(number);
    },
    sample: () => {
      for (const [number, master] of system.masters) {
        const { revision } = master.store.view();
        if (revisions.get(number) === revision) continue;
        revisions.set(number, revision);
        const known = seen.get(number) ?? new Map<ShardId, Membership>();
        seen.set(number, known);
        for (const { shardId, confirmed } of master.store.view().shards.values()) {
          const before = known.get(shardId);
          if (confirmed === undefined || before === confirmed) continue;
          if (before !== undefined && confirmed.configChangeIndex < before.configChangeIndex) {
            fail(`M6: master ${number}, shard ${shardId}: ${textOf(before)} became ${textOf(confirmed)}`);
          }
          known.set(shardId, confirmed);
          const truth = ledger.at(shardId, confirmed.configChangeIndex);
          if (truth !== undefined && textOf(truth) !== textOf(confirmed)) {
            fail(`M6: master ${number}, shard ${shardId}: ${textOf(confirmed)}, truly ${textOf(truth)}`);
          }
        }
      }
    },
  };
}
