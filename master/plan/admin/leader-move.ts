/**
 * Transfers leaderships to the hosts that operators name. After such a transfer, balancing does not move the shard's
 * leader for `coolMs`.
 *
 * Invariant: a member gets the leadership only if the planner would not take the leadership away again. That means that
 * the member's host is in use and not slow, and fits the shard's rule for leaders.
 */
import { OpError } from "../../../shared/errors.js";
import type { HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import { applyTroubleText } from "../../../shared/types/replica-report.js";
import { formatHostFilters } from "../costs/placement-rules.js";
import { findConcernBarringMemberAsLeader, isPreferredLeaderHost, type LeaderConcern } from "../facts/eligibility.js";
import type { MemberFacts } from "../facts/member-facts.js";
import { deriveShardFacts, type ShardFacts } from "../facts/shard-facts.js";
import { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction, PlanView, ShardWaitReasons } from "../pass/types.js";
import { lagText } from "../pass/wait-text.js";
import { lazy, type Sentence } from "../pass/waits.js";
import { buildHousekeepingRequestAction } from "../repair/housekeeping.js";
import { requireChangeableShard, type ShardFactsWithLeader } from "./changeable.js";

/** A validated request by an operator to transfer a shard's leadership. `lines` describe what will happen. */
export interface AcceptedLeaderTransfer {
  /** The id of the member on the host that the operator named. */
  readonly replicaId: ReplicaId;
  /** True if the member is the leader already. */
  readonly leads: boolean;
  readonly lines: readonly string[];
}

/**
 * Validates an operator's request to move the shard's leadership to this host. Throws the errors of
 * `requireChangeableShard`, and DL_ERR_UNSAFE if the replica on this host must not lead.
 */
export function validateLeaderTransfer(view: PlanView, shardId: ShardId, hostId: HostId): AcceptedLeaderTransfer {
  const ctx = new PlanContext(view);
  const facts = requireChangeableShard(ctx, shardId);
  const target = facts.voters.find((m) => m.hostId === hostId);
  if (target === undefined) {
    const list = facts.voters.map((m) => m.hostId).join(", ");
    throw new OpError(
      "DL_ERR_INVALID_ARGUMENT",
      `shard ${shardId} has no voter on ${hostId}, its voters are on ${list}`,
    );
  }
  const { replicaId } = target;
  const { info, hostId: from } = facts.leader;
  if (info.replicaId === replicaId)
    return { replicaId, leads: true, lines: [`replica ${replicaId} on ${hostId} leads`] };
  const why = whyMemberCannotLead(ctx, facts, target);
  if (why !== undefined)
    throw new OpError("DL_ERR_UNSAFE", `replica ${replicaId} on ${hostId} cannot become the leader: ${why}`);
  const line = `replica ${info.replicaId} on ${from} transfers leadership to replica ${replicaId} on ${hostId}`;
  // The replica may become ready at any moment, so warn instead of rejecting the request.
  const warning = `warning: replica ${replicaId} is ${target.unready}, and gives the leadership away until it is ready`;
  return { replicaId, leads: false, lines: target.unready ? [line, warning] : [line] };
}

/** The reason why the member may not lead; undefined if it may. */
export function whyMemberCannotLead(
  ctx: PlanContext,
  facts: ShardFactsWithLeader,
  target: MemberFacts,
): Sentence | undefined {
  const concern = findConcernBarringMemberAsLeader(ctx, facts, target, "admin");
  if (concern !== undefined) return describeConcern(ctx, target, concern);
  const { shard, voters } = facts;
  const rule = ctx.rules(shard.spec).leader;
  const isPreferred = ({ hostId }: MemberFacts): boolean => isPreferredLeaderHost(ctx, shard.spec, hostId);
  if (
    rule === undefined ||
    isPreferred(target) ||
    !voters.some((m) => m.live && m.trouble === undefined && isPreferred(m))
  )
    return undefined;
  return lazy`the shard has the rule leader=${formatHostFilters(rule)}`;
}

/**
 * Converts a concern (a fact that makes the member unsuitable as a leader) into the reason that is shown to the
 * operator. It handles only the concerns that forbid an operator's transfer: those with `admin: "no"` in the table
 * `LEADER_ELIGIBILITY` (eligibility.ts).
 */
function describeConcern(ctx: PlanContext, member: MemberFacts, concern: LeaderConcern): Sentence {
  const { hostId, condition, match, trouble } = member;
  if (concern === "notLive" || concern === "unconfirmed")
    return condition === "running" ? lazy`it ${lagText(match)}` : lazy`it is ${condition}`;
  if (concern === "applyTrouble" && trouble !== undefined) return lazy`it is ${applyTroubleText(trouble)}`;
  if (concern === "diskFull") return "the disk of the host is full";
  if (concern === "hostSlow") return lazy`the host is slow (${ctx.slow.hosts.get(hostId) ?? ""})`;
  return lazy`the host is ${ctx.evacuationReason(hostId) ?? ctx.host(hostId)?.state.toLowerCase() ?? "unknown"}`;
}

interface RequestedTransfers {
  readonly actions: readonly PlannedAction[];
  readonly notDone: readonly ShardWaitReasons[];
}

/** Plans the leader transfers that operators have requested and that are still open. */
export function planRequestedLeaderTransfers(ctx: PlanContext): RequestedTransfers {
  const actions: PlannedAction[] = [];
  const notDone: ShardWaitReasons[] = [];
  for (const [shardId, replicaId] of ctx.mayPlan ? (ctx.view.requestedLeaders ?? []) : []) {
    const facts = shardFactsIfLedAndNotOnHold(ctx, shardId);
    const target = facts?.voters.find((m) => m.replicaId === replicaId);
    if (facts === undefined || target === undefined) continue;
    ctx.noteLeaderChosen(shardId, replicaId);
    const { hostId, info } = facts.leader;
    if (info.replicaId === replicaId) continue;
    const text = `moving the leader to replica ${replicaId} on ${target.hostId}, as requested`;
    const why = whyMemberCannotLead(ctx, facts, target);
    if (why !== undefined) notDone.push({ shardId, waits: [{ kind: "leaderRequest", text: `${text}: ${why}` }] });
    if (why !== undefined || !ctx.takeTransfer(hostId, target.hostId)) continue;
    const request = { ctx, shard: facts.shard, hostId, replicaId, text, key: "order" };
    const action = buildHousekeepingRequestAction(request, { kind: "transferLeader", replicaId });
    if (action !== undefined) actions.push(action);
  }
  return { actions, notDone };
}

/** Returns the shard's facts, or undefined if the shard is deleted, is on hold, or has no leader. */
export function shardFactsIfLedAndNotOnHold(ctx: PlanContext, shardId: ShardId): ShardFactsWithLeader | undefined {
  const shard = ctx.view.db.shards.get(shardId);
  if (shard?.confirmed === undefined || shard.tombstone || ctx.holdOf(shard) !== undefined) return undefined;
  const facts: ShardFacts = deriveShardFacts(ctx, shard, shard.confirmed);
  return facts.leader === undefined ? undefined : { ...facts, leader: facts.leader };
}
