/**
 * Moves replicas from hosts with many to hosts with few, until the replica counts are within the tolerance for every
 * pair of hosts that can exchange a replica. Open moves count as done.
 *
 * The emptiest hosts often cannot take replicas from the fullest hosts, because a shard must stay spread over its zones
 * and machines. Trying all pairs would be too slow for hundreds of hosts. So each host is compared with the emptiest
 * hosts of three classes: the hosts with the same labels, the other hosts in its zone, and all remaining hosts.
 * A placement rule may exclude all of these, so it is also compared with one further host, which changes over time.
 */
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { findSplitThatRetiredShard, type HostRecord, type ShardRecord, stepTargetOf } from "../../db/index.js";
import { type PlacedMember, signOf } from "../costs/placement-costs.js";
import { DISK_RESOURCE } from "../costs/resources.js";
import type { MemberFacts } from "../facts/member-facts.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import type { WaitReason } from "../pass/waits.js";
import { createBalanceGroupNamer, findCountImbalance, forecastReplicaCounts } from "./balance-counts.js";
import { mayMoveForBalance, planReplicaMove, type ShardMoveHistory, shardFactsIfMovable } from "./moves.js";

/** Why balancing does not move a replica between two hosts. */
const OBSTACLES = {
  placement: "shards are on both hosts already, or their zones, machines, apps or rules keep them from the second",
  capacity: "the second host lacks capacity",
  heldBack: "shards are held, or have a rule balance=off or balance=planner",
  movedRecently: "shards were moved a short time ago, or away from the second host",
  changing: "shards are under-replicated or changing their members",
  moveLimit: "other shards are about to move",
};

/**
 * The search for one move tries the `TARGETS_MAX` emptiest hosts of each class (same labels, same zone, all others),
 * and at most `SHARDS_TRIED_MAX` shards for each target host.
 */
const TARGETS_MAX = 8;
const SHARDS_TRIED_MAX = 64;
/**
 * Once the search has found a shard that can move between two hosts, it looks for a better choice: a shard whose move
 * also evens out its balancing group, such as its keyspace (see `createBalanceGroupNamer`). It tries this many groups,
 * and this many shards of each group.
 */
const GROUP_TRIES = 8;
/**
 * If no move is possible between two hosts, the pair is skipped for this time multiplied by the number of hosts,
 * because larger clusters have more pairs to try.
 */
const SKIP_MS_PER_HOST = 1_000;
const EXPLAINED_MAX = 4;

interface Candidate {
  readonly facts: ShardFacts;
  readonly oldMember: MemberFacts;
}

/** One round of evening out the numbers of replicas on the hosts. */
export class ReplicaRound {
  readonly #ctx: PlanContext;
  readonly #hosts: readonly HostRecord[];
  readonly #recent: ReadonlyMap<ShardId, ShardMoveHistory>;
  /** The shards that wait for a move to a better layout. Another move would delay that one by `coolMs`. */
  readonly #awaited: ReadonlySet<ShardId>;
  readonly #counts: Map<HostId, number>;
  readonly #tolerance: number;
  readonly #skipMs: number;
  /**
   * For each host, the shards that it will have when the current moves have finished, listed by group (such as a
   * keyspace). A host's shards are listed when they are first needed.
   */
  readonly #groups = new Map<HostId, Map<string, ShardId[]>>();
  #groupOf: ((shard: ShardRecord) => string) | undefined;

  constructor(
    ctx: PlanContext,
    hosts: readonly HostRecord[],
    recent: ReadonlyMap<ShardId, ShardMoveHistory>,
    awaited: ReadonlySet<ShardId>,
  ) {
    this.#ctx = ctx;
    this.#hosts = hosts;
    this.#recent = recent;
    this.#awaited = awaited;
    this.#skipMs = SKIP_MS_PER_HOST * hosts.length;
    ({ counts: this.#counts, tolerance: this.#tolerance } = forecastReplicaCounts(ctx, hosts));
  }

  *evenOut(): SteppedComputation<PlannedAction[]> {
    const actions: PlannedAction[] = [];
    if (findCountImbalance(this.#counts, this.#tolerance) === undefined) return actions;
    const labelsOf = sharedLabels(this.#hosts);
    const byCount = (a: HostRecord, b: HostRecord): number => this.#count(a) - this.#count(b);
    const sources = [...this.#hosts].sort(byCount);
    // Exclude hosts whose disk is fairly full. Such a host may have few replicas because some were moved off its full
    // disk, and balancing must not move them back.
    const targets = sources.filter(({ hostId }) => !this.#ctx.capacity.isAbove(hostId, DISK_RESOURCE, "balance"));
    for (let from = sources.at(-1); from !== undefined; from = sources.at(-1)) {
      const action = yield* this.#moveFrom(from, this.#chooseTargets(from, targets, labelsOf));
      if (action === undefined) sources.pop();
      else actions.push(action);
      if (action !== undefined) for (const hosts of [sources, targets]) hosts.sort(byCount);
    }
    return actions;
  }

  /**
   * Explains the largest difference in replica counts within each zone. If every zone is even, explains the largest
   * difference among all hosts instead.
   */
  explain(): WaitReason[] {
    const zones = [...new Set(this.#hosts.map(zoneOf))].map((zone) =>
      this.#hosts.filter((host) => zoneOf(host) === zone),
    );
    const inZones = zones.flatMap((hosts) => this.#explainAmong(hosts));
    return inZones.length > 0 ? inZones.slice(0, EXPLAINED_MAX) : this.#explainAmong(this.#hosts);
  }

  #explainAmong(hosts: readonly HostRecord[]): WaitReason[] {
    const uneven = findCountImbalance(new Map(hosts.map((host) => [host.hostId, this.#count(host)])), this.#tolerance);
    const [from, to] = [uneven?.most, uneven?.fewest].map((end) => hosts.find(({ hostId }) => hostId === end?.hostId));
    if (uneven === undefined || from === undefined || to === undefined) return [];
    const outcomes = this.#sampleOf(from).map((shardId) => this.#check(shardId, from, to));
    const obstacles = new Set(outcomes.map((outcome) => (typeof outcome === "string" ? outcome : "moveLimit")));
    const causes = [...obstacles].sort().map((obstacle) => OBSTACLES[obstacle]);
    const extremes = `${from.hostId} has ${uneven.most.count}, ${to.hostId} has ${uneven.fewest.count}`;
    const text = `the replicas are uneven (${extremes}): ${causes.join("; ") || OBSTACLES.changing}`;
    return [{ kind: "unevenReplicas", text }];
  }

  #count({ hostId }: HostRecord): number {
    return this.#counts.get(hostId) ?? 0;
  }

  /**
   * Chooses the hosts to try as targets for a replica of `from`. `targets` and the result are sorted by replica count.
   */
  #chooseTargets(from: HostRecord, targets: readonly HostRecord[], labelsOf: Map<HostRecord, string>): HostRecord[] {
    const left = { sameLabels: TARGETS_MAX, sameZone: TARGETS_MAX, other: TARGETS_MAX };
    const limit = this.#count(from) - this.#tolerance;
    const end = targets.findIndex((to) => this.#count(to) >= limit);
    const emptier = targets.slice(0, end < 0 ? undefined : end);
    const further = emptier[Math.floor(this.#ctx.nowMs / this.#skipMs) % emptier.length];
    const isAmongEmptiest = (to: HostRecord): boolean => {
      if (labelsOf.get(to) === labelsOf.get(from)) return left.sameLabels-- > 0;
      return zoneOf(to) === zoneOf(from) ? left.sameZone-- > 0 : left.other-- > 0;
    };
    return emptier.filter((to) => isAmongEmptiest(to) || to === further);
  }

  *#moveFrom(from: HostRecord, targets: readonly HostRecord[]): SteppedComputation<PlannedAction | undefined> {
    const ctx = this.#ctx;
    let sample: readonly ShardId[] | undefined;
    yield;
    for (const to of targets) {
      const fruitless = ["noMoveBetween", from.hostId, to.hostId] as const;
      if (!ctx.mayMove(from.hostId, to.hostId) || ctx.memory.isCooling(fruitless)) continue;
      yield;
      sample ??= this.#sampleOf(from);
      const any = this.#findCandidate(sample, from, to);
      if (any !== undefined) return this.#start(this.#findSpreadingCandidate(from, to) ?? any, to);
      ctx.memory.startCooldown(fruitless, this.#skipMs);
    }
    return undefined;
  }

  #sampleOf({ hostId }: HostRecord): ShardId[] {
    const ctx = this.#ctx;
    const shardIds = [...ctx.view.reports.replicasOn(hostId)].map(({ shardId }) => shardId);
    return this.#takeSome(
      shardIds.filter((shardId) => !ctx.isChanging(shardId)),
      SHARDS_TRIED_MAX,
    );
  }

  /**
   * Returns up to `count` of the shards, starting at a random position. With a fixed start, shards that cannot move
   * could use up the tries of every search.
   */
  #takeSome(shardIds: readonly ShardId[], count: number): ShardId[] {
    const start = this.#ctx.pick(shardIds.length, Math.max(1, shardIds.length), Math.floor(this.#ctx.nowMs));
    return [...shardIds.slice(start, start + count), ...shardIds.slice(0, Math.min(start, count))].slice(0, count);
  }

  /**
   * Finds a shard whose replica can move between the hosts. It prefers a follower, because a leader would have to
   * transfer its leadership first.
   */
  #findCandidate(shardIds: readonly ShardId[], from: HostRecord, to: HostRecord): Candidate | undefined {
    let leader: Candidate | undefined;
    for (const shardId of shardIds) {
      const outcome = this.#check(shardId, from, to);
      if (typeof outcome === "string") continue;
      if (outcome.facts.leader?.hostId !== from.hostId) return outcome;
      leader ??= outcome;
    }
    return leader;
  }

  /**
   * Finds a movable shard, preferably one whose move also evens out its group (its keyspace, or else its app). The
   * search begins with the group that is least even between the two hosts, relative to the group's size.
   */
  #findSpreadingCandidate(from: HostRecord, to: HostRecord): Candidate | undefined {
    const groups = [...this.#groupsOn(from.hostId)].map(([group, shardIds]) => {
      const there = this.#groupsOn(to.hostId).get(group)?.length ?? 0;
      return { shardIds, gain: (shardIds.length - there - 1) / (shardIds.length + there + 1) };
    });
    for (const { shardIds } of groups.sort((a, b) => b.gain - a.gain).slice(0, GROUP_TRIES)) {
      const absent = shardIds.filter((shardId) => this.#ctx.view.reports.dataOn(to.hostId, shardId)?.[0] === undefined);
      const candidate = this.#findCandidate(this.#takeSome(absent, GROUP_TRIES), from, to);
      if (candidate !== undefined) return candidate;
    }
    return undefined;
  }

  #check(shardId: ShardId, from: HostRecord, to: HostRecord): Candidate | keyof typeof OBSTACLES {
    const ctx = this.#ctx;
    const shard = ctx.view.db.shards.get(shardId);
    if (shard === undefined || findSplitThatRetiredShard(ctx.view.db, shardId) !== undefined) return "placement";
    if (!keepsSpread(ctx, shard, from.hostId, to.hostId)) return "placement";
    if (ctx.heldBack(shard) !== undefined) return "heldBack";
    const moved = this.#recent.get(shardId);
    if (moved?.isCooling === true || moved?.from.has(to.hostId) === true) return "movedRecently";
    const facts = this.#awaited.has(shardId) ? undefined : shardFactsIfMovable(ctx, shard);
    if (facts === undefined) return "changing";
    const oldMember = facts.members.find(({ hostId }) => hostId === from.hostId);
    if (oldMember !== undefined && mayMoveForBalance(ctx, facts, oldMember, to)) return { facts, oldMember };
    const isTooFull = oldMember?.role !== "witness" && ctx.capacity.lackOf(to.hostId, shardId, "balance") !== undefined;
    return isTooFull ? "capacity" : "placement";
  }

  #start({ facts, oldMember }: Candidate, to: HostRecord): PlannedAction {
    const { shardId } = facts.shard;
    const [from, group] = [oldMember.hostId, this.#groupOf?.(facts.shard) ?? ""];
    const [here, there] = [this.#groupsOn(from), this.#groupsOn(to.hostId)];
    here.set(group, here.get(group)?.filter((other) => other !== shardId) ?? []);
    there.set(group, [...(there.get(group) ?? []), shardId]);
    this.#counts.set(from, (this.#counts.get(from) ?? 0) - 1).set(to.hostId, this.#count(to) + 1);
    return planReplicaMove(this.#ctx, facts, { oldMember, host: to, why: "fewer replicas there" });
  }

  #groupsOn(hostId: HostId): Map<string, ShardId[]> {
    const known = this.#groups.get(hostId);
    if (known !== undefined) return known;
    const { db, reports } = this.#ctx.view;
    this.#groupOf ??= createBalanceGroupNamer(db);
    const shardIds = new Set([...reports.replicasOn(hostId)].map(({ shardId }) => shardId));
    for (const operation of db.operations.values()) {
      if (stepTargetOf(operation, "join")?.hostId === hostId) shardIds.add(operation.shardId);
      if (stepTargetOf(operation, "remove")?.hostId === hostId) shardIds.delete(operation.shardId);
    }
    const groups = new Map<string, ShardId[]>();
    for (const shard of [...shardIds].flatMap((shardId) => db.shards.get(shardId) ?? [])) {
      groups.getOrInsert(this.#groupOf(shard), []).push(shard.shardId);
    }
    this.#groups.set(hostId, groups);
    return groups;
  }
}

/**
 * True if `to` has no vote in the shard, and the move does not raise the cost of the shard's layout. This cheap first
 * check rules out most moves between zones, without the cost of computing the shard's `ShardFacts`.
 */
function keepsSpread(ctx: PlanContext, { spec, confirmed }: ShardRecord, from: HostId, to: HostId): boolean {
  const voting: PlacedMember[] = [];
  for (const hostId of confirmed?.voters.values() ?? []) voting.push({ hostId, role: "voter" });
  for (const hostId of confirmed?.witnesses.values() ?? []) voting.push({ hostId, role: "witness" });
  if (voting.some(({ hostId }) => hostId === to)) return false;
  const member = voting.find(({ hostId }) => hostId === from) ?? { hostId: from, role: "nonVoting" };
  return (
    signOf(
      ctx.costs(spec).ofMove(
        member,
        voting.filter((m) => m !== member),
        to,
      ),
    ) <= 0
  );
}

function zoneOf({ labels }: HostRecord): string | undefined {
  return labels["zone"];
}

/**
 * Returns a key for each host, made of its region, apps and labels. Hosts with equal keys count as having the same
 * labels. A label that no other host has, such as the host's name, is left out, because it would make the key unique.
 */
function sharedLabels(hosts: readonly HostRecord[]): Map<HostRecord, string> {
  const labelsOf = ({ labels }: HostRecord): string[] => Object.entries(labels).map((label) => label.join("="));
  const uses = new Map<string, number>();
  for (const label of hosts.flatMap(labelsOf)) uses.set(label, (uses.get(label) ?? 0) + 1);
  const shared = (host: HostRecord): string[] => labelsOf(host).filter((label) => uses.get(label) !== 1);
  return new Map(hosts.map((host) => [host, [host.region, ...host.apps, ...shared(host).sort()].join()]));
}
