/**
 * Evens out the hosts' leader counts in one tally. A tally covers either all shards (the total) or one group of shards,
 * such as a keyspace. The balancer uses single transfers and chains of transfers. A chain is needed if the host with
 * too many leaders shares no shard with the host that has too few: A passes a leader to B, and B passes another leader
 * to C.
 *
 * A chain that evens out a group also changes the total counts of its first and last host. If that would make the total
 * less even, the chain continues through other groups until it is back at its first host. The simplest case is a swap:
 * A passes a leader of one keyspace to B, and B returns a leader of another keyspace.
 *
 * Invariant: a chain for a group makes neither the total nor another group less even. So the transfers come to an end.
 */
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { LeaderCounts, ShardLeadership } from "./leader-counts.js";
import type { LeaderRound } from "./leader-round.js";

/**
 * Limits the search steps in a balancing round, so that searching costs at most a few times as much as counting the
 * leaders. Repairs are part of the same plan, and start only when the whole plan is complete. So a long search would
 * delay them.
 */
const SEARCH_STEPS_MAX = { base: 200_000, perShard: 10 };

type Chain = readonly { readonly led: ShardLeadership; readonly to: HostId }[];

/**
 * The end of an unfinished chain of transfers: `hostId` still has to pass on the leadership of one shard in `tally`.
 */
interface OpenEnd {
  readonly chain: Chain;
  readonly hostId: HostId;
  readonly tally: LeaderCounts;
  /**
   * Decides where the chain may end. A host whose count in `tally` is below this value may keep the leadership that it
   * receives. Any other host must pass on the leadership of another shard.
   */
  readonly keepsBelow: number;
}

/**
 * Transfers leaderships away from the hosts with the most leaders, until no chain of up to `lengthMax` transfers helps.
 */
export function* evenOutLeaderCounts(
  round: LeaderRound,
  tally: LeaderCounts,
  lengthMax: number,
): SteppedComputation<void> {
  const stepsMax = SEARCH_STEPS_MAX.base + SEARCH_STEPS_MAX.perShard * round.ctx.view.db.shards.size;
  const donors = new Set(tally.counts.keys());
  while (donors.size > 0 && !round.isCutShort) {
    const from = [...donors].reduce((most, hostId) => (tally.count(hostId) > tally.count(most) ? hostId : most));
    if (tally.count(from) - Math.min(...tally.counts.values()) <= tally.tolerance) return;
    const search = new ChainSearch(round, tally, from);
    const chain = yield* search.find(lengthMax);
    for (const { led, to } of chain ?? []) {
      if (!round.transfer(led, to, `that evens out the leaders of ${tally.name}`)) return;
    }
    if (chain === undefined) donors.delete(from);
    if (chain === undefined && lengthMax === Number.POSITIVE_INFINITY) search.dropHopeless(donors);
    round.isCutShort ||= round.searchSteps > stepsMax;
  }
}

/**
 * A breadth-first search for the shortest chain of transfers that takes one leadership from the start host, and makes
 * the tally (the hosts' leader counts) more even. In a chain, host A passes a leadership to B, B passes another to C,
 * and so on.
 */
class ChainSearch {
  readonly #round: LeaderRound;
  readonly #tally: LeaderCounts;
  readonly #start: HostId;
  readonly #queue: OpenEnd[];
  /**
   * The visited set of the search. For each tally and host, it holds the highest `keepsBelow` among the chains that
   * have reached the host. A chain with a higher `keepsBelow` can end at more hosts, so only such a chain may visit the
   * host again.
   */
  readonly #reached = new Map<LeaderCounts, Map<HostId, number>>();
  /**
   * A chain can span several groups of shards, such as keyspaces. A keeper is a host at which a chain has ended within
   * one group: the host keeps the leadership that it receives, instead of passing on another leadership.
   */
  readonly #keepers = new Set<HostId>();
  /**
   * The hosts from which the search has tried to continue a chain in the other groups, after the chain had reached a
   * keeper (see `#continueInOtherGroups`). Each host is tried only once.
   */
  readonly #givers = new Set<HostId>();
  #lowestKeeperTotal = Number.POSITIVE_INFINITY;

  constructor(round: LeaderRound, tally: LeaderCounts, start: HostId) {
    this.#round = round;
    this.#tally = tally;
    this.#start = start;
    this.#queue = [{ chain: [], hostId: start, tally, keepsBelow: tally.count(start) - tally.tolerance }];
  }

  *find(lengthMax: number): SteppedComputation<Chain | undefined> {
    for (const end of this.#queue) {
      yield;
      const mayContinue = end.chain.length + 1 < lengthMax;
      for (const to of this.#targetsOf(end)) {
        const mayKeep = end.tally.count(to) < end.keepsBelow && !this.#keepers.has(to);
        const isComplete = mayKeep && this.#isTotalKept(to);
        const chain = isComplete || mayContinue ? this.#extend(end, to) : undefined;
        if (chain === undefined) continue;
        if (isComplete) return chain;
        if (mayKeep) this.#continueInOtherGroups(chain, to);
        this.#queue.push({ ...end, chain, hostId: to });
      }
    }
    return undefined;
  }

  /**
   * Removes from `donors` the hosts from which a search would fail too. Call it only after a search without a length
   * limit has failed.
   *
   * Suppose that the failed search started at A and reached B. B has at most as many leaders as A, and every host that
   * B can reach has been tried already. So a search that starts at B would fail too.
   *
   * The exception is a B that is in `#givers`. A chain that starts at such a host may return to it through another
   * group, and so leave the total counts unchanged. Such a host stays in `donors`.
   */
  dropHopeless(donors: Set<HostId>): void {
    for (const hostId of this.#reached.get(this.#tally)?.keys() ?? []) {
      if (!this.#givers.has(hostId)) donors.delete(hostId);
    }
  }

  /**
   * Returns the hosts to which the chain can continue. For the chain's first transfer, the hosts with the fewest
   * leaders come first.
   */
  #targetsOf({ chain, tally, hostId }: OpenEnd): HostId[] {
    const { total } = this.#round;
    const targets = [...tally.routesFrom(hostId).keys()];
    this.#round.searchSteps += targets.length;
    if (chain.length > 0) return targets;
    return targets.sort((a, b) => tally.count(a) - tally.count(b) || total.count(a) - total.count(b));
  }

  #isTotalKept(last: HostId): boolean {
    const { total } = this.#round;
    return this.#tally === total || last === this.#start || total.count(last) < total.harmlessBelow(this.#start);
  }

  /**
   * Extends the chain by a transfer to `to`. Returns undefined if no leadership can go to that host. It also returns
   * undefined if an earlier chain has reached the host with an equal or higher `keepsBelow`, because that earlier chain
   * can already end wherever this chain could.
   */
  #extend({ chain, tally, hostId, keepsBelow }: OpenEnd, to: HostId): Chain | undefined {
    const round = this.#round;
    const reached = this.#reached.getOrInsert(tally, new Map());
    if (keepsBelow <= (reached.get(to) ?? 0)) return undefined;
    const led = round.chooseShard(tally, hostId, to, (candidate) => {
      const undoesRelief = round.cpu.wouldUndoRelief(candidate, to);
      if (undoesRelief) round.noteObstacle(candidate, "hot shards would make a host too busy");
      return !undoesRelief && chain.every((link) => link.led !== candidate);
    });
    if (led === undefined) return undefined;
    reached.set(to, keepsBelow);
    return [...chain, { led, to }];
  }

  /**
   * Continues a chain that has evened out its group of shards (such as a keyspace), but would make the total counts
   * less even: its last host, `keeper`, now has one leader too many, counted over all groups.
   *
   * To make up for that, one host must pass on a leadership of any group. That host can be the keeper, or a host with a
   * higher total. In the second case the totals change as if that host had passed a leader to the keeper, so a host
   * qualifies if such a transfer would be harmless (`harmlessBelow`).
   */
  #continueInOtherGroups(chain: Chain, keeper: HostId): void {
    const { total, groups } = this.#round;
    this.#keepers.add(keeper);
    // The lower the keeper's total, the more of the other hosts qualify. So skip them if an earlier keeper had the same
    // or a lower total: all the hosts that qualify now were queued for that keeper.
    const others = total.count(keeper) < this.#lowestKeeperTotal ? [...total.counts.keys()] : [];
    this.#lowestKeeperTotal = Math.min(this.#lowestKeeperTotal, total.count(keeper));
    for (const hostId of [keeper, ...others.filter((other) => total.count(keeper) < total.harmlessBelow(other))]) {
      if (this.#givers.has(hostId)) continue;
      this.#givers.add(hostId);
      for (const tally of groups.values())
        if (tally.count(hostId) > 0)
          this.#queue.push({ chain, hostId, tally, keepsBelow: tally.harmlessBelow(hostId) });
    }
  }
}
