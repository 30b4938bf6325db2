/**
 * Helpers for balancing and for moves off nearly full hosts (relief.ts): which hosts and shards may take part in a
 * move, and how a move is opened.
 */
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { type HostRecord, type ShardRecord, stepTargetOf } from "../../db/index.js";
import { safetyOf, signOf, stayingMembers } from "../costs/placement-costs.js";
import { isHostInService } from "../facts/eligibility.js";
import type { MemberFacts } from "../facts/member-facts.js";
import { fillsSameSlots, isCovered } from "../facts/non-voter-slots.js";
import { deriveShardFacts, hostsWithReplicaOf, type ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import { countHostsOnSameMachine, whyHostCannotTakeReplica } from "../placement/placement.js";
import { buildMasterCommandAction } from "../repair/host-requests.js";
import { buildMoveCommand } from "../repair/move-command.js";
import { checkQuorumForStep } from "../repair/quorum-guard.js";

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
    members.every((m) => m.live && m.eviction === undefined && m.trouble === undefined && !ctx.isMissed(m.hostId));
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
  const { role, replicaId, hostId } = oldMember;
  const [from, rules] = [ctx.view.db.hosts.get(hostId), ctx.rules(spec)];
  // A covered host would get a new member, so the move would take nothing off that host.
  if (from === undefined || isCovered(rules, from)) return false;
  if (role === "nonVoting" && !fillsSameSlots(rules, from, to)) return false;
  if (role === "witness" && !facts.shard.dataSets.has(replicaId)) return false;
  const [taken, staying] = [hostsWithReplicaOf(ctx, facts), stayingMembers(facts.members, oldMember)];
  const request = { spec, role, staying, shardId, taken, avoid: "", limited: true, mark: "balance" } as const;
  if (whyHostCannotTakeReplica(ctx, to, request) !== undefined) return false;
  const costs = ctx.costs(spec);
  if (costs.exposesDomain(oldMember, staying, to.hostId)) return false;
  return signOf(safetyOf(costs.ofMove(oldMember, staying, to.hostId))) <= 0;
}

/**
 * Like `mayMoveMemberTo`, but also refuses two moves that are acceptable to relieve a nearly full host, and not just to
 * even out the load:
 * - The move takes the last voter off the hosts that the rule `leader=` prefers.
 * - The member would share its new machine with more of the shard's members than it shares its current machine with.
 *   Non-voting members count too.
 */
export function mayMoveForBalance(
  ctx: PlanContext,
  facts: ShardFacts,
  oldMember: MemberFacts,
  to: HostRecord,
): boolean {
  const from = ctx.view.db.hosts.get(oldMember.hostId);
  if (from === undefined || !mayMoveMemberTo(ctx, facts, oldMember, to)) return false;
  const change = ctx.costs(facts.shard.spec).ofMove(oldMember, stayingMembers(facts.members, oldMember), to.hostId);
  if (signOf(change) > 0) return false;
  const others = facts.members.filter((m) => m !== oldMember).map((m) => m.hostId);
  return countHostsOnSameMachine(ctx, to, others) <= countHostsOnSameMachine(ctx, from, others);
}
