/**
 * The leader balancer. It compares the actual leaders with the desired ones, and does not ask how a difference arose. A
 * transfer copies no data, so it does not wait for a calm cluster either. Where aims conflict, this order decides:
 *
 * 1. An operator's choice of a leader stays (leader-round.ts).
 * 2. Leaders follow their placement rules, as far as healthy hosts (../eligibility.ts) allow.
 * 3. Hot shards leave busy hosts, and do not return (hot-shards.ts).
 * 4. All hosts lead equally many shards (even-leaders.ts).
 * 5. The same holds for each keyspace, and for the other shards of each app.
 *
 * It works in rounds. A round begins only when the reports show the result of the previous one.
 */
import type { Sliced } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { PlanContext } from "../context.js";
import { hostObstacle, isPreferredLeader } from "../eligibility.js";
import type { PlannedAction } from "../types.js";
import type { LeaderlessHostCause, Wait } from "../waits.js";
import { extremesOf } from "./balance-counts.js";
import { isCpuUneven } from "./cpu-loads.js";
import { evenOut } from "./even-leaders.js";
import { relieveHotHosts, type StuckShard } from "./hot-shards.js";
import { isInFlight, reviewTransfers } from "./leader-backoff.js";
import { LeaderRound } from "./leader-round.js";

/** The pause after a round with transfers, and after one without. The time per shard bounds the CPU use of rounds. */
const PAUSE = { active: { ms: 200, msPerShard: 0.01 }, idle: { ms: 1_000, msPerShard: 0.05 } };
/** `plan` explains at most this many uneven groups, and as many hosts that get no leaders. */
const EXPLAINED_MAX = 4;

export interface LeaderBalance {
  readonly actions: readonly PlannedAction[];
  readonly stuck?: StuckShard | undefined;
}

/** Leaves the reasons for the imbalances that remain in `ctx.memory.leaderBalance`. */
export function* balanceLeaders(ctx: PlanContext): Sliced<LeaderBalance> {
  const { memory, view } = ctx;
  const last = memory.leaderBalance;
  if (!ctx.mayPlan) {
    memory.leaderBalance = { ...last, balancedAt: undefined, waits: [] };
    return { actions: [] };
  }
  if (memory.isCooling(["leaderRound"]) || last.lastRound.some((transfer) => isInFlight(ctx, transfer))) {
    memory.cluster.keep("loadUneven");
    return { actions: [] };
  }
  const eligible = ctx.hosts.map(({ hostId }) => hostId).filter((hostId) => !hostObstacle(ctx, hostId, "balance"));
  const isHot = isCpuUneven(ctx, eligible) && memory.cluster.hasLasted("loadUneven", view.config.calmMs);
  const stop = whyStopped(ctx);
  // Counting the leaders of all shards is most of the work, so an idle master skips it until one of its inputs changes.
  const inputs = [view.db.revision, view.reports.leaderChanges, stop, ...eligible].join();
  if (inputs === last.balancedAt && !isHot) {
    memory.startCooldown(["leaderRound"], PAUSE.idle.ms);
    return { actions: [] };
  }
  const { watched, backoffs } = reviewTransfers(ctx, new Set(eligible));
  const receivers = eligible.filter((hostId) => ctx.nowMs >= (backoffs.get(hostId)?.untilMs ?? 0));
  const round = new LeaderRound(ctx, new Set(receivers));
  yield* round.countLeaders();
  const stuck = stop === undefined ? yield* improve(round, isHot) : undefined;
  const { actions, transfers, total, isCutShort } = round;
  const transferred = new Set(transfers.map(({ shardId }) => shardId));
  // Obstacles and backoffs can end without a change of the inputs, for example when a member has caught up.
  const isWaiting = isCutShort || total.obstacles.size > 0 || receivers.length < eligible.length;
  memory.leaderBalance = {
    lastRound: transfers,
    watched: [...watched.filter(({ shardId }) => !transferred.has(shardId)), ...transfers],
    backoffs,
    balancedAt: actions.length > 0 || isWaiting ? undefined : inputs,
    waits: actions.length > 0 ? [] : [...explainHosts(round), ...explainTallies(round, stop)],
  };
  const pause = actions.length > 0 ? PAUSE.active : PAUSE.idle;
  memory.startCooldown(["leaderRound"], Math.max(pause.ms, pause.msPerShard * view.db.shards.size));
  return { actions, stuck };
}

function whyStopped({ view }: PlanContext): "window" | "hostsFailing" | undefined {
  if (view.wallClockMs >= view.balanceUntilMs) return "window";
  return view.detector.failingAlike === undefined ? undefined : "hostsFailing";
}

function* improve(round: LeaderRound, isHot: boolean): Sliced<StuckShard | undefined> {
  yield* followRules(round);
  const groups = [...round.groups.values()];
  // If searches are cut short, each round must begin with another group.
  groups.push(...groups.splice(0, round.ctx.pick(0, Math.max(1, groups.length))));
  for (const tallies of [[round.total], groups]) {
    // Single transfers come first, because a chain interrupts more shards for the same gain.
    for (const lengthMax of [1, Number.POSITIVE_INFINITY])
      for (const tally of tallies) yield* evenOut(round, tally, lengthMax);
  }
  // The load in the reports does not show the effect of this round's transfers yet.
  return isHot && round.actions.length === 0 ? yield* relieveHotHosts(round) : undefined;
}

function* followRules(round: LeaderRound): Sliced<void> {
  const { ctx, total } = round;
  for (const led of round.misplaced) {
    yield;
    const preferred = led.targets.filter((hostId) => isPreferredLeader(ctx, led.shard.spec, hostId));
    preferred.sort((a, b) => led.group.count(a) - led.group.count(b) || total.count(a) - total.count(b));
    round.isCutShort ||= preferred.length > 0 && !ctx.mayTransfer(led.leader.hostId);
    const to = preferred.find((hostId) => ctx.mayTransfer(led.leader.hostId) && round.canTransfer(led, hostId));
    if (to !== undefined) round.transfer(led, to, "a placement rule requires the leader there");
  }
}

function explainTallies(round: LeaderRound, stop: ReturnType<typeof whyStopped>): Wait[] {
  const { ctx, total, groups, receivers } = round;
  // Rules may keep a host from leading any of its shards, which is an imbalance too.
  for (const hostId of receivers) if (ctx.replicaCount(hostId) > 0) total.counts.set(hostId, total.count(hostId));
  return [total, ...(groups.size > 1 ? groups.values() : [])]
    .flatMap(({ name, counts, tolerance, obstacles }): Wait[] => {
      const uneven = extremesOf(counts, tolerance);
      const causes = stop === undefined ? [...obstacles, ...(round.isCutShort ? ["limit" as const] : [])] : [stop];
      return uneven === undefined ? [] : [{ kind: "unevenLeaders", shards: name, ...uneven, obstacles: causes }];
    })
    .slice(0, EXPLAINED_MAX);
}

/** Names the running hosts that have replicas but less than their share of the leaders, and may not get more. */
function explainHosts({ ctx, total, receivers }: LeaderRound): Wait[] {
  const causeOf = (hostId: HostId): LeaderlessHostCause | undefined => {
    const concern = hostObstacle(ctx, hostId, "balance");
    if (concern === undefined) return receivers.has(hostId) ? undefined : "transfersFailed";
    if (concern === "hostCrashed" || concern === "hostNew" || concern === "diskFull") return concern;
    // The other causes are the operator's own doing, or have a line of their own.
    return concern === "hostEvacuated" || concern === "hostSlow" || !ctx.current.has(hostId) ? undefined : "unhealthy";
  };
  return ctx.hosts
    .filter(({ hostId }) => ctx.replicaCount(hostId) > 0 && total.count(hostId) < total.mean - total.tolerance)
    .flatMap(({ hostId }): Wait[] => {
      const cause = causeOf(hostId);
      return cause === undefined ? [] : [{ kind: "noLeadersForHost", hostId, cause }];
    })
    .slice(0, EXPLAINED_MAX);
}
