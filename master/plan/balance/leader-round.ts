/**
 * The state of one run, or round, of leader balancing: which host leads each shard, which other hosts could lead it,
 * and the transfers that the round has requested. All counts treat these transfers as done. A shard is transferred at
 * most once in a round.
 */

import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import { toleratedLosses } from "../../../shared/types/quorum.js";
import { findSplitThatRetiredShard, type ShardRecord } from "../../db/index.js";
import type { LeaderClaim } from "../../detect/index.js";
import { findConcernBarringMemberAsLeader, isPreferredLeaderHost } from "../facts/eligibility.js";
import { deriveShardFacts, type ShardFacts } from "../facts/shard-facts.js";
import type { BalancingLeaderTransfer } from "../pass/memory.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import { buildHousekeepingRequestAction } from "../repair/housekeeping.js";
import { isLeaderStalled } from "../repair/stalled.js";
import { createBalanceGroupNamer } from "./balance-counts.js";
import {
  type ChosenLeaderCounts,
  countChosenLeaders,
  isLeaderChosen,
  mayChoiceBeUnreported,
} from "./chosen-leaders.js";
import { CpuLoads } from "./cpu-loads.js";
import { LeaderCounts, type ShardLeadership } from "./leader-counts.js";

const CHOSEN = "an operator or a program has recently chosen leaders";
const CHANGING = "shards are changing their members or sending snapshots";

/**
 * A log is slow if one write takes at least this long, which is half of the default election timeout. An election needs
 * at least two writes to the log, one after the other, so with a slow log the election would time out.
 */
const SLOW_LOG_MS = 250;

/** One round of leader balancing, with its leader counts and the transfers that it has requested. */
export class LeaderRound {
  readonly ctx: PlanContext;
  readonly total = new LeaderCounts("all shards");
  readonly groups = new Map<string, LeaderCounts>();
  /** The shards whose leader is on a host that does not match the shard's `leader` placement rule. */
  readonly misplaced: ShardLeadership[] = [];
  readonly cpu: CpuLoads;
  readonly actions: PlannedAction[] = [];
  readonly transfers: BalancingLeaderTransfer[] = [];
  /** True once a limit on transfers or on search steps has been reached, so that the next round must continue. */
  isCutShort = false;
  /** The number of pairs of hosts that searches have examined. */
  searchSteps = 0;
  /** The hosts that may get leaders. */
  readonly receivers: ReadonlySet<HostId>;
  readonly #facts = new Map<ShardLeadership, ShardFacts>();
  readonly #chosen = new Map<HostId, ChosenLeaderCounts>();

  constructor(ctx: PlanContext, receivers: ReadonlySet<HostId>) {
    this.ctx = ctx;
    this.receivers = receivers;
    this.cpu = new CpuLoads(ctx, receivers);
  }

  /**
   * Counts the leaders of all shards. Leaders on hosts that are slow or taken out of use are left out, because
   * leader-transfers.ts moves them away.
   */
  *countLeaders(): SteppedComputation<void> {
    const { ctx } = this;
    const { db } = ctx.view;
    const isStaying = (hostId: HostId): boolean => !ctx.evacuationReason(hostId) && !ctx.slow.hosts.has(hostId);
    const staying = new Set(ctx.hosts.map(({ hostId }) => hostId).filter(isStaying));
    const groupOf = createBalanceGroupNamer(db);
    for (const shard of db.shards.values()) {
      yield;
      const leader = shard.tombstone ? undefined : ctx.current.leaderOf(shard.shardId);
      if (
        leader !== undefined &&
        staying.has(leader.hostId) &&
        findSplitThatRetiredShard(db, shard.shardId) === undefined
      )
        this.#add(shard, leader, groupOf(shard));
    }
  }

  #add(shard: ShardRecord, leader: LeaderClaim, groupName: string): void {
    const { ctx } = this;
    const group = this.groups.get(groupName) ?? new LeaderCounts(groupName);
    this.groups.set(groupName, group);
    const voters = ctx.heldBack(shard)?.kind === "balanceRule" ? [] : [...(shard.confirmed?.voters.values() ?? [])];
    const isPreferred = (hostId: HostId): boolean => isPreferredLeaderHost(ctx, shard.spec, hostId);
    const isMisplaced = !isPreferred(leader.hostId);
    const targets = voters.filter(
      (hostId) => hostId !== leader.hostId && this.receivers.has(hostId) && (isMisplaced || isPreferred(hostId)),
    );
    const led: ShardLeadership = { shard, leader, group, targets, isTransferred: false };
    group.add(led);
    this.total.add(led);
    this.cpu.add(led);
    if (isMisplaced) this.misplaced.push(led);
  }

  /**
   * True if the voter on `to` can become the leader now. Otherwise records the obstacle, so that the plan can show it.
   */
  canTransfer(led: ShardLeadership, to: HostId): boolean {
    if (led.isTransferred) return false;
    const obstacle = this.#findObstacle(led, to);
    if (obstacle !== undefined) this.noteObstacle(led, obstacle);
    return obstacle === undefined;
  }

  noteObstacle({ group }: ShardLeadership, obstacle: string): void {
    for (const tally of [group, this.total]) tally.obstacles.add(obstacle);
  }

  #findObstacle(led: ShardLeadership, to: HostId): string | undefined {
    const { ctx } = this;
    const { shard, leader } = led;
    if (ctx.holdOf(shard) !== undefined) return "shards are held";
    if (isLeaderChosen(ctx, leader)) return CHOSEN;
    const choice = isPreferredLeaderHost(ctx, shard.spec, leader.hostId) ? this.#findChoiceObstacle(leader) : undefined;
    if (choice !== undefined) return choice;
    if (ctx.memory.isCooling(["transferFailed", shard.shardId, to, ctx.host(to)?.returnedMs]))
      return "transfers have recently failed";
    if (shard.confirmed === undefined || ctx.isChanging(shard.shardId)) return CHANGING;
    // A member that was away may be catching up from a snapshot, although the shard has no open operation. A new leader
    // would have to send that snapshot again, or might lack the entries after it, so keep the current leader.
    if (leader.info.progress.some(({ copy, afterCopy }) => copy !== undefined || afterCopy)) return CHANGING;
    const facts = this.#facts.get(led) ?? deriveShardFacts(ctx, shard, shard.confirmed);
    this.#facts.set(led, facts);
    if (facts.leader === undefined || isLeaderStalled(facts)) return CHANGING;
    // A new leader must itself miss a lost member for a while before it counts as lost, which would delay the repair.
    if (ctx.repairsOpen > 0 && facts.members.some(({ lost }) => lost)) return CHANGING;
    // A replacement host has never run a leader's code, and is busy with loading snapshots, so its calls would stall.
    if (ctx.repairsOpen > 0 && ctx.incoming(to) > 0 && ctx.leaderCount(to) === 0) return CHANGING;
    if (hasOverloadedLogs(ctx, facts)) return "overloaded hosts write their logs too slowly for an election";
    const member = facts.voters.find(({ hostId }) => hostId === to);
    return member === undefined || findConcernBarringMemberAsLeader(ctx, facts, member, "balance") !== undefined
      ? "followers are behind or unhealthy"
      : undefined;
  }

  /**
   * A program that gathers leaders on a host transfers only those that are not there yet. So the host must also keep its
   * usual share of other leaders, or balancing would move these away to make up for the chosen ones.
   */
  #findChoiceObstacle(leader: LeaderClaim): string | undefined {
    const { ctx, total } = this;
    if (mayChoiceBeUnreported(ctx, leader)) return CHANGING;
    const counts = this.#chosen.get(leader.hostId) ?? countChosenLeaders(ctx, leader.hostId);
    this.#chosen.set(leader.hostId, counts);
    const extra = counts.chosen + counts.unknown;
    if (extra === 0 || total.count(leader.hostId) - extra > Math.ceil(total.mean)) return undefined;
    return counts.chosen > 0 ? CHOSEN : CHANGING;
  }

  /**
   * Chooses the shard whose leadership `from` passes to `to`. Prefers the shard that evens out its balancing group the
   * most, measured as the group's leaders on `from` minus its leaders on `to`. In a tie, prefers the shard with the
   * least load.
   */
  chooseShard(
    tally: LeaderCounts,
    from: HostId,
    to: HostId,
    accepts: (led: ShardLeadership) => boolean,
  ): ShardLeadership | undefined {
    const shards = tally.routesFrom(from).get(to);
    let best: { readonly led: ShardLeadership; readonly gain: number; readonly percent: number } | undefined;
    for (const led of shards ?? []) {
      const [gain, percent] = [led.group.count(from) - led.group.count(to), this.cpu.percentOf(led)];
      if (best !== undefined && (gain - best.gain || best.percent - percent) <= 0) continue;
      if (!this.canTransfer(led, to)) shards?.delete(led);
      else if (accepts(led)) best = { led, gain, percent };
    }
    return best?.led;
  }

  /** Requests a transfer that `canTransfer` has allowed. Returns false if a limit is reached. */
  transfer(led: ShardLeadership, to: HostId, why: string): boolean {
    const { ctx } = this;
    const { shard, leader } = led;
    const [replicaId = 0] = [...(shard.confirmed?.voters ?? [])].find(([, hostId]) => hostId === to) ?? [];
    const text = `moving the leader to replica ${replicaId} on ${to}: ${why}`;
    const request = { ctx, shard, hostId: leader.hostId, replicaId, text, key: "balance" };
    const isAllowed = ctx.takeTransfer(leader.hostId, to);
    const action = isAllowed
      ? buildHousekeepingRequestAction(request, { kind: "transferLeader", replicaId })
      : undefined;
    this.isCutShort ||= action === undefined;
    if (action === undefined) return false;
    this.actions.push(action);
    this.transfers.push({ shardId: shard.shardId, hostId: to, replicaId, atMs: ctx.nowMs });
    for (const counter of [led.group, this.total, this.cpu]) counter.move(led, to);
    led.isTransferred = true;
    return true;
  }
}

/**
 * True if at least half of the voters have a slow log, and the host of one of those voters is overloaded. A leadership
 * transfer needs an election, and the votes of the slow voters would become durable only after that election has timed
 * out. So a transfer could leave the shard without a leader until the overload ends.
 */
function hasOverloadedLogs(ctx: PlanContext, { voters }: ShardFacts): boolean {
  const slow = voters.filter(({ hostId }) => (ctx.current.of(hostId)?.load.diskWriteMs ?? 0) >= SLOW_LOG_MS);
  return slow.length > toleratedLosses(voters.length) && slow.some(({ hostId }) => ctx.isOverloaded(hostId));
}
