/**
 * Improves a healthy deployment: moves voters to hosts that fit the placement rules or the spread better, replicas from
 * hosts with many to hosts with few, and leaderships.
 *
 * It must terminate. So it works only while all hosts have been healthy for a while and no repair is needed, moves each
 * shard at most once per `coolMs`, and moves only what improves the balance by more than the tolerance, counting open
 * moves as done.
 */

import { filterSliced, type Sliced } from "../../../shared/scheduling/sliced.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { HostRecord, ShardRecord } from "../../db/index.js";
import { compareInTable, retirementOf } from "../../db/index.js";
import { HOST_STATES } from "../../detect/index.js";
import type { PlanContext } from "../context.js";
import type { MemberFacts } from "../member-facts.js";
import { compareRanks, crowdingBetween, placeReplica, spreadCost } from "../placement/placement.js";
import { DISK } from "../placement/resources.js";
import { chooseNonVoterToPromote } from "../repair/repair.js";
import { SMALL_SHARDS_PER_SLOT, transferWeight } from "../repair/transfer-weight.js";
import { hostsHolding, type ShardFacts, stayingHosts } from "../shard-facts.js";
import type { PlannedAction } from "../types.js";
import type { BalanceObstacle, Wait } from "../waits.js";
import { balanceLeaders, keepUneven } from "./balance-leaders.js";
import type { StuckShard } from "./hot-shards.js";
import { factsIfMovable, inUse, type Moved, mayBalance, movedLately, startMove } from "./moves.js";

/** Maximum number of shards per pass that are checked for better places. */
const PATROL_MAX = 4_000;
/** Limits of a search for a move: hosts on each side (source and target), and shards per host. */
const SIDES_MAX = 8;
const TRIES_MAX = 64;
/** Small shards move within a second or two, so the usual pause between rounds would leave the hosts idle. */
const SMALL_MOVES_PAUSE_MS = 500;

export interface BalanceResult {
  readonly actions: readonly PlannedAction[];
  readonly waits: readonly Wait[];
}

const NOTHING: BalanceResult = { actions: [], waits: [] };

/** `busy`: repairs are needed or in progress. */
export function* balance(ctx: PlanContext, busy: boolean): Sliced<BalanceResult> {
  const hosts = inUse(ctx);
  if (hosts.length < 2 || !ctx.mayPlan) return NOTHING;
  const why = whyNotCalm(ctx, busy);
  if (why !== undefined) {
    const uneven = spreadOf(hosts.map((h) => ctx.weightOf(h.hostId)));
    const isWanted = uneven > toleranceOf(ctx, hosts) || (ctx.view.crowded?.size ?? 0) > 0;
    return isWanted ? { actions: [], waits: [{ kind: "balancing", obstacle: why }] } : NOTHING;
  }
  // Reports change slowly, and checking all shards in every pass would cost too much.
  const usualMs = Math.max(1_000, 2 * ctx.view.config.timing.reportIntervalMs);
  const pauseMs = ctx.memory.isCooling(["smallMoves"], usualMs) ? SMALL_MOVES_PAUSE_MS : usualMs;
  if (ctx.memory.isCooling(["balanceRound"], pauseMs)) {
    keepUneven(ctx);
    return NOTHING;
  }
  ctx.memory.startCooldown(["balanceRound"]);
  const recent = movedLately(ctx);
  const actions: PlannedAction[] = [];
  yield* improve(ctx, recent, actions);
  yield* even({ ctx, hosts, recent, actions });
  if (actions.some(({ shardId }) => transferWeight(ctx.view, shardId) < 1)) ctx.memory.startCooldown(["smallMoves"]);
  const quick = hosts.map((h) => h.hostId).filter((hostId) => !ctx.slow.hosts.has(hostId) && !ctx.isDiskFull(hostId));
  if (quick.length < 2) return { actions, waits: [] };
  const { actions: transfers, stuck } = yield* balanceLeaders(ctx, quick);
  if (stuck !== undefined && actions.length === 0) actions.push(...makeWay({ ctx, hosts, recent, actions }, stuck));
  return { actions: [...actions, ...transfers], waits: [] };
}

/** Nothing is balanced while a host is missing, as its return would undo the moves. Hosts without members do not matter. */
function whyNotCalm(ctx: PlanContext, busy: boolean): BalanceObstacle | undefined {
  if (busy) return { kind: "repairs" };
  if (ctx.view.wallClockMs >= ctx.view.balanceUntilMs) return { kind: "window" };
  if (ctx.view.detector.mode !== "normal") return { kind: "hostsMissing" };
  if (ctx.view.detector.failingAlike !== undefined) return { kind: "hostsFailing" };
  for (const host of ctx.view.db.hosts.values()) {
    if (host.removed || (ctx.view.db.placedCounts.get(host.hostId) ?? 0) === 0) continue;
    const state = ctx.host(host.hostId)?.state ?? "Unknown";
    if (!HOST_STATES[state].allowsBalancing) return { kind: "hostAway", hostId: host.hostId, state };
  }
  const { calmMs } = ctx.view.config;
  return ctx.memory.cluster.hasLasted("calm", calmMs) ? undefined : { kind: "notCalm", calmMs };
}

/** Moves voters to hosts that fit the placement rules or the spread better. */
function* improve(ctx: PlanContext, recent: ReadonlyMap<ShardId, Moved>, actions: PlannedAction[]): Sliced<void> {
  for (const shardId of yield* patrol(ctx)) {
    yield;
    const shard = recent.get(shardId)?.hot === true ? undefined : ctx.view.db.shards.get(shardId);
    if (shard === undefined) continue;
    const facts = factsIfMovable(ctx, shard);
    const action = facts === undefined ? undefined : betterPlace(ctx, facts);
    if (action !== undefined) actions.push(action);
  }
}

/** The crowded ones of the shards that this pass checks, in table order. It visits only their ids. */
function* patrol(ctx: PlanContext): Sliced<readonly ShardId[]> {
  const { shards, nextShardId } = ctx.view.db;
  const parts = Math.max(1, Math.ceil(shards.size / PATROL_MAX));
  function* ids(): Generator<ShardId> {
    for (let shardId = ctx.seed % parts; shardId < nextShardId; shardId += parts) yield shardId;
  }
  const found = yield* filterSliced(ids(), (shardId) => isCrowded(ctx, shards.get(shardId)));
  return found.sort(compareInTable);
}

/** A cheap first check: a voter shares a failure domain with another one, or may break a placement rule. */
function isCrowded(ctx: PlanContext, shard: ShardRecord | undefined): boolean {
  if (shard?.confirmed === undefined) return false;
  const { spec, confirmed } = shard;
  const hostIds = [...confirmed.voters.values(), ...confirmed.witnesses.values()];
  // Most shards have no rules, and this is most of an idle master's work. So each host is looked up only once.
  if (spec.placement.length === 0) {
    const hosts = hostIds.map((hostId) => ctx.view.db.hosts.get(hostId));
    return hosts.some((host, at) => !host || hosts.some((other, i) => i > at && crowdingBetween(host, other) > 0));
  }
  return hostIds.some((hostId) => {
    const staying = hostIds.filter((other) => other !== hostId);
    return spreadCost(ctx, { spec, role: "voter", staying }, hostId).some((cost) => cost > 0);
  });
}

function betterPlace(ctx: PlanContext, facts: ShardFacts): PlannedAction | undefined {
  const { spec, shardId } = facts.shard;
  const taken = hostsHolding(ctx, facts);
  for (const oldMember of facts.voters) {
    const about = { spec, role: "voter" as const, staying: stayingHosts(facts, oldMember) };
    const cost = spreadCost(ctx, about, oldMember.hostId);
    if (cost.every((c) => c === 0)) continue;
    const placement = placeReplica(ctx, { ...about, shardId, taken, avoid: "", limited: true, mark: "relief" });
    // The only better host may have a non-voting member. It becomes the voter, and a repair adds another one.
    for (const place of [
      "place" in placement ? placement.place : undefined,
      chooseNonVoterToPromote(ctx, facts, oldMember),
    ]) {
      const host = place && ctx.view.db.hosts.get(place.hostId);
      if (host === undefined) continue;
      const to = host.hostId;
      if (
        ctx.isAvoided(to) ||
        compareRanks(spreadCost(ctx, about, to), cost) >= 0 ||
        !ctx.mayMove(oldMember.hostId, to)
      )
        continue;
      return startMove(ctx, facts, { oldMember, host, why: `better spread or fit with the placement rules on ${to}` });
    }
  }
  return undefined;
}

/** Two hosts are uneven if they differ by more replicas than this: 1 or 2, or 5 % of the mean. */
function toleranceOf(ctx: PlanContext, hosts: readonly HostRecord[]): number {
  const sum = hosts.reduce((total, { hostId }) => total + ctx.weightOf(hostId), 0);
  return Math.max(ctx.leastTolerance, Math.ceil((sum / hosts.length) * 0.05));
}

function spreadOf(counts: readonly number[]): number {
  return Math.max(...counts) - Math.min(...counts);
}

interface Evening {
  readonly ctx: PlanContext;
  readonly hosts: readonly HostRecord[];
  readonly recent: ReadonlyMap<ShardId, Moved>;
  readonly actions: PlannedAction[];
}

/**
 * Moves one replica at a time from the host with the most to the host with the fewest, until they are even or a limit
 * is reached.
 */
function* even({ ctx, hosts, recent, actions }: Evening): Sliced<void> {
  const tolerance = toleranceOf(ctx, hosts);
  const { movesMax } = ctx.view.config;
  for (let n = 0; n < movesMax * SMALL_SHARDS_PER_SLOT; n++) {
    yield;
    const byLoad = [...hosts].sort((a, b) => ctx.weightOf(b.hostId) - ctx.weightOf(a.hostId) || order(a, b));
    const action = evenOnce({ ctx, tolerance, recent }, byLoad);
    if (action === undefined) return;
    actions.push(action);
  }
}

function order(a: HostRecord, b: HostRecord): number {
  return a.hostId < b.hostId ? -1 : 1;
}

/**
 * Moves a follower of a hot shard to a less busy host, which can lead the shard afterwards. The numbers of replicas
 * stay even.
 */
function makeWay({ ctx, hosts, recent }: Evening, { shard, better }: StuckShard): PlannedAction[] {
  const moved = recent.get(shard.shardId);
  // A move changes the load only after it is done and the new host leads the shard, so the next move waits.
  const facts =
    moved?.hot === true || ctx.memory.isCooling(["hotFollowerMoved"]) ? undefined : factsIfMovable(ctx, shard);
  if (facts === undefined) return [];
  const tolerance = toleranceOf(ctx, hosts);
  const followers = facts.voters.filter((m) => m.replicaId !== facts.leader?.info.replicaId);
  followers.sort((a, b) => ctx.weightOf(b.hostId) - ctx.weightOf(a.hostId));
  for (const hostId of better) {
    const to = ctx.view.db.hosts.get(hostId);
    if (to === undefined || moved?.from.has(hostId) === true) continue;
    for (const oldMember of followers) {
      const apart = ctx.weightOf(hostId) + 1 - (ctx.weightOf(oldMember.hostId) - 1);
      if (apart > tolerance || !ctx.mayMove(oldMember.hostId, hostId) || !mayBalance(ctx, facts, oldMember, to))
        continue;
      ctx.memory.startCooldown(["hotFollowerMoved"]);
      return [startMove(ctx, facts, { oldMember, host: to, why: `the shard is hot, and ${hostId} is less busy` })];
    }
  }
  return [];
}

interface Step {
  readonly ctx: PlanContext;
  readonly tolerance: number;
  readonly recent: ReadonlyMap<ShardId, Moved>;
}

function evenOnce(step: Step, byLoad: readonly HostRecord[]): PlannedAction | undefined {
  const { ctx, tolerance } = step;
  // A replica that left a full disk must not return because the host has few replicas now.
  const fewest = byLoad.filter(({ hostId }) => !ctx.capacity.isAbove(hostId, DISK, "balance")).reverse();
  for (const from of byLoad.slice(0, SIDES_MAX)) {
    for (const to of fewest.slice(0, SIDES_MAX)) {
      const apart = ctx.weightOf(from.hostId) - ctx.weightOf(to.hostId);
      if (apart <= tolerance) break;
      if (!ctx.mayMove(from.hostId, to.hostId)) continue;
      const action = moveOne(step, from, to);
      if (action !== undefined) return action;
    }
  }
  return undefined;
}

/** Finds a member that can move between the two hosts without a worse spread of its shard. Prefers followers. */
function moveOne({ ctx, recent }: Step, from: HostRecord, to: HostRecord): PlannedAction | undefined {
  const replicas = [...ctx.view.reports.replicasOn(from.hostId)];
  // Each move of a round starts elsewhere, or the shards that cannot move would use up the tries of all later moves.
  const start = replicas.length === 0 ? 0 : ctx.pick(0, replicas.length, ctx.replicaCount(to.hostId));
  let led: { readonly facts: ShardFacts; readonly oldMember: MemberFacts } | undefined;
  let tries = 0;
  const why = "fewer replicas there";
  for (let i = 0; i < replicas.length && tries < TRIES_MAX; i++) {
    const info = replicas[(start + i) % replicas.length];
    const shard = info === undefined || info.role === "witness" ? undefined : ctx.view.db.shards.get(info.shardId);
    if (shard === undefined || ctx.isChanging(shard.shardId) || retirementOf(ctx.view.db, shard.shardId)) continue;
    const moved = recent.get(shard.shardId);
    if (moved?.hot === true || moved?.from.has(to.hostId) === true) continue;
    tries += 1;
    const facts = factsIfMovable(ctx, shard);
    const oldMember = facts?.members.find((m) => m.hostId === from.hostId && m.role !== "witness");
    if (facts === undefined || oldMember === undefined || !mayBalance(ctx, facts, oldMember, to)) continue;
    if (facts.leader?.info.replicaId !== oldMember.replicaId)
      return startMove(ctx, facts, { oldMember, host: to, why });
    led ??= { facts, oldMember };
  }
  return led === undefined ? undefined : startMove(ctx, led.facts, { oldMember: led.oldMember, host: to, why });
}
