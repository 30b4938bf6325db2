/**
 * Moves replicas in a healthy deployment. There are three kinds of moves:
 * - Voters and witnesses go to hosts that give the shard a better layout (placement/layout-search.ts).
 * - Replicas go from hosts with many to hosts with few and the same reservation, if any (replica-round.ts).
 * - Followers of hot (CPU-intensive) shards go to less busy hosts.
 *
 * A move copies data, so it waits until all hosts have been healthy for `calmMs` and no repair can advance. A shard
 * moves at most once per `coolMs`.
 */

import { filterInSteps, type SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { Role } from "../../../shared/types/membership.js";
import { compareByTableOrder, type HostRecord, type ShardRecord } from "../../db/index.js";
import { HOST_STATE_TRAITS } from "../../detect/index.js";
import { type Cost, compareLexicographically, safetyOf, signOf, stayingMembers } from "../costs/placement-costs.js";
import { hostsWithReplicaOf, type ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import { shardRepairWeight } from "../pass/transfer-weight.js";
import type { PlannedAction, ShardStatus } from "../pass/types.js";
import { REPAIRS_FIRST, WINDOW_CLOSED } from "../pass/wait-text.js";
import { lazy, type WaitReason } from "../pass/waits.js";
import { type LayoutMove, LayoutSearches } from "../placement/layout-search.js";
import { placeReplica, whyHostCannotTakeReplica } from "../placement/placement.js";
import { findCountImbalance, forecastReplicaCounts, poolsOf } from "./balance-counts.js";
import type { BlockedHotShard } from "./hot-shards.js";
import {
  collectRecentMovesByShard,
  hostsInService,
  mayMoveForBalance,
  planReplicaMove,
  type ShardMoveHistory,
  shardFactsIfMovable,
} from "./moves.js";
import { ReplicaRound } from "./replica-round.js";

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
 * A shard that violates a placement rule gets the reason for its wait in `statuses`.
 */
export function* balanceReplicas(
  ctx: PlanContext,
  isBusy: boolean,
  statuses: Map<ShardId, ShardStatus>,
  stuck?: BlockedHotShard,
): SteppedComputation<PlannedAction[]> {
  const { memory, view } = ctx;
  const hosts = hostsInService(ctx);
  if (!ctx.mayPlan) return [];
  const obstacle = hosts.length < 2 ? undefined : whyNotCalm(ctx, isBusy);
  yield* explainViolatedRules(ctx, statuses, obstacle);
  if (hosts.length < 2) return [];
  if (obstacle !== undefined) {
    const forecasts = poolsOf(hosts).map((pool) => forecastReplicaCounts(ctx, pool));
    if (
      forecasts.some(({ counts, tolerance }) => findCountImbalance(counts, tolerance)) ||
      (view.crowded?.size ?? 0) > 0
    )
      memory.replicaWaits = [{ kind: "balancing", text: obstacle }];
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
  const awaited = yield* improveLayouts(ctx, hosts, recent, actions);
  const rounds = poolsOf(hosts).map((pool) => new ReplicaRound(ctx, pool, recent, awaited));
  for (const round of rounds) actions.push(...(yield* round.evenOut()));
  if (actions.some(({ shardId }) => shardRepairWeight(view, shardId) < 1)) memory.startCooldown(["smallMoves"]);
  if (actions.length === 0) memory.replicaWaits = rounds.flatMap((round) => round.explain());
  return actions;
}

/**
 * Returns why replica balancing must wait, or undefined if it may run.
 *
 * No replica moves while a host with members is missing, because the host's return would undo the moves. Balancing
 * stops waiting for the host once it counts as down. Repair then replaces the host's replicas wherever that is
 * possible, and further waiting would not help the replicas that cannot be replaced.
 */
function whyNotCalm(ctx: PlanContext, isBusy: boolean): string | undefined {
  if (isBusy) return `balancing waits: ${REPAIRS_FIRST}`;
  if (ctx.view.wallClockMs >= ctx.view.balanceUntilMs) return WINDOW_CLOSED;
  if (ctx.view.detector.mode !== "normal") return "balancing waits: hosts are missing";
  if (ctx.view.detector.failingAlike !== undefined) return "balancing waits: many hosts keep failing";
  for (const host of ctx.view.db.hosts.values()) {
    if (host.removed || (ctx.view.db.placedCounts.get(host.hostId) ?? 0) === 0) continue;
    const { state = "Unknown", longSilent = false } = ctx.host(host.hostId) ?? {};
    const isGivenUp = (state === "Down" || longSilent) && !ctx.restraints.some(({ kind }) => kind === "zoneDown");
    if (!HOST_STATE_TRAITS[state].allowsBalancing && !isGivenUp)
      return `balancing waits: host ${host.hostId} is ${state}`;
  }
  const { calmMs } = ctx.view.config;
  const leftMs = ctx.memory.cluster.run("calm") + calmMs - ctx.nowMs;
  if (leftMs <= 0) return undefined;
  return `balancing waits until all hosts have been healthy for ${calmMs / 1_000} s, which takes ${Math.ceil(leftMs / 1_000)} s more`;
}

/** Only balancing moves a healthy voter that violates a rule, so only balancing can say what the shard waits for. */
function* explainViolatedRules(
  ctx: PlanContext,
  statuses: Map<ShardId, ShardStatus>,
  pause: string | undefined,
): SteppedComputation<void> {
  let recent: ReadonlyMap<ShardId, ShardMoveHistory> | undefined;
  for (const [shardId, status] of statuses) {
    if (!status.waits.some((wait) => wait.kind === "ruleViolated")) continue;
    yield;
    const shard = ctx.view.db.shards.get(shardId);
    if (shard === undefined || status.health !== "healthy" || ctx.isChanging(shardId)) continue;
    recent ??= collectRecentMovesByShard(ctx);
    const exclusion = ctx.heldBack(shard);
    const own =
      recent.get(shardId)?.isCooling === true
        ? "balancing waits: the shard was moved a short time ago"
        : "balancing waits for a host that fits the rules better, and has the capacity for a move";
    const wait: WaitReason =
      exclusion?.kind === "balanceRule"
        ? {
            kind: "balancing",
            text: lazy`balancing does not move the shard, because it has the rule balance=${exclusion.balance}`,
          }
        : (exclusion ?? { kind: "balancing", text: pause ?? own });
    if (!status.waits.some(({ kind }) => kind === wait.kind))
      statuses.set(shardId, { ...status, waits: [...status.waits, wait] });
  }
}

/** Starts the moves that give shards a better layout. Returns the shards whose move has to wait. */
function* improveLayouts(
  ctx: PlanContext,
  hosts: readonly HostRecord[],
  recent: ReadonlyMap<ShardId, ShardMoveHistory>,
  actions: PlannedAction[],
): SteppedComputation<ReadonlySet<ShardId>> {
  const emptiestFirst = hosts.toSorted((a, b) => ctx.weightOf(a.hostId) - ctx.weightOf(b.hostId));
  const searches = new LayoutSearches(ctx.view.db, emptiestFirst);
  const awaited = new Set<ShardId>();
  for (const shardId of yield* patrol(ctx, searches)) {
    yield;
    const shard = recent.get(shardId)?.isCooling === true ? undefined : ctx.view.db.shards.get(shardId);
    if (shard === undefined || ctx.isChanging(shardId) || ctx.heldBack(shard) !== undefined) continue;
    const move = searches.of(shard)?.findMove(shard, (role, to, change) => canTake(ctx, shard, to, { role, change }));
    if (move === undefined) continue;
    const facts = shardFactsIfMovable(ctx, shard);
    const action = facts && startMove(ctx, facts, move);
    if (action === undefined) awaited.add(shardId);
    else actions.push(action);
  }
  return awaited;
}

/**
 * Returns the shards that may be badly spread over failure domains or may break a placement rule. They are sorted in
 * the iteration order of the shard table.
 *
 * A round checks about `PATROL_MAX` shards at most. For example, with three times as many shards it checks every third
 * id. The first id depends on the pass's random seed, so that different rounds check different shards.
 */
function* patrol(ctx: PlanContext, searches: LayoutSearches): SteppedComputation<readonly ShardId[]> {
  const { shards, nextShardId } = ctx.view.db;
  const parts = Math.max(1, Math.ceil(shards.size / PATROL_MAX));
  function* ids(): Generator<ShardId> {
    for (let shardId = ctx.seed % parts; shardId < nextShardId; shardId += parts) yield shardId;
  }
  const found = yield* filterInSteps(ids(), (shardId) => {
    const shard = shards.get(shardId);
    return shard !== undefined && searches.of(shard) !== undefined;
  });
  return found.sort(compareByTableOrder);
}

/** Only a move that makes the shard safer may fill its target beyond the threshold for balancing. */
function thresholdFor(change: Cost): "relief" | "balance" {
  return signOf(safetyOf(change)) < 0 ? "relief" : "balance";
}

/** True if the host can take a replica now, or once its transfers have ended and it has removed the shard's old data. */
function canTake(
  ctx: PlanContext,
  { shardId, spec }: ShardRecord,
  to: HostRecord,
  { role, change }: { readonly role: Role; readonly change: Cost },
): boolean {
  const request = { shardId, spec, role, taken: new Set<HostId>(), staying: [], avoid: "", limited: false };
  const obstacle = whyHostCannotTakeReplica(ctx, to, { ...request, mark: thresholdFor(change) });
  return obstacle === undefined || obstacle.kind === "filling";
}

/** Opens the move, unless it has to wait for its target or for a limit. */
function startMove(ctx: PlanContext, facts: ShardFacts, { member, to, change }: LayoutMove): PlannedAction | undefined {
  const { spec, shardId } = facts.shard;
  const oldMember = facts.members.find(({ hostId }) => hostId === member.hostId);
  if (oldMember === undefined) return undefined;
  const [taken, staying] = [hostsWithReplicaOf(ctx, facts), stayingMembers(facts.members, oldMember)];
  const { role } = member;
  const request = { shardId, spec, role, taken, staying, avoid: "", limited: true, mark: thresholdFor(change) };
  const start = (host: HostRecord, why: string): PlannedAction | undefined =>
    ctx.mayMove(oldMember.hostId, host.hostId) ? planReplicaMove(ctx, facts, { oldMember, host, why }) : undefined;
  const isFree = whyHostCannotTakeReplica(ctx, to, request) === undefined;
  if (role === "nonVoting" || signOf(change) >= 0)
    return isFree ? start(to, "it makes way for a better placement of another member") : undefined;
  const improve = (host: HostRecord) => start(host, `better spread or fit with the placement rules on ${host.hostId}`);
  if (facts.nonVotings.some(({ hostId }) => hostId === to.hostId)) return improve(to);
  // The search names any one of the best hosts. Prefer the host that a repair would choose, if that is as good.
  const placement = placeReplica(ctx, request);
  const chosen = "place" in placement ? ctx.view.db.hosts.get(placement.place.hostId) : undefined;
  const isAsGood = ({ hostId }: HostRecord): boolean =>
    !ctx.isAvoided(hostId) &&
    compareLexicographically(ctx.costs(spec).ofMove(oldMember, staying, hostId), change) === 0;
  if (chosen !== undefined && isAsGood(chosen)) return improve(chosen);
  return isFree ? improve(to) : undefined;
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
