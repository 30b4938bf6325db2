/**
 * Helpers for balancing and for moves off nearly full hosts (relief.ts): which hosts and shards may take part in a
 * move, and how a move is opened.
 */
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { type HostRecord, type ShardRecord, type ShardSpec, stepTargetOf } from "../../db/index.js";
import { buildMoveCommand } from "../admin/replica-move.js";
import type { PlanContext } from "../context.js";
import { isHostInService } from "../eligibility.js";
import type { MemberFacts } from "../member-facts.js";
import {
  compareLexicographically,
  computeColocationCosts,
  countHostsOnSameMachine,
  whyHostCannotTakeReplica,
} from "../placement/placement.js";
import { matchesHostFilters } from "../placement/placement-rules.js";
import { buildMasterCommandAction } from "../repair/host-requests.js";
import { checkQuorumForStep } from "../repair/quorum-guard.js";
import { deriveShardFacts, hostsWithReplicaOf, remainingVotingMemberHosts, type ShardFacts } from "../shard-facts.js";
import type { PlannedAction } from "../types.js";

/** Returns the hosts that are healthy and in service, so that optional moves may give them replicas. */
export function hostsInService(ctx: PlanContext): HostRecord[] {
  return ctx.hosts.filter(({ hostId }) => isHostInService(ctx, hostId));
}

/** What balancing needs to know about the recent replica moves of one shard. */
export interface ShardMoveHistory {
  /**
   * The hosts that the shard was recently moved away from, according to the history of operations. Balancing does not
   * move the shard back to these hosts, so that an operator's move is not undone.
   */
  readonly from: ReadonlySet<HostId>;
  /** True if the shard's last move is too recent for another one. */
  readonly isCooling: boolean;
}

/**
 * Returns the recent moves of each shard. They are read from the history of operations, so that a new leading master
 * knows them too.
 */
export function collectRecentMovesByShard(ctx: PlanContext): ReadonlyMap<ShardId, ShardMoveHistory> {
  const { db, wallClockMs, config } = ctx.view;
  const moved = new Map<ShardId, { from: Set<HostId>; isCooling: boolean }>();
  /**
   * The hosts that have lost replicas in a drain or repair. Such a host has to be filled again, so it may also get back
   * the shards that were moved away from it before that loss. The loop below goes from the newest operation to the
   * oldest, so at each move this set holds only the hosts that lost replicas after the move.
   */
  const emptied = new Set<HostId | undefined>();
  for (const operation of db.history.toReversed()) {
    const from = stepTargetOf(operation, "remove")?.hostId;
    if (operation.kind === "replace") emptied.add(from);
    if (operation.kind !== "move") continue;
    const entry = moved.get(operation.shardId) ?? { from: new Set(), isCooling: false };
    if (from !== undefined && !emptied.has(from)) entry.from.add(from);
    // Each consecutive failure doubles the pause, so that a move that cannot succeed does not copy data again and
    // again.
    const failures = db.shards.get(operation.shardId)?.failure?.count ?? 0;
    entry.isCooling ||= wallClockMs - operation.updatedAtMs < config.coolMs * 2 ** failures;
    moved.set(operation.shardId, entry);
  }
  return moved;
}

/**
 * Returns the shard's facts if the shard may be moved: it is healthy and has no open operation. Otherwise undefined.
 */
export function shardFactsIfMovable(ctx: PlanContext, shard: ShardRecord): ShardFacts | undefined {
  if (shard.confirmed === undefined || shard.tombstone || ctx.isChanging(shard.shardId)) return undefined;
  if (ctx.heldBack(shard) !== undefined) return undefined;
  const facts = deriveShardFacts(ctx, shard, shard.confirmed);
  const { leader, members, voters, inconsistent, toConfirm } = facts;
  const quiet = leader !== undefined && inconsistent === "" && toConfirm === undefined;
  const whole =
    voters.length === shard.spec.voters &&
    members.every((m) => m.live && m.eviction === undefined && m.trouble === undefined);
  return quiet && whole && checkQuorumForStep(facts, { kind: "addNonVoting" }) === undefined ? facts : undefined;
}

interface Move {
  readonly oldMember: MemberFacts;
  readonly host: HostRecord;
  readonly why: string;
}

/** Opens the move, and counts it for the later decisions of this pass. */
export function planReplicaMove(ctx: PlanContext, facts: ShardFacts, { oldMember, host, why }: Move): PlannedAction {
  const command = buildMoveCommand(facts, { oldMember, host, why, atMs: ctx.view.wallClockMs });
  ctx.noteNewMove(oldMember.hostId, host.hostId, command.shardId);
  ctx.noteSteps({ shardId: command.shardId, kind: command.operation, steps: command.steps });
  return buildMasterCommandAction(command.shardId, command, command.reason);
}

/**
 * True if the member may move to the host: the host stays below the "balance" capacity threshold (resources.ts), and
 * the shard's spread gets no worse.
 */
export function mayMoveMemberTo(ctx: PlanContext, facts: ShardFacts, oldMember: MemberFacts, to: HostRecord): boolean {
  const { spec, shardId } = facts.shard;
  const about = { spec, role: oldMember.role, staying: remainingVotingMemberHosts(facts, oldMember) };
  const taken = hostsWithReplicaOf(ctx, facts);
  if (oldMember.role === "nonVoting" && !fillsSameSlots(ctx, spec, oldMember.hostId, to)) return false;
  if (
    whyHostCannotTakeReplica(ctx, to, { ...about, shardId, taken, avoid: "", limited: true, mark: "balance" }) !==
    undefined
  )
    return false;
  const newCosts = computeColocationCosts(ctx, about, to.hostId);
  return compareLexicographically(newCosts, computeColocationCosts(ctx, about, oldMember.hostId)) <= 0;
}

/**
 * Like `mayMoveMemberTo`, but also refuses the move if the member would share its new machine with more of the shard's
 * members than it shares its current machine with. Non-voting members count too. Such a move is acceptable to relieve a
 * nearly full host, but not just to even out the load.
 */
export function mayMoveForBalance(
  ctx: PlanContext,
  facts: ShardFacts,
  oldMember: MemberFacts,
  to: HostRecord,
): boolean {
  const from = ctx.view.db.hosts.get(oldMember.hostId);
  if (from === undefined || !mayMoveMemberTo(ctx, facts, oldMember, to)) return false;
  const others = facts.members.filter((m) => m !== oldMember).map((m) => m.hostId);
  return countHostsOnSameMachine(ctx, to, others) <= countHostsOnSameMachine(ctx, from, others);
}

/**
 * True if a non-voting member would still satisfy the same placement rules after moving from `hostId` to `to`. A
 * `replica:` rule asks for non-voting members on hosts with certain labels, so `to` must match every such rule that the
 * current host matches. Always false for a shard with a `cover` rule: that rule asks for a member on each matching
 * host, which ties the members to their hosts.
 */
function fillsSameSlots(ctx: PlanContext, spec: ShardSpec, hostId: HostId, to: HostRecord): boolean {
  const { groups, cover } = ctx.rules(spec);
  const from = ctx.view.db.hosts.get(hostId);
  if (from === undefined || cover.length > 0) return false;
  return groups.every(({ filters }) => !matchesHostFilters(from, filters) || matchesHostFilters(to, filters));
}
