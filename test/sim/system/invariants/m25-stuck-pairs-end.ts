/**
 * M25: a joint pair does not outlast its new member for long, whatever `downAfter` is. The old member's vote counts only
 * together with the new one's, so one more failure could stop a shard that would have survived it before the move. The
 * time runs while the new member's host is the only machine that is away, and the masters may act.
 */
import type { ShardId, TimeMs } from "../../../../shared/types/ids.js";
import { memberAddressOf } from "../../../../shared/types/membership.js";
import { textOf } from "../ledger.js";
import type { Invariant, Sight } from "./invariant.js";

/** The time for reports, commits and the removal, after the masters have waited for twice `suspectMs`. */
const REMOVAL_MS = 20_000;

export function m25({ system, ledger, fail }: Sight): Invariant {
  let stuck = new Map<ShardId, TimeMs>();

  const isStuck = (shardId: ShardId): boolean => {
    const m = ledger.newest(shardId);
    if (m?.joint === undefined || ledger.leaderOf(shardId) === undefined) return false;
    const { incoming } = m.joint;
    if (!system.deadSince.has(system.numberOf(memberAddressOf(m, incoming) ?? ""))) return false;
    const isDisturbed = system.deadSince.size + system.isolatedSince.size + system.unlinkedSince.size > 1;
    const view = isDisturbed || system.brokerDownSince !== undefined ? undefined : system.leader()?.master.loop.view();
    if (view === undefined || !view.detector.mayPlan || view.db.scheduler.paused) return false;
    return [...m.voters, ...m.witnesses].every(([id, at]) => id === incoming || !ledger.isFailing(shardId, id, at));
  };

  return {
    sample: () => {
      const { nowMs } = system.world;
      stuck = new Map([...ledger.shards].filter(isStuck).map((shardId) => [shardId, stuck.get(shardId) ?? nowMs]));
      for (const [shardId, sinceMs] of stuck) {
        const m = ledger.newest(shardId);
        if (m !== undefined && nowMs - sinceMs > 2 * system.timing.suspectMs + REMOVAL_MS)
          fail(`M25: shard ${shardId} keeps its pair with a dead new member: ${textOf(m)}`);
      }
    },
  };
}
