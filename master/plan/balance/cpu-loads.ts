/**
 * Estimates the CPU use of each shard and each host. A host's estimate includes the effect of the leadership transfers
 * that the current balancing round has planned. Percentages refer to one core.
 */
import type { HostId } from "../../../shared/types/ids.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { ShardLeadership } from "./leader-counts.js";

/** The load of two hosts counts as uneven if their CPU use differs by at least this much. */
const CPU_GAP_PERCENT = 30;
/** A shard counts as hot if its CPU use is at least this percentage. */
export const HOT_SHARD_CPU_PERCENT = 5;
/** A shard counts as idle if its CPU use is below this percentage. */
const IDLE_PERCENT = 0.5;
/**
 * A shard's leadership moves to a less busy host only if the shard's CPU use is at most this fraction of the difference
 * between the two hosts. For example, hosts at 80 % and 40 % differ by 40 points, so the shard may use at most
 * 0.75 × 40 = 30 %. The move then leaves the hosts at 50 % and 70 %, which is closer together than before.
 */
const GAP_SHARE_MAX = 0.75;

/** True if the CPU use of the hosts differs by `CPU_GAP_PERCENT` or more. Hosts that report no CPU use are ignored. */
export function isCpuUneven({ view }: PlanContext, hostIds: readonly HostId[]): boolean {
  const known = hostIds.flatMap((hostId) => view.reports.of(hostId)?.load.cpuPercent || []);
  return Math.max(...known) - Math.min(...known) >= CPU_GAP_PERCENT;
}

/** The estimated CPU use of shards and hosts during one round of leader balancing. */
export class CpuLoads {
  readonly #ctx: PlanContext;
  readonly #receivers: ReadonlySet<HostId>;
  readonly #added = new Map<HostId, number>();
  readonly #requests = new Map<HostId, number>();

  constructor(ctx: PlanContext, receivers: ReadonlySet<HostId>) {
    this.#ctx = ctx;
    this.#receivers = receivers;
  }

  add(led: ShardLeadership): void {
    this.#requests.set(led.leader.hostId, (this.#requests.get(led.leader.hostId) ?? 0) + shardRequestRate(led));
  }

  move(led: ShardLeadership, to: HostId): void {
    this.#added.set(led.leader.hostId, (this.#added.get(led.leader.hostId) ?? 0) - this.percentOf(led));
    this.#added.set(to, (this.#added.get(to) ?? 0) + this.percentOf(led));
  }

  /**
   * Estimates the shard's CPU use. The CPU use of the leader's host is divided among the shards that this host leads,
   * in proportion to their request rates.
   */
  percentOf(led: ShardLeadership): number {
    const [{ hostId }, requests] = [led.leader, shardRequestRate(led)];
    return requests === 0 ? 0 : (this.#reported(hostId) * requests) / (this.#requests.get(hostId) ?? requests);
  }

  /**
   * Returns the hosts that should lead this shard instead, because they are much less busy than the leader's host. The
   * least busy host comes first.
   */
  coolerHosts(led: ShardLeadership): HostId[] {
    const limit = this.#expected(led.leader.hostId) - Math.max(CPU_GAP_PERCENT, this.percentOf(led) / GAP_SHARE_MAX);
    const cooler = [...this.#receivers].filter(
      (hostId) => this.#reported(hostId) > 0 && this.#expected(hostId) <= limit,
    );
    return cooler.sort((a, b) => this.#expected(a) - this.#expected(b));
  }

  /**
   * True if transferring the leadership to `to` would bring load back to a busy host, and so undo the work of
   * hot-shards.ts. A transfer whose only purpose is to even out the numbers of leaders must be skipped in that case.
   */
  wouldUndoRelief(led: ShardLeadership, to: HostId): boolean {
    const { memory } = this.#ctx;
    const { hostId, info } = led.leader;
    // A new leader takes some seconds to measure its load, and looks idle until then. So a hot shard that has just
    // moved is left where it is.
    const hasJustMoved = memory.isCooling(["hotShardMoved", info.shardId, info.replicaId]);
    const percent = this.percentOf(led);
    const [here, there] = [this.#expected(hostId), this.#expected(to) + percent];
    if (!hasJustMoved && (percent < IDLE_PERCENT || there <= here)) return false;
    // The target may be a slower machine, on which the shard would cost more than estimated. So after a hot shard has
    // moved away from a host, that host takes no load from a less busy host during a cooldown. The cooldown is renewed
    // for as long as balancing keeps trying to give the host such load, even if the transfer is refused for another
    // reason. Otherwise this cooldown would end together with the shard's, and the shard would return.
    const relieved = ["hostRelieved", to, this.#ctx.host(to)?.returnedMs] as const;
    if (memory.isCooling(relieved)) memory.startCooldown(relieved);
    const opensGap = percent >= HOT_SHARD_CPU_PERCENT && there - (here - percent) >= CPU_GAP_PERCENT;
    return hasJustMoved || opensGap || memory.isCooling(relieved);
  }

  #reported(hostId: HostId): number {
    return this.#ctx.view.reports.of(hostId)?.load.cpuPercent ?? 0;
  }

  #expected(hostId: HostId): number {
    return this.#reported(hostId) + (this.#added.get(hostId) ?? 0);
  }
}

/**
 * Returns the shard's requests per second, or 1 if the leader reports no load for this shard. So if a host does not
 * measure loads, all its shards count the same.
 */
export function shardRequestRate({ leader: { info } }: ShardLeadership): number {
  return info.load === undefined ? 1 : info.load.writesPerSecond + info.load.readsPerSecond;
}
