/**
 * Evens out one tally of leaders, by transfers and chains of transfers. A chain is needed if the host with too many
 * leaders shares no shard with the host that has too few: A passes a leader to B, and B passes another one to C.
 *
 * A chain that evens out a group also changes the totals of its two ends. If that would make the total less even, the
 * chain continues through other groups until it is back at its first host. The simplest case is a swap: A passes a leader
 * of one keyspace to B, and B returns a leader of another keyspace.
 *
 * Invariant: a chain for a group makes neither the total nor another group less even. So the transfers come to an end.
 */
import type { Sliced } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { LeaderRound } from "./leader-round.js";
import type { LeaderTally, LedShard } from "./leader-tally.js";

/** Bounds the searches of a round to a few times the work of counting the leaders, because repairs wait for the plan. */
const SEARCH_STEPS_MAX = { base: 200_000, perShard: 10 };

type Chain = readonly { readonly led: LedShard; readonly to: HostId }[];

/** The end of an unfinished chain: `hostId` has to pass on one leader of `tally`. */
interface OpenEnd {
  readonly chain: Chain;
  readonly hostId: HostId;
  readonly tally: LeaderTally;
  /** A host may keep that leader if its count is below this. */
  readonly keepsBelow: number;
}

/** Takes leaders from the host with the most, until no chain of up to `lengthMax` transfers helps. */
export function* evenOut(round: LeaderRound, tally: LeaderTally, lengthMax: number): Sliced<void> {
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

/** A breadth-first search for the shortest chain that takes a leader from one host, and evens out the tally. */
class ChainSearch {
  readonly #round: LeaderRound;
  readonly #tally: LeaderTally;
  readonly #start: HostId;
  readonly #queue: OpenEnd[];
  /** The highest `keepsBelow` with which a leader of each tally has reached each host. */
  readonly #reached = new Map<LeaderTally, Map<HostId, number>>();
  /** The hosts at which a chain has left a leader, and those from which a chain has continued in another group. */
  readonly #keepers = new Set<HostId>();
  readonly #givers = new Set<HostId>();
  #lowestKeeperTotal = Number.POSITIVE_INFINITY;

  constructor(round: LeaderRound, tally: LeaderTally, start: HostId) {
    this.#round = round;
    this.#tally = tally;
    this.#start = start;
    this.#queue = [{ chain: [], hostId: start, tally, keepsBelow: tally.count(start) - tally.tolerance }];
  }

  *find(lengthMax: number): Sliced<Chain | undefined> {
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
   * Must follow a search without a length limit that has failed. A host that it has reached has no more leaders than the
   * start, and no other routes. So a search from there would fail too, unless a chain can return to that host.
   */
  dropHopeless(donors: Set<HostId>): void {
    for (const hostId of this.#reached.get(this.#tally)?.keys() ?? []) {
      if (!this.#givers.has(hostId)) donors.delete(hostId);
    }
  }

  /** The first transfer of a chain prefers the host with the fewest leaders. */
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

  /** Undefined if no leader can go to that host, or if an earlier chain has got there on terms that are as good. */
  #extend({ chain, tally, hostId, keepsBelow }: OpenEnd, to: HostId): Chain | undefined {
    const round = this.#round;
    const reached = this.#reached.get(tally) ?? new Map<HostId, number>();
    this.#reached.set(tally, reached);
    if (keepsBelow <= (reached.get(to) ?? 0)) return undefined;
    const led = round.chooseShard(tally, hostId, to, (candidate) => {
      const undoesRelief = round.cpu.wouldUndoRelief(candidate, to);
      if (undoesRelief) round.noteObstacle(candidate, "hot");
      return !undoesRelief && chain.every((link) => link.led !== candidate);
    });
    if (led === undefined) return undefined;
    reached.set(to, keepsBelow);
    return [...chain, { led, to }];
  }

  /** The keeper has one leader too many in total. It passes one on, or a host with a higher total does so instead. */
  #continueInOtherGroups(chain: Chain, keeper: HostId): void {
    const { total, groups } = this.#round;
    this.#keepers.add(keeper);
    // An earlier keeper with a total as low has already tried all these hosts.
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
