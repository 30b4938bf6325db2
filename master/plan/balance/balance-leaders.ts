/**
 * Balances leaderships: first to hosts that match the shard's rule for leaders, then from hosts with many leaders to
 * hosts with few, and if these are even, from busy hosts to less busy ones.
 *
 * The counts in reports lag behind. So this works in rounds, and after each round waits until all hosts have reported
 * again. A shard whose leadership was transferred is not balanced again for `coolMs`.
 */
import { filterSliced, type Sliced } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import { retirementOf } from "../../db/index.js";
import type { PlanContext } from "../context.js";
import type { PlannedAction } from "../types.js";
import { CPU_GAP_PERCENT, relieveHot, type StuckShard } from "./hot-shards.js";
import {
  type Counts,
  candidates,
  countOf,
  factsIfLeaderMovable,
  give,
  isWanted,
  type Led,
  mayLead,
  type Round,
  toleranceOf,
} from "./leader-round.js";

/**
 * Pause after a round without result, per shard. Checking a shard takes some microseconds, so these checks never use
 * more than a few percent of a core.
 */
const MS_PER_SHARD = 0.1;

export interface LeaderBalance {
  readonly actions: readonly PlannedAction[];
  /** The host of this shard is overloaded, and no transfer can help. */
  readonly stuck: StuckShard | undefined;
}

export function* balanceLeaders(ctx: PlanContext, hostIds: readonly HostId[]): Sliced<LeaderBalance> {
  const { reportIntervalMs } = ctx.view.config.timing;
  // Pause after a round that found nothing to do, because each round must look up the leader of every shard.
  const restMs = MS_PER_SHARD * ctx.view.db.shards.size;
  if (
    ctx.memory.leaderOffers.length > 0 ||
    ctx.memory.isCooling(["leadersMoved"], 4 * reportIntervalMs) ||
    ctx.memory.isCooling(["leadersChecked"], restMs)
  ) {
    keepUneven(ctx);
    return { actions: [], stuck: undefined };
  }
  const counts = new Map<HostId, number>(hostIds.map((hostId) => [hostId, ctx.leaderCount(hostId)]));
  // Hosts report their number of leaders and their load. While both are even, only placement rules can require a
  // transfer.
  const onlyRules = isEven(ctx, counts) && findCpuExtremes(ctx, counts) === undefined;
  if (!onlyRules) for (const hostId of hostIds) counts.set(hostId, 0);
  const led: Led[] = [];
  const shards = ctx.view.db.shards.values();
  for (const shard of onlyRules ? yield* filterSliced(shards, ({ spec }) => spec.placement.length > 0) : shards) {
    yield;
    const isCounted = !shard.tombstone && retirementOf(ctx.view.db, shard.shardId) === undefined;
    const claim = isCounted ? ctx.current.leaderOf(shard.shardId) : undefined;
    const count = claim === undefined ? undefined : counts.get(claim.hostId);
    if (claim === undefined || count === undefined) continue;
    counts.set(claim.hostId, count + 1);
    led.push({ shard, hostId: claim.hostId, replicaId: claim.info.replicaId, load: claim.info.load });
  }
  const round: Round = { ctx, counts, actions: [], done: new Set() };
  for (const one of led) {
    yield;
    preferred(round, one);
  }
  yield* spread(round, led);
  const stuck = round.actions.length === 0 ? yield* relieve(round, led) : undefined;
  ctx.memory.startCooldown([round.actions.length > 0 ? "leadersMoved" : "leadersChecked"]);
  return { actions: round.actions, stuck };
}

/** Transfers the leadership to a host that matches the shard's rule for leaders, if a live voter is on one. */
function preferred(round: Round, { shard, hostId }: Led): void {
  const { ctx } = round;
  const filters = shard.spec.placement.length === 0 ? undefined : ctx.rules(shard.spec).leader;
  if (filters === undefined || isWanted(ctx, filters, hostId)) return;
  const facts = factsIfLeaderMovable(ctx, shard);
  if (facts === undefined) return;
  const able = candidates(round, facts).filter((m) => isWanted(ctx, filters, m.hostId));
  const best = able.sort((a, b) => countOf(round, a.hostId) - countOf(round, b.hostId))[0];
  if (best !== undefined) give(round, facts, best, "a placement rule requires the leader there");
}

function isEven(ctx: PlanContext, counts: Counts): boolean {
  return Math.max(...counts.values()) - Math.min(...counts.values()) <= toleranceOf({ ctx, counts });
}

/** Must be called in every pass that skips leader balancing. Otherwise the start time of an imbalance is lost. */
export function keepUneven(ctx: PlanContext): void {
  ctx.memory.cluster.keep("leadersUneven");
  ctx.memory.cluster.keep("loadUneven");
}

/**
 * Acts only on a difference that persists: it may disappear by itself after elections, and an unstable deployment needs
 * no additional transfers.
 */
function* spread(round: Round, led: readonly Led[]): Sliced<void> {
  const { ctx, counts } = round;
  if (isEven(ctx, counts) || !ctx.memory.cluster.hasLasted("leadersUneven", ctx.view.config.calmMs)) return;
  const tolerance = toleranceOf(round);
  for (const one of led) {
    yield;
    const { shard, hostId } = one;
    const here = counts.get(hostId) ?? 0;
    if (here - Math.min(...counts.values()) <= tolerance || round.done.has(shard.shardId)) continue;
    const facts = factsIfLeaderMovable(ctx, shard);
    if (facts === undefined) continue;
    const better = candidates(round, facts)
      .filter((m) => here - countOf(round, m.hostId) > tolerance && mayLead(ctx, one, m.hostId))
      .sort((a, b) => countOf(round, a.hostId) - countOf(round, b.hostId))[0];
    if (better !== undefined) give(round, facts, better, "that host has fewer leaders");
  }
}

interface Extremes {
  readonly coolest: HostId;
  readonly hottest: HostId;
  readonly apart: number;
  readonly most: number;
}

/** The busiest and the least busy host; undefined if their difference is small. */
function findCpuExtremes(ctx: PlanContext, counts: Counts): Extremes | undefined {
  const effort = (hostId: HostId): number => ctx.view.reports.of(hostId)?.load.cpuPercent ?? 0;
  const known = [...counts.keys()].filter((hostId) => effort(hostId) > 0).sort((a, b) => effort(a) - effort(b));
  const [coolest, hottest] = [known[0], known.at(-1)];
  if (coolest === undefined || hottest === undefined) return undefined;
  const apart = effort(hottest) - effort(coolest);
  return apart < CPU_GAP_PERCENT ? undefined : { coolest, hottest, apart, most: effort(hottest) };
}

/** Transfers leaderships from busy hosts to less busy ones: those of hot shards, or any if no loads are reported. */
function* relieve(round: Round, led: readonly Led[]): Sliced<StuckShard | undefined> {
  const { ctx } = round;
  const efforts = findCpuExtremes(ctx, round.counts);
  if (efforts === undefined || !ctx.memory.cluster.hasLasted("loadUneven", ctx.view.config.calmMs)) return undefined;
  const isKnown = led.some(({ hostId, load }) => hostId === efforts.hottest && load !== undefined);
  if (isKnown) return yield* relieveHot(round, led);
  yield* relieveAny(round, led, efforts);
  return undefined;
}

/**
 * Transfers leaderships from the busiest host to the least busy one, as long as the number of leaders stays even. This
 * limit guarantees that the transfers end: a host with busy shards only gets a few leaders fewer.
 */
function* relieveAny(round: Round, led: readonly Led[], efforts: Extremes): Sliced<void> {
  const { ctx } = round;
  const { coolest, hottest } = efforts;
  let { apart } = efforts;
  const eachLeader = efforts.most / Math.max(1, countOf(round, hottest));
  for (const one of led) {
    yield;
    // After one more transfer the number of leaders must still be even, and the difference in load smaller than before.
    if (countOf(round, coolest) + 2 - countOf(round, hottest) > toleranceOf(round) || apart <= 2 * eachLeader) return;
    if (one.hostId !== hottest || !mayLead(ctx, one, coolest)) continue;
    const facts = factsIfLeaderMovable(ctx, one.shard);
    const target = facts === undefined ? undefined : candidates(round, facts).find((m) => m.hostId === coolest);
    if (facts === undefined || target === undefined) continue;
    give(round, facts, target, "that host is less busy");
    apart -= 2 * eachLeader;
  }
}
