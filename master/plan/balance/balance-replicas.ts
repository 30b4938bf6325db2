/**
 * Moves replicas in a healthy deployment. There are three kinds of moves:
 * - Voters go to hosts that fit the placement rules better, or spread the shard better over failure domains.
 * - Replicas go from hosts with many to hosts with few (even-replicas.ts).
 * - Followers of hot (CPU-intensive) shards go to less busy hosts.
 *
 * A move copies data, so it waits until all hosts have been healthy for `calmMs` and no repair can advance. A shard
 * moves at most once per `coolMs`.
 */

import { filterInSteps, type SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { compareByTableOrder, type HostRecord, type ShardRecord } from "../../db/index.js";
import { HOST_STATE_TRAITS } from "../../detect/index.js";
import type { PlanContext } from "../context.js";
import {
  compareLexicographically,
  computeColocationCosts,
  placeReplica,
  scoreSharedFailureDomainsBetween,
} from "../placement/placement.js";
import { chooseNonVoterToPromote } from "../repair/repair.js";
import { shardRepairWeight } from "../repair/transfer-weight.js";
import { hostsWithReplicaOf, remainingVotingMemberHosts, type ShardFacts } from "../shard-facts.js";
import type { PlannedAction } from "../types.js";
import type { ReplicaBalancePauseReason } from "../waits.js";
import { findCountImbalance, forecastReplicaCounts } from "./balance-counts.js";
import { ReplicaBalancingRun } from "./even-replicas.js";
import type { BlockedHotShard } from "./hot-shards.js";
import {
  collectRecentMovesByShard,
  hostsInService,
  mayMoveForBalance,
  planReplicaMove,
  type ShardMoveHistory,
  shardFactsIfMovable,
} from "./moves.js";

/** The maximum number of shards that one round of balancing checks for better hosts. */
const PATROL_MAX = 4_000;
/**
 * The pause between balancing rounds while small shards are moving. Small shards move within a second or two, so the
 * usual pause would leave the hosts idle.
 */
const SMALL_MOVES_PAUSE_MS = 500;

/**
 * Plans the replica moves of one balancing round, if one is due. The reasons for a remaining imbalance are stored in
 * `ctx.memory.replicaWaits`. `isBusy` is true if repairs or splits are in progress, or are queued behind a limit.
 */
export function* balanceReplicas(
  ctx: PlanContext,
  isBusy: boolean,
  stuck?: BlockedHotShard,
): SteppedComputation<PlannedAction[]> {
  const { memory, view } = ctx;
  const hosts = hostsInService(ctx);
  if (hosts.length < 2 || !ctx.mayPlan) return [];
  const obstacle = whyNotCalm(ctx, isBusy);
  if (obstacle !== undefined) {
    const { counts, tolerance } = forecastReplicaCounts(ctx, hosts);
    if (findCountImbalance(counts, tolerance) !== undefined || (view.crowded?.size ?? 0) > 0)
      memory.replicaWaits = [{ kind: "balancing", obstacle }];
    return [];
  }
  const actions = stuck === undefined ? [] : moveFollowerOfHotShard(ctx, hosts, stuck);
  // Pause between rounds, because reports change slowly, and checking all shards in every pass would cost too much.
  const usualMs = Math.max(1_000, 2 * view.config.timing.reportIntervalMs);
  const pauseMs = memory.isCooling(["smallMoves"], usualMs) ? SMALL_MOVES_PAUSE_MS : usualMs;
  if (memory.isCooling(["balanceRound"], pauseMs)) {
    memory.replicaWaits = view.memory.replicaWaits;
    return actions;
  }
  memory.startCooldown(["balanceRound"]);
  const recent = collectRecentMovesByShard(ctx);
  yield* improveSpread(ctx, recent, actions);
  const round = new ReplicaBalancingRun(ctx, hosts, recent);
  actions.push(...(yield* round.evenOut()));
  if (actions.some(({ shardId }) => shardRepairWeight(view, shardId) < 1)) memory.startCooldown(["smallMoves"]);
  if (actions.length === 0) memory.replicaWaits = round.explain();
  return actions;
}

/**
 * Returns why replica balancing must wait, or undefined if it may run.
 *
 * No replica moves while a host with members is missing, because the host's return would undo the moves. Balancing
 * stops waiting for the host once it counts as down. Repair then replaces the host's replicas wherever that is
 * possible, and further waiting would not help the replicas that cannot be replaced.
 */
function whyNotCalm(ctx: PlanContext, isBusy: boolean): ReplicaBalancePauseReason | undefined {
  if (isBusy) return { kind: "repairs" };
  if (ctx.view.wallClockMs >= ctx.view.balanceUntilMs) return { kind: "window" };
  if (ctx.view.detector.mode !== "normal") return { kind: "hostsMissing" };
  if (ctx.view.detector.failingAlike !== undefined) return { kind: "hostsFailing" };
  for (const host of ctx.view.db.hosts.values()) {
    if (host.removed || (ctx.view.db.placedCounts.get(host.hostId) ?? 0) === 0) continue;
    const { state = "Unknown", longSilent = false } = ctx.host(host.hostId) ?? {};
    const isGivenUp = (state === "Down" || longSilent) && !ctx.restraints.some(({ kind }) => kind === "zoneDown");
    if (!HOST_STATE_TRAITS[state].allowsBalancing && !isGivenUp)
      return { kind: "hostAway", hostId: host.hostId, state };
  }
  const { calmMs } = ctx.view.config;
  return ctx.memory.cluster.hasLasted("calm", calmMs) ? undefined : { kind: "notCalm", calmMs };
}

/** Moves voters to hosts that fit the placement rules better, or that spread the shard better over failure domains. */
function* improveSpread(
  ctx: PlanContext,
  recent: ReadonlyMap<ShardId, ShardMoveHistory>,
  actions: PlannedAction[],
): SteppedComputation<void> {
  for (const shardId of yield* patrol(ctx)) {
    yield;
    const shard = recent.get(shardId)?.isCooling === true ? undefined : ctx.view.db.shards.get(shardId);
    if (shard === undefined) continue;
    const facts = shardFactsIfMovable(ctx, shard);
    const action = facts === undefined ? undefined : betterPlace(ctx, facts);
    if (action !== undefined) actions.push(action);
  }
}

/**
 * Returns the shards that may be badly spread over failure domains or may break a placement rule. They are sorted in
 * the iteration order of the shard table.
 *
 * A round checks about `PATROL_MAX` shards at most. For example, with three times as many shards it checks every third
 * id. The first id depends on the pass's random seed, so that different rounds check different shards.
 */
function* patrol(ctx: PlanContext): SteppedComputation<readonly ShardId[]> {
  const { shards, nextShardId } = ctx.view.db;
  const parts = Math.max(1, Math.ceil(shards.size / PATROL_MAX));
  function* ids(): Generator<ShardId> {
    for (let shardId = ctx.seed % parts; shardId < nextShardId; shardId += parts) yield shardId;
  }
  // This scan is most of an idle master's work. So copy the hosts into a plain map, in which a lookup is faster than in
  // shard 0's table of hosts.
  const hosts = new Map(ctx.hosts.map((host) => [host.hostId, host]));
  const found = yield* filterInSteps(ids(), (shardId) => isCrowded(ctx, shards.get(shardId), hosts));
  return found.sort(compareByTableOrder);
}

/**
 * A cheap first check. True if two voters of the shard share a failure domain, or a voter may break a placement rule.
 */
function isCrowded(ctx: PlanContext, shard: ShardRecord | undefined, byId: ReadonlyMap<HostId, HostRecord>): boolean {
  if (shard?.confirmed === undefined) return false;
  const { spec, confirmed } = shard;
  const hostIds = [...confirmed.voters.values(), ...confirmed.witnesses.values()];
  // A fast path for the common case of a shard without placement rules: it looks up each host only once.
  if (spec.placement.length === 0) {
    const hosts = hostIds.map((hostId) => byId.get(hostId));
    return hosts.some(
      (host, at) => !host || hosts.some((other, i) => i > at && scoreSharedFailureDomainsBetween(host, other) > 0),
    );
  }
  return hostIds.some((hostId) => {
    const staying = hostIds.filter((other) => other !== hostId);
    return computeColocationCosts(ctx, { spec, role: "voter", staying }, hostId).some((cost) => cost > 0);
  });
}

function betterPlace(ctx: PlanContext, facts: ShardFacts): PlannedAction | undefined {
  const { spec, shardId } = facts.shard;
  const taken = hostsWithReplicaOf(ctx, facts);
  for (const oldMember of facts.voters) {
    const about = { spec, role: "voter" as const, staying: remainingVotingMemberHosts(facts, oldMember) };
    const cost = computeColocationCosts(ctx, about, oldMember.hostId);
    if (cost.every((c) => c === 0)) continue;
    const placement = placeReplica(ctx, { ...about, shardId, taken, avoid: "", limited: true, mark: "relief" });
    // Try a new host first, and then the host of a non-voting member, which may be the only better host. In that case
    // the non-voting member becomes the voter, and a repair adds a new non-voting member elsewhere.
    for (const place of [
      "place" in placement ? placement.place : undefined,
      chooseNonVoterToPromote(ctx, facts, oldMember),
    ]) {
      const host = place && ctx.view.db.hosts.get(place.hostId);
      if (host === undefined) continue;
      const to = host.hostId;
      if (
        ctx.isAvoided(to) ||
        compareLexicographically(computeColocationCosts(ctx, about, to), cost) >= 0 ||
        !ctx.mayMove(oldMember.hostId, to)
      )
        continue;
      return planReplicaMove(ctx, facts, {
        oldMember,
        host,
        why: `better spread or fit with the placement rules on ${to}`,
      });
    }
  }
  return undefined;
}

/**
 * Moves a follower of a hot (CPU-intensive) shard to a less busy host, so that this host can lead the shard afterwards.
 * The move is made only if the hosts' numbers of replicas stay within the tolerance.
 */
function moveFollowerOfHotShard(
  ctx: PlanContext,
  hosts: readonly HostRecord[],
  stuck: BlockedHotShard,
): PlannedAction[] {
  const moved = collectRecentMovesByShard(ctx).get(stuck.shard.shardId);
  // Wait for a cooldown after each such move. The reported load shows the effect of a move only after the move has
  // finished and the new host leads the shard.
  if (moved?.isCooling === true || ctx.memory.isCooling(["hotFollowerMoved"])) return [];
  const facts = shardFactsIfMovable(ctx, stuck.shard);
  if (facts === undefined) return [];
  const { tolerance } = forecastReplicaCounts(ctx, hosts);
  const followers = facts.voters.filter((m) => m.replicaId !== facts.leader?.info.replicaId);
  followers.sort((a, b) => ctx.weightOf(b.hostId) - ctx.weightOf(a.hostId));
  for (const hostId of stuck.coolerHosts) {
    const to = ctx.view.db.hosts.get(hostId);
    if (to === undefined || moved?.from.has(hostId) === true) continue;
    for (const oldMember of followers) {
      const gap = ctx.weightOf(hostId) + 1 - (ctx.weightOf(oldMember.hostId) - 1);
      if (gap > tolerance || !ctx.mayMove(oldMember.hostId, hostId) || !mayMoveForBalance(ctx, facts, oldMember, to))
        continue;
      ctx.memory.startCooldown(["hotFollowerMoved"]);
      return [
        planReplicaMove(ctx, facts, { oldMember, host: to, why: `the shard is hot, and ${hostId} is less busy` }),
      ];
    }
  }
  return [];
}
