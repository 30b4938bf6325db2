/**
 * Ranks the hosts that take over the leaders of a draining host, so that the least loaded hosts get the most leaders.
 * It needs no master: a host's load is estimated by counting the shards that it leads, among the shards with a replica
 * on this host.
 */

import { sumOf } from "../../../shared/collections/sum.js";
import { LIMITS } from "../../../shared/limits.js";
import type { Target, TimeMs } from "../../../shared/types/ids.js";
import type { Replica } from "../replica/replica.js";

/**
 * A host that restarted within this time and leads no shard is assumed to have lost its leaderships in the restart. Any
 * other host that leads no shard is probably kept free of leaders on purpose.
 */
const RESTART_WINDOW_MS = 600_000;

/**
 * Whether a shard is quiesced ("idle"), so that it sends no heartbeats. The leaders of active and idle shards are
 * spread separately. Otherwise many idle shards would dominate the counts, and hide that the few active ones are spread
 * unevenly.
 */
export type ShardActivity = "active" | "idle";

/** Tells which other hosts have restarted since a given time. */
export interface HostRestartSource {
  restartedSince(sinceMs: TimeMs): ReadonlySet<Target>;
}

/** Returns "idle" if the replica's shard is quiesced, so that it sends no heartbeats, and otherwise "active". */
export function shardActivityOf({ raft }: Replica): ShardActivity {
  return raft.quiesced ? "idle" : "active";
}

/** Ranks the hosts that could take over the leaderships of a draining host. */
export class LeadershipTargetRanker {
  readonly #leaders: Record<ShardActivity, Map<Target, number>> = { active: new Map(), idle: new Map() };
  /**
   * The hosts that have just restarted, so that V8 has not optimized their code yet. They rank last among equally
   * loaded hosts.
   */
  readonly #cold: ReadonlySet<Target>;
  /**
   * The hosts to which the last leadership transfer timed out. They rank last, because a timeout blocks a shard's
   * writes for an election timeout.
   */
  readonly #unresponsive = new Set<Target>();

  constructor(replicas: Iterable<Replica>, restarts: HostRestartSource, nowMs: TimeMs) {
    this.#cold = restarts.restartedSince(nowMs - LIMITS.coldProcessMs);
    const hosts = new Set<Target>();
    const leading = new Set<Target>();
    for (const replica of replicas) {
      if (!replica.working) continue;
      const { membership, leaderId } = replica.raft;
      for (const [id, host] of membership.voters) {
        if (id === replica.replicaId) continue;
        hosts.add(host);
        if (id !== leaderId) continue;
        leading.add(host);
        this.add(shardActivityOf(replica), host);
      }
    }
    // A host that leads no shard, although it has not restarted recently, is probably kept free of leaders on purpose:
    // it may be slow, drained or in a distant zone. With a count of 0 it would attract all the leaders, so it is given
    // the average count instead.
    const restarted = restarts.restartedSince(nowMs - RESTART_WINDOW_MS);
    for (const counts of Object.values(this.#leaders)) {
      const average = sumOf(counts.values(), Number) / Math.max(1, leading.size);
      for (const host of hosts) if (!leading.has(host) && !restarted.has(host)) counts.set(host, average);
    }
  }

  /** Negative if host `a` should get the next shard of this kind before host `b`. */
  compare(kind: ShardActivity, a: Target, b: Target): number {
    const counts = this.#leaders[kind];
    const lastIfIn = (hosts: ReadonlySet<Target>): number => Number(hosts.has(a)) - Number(hosts.has(b));
    return lastIfIn(this.#unresponsive) || (counts.get(a) ?? 0) - (counts.get(b) ?? 0) || lastIfIn(this.#cold);
  }

  add(kind: ShardActivity, host: Target): void {
    const counts = this.#leaders[kind];
    counts.set(host, (counts.get(host) ?? 0) + 1);
  }

  noteResult(host: Target, hasTakenOver: boolean): void {
    if (hasTakenOver) this.#unresponsive.delete(host);
    else this.#unresponsive.add(host);
  }
}
