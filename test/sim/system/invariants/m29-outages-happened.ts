/**
 * M29: every outage in the event log has happened. The shard did not serve between the exact times of an outage, and it
 * did not serve during all of the time that an event gives as an upper bound. A shard serves while it keeps a leader
 * that applies its entries, and that a quorum of healthy members follows.
 */
import type { ShardOutage } from "../../../../master/db/index.js";
import type { Index, ReplicaId, ShardId } from "../../../../shared/types/ids.js";
import { isQuorum } from "../../../../shared/types/quorum.js";
import type { Invariant, Sight } from "./invariant.js";

/** Hosts merge gaps that are this close, and notice a new leader a little after its first commit. */
const TOLERANCE_MS = 1_000;

interface Progress {
  readonly atMs: number;
  readonly term: number;
  readonly lastIndex: Index;
}

interface Period {
  readonly fromMs: number;
  readonly toMs: number;
}

export function m29({ system, ledger, fail }: Sight): Invariant {
  const progress = new Map<ShardId, Progress>();
  /** The periods in which each shard has served from every sample to the next. */
  const served = new Map<ShardId, Period[]>();
  let nextSequence = 0;

  const sampleShard = (shardId: ShardId, nowMs: number): void => {
    const leader = ledger.leaderOf(shardId);
    const before = progress.get(shardId);
    progress.delete(shardId);
    const membership = ledger.newest(shardId);
    if (leader === undefined || membership === undefined) return;
    const { replicaId, term, lastIndex, appliedIndex } = system.cluster.host(leader).stats(shardId);
    const follows = (id: ReplicaId): boolean => {
      const hostId = membership.voters.get(id) ?? membership.witnesses.get(id) ?? "";
      const stats = ledger.stats(hostId, shardId, id);
      return stats?.term === term && stats.leaderId === replicaId && !ledger.isFailing(shardId, id, hostId);
    };
    if (!follows(replicaId) || !isQuorum(membership, follows)) return;
    progress.set(shardId, { atMs: nowMs, term, lastIndex });
    if (before?.term !== term || appliedIndex < before.lastIndex) return;
    const periods = served.getOrInsert(shardId, []);
    const fromMs = periods.at(-1)?.toMs === before.atMs ? periods.pop()?.fromMs : undefined;
    periods.push({ fromMs: fromMs ?? before.atMs, toMs: nowMs });
  };

  const check = ({ shardId, beganAtMs, endedAtMs, isUpperBound }: ShardOutage, offsetMs: number): void => {
    const [beganMs, endedMs] = [beganAtMs - offsetMs, endedAtMs - offsetMs];
    const isContradicted = ({ fromMs, toMs }: Period): boolean =>
      isUpperBound
        ? fromMs <= beganMs && toMs >= endedMs
        : Math.min(toMs, endedMs - TOLERANCE_MS) - Math.max(fromMs, beganMs + TOLERANCE_MS) > TOLERANCE_MS;
    const period = endedAtMs === 0 ? undefined : served.get(shardId)?.find(isContradicted);
    if (period === undefined) return;
    const reported = `an outage of shard ${shardId} from ${Math.round(beganMs)} to ${Math.round(endedMs)} is reported`;
    fail(`M29: ${reported}, but it served from ${Math.round(period.fromMs)} to ${Math.round(period.toMs)}`);
  };

  return {
    sample: () => {
      for (const shardId of ledger.shards) sampleShard(shardId, system.world.nowMs);
    },
    onPlan: ({ view: { db, wallClockMs } }) => {
      if (db.nextEventSequence === nextSequence) return;
      const outages = db.events.flatMap((event) => (event.sequence >= nextSequence && event.outages?.shards) || []);
      for (const outage of outages) check(outage, wallClockMs - system.world.nowMs);
      nextSequence = db.nextEventSequence;
    },
  };
}
