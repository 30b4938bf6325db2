/**
 * M17: `status` names a shard that has refused writes for several reports, if the leading master receives those
 * reports.
 */
import { assessDeployment } from "../../../../master/views/health.js";
import { buildMasterStatusReply } from "../../../../master/views/status-reply.js";
import { runAllSteps } from "../../../../shared/scheduling/sliced.js";
import type { ShardId } from "../../../../shared/types/ids.js";
import { whyRefusesWrites } from "../calm.js";
import type { Invariant, Sight } from "./invariant.js";

/** A bad bus delays a report by up to this many round trips. */
const LATE_RTTS = 20;

export function m17(sight: Sight): Invariant {
  const { system, ledger, blindMs, fail } = sight;
  if (system.heapLimits.size === 0) return {};
  /** Since when a shard has been refusing for the same reason, at the same membership, in the sight of one leader. */
  const refusing = new Map<ShardId, { readonly what: string; readonly sinceMs: number }>();
  /** The last plan may date from a moment at which a report was late, so one sample without the name is no fault. */
  let unnamed = new Set<ShardId>();
  return {
    sample: () => {
      const { nowMs } = system.world;
      const wereUnnamed = unnamed;
      unnamed = new Set();
      const master = system.leader()?.master;
      const [view, plan] = [master?.loop.view(), master?.loop.lastPlan];
      if (master === undefined || view?.detector.mayPlan !== true || plan === undefined) return refusing.clear();
      for (const shardId of ledger.shards) {
        const { confirmed, tombstone } = view.db.shards.get(shardId) ?? {};
        const isHeard = [...(confirmed?.voters.values() ?? []), ...(confirmed?.nonVotings.values() ?? [])].every(
          (hostId) => view.detector.hosts.get(hostId)?.fresh === true,
        );
        const isRecorded = confirmed?.configChangeIndex === ledger.newest(shardId)?.configChangeIndex;
        const why = tombstone === false && isHeard && isRecorded ? whyRefusesWrites(sight, shardId) : "";
        const what = `${why} ${view.masterTerm} ${confirmed?.configChangeIndex}`;
        if (refusing.get(shardId)?.what !== what) refusing.set(shardId, { what, sinceMs: nowMs });
        const forMs = nowMs - (refusing.get(shardId)?.sinceMs ?? nowMs);
        if (why === "" || forMs < blindMs + LATE_RTTS * system.options.rttMs) continue;
        const leading = { view, plan };
        const health = runAllSteps(assessDeployment(leading, { masters: master.members() }));
        const status = JSON.stringify(buildMasterStatusReply(master, "", { leading, health, why: "" }));
        if (new RegExp(`shard ${shardId} refuses writes|more shards refuse writes`).test(status)) continue;
        unnamed.add(shardId);
        if (!wereUnnamed.has(shardId)) continue;
        fail(
          `M17: status does not name shard ${shardId}, which has refused writes for ${Math.round(forMs)} ms: ${why}`,
        );
      }
    },
  };
}
