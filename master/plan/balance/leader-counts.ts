/** Counts the leaders on each host, for all shards or for one balancing group (see `createBalanceGroupNamer`). */
import type { HostId } from "../../../shared/types/ids.js";
import type { ShardRecord } from "../../db/index.js";
import type { LeaderClaim } from "../../detect/index.js";
import { IMBALANCE_TOLERANCE_FRACTION } from "./balance-counts.js";

/** A shard with its current leader, and the hosts to which leader balancing could move the leadership. */
export interface ShardLeadership {
  readonly shard: ShardRecord;
  /** The leader at the beginning of the round. */
  readonly leader: LeaderClaim;
  readonly group: LeaderCounts;
  /**
   * The hosts to which the leadership could move. Each of them runs another voter of the shard, and may get leaders. A
   * host is left out if the move would break the shard's `leader` placement rule.
   */
  readonly targets: readonly HostId[];
  isTransferred: boolean;
}

/** The number of leaders on each host, for all shards or for one balancing group. */
export class LeaderCounts {
  readonly name: string;
  /** The number of leaders on each host. It has an entry for every host that leads one of the shards, or could. */
  readonly counts = new Map<HostId, number>();
  /** Why transfers of these shards had to be skipped. */
  readonly obstacles = new Set<string>();
  readonly #shardsByHost = new Map<HostId, ShardLeadership[]>();
  readonly #routes = new Map<HostId, Map<HostId, Set<ShardLeadership>>>();
  #size = 0;

  constructor(name: string) {
    this.name = name;
  }

  add(led: ShardLeadership): void {
    const { hostId } = led.leader;
    const shards = this.#shardsByHost.getOrInsert(hostId, []);
    this.counts.set(hostId, shards.push(led));
    for (const target of led.targets) if (!this.counts.has(target)) this.counts.set(target, 0);
    this.#size += 1;
  }

  move({ leader }: ShardLeadership, to: HostId): void {
    this.counts.set(leader.hostId, this.count(leader.hostId) - 1).set(to, this.count(to) + 1);
  }

  count(hostId: HostId): number {
    return this.counts.get(hostId) ?? 0;
  }

  /** The shards that the host led at the beginning of the round. */
  shardsOf(hostId: HostId): readonly ShardLeadership[] {
    return this.#shardsByHost.get(hostId) ?? [];
  }

  /**
   * Returns the shards that the host led at the beginning of the round, grouped by the hosts that could take them over.
   */
  routesFrom(hostId: HostId): ReadonlyMap<HostId, Set<ShardLeadership>> {
    const known = this.#routes.get(hostId);
    if (known !== undefined) return known;
    const routes = new Map<HostId, Set<ShardLeadership>>();
    for (const led of this.shardsOf(hostId)) {
      for (const to of led.targets) routes.set(to, (routes.get(to) ?? new Set<ShardLeadership>()).add(led));
    }
    this.#routes.set(hostId, routes);
    return routes;
  }

  get mean(): number {
    return this.#size / this.counts.size;
  }

  /** Two hosts are uneven if their counts differ by more than this. */
  get tolerance(): number {
    return Math.max(1, Math.floor(IMBALANCE_TOLERANCE_FRACTION * this.mean));
  }

  /**
   * Returns a threshold: moving a leader from `from` to any host whose leader count is below the threshold does not
   * make the tally less even. A move is harmless in two cases. Either the receiver has fewer leaders than `from`, or
   * both hosts stay within a fixed band around the mean. The band is as wide as the tolerance.
   *
   * For example, with a mean of 80 the tolerance is 4, and the band is 78 to 82. If `from` has 79 leaders, the
   * threshold is 82.
   */
  harmlessBelow(from: HostId): number {
    const bandStart = Math.round(this.mean - this.tolerance / 2);
    const count = this.count(from);
    return count > bandStart ? Math.max(count, bandStart + this.tolerance) : count;
  }
}
