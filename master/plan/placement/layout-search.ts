/**
 * Finds the move that improves a shard's layout the most (placement-costs.ts). Balancing makes that move, and `status`
 * uses the same search to tell whether balancing will.
 *
 * Sometimes no single move helps, because another member is in the way. For example, the only host of a zone has the
 * witness, and both voters are in another zone. The search then looks for two moves, and returns the first of them.
 *
 * No move makes the loss of a domain fatal (`PlacementCosts.exposesDomain`).
 */
import type { HostId } from "../../../shared/types/ids.js";
import { membersOf, type Role, roleOf } from "../../../shared/types/membership.js";
import type { HostRecord, MasterStateView, ShardRecord, ShardSpec } from "../../db/index.js";
import {
  addCosts,
  type Cost,
  compareLexicographically,
  type PlacedMember,
  PlacementCosts,
  signOf,
  stayingMembers,
} from "../costs/placement-costs.js";
import { isReservedForOthers, matchesHostFilters, parsePlacementRules } from "../costs/placement-rules.js";
import { fillsSameSlots } from "../facts/non-voter-slots.js";

interface Member extends PlacedMember {
  readonly isMovable: boolean;
}

/** A move of one member. If the host `to` has a non-voting member, that member is promoted. */
export interface LayoutMove {
  readonly member: PlacedMember;
  readonly to: HostRecord;
  /** The change of the layout's cost. It is an improvement, unless the move only makes way for another one. */
  readonly change: Cost;
}

/** Says whether a host can take a replica at the moment, for a move with this change of the cost. */
type Accepts = (role: Role, to: HostRecord, change: Cost) => boolean;

/** Creates the searches for shards on one set of hosts. Shards with the same needs share a search. */
export class LayoutSearches {
  readonly #byId: ReadonlyMap<HostId, HostRecord>;
  readonly #targets: readonly HostRecord[];
  readonly #searches = new Map<string, LayoutSearch>();

  /** Members may move to the hosts `targets`, and are preferably placed on the earlier ones. */
  constructor(db: MasterStateView, targets: readonly HostRecord[]) {
    // A lookup in a plain map is faster than in shard 0's table of hosts.
    this.#byId = new Map(db.hosts.entries());
    this.#targets = targets;
  }

  /** Returns undefined if the shard's layout is certainly the best. That is the answer for nearly all shards. */
  of({ spec, confirmed, tombstone }: ShardRecord): LayoutSearch | undefined {
    if (confirmed === undefined || tombstone) return undefined;
    if (
      spec.placement.length === 0 &&
      !this.#shareDomain([...confirmed.voters.values(), ...confirmed.witnesses.values()])
    )
      return undefined;
    const kind = `${spec.voters} ${spec.witnesses} ${spec.app} ${spec.region} ${spec.placement.join(" ")}`;
    return this.#searches.getOrInsertComputed(kind, () => new LayoutSearch(spec, this.#byId, this.#targets));
  }

  #shareDomain(hostIds: readonly HostId[]): boolean {
    const hosts = hostIds.map((hostId) => this.#byId.get(hostId));
    const shares = (a: HostRecord, b: HostRecord | undefined): boolean =>
      isSame(a.labels["machine"], b?.labels["machine"]) ||
      isSame(a.labels["zone"], b?.labels["zone"]) ||
      isSame(a.region, b?.region);
    return hosts.some((host, at) => !host || hosts.some((other, i) => i > at && shares(host, other)));
  }
}

/** The search for the shards that have the same numbers of members, app, region and placement rules. */
export class LayoutSearch {
  readonly costs: PlacementCosts;
  readonly #spec: ShardSpec;
  readonly #byId: ReadonlyMap<HostId, HostRecord>;
  /**
   * The targets, in classes of hosts whose costs differ only by their machines. A search tries one host of each class,
   * so its time does not grow with the number of hosts.
   */
  readonly #classes: readonly (readonly HostRecord[])[];
  readonly #targets: ReadonlySet<HostRecord>;
  /** The cost of the best layout, by its numbers of voters and witnesses. Undefined if there are too few hosts. */
  readonly #best = new Map<string, Cost | undefined>();

  constructor(spec: ShardSpec, byId: ReadonlyMap<HostId, HostRecord>, targets: readonly HostRecord[]) {
    const { rules } = parsePlacementRules(spec.placement);
    this.costs = new PlacementCosts(spec, rules, (hostId) => byId.get(hostId));
    this.#spec = spec;
    this.#byId = byId;
    const isInRegion = ({ region }: HostRecord): boolean => spec.region === "" || region === spec.region;
    this.#targets = new Set(targets.filter((host) => isInRegion(host) && !isReservedForOthers(host, rules)));
    const classes = Map.groupBy(this.#targets, (host) => {
      const matches = [rules.voters, rules.leader ?? []].map((filters) => matchesHostFilters(host, filters));
      const domains = this.costs.labels.slice(1).map(({ domainOf }) => domainOf(host));
      return JSON.stringify([host.apps.includes(spec.app), matches, domains]);
    });
    this.#classes = [...classes.values()];
  }

  /** Returns how the cost of the shard's layout differs from the best that the targets allow, if that is known. */
  excessOf(shard: ShardRecord): Cost | undefined {
    const voting = stayingMembers(membersOfLayout(shard));
    const roles = voting.map(({ role }) => role).sort();
    const key = roles.join();
    if (!this.#best.has(key)) this.#best.set(key, this.#findBestCost(roles));
    const best = this.#best.get(key);
    return best && addCosts(this.costs.ofLayout(voting), best, -1);
  }

  /** Returns the next move of the shard, or undefined if neither one move nor two would improve its layout. */
  findMove(shard: ShardRecord, accepts: Accepts = () => true, excess = this.excessOf(shard)): LayoutMove | undefined {
    const isWorseThanBest = excess !== undefined && signOf(excess) > 0;
    // The best cost is exact only if the domains are nested, which those of `vary` rules need not be.
    if (excess !== undefined && !isWorseThanBest && this.costs.rules.vary.length === 0) return undefined;
    const members = membersOfLayout(shard);
    const single = this.#findImprovement(members, accepts);
    if (single !== undefined || !isWorseThanBest) return single;
    let best: { readonly first: LayoutMove; readonly change: Cost } | undefined;
    for (const member of members) {
      for (const first of this.#movesOf(member, members, accepts, false)) {
        const after = members.map((m) => (m === member ? { ...m, hostId: first.to.hostId, isMovable: false } : m));
        const second = this.#findImprovement(after, accepts);
        // Non-voting members are no part of the layout's cost.
        const change = second && addCosts(second.change, first.change, Number(member.role !== "nonVoting"));
        if (change === undefined || signOf(change) >= 0) continue;
        const order = best && (compareLexicographically(change, best.change) || compareChanges(first, best.first));
        if (order === undefined || order < 0) best = { first, change };
      }
    }
    return best?.first;
  }

  #findImprovement(members: readonly Member[], accepts: Accepts): LayoutMove | undefined {
    const voting = stayingMembers(members);
    // Promotions come last, so that a free host wins a tie. After a promotion, a repair must add a non-voting member.
    const moves = [
      ...voting.flatMap((member) => this.#movesOf(member, members, accepts, true)),
      ...voting.flatMap((member) => this.#promotionsFor(member, members)),
    ];
    return moves.sort(compareChanges)[0];
  }

  /** Returns the member's moves to free hosts, at least the best one in each class. */
  #movesOf(member: Member, members: readonly Member[], accepts: Accepts, mustImprove: boolean): LayoutMove[] {
    const from = this.#byId.get(member.hostId);
    if (!member.isMovable || from === undefined) return [];
    const { role } = member;
    const staying = stayingMembers(members, member);
    const costOn = this.costs.ofAdding(role, staying);
    const costHere = costOn(member.hostId);
    const moves: LayoutMove[] = [];
    for (const hosts of this.#classes) {
      for (const to of hosts) {
        if (role !== "witness" && !to.apps.includes(this.#spec.app)) break;
        if (members.some(({ hostId }) => hostId === to.hostId)) continue;
        if (role === "nonVoting" && !fillsSameSlots(this.costs.rules, from, to)) continue;
        const cost = costOn(to.hostId);
        if (cost[0] !== 0) break;
        const change = addCosts(cost, costHere, -1);
        if ((!mustImprove || signOf(change) < 0) && !this.costs.exposesDomain(member, staying, to.hostId)) {
          if (!accepts(role, to, change)) continue;
          moves.push({ member, to, change });
        }
        // No host of the class is better than one whose machine has no other member.
        if (this.costs.sharedVotes(cost)[0] === 0) break;
      }
    }
    return moves;
  }

  /** The members of a `replica:` group are not promoted, because their hosts were selected for that group. */
  #promotionsFor(member: Member, members: readonly Member[]): LayoutMove[] {
    if (member.role !== "voter" || !member.isMovable || this.costs.rules.groups.length > 0) return [];
    return members.flatMap(({ role, hostId, isMovable }) => {
      const to = role === "nonVoting" && isMovable ? this.#byId.get(hostId) : undefined;
      if (to === undefined || !this.#targets.has(to)) return [];
      const staying = stayingMembers(members, member);
      if (this.costs.exposesDomain(member, staying, hostId)) return [];
      const change = this.costs.ofMove(member, staying, hostId);
      return signOf(change) < 0 && this.costs.ofAdding("voter", staying)(hostId)[0] === 0
        ? [{ member, to, change }]
        : [];
    });
  }

  /** Places members of these roles one after another, each on the cheapest host. Voters must come first. */
  #findBestCost(roles: readonly Role[]): Cost | undefined {
    const placed: PlacedMember[] = [];
    for (const role of roles) {
      const costOn = this.costs.ofAdding(role, placed);
      let best: { readonly hostId: HostId; readonly cost: Cost } | undefined;
      for (const hosts of this.#classes) {
        for (const { hostId, apps } of hosts) {
          if (role === "voter" && !apps.includes(this.#spec.app)) break;
          if (placed.some((member) => member.hostId === hostId)) continue;
          const cost = costOn(hostId);
          if (cost[0] === 0 && (!best || compareLexicographically(cost, best.cost) < 0)) best = { hostId, cost };
          if (this.costs.sharedVotes(cost)[0] === 0) break;
        }
      }
      if (best === undefined) return undefined;
      placed.push({ role, hostId: best.hostId });
    }
    return this.costs.ofLayout(placed);
  }
}

function membersOfLayout(shard: ShardRecord): Member[] {
  const { confirmed, dataSets } = shard;
  if (confirmed === undefined) return [];
  // The two members of a joint configuration share one vote, which is about to be the new member's alone.
  return [...membersOf(confirmed)]
    .filter(([replicaId]) => replicaId !== confirmed.joint?.outgoing)
    .map(([replicaId, hostId]) => {
      const role = roleOf(confirmed, replicaId) ?? "voter";
      // Balancing moves a witness or a non-voting member only if the masters have added it.
      return { hostId, role, isMovable: role === "voter" || dataSets.has(replicaId) };
    });
}

/** The better move comes first. In a tie, that is the move of a witness, which copies no data. */
function compareChanges(a: LayoutMove, b: LayoutMove): number {
  const copies = ({ member }: LayoutMove): number => Number(member.role !== "witness");
  return compareLexicographically(a.change, b.change) || copies(a) - copies(b);
}

function isSame(a: string | undefined, b: string | undefined): boolean {
  return a !== undefined && a !== "" && a === b;
}
