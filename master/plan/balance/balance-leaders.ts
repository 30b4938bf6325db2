/**
 * The leader balancer. It compares the actual leaders with the desired ones, regardless of how a difference arose.
 * Replica moves wait until all hosts have been healthy for a while. The leader balancer does not wait for that, because
 * a leadership transfer copies no data. Where the balancer's goals conflict, they have this priority:
 *
 * 1. An operator's or a program's choice of a leader stays (chosen-leaders.ts).
 * 2. Leaders follow their placement rules, as far as healthy hosts (../facts/eligibility.ts) allow.
 * 3. Hot shards leave busy hosts, and do not return (hot-shards.ts).
 * 4. All hosts lead equally many shards (even-leaders.ts).
 * 5. All hosts lead equally many shards of each keyspace, and of each app's shards outside of keyspaces.
 *
 * The balancer runs in rounds, each of which requests a batch of transfers. A round begins only when the reports show
 * the result of the previous round.
 */

import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import { findConcernBarringHostAsLeader, isPreferredLeaderHost } from "../facts/eligibility.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import { TRANSFER_LIMIT, WINDOW_CLOSED } from "../pass/wait-text.js";
import type { WaitReason } from "../pass/waits.js";
import { findCountImbalance, poolsOf } from "./balance-counts.js";
import { isCpuUneven } from "./cpu-loads.js";
import { evenOutLeaderCounts } from "./even-leaders.js";
import { type BlockedHotShard, planHotShardLeaderTransfers } from "./hot-shards.js";
import { isLeaderTransferInFlight, updateLeaderTransferBackoffs } from "./leader-backoff.js";
import { LeaderRound } from "./leader-round.js";

/**
 * The pause after a round that requested transfers (`active`), and after a round that did not (`idle`). The pause is at
 * least `msPerShard` times the number of shards, which bounds the CPU use of balancing.
 */
const PAUSE = { active: { ms: 200, msPerShard: 0.01 }, idle: { ms: 1_000, msPerShard: 0.05 } };
/** The plan explains at most this many uneven groups of shards, and at most this many hosts that get no leaders. */
const EXPLAINED_MAX = 4;
const STOP_TEXTS = { window: WINDOW_CLOSED, hostsFailing: "many hosts keep failing" };
const NO_BETTER_LEADERS =
  "every transfer that would help lacks a voter on its target, breaks a placement rule, or makes other leaders less even";

/**
 * The result of a round of leader balancing. `stuck` is a hot (CPU-intensive) shard that should be led on a less busy
 * host, but has no voter there.
 */
export interface LeaderBalanceResult {
  readonly actions: readonly PlannedAction[];
  readonly stuck?: BlockedHotShard | undefined;
}

/**
 * Runs one round of leader balancing, if one is due. The reasons for the remaining imbalances are stored in
 * `ctx.memory.leaderBalance`.
 */
export function* balanceLeaders(ctx: PlanContext): SteppedComputation<LeaderBalanceResult> {
  const { memory, view } = ctx;
  const last = memory.leaderBalance;
  if (!ctx.mayPlan) {
    memory.leaderBalance = { ...last, balancedAt: undefined, waits: [] };
    return { actions: [] };
  }
  if (memory.isCooling(["leaderRound"]) || last.lastRound.some((transfer) => isLeaderTransferInFlight(ctx, transfer))) {
    memory.cluster.keep("loadUneven");
    return { actions: [] };
  }
  const eligible = ctx.hosts
    .map(({ hostId }) => hostId)
    .filter((hostId) => !findConcernBarringHostAsLeader(ctx, hostId, "balance"));
  const isHot = isCpuUneven(ctx, eligible) && memory.cluster.hasLasted("loadUneven", view.config.calmMs);
  const stop = whyStopped(ctx);
  // Counting the leaders of all shards is most of the work, so an idle master skips it until one of its inputs changes.
  const inputs = [view.db.revision, view.reports.leaderChanges, stop, ...eligible].join();
  if (inputs === last.balancedAt && !isHot) {
    memory.startCooldown(["leaderRound"], PAUSE.idle.ms);
    return { actions: [] };
  }
  const { watched, backoffs } = updateLeaderTransferBackoffs(ctx, new Set(eligible));
  const receivers = eligible.filter((hostId) => ctx.nowMs >= (backoffs.get(hostId)?.untilMs ?? 0));
  const round = new LeaderRound(ctx, new Set(receivers));
  yield* round.countLeaders();
  const stuck = stop === undefined ? yield* improve(round, isHot) : undefined;
  const { actions, transfers, total, isCutShort } = round;
  const transferred = new Set(transfers.map(({ shardId }) => shardId));
  // `balancedAt` stores the inputs of a round that had nothing to do, and later rounds are skipped while the inputs
  // stay the same. But obstacles and backoffs can end without a change of the inputs, for example when a member has
  // caught up. So `balancedAt` stays unset until they have all ended.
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

function whyStopped({ view }: PlanContext): keyof typeof STOP_TEXTS | undefined {
  if (view.wallClockMs >= view.balanceUntilMs) return "window";
  return view.detector.failingAlike === undefined ? undefined : "hostsFailing";
}

function* improve(round: LeaderRound, isHot: boolean): SteppedComputation<BlockedHotShard | undefined> {
  yield* followRules(round);
  const groups = [...round.groups.values()];
  // Rotate the groups randomly. Otherwise, if a limit cuts every round short, the last groups would never be balanced.
  groups.push(...groups.splice(0, round.ctx.pick(0, Math.max(1, groups.length))));
  for (const tallies of [[round.total], groups]) {
    // Try single transfers first, because a chain of transfers interrupts more shards for the same gain.
    for (const lengthMax of [1, Number.POSITIVE_INFINITY])
      for (const tally of tallies) yield* evenOutLeaderCounts(round, tally, lengthMax);
  }
  // Move hot (CPU-intensive) shards only in a round without other transfers, because the reported load does not reflect
  // those transfers yet.
  return isHot && round.actions.length === 0 ? yield* planHotShardLeaderTransfers(round) : undefined;
}

function* followRules(round: LeaderRound): SteppedComputation<void> {
  const { ctx, total } = round;
  for (const led of round.misplaced) {
    yield;
    const preferred = led.targets.filter((hostId) => isPreferredLeaderHost(ctx, led.shard.spec, hostId));
    preferred.sort((a, b) => led.group.count(a) - led.group.count(b) || total.count(a) - total.count(b));
    round.isCutShort ||= preferred.length > 0 && !ctx.mayTransfer(led.leader.hostId);
    const to = preferred.find((hostId) => ctx.mayTransfer(led.leader.hostId) && round.canTransfer(led, hostId));
    if (to !== undefined) round.transfer(led, to, "a placement rule requires the leader there");
  }
}

function explainTallies(round: LeaderRound, stop: ReturnType<typeof whyStopped>): WaitReason[] {
  const { ctx, total, groups, receivers } = round;
  // If placement rules keep a host from leading any shard, `total.counts` has no entry for it. A host with replicas but
  // no leaders is an imbalance too, so add it with a count of 0.
  for (const hostId of receivers) if (ctx.replicaCount(hostId) > 0) total.counts.set(hostId, total.count(hostId));
  const pools = poolsOf(ctx.hosts).map((pool) => new Set(pool.map(({ hostId }) => hostId)));
  return [total, ...(groups.size > 1 ? groups.values() : [])]
    .flatMap(({ name, counts, tolerance, obstacles }): WaitReason[] => {
      const uneven = pools
        .map((pool) => findCountImbalance(new Map([...counts].filter(([hostId]) => pool.has(hostId))), tolerance))
        .find((imbalance) => imbalance !== undefined);
      if (uneven === undefined) return [];
      const { most, fewest } = uneven;
      const extremes = `${most.hostId} leads ${most.count}, ${fewest.hostId} leads ${fewest.count}`;
      const causes =
        stop === undefined ? [...obstacles, ...(round.isCutShort ? [TRANSFER_LIMIT] : [])] : [STOP_TEXTS[stop]];
      const text = `the leaders of ${name} are uneven (${extremes}): ${causes.join("; ") || NO_BETTER_LEADERS}`;
      return [{ kind: "unevenLeaders", text }];
    })
    .slice(0, EXPLAINED_MAX);
}

/**
 * Finds the running hosts that have replicas, but lead less than their share of the shards. Explains why these hosts
 * are not allowed to get more leaders.
 */
function explainHosts({ ctx, total, receivers }: LeaderRound): WaitReason[] {
  const causeOf = (hostId: HostId): string | undefined => {
    const concern = findConcernBarringHostAsLeader(ctx, hostId, "balance");
    if (concern === undefined)
      return receivers.has(hostId)
        ? undefined
        : "it has refused leaders, or lost them again; a restart of the host ends the wait";
    if (concern === "hostCrashed") return "it has recently crashed";
    if (concern === "hostNew") return "it has only just started";
    if (concern === "diskFull") return "its disk is full";
    // No explanation is needed if the operator has taken the host out of use, or if the cause is reported elsewhere.
    return concern === "hostEvacuated" || concern === "hostSlow" || !ctx.current.has(hostId)
      ? undefined
      : "it is not in use, or has recently been unreachable or unhealthy";
  };
  return ctx.hosts
    .filter(({ hostId }) => ctx.replicaCount(hostId) > 0 && total.count(hostId) < total.mean - total.tolerance)
    .flatMap(({ hostId }): WaitReason[] => {
      const cause = causeOf(hostId);
      return cause === undefined
        ? []
        : [{ kind: "noLeadersForHost", text: `host ${hostId} gets no leaders for now: ${cause}` }];
    })
    .slice(0, EXPLAINED_MAX);
}
