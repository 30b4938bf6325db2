/**
 * Validates and builds the move of one replica to a host that an operator names. The move uses the same operation as
 * balancing: each step is checked against the quorum, and a new leading master continues the operation. Afterwards,
 * balancing skips the shard for a while, and does not move the replica back to the old host to even out the numbers of
 * replicas (see `collectRecentMovesByShard` for how long).
 *
 * Invariant: a move that breaks a placement rule is refused, because the planner would revert it.
 */

import { OpError } from "../../../shared/errors.js";
import { pluralize } from "../../../shared/text/count.js";
import type { HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import { membersOf } from "../../../shared/types/membership.js";
import { type HostRecord, type MasterCommand, stepTargetOf } from "../../db/index.js";
import { signOf, stayingMembers } from "../costs/placement-costs.js";
import type { MemberFacts } from "../facts/member-facts.js";
import { matchNonVoterSlots } from "../facts/non-voter-slots.js";
import { hostsWithReplicaOf, type ShardFacts } from "../facts/shard-facts.js";
import { PlanContext } from "../pass/plan-context.js";
import type { PlanView } from "../pass/types.js";
import { hostObstacleText } from "../pass/wait-text.js";
import { lazy, type Sentence } from "../pass/waits.js";
import { whyHostCannotTakeReplica } from "../placement/placement.js";
import { witnessAdditionStep } from "../repair/joint.js";
import { buildMoveCommand } from "../repair/move-command.js";
import { checkQuorumForStep } from "../repair/quorum-guard.js";
import { requireChangeableShard } from "./changeable.js";

/** An operator's request to move a shard's replica from one host to another. */
export interface ReplicaMoveRequest {
  readonly shardId: ShardId;
  readonly from: HostId;
  readonly to: HostId;
  /** The reason for the move and who requested it, for the operation's history. */
  readonly why: string;
}

/** A `ReplicaMoveRequest` that has passed the checks. */
export interface AcceptedReplicaMove {
  readonly replicaId: ReplicaId;
  /** The id of the open operation that is already carrying out this move; 0 if there is none. */
  readonly operationId: number;
  /** The command that opens the operation. Undefined for a repeated request, whose move is in progress or done. */
  readonly command: MasterCommand | undefined;
  /** Description of what will happen. */
  readonly lines: readonly string[];
  /**
   * Explains why the new host is worse than the old host, in which case balancing will revert the move after a while.
   * Empty if the new host is not worse.
   */
  readonly against: string;
}

/**
 * Validates an operator's request to move a replica, and builds the command for it. Throws the errors of
 * `requireChangeableShard`, DL_ERR_HOST_NOT_FOUND, DL_ERR_INVALID_ARGUMENT if there is no replica to move, and
 * DL_ERR_UNSAFE if the quorum, the placement rules or the new host forbid the move.
 */
export function prepareReplicaMove(view: PlanView, moveRequest: ReplicaMoveRequest): AcceptedReplicaMove {
  const { shardId, from, to, why } = moveRequest;
  const repeated = repeatedMove(view, moveRequest);
  if (repeated !== undefined) return repeated;
  const ctx = new PlanContext(view);
  const facts = requireChangeableShard(ctx, shardId);
  const host = view.db.hosts.get(to);
  if (host === undefined) throw new OpError("DL_ERR_HOST_NOT_FOUND", to);
  const oldMember = facts.members.find((m) => m.hostId === from);
  if (oldMember === undefined) {
    const list = facts.members.map((m) => m.hostId).join(", ");
    throw new OpError(
      "DL_ERR_INVALID_ARGUMENT",
      `shard ${shardId} has no replica on ${from}, its members are on ${list}`,
    );
  }
  const forbidden = whyMoveForbidden(ctx, facts, oldMember, host);
  if (forbidden !== undefined)
    throw new OpError("DL_ERR_UNSAFE", `replica ${oldMember.replicaId} stays on ${from}: ${forbidden}`);
  const { replicaId } = oldMember;
  const lines = [`replica ${replicaId} of shard ${shardId} moves from ${from} to ${to}: a copy joins, then it leaves`];
  if (facts.leader.info.replicaId === replicaId)
    lines.push("it is the leader, and transfers leadership before it is removed");
  if (oldMember.role !== "witness") lines.push(...ctx.capacity.warnings(to, shardId));
  const command = buildMoveCommand(facts, {
    oldMember,
    host,
    why: `move to ${to} requested: ${why}`,
    atMs: view.wallClockMs,
  });
  const against = whyWorse(ctx, facts, oldMember, host);
  if (against === "") lines.push(...warnOfHigherCost(ctx, facts, oldMember, host));
  return { replicaId, operationId: 0, command, lines, against };
}

/** Makes the request idempotent: returns a result if this move is already in progress or done, otherwise undefined. */
function repeatedMove({ db }: PlanView, { shardId, from, to }: ReplicaMoveRequest): AcceptedReplicaMove | undefined {
  const shard = db.shards.get(shardId);
  const operation = db.operations.get(shard?.operationId ?? 0);
  const nothing = { command: undefined, against: "" };
  const leaves = operation === undefined ? undefined : stepTargetOf(operation, "remove");
  if (operation !== undefined && leaves?.hostId === from && stepTargetOf(operation, "join")?.hostId === to) {
    const { operationId } = operation;
    return {
      ...nothing,
      replicaId: leaves.replicaId,
      operationId,
      lines: [`operation ${operationId} is already doing this`],
    };
  }
  const members = shard?.confirmed === undefined || shard.tombstone ? [] : [...membersOf(shard.confirmed)];
  const [replicaId = 0] = members.find(([, hostId]) => hostId === to) ?? [];
  if (replicaId === 0 || members.some(([, hostId]) => hostId === from)) return undefined;
  return {
    ...nothing,
    replicaId,
    operationId: 0,
    lines: [`replica ${replicaId} of shard ${shardId} is on ${to} already`],
  };
}

/** The reason why the move is forbidden; undefined if it is allowed. */
export function whyMoveForbidden(
  ctx: PlanContext,
  facts: ShardFacts,
  oldMember: MemberFacts,
  host: HostRecord,
): Sentence | undefined {
  const { shard, voters } = facts;
  const { spec, shardId, dataSets } = shard;
  const { role, replicaId } = oldMember;
  const addition = role === "witness" ? witnessAdditionStep(facts, oldMember) : ({ kind: "addNonVoting" } as const);
  const unsafe = checkQuorumForStep(facts, addition);
  if (unsafe !== undefined) return unsafe.text;
  if (role === "witness" && !dataSets.has(replicaId)) return "it is a witness that was added by hand";
  const lost = voters.find((m) => m.lost && m !== oldMember);
  if (lost !== undefined) return lazy`replica ${lost.replicaId} on ${lost.hostId} is lost, and is replaced first`;
  if (voters.length !== spec.voters)
    return lazy`the shard has ${voters.length} of ${pluralize(spec.voters, "voter")}, and is repaired first`;
  const taken = hostsWithReplicaOf(ctx, facts);
  if (taken.has(host.hostId)) return lazy`${host.hostId} holds a replica of the shard, or data of a former one`;
  const staying = stayingMembers(facts.members, oldMember);
  const request = { role, shardId, spec, taken, staying, avoid: "", limited: false, mark: "admin" as const };
  const unfit = whyHostCannotTakeReplica(ctx, host, request);
  if (unfit !== undefined) return lazy`${host.hostId} is ${hostObstacleText(unfit)}`;
  return role === "nonVoting" && !isWantedThere(ctx, facts, oldMember, host)
    ? lazy`no placement rule allows it on ${host.hostId}`
    : undefined;
}

/**
 * True if the non-voting member would still serve the placement rules on the new host. The rules ask for non-voting
 * members on certain hosts, and the move must not leave more of these places unfilled than there are now.
 */
function isWantedThere(
  ctx: PlanContext,
  facts: ShardFacts,
  { replicaId }: MemberFacts,
  { hostId }: HostRecord,
): boolean {
  const { membership, shard, nonVoterSlots } = facts;
  const nonVotings = new Map([...membership.nonVotings, [replicaId, hostId]]);
  return matchNonVoterSlots(ctx, shard, { ...membership, nonVotings }).missing.length <= nonVoterSlots.missing.length;
}

/**
 * Returns why the move may be reverted later: the shard has the rule `balance=planner`, or is spread less well over
 * machines, zones and labels than before. Returns "" otherwise, and always for a shard with the rule `balance=off`.
 */
function whyWorse(ctx: PlanContext, facts: ShardFacts, oldMember: MemberFacts, { hostId }: HostRecord): string {
  const { spec } = facts.shard;
  const { balance } = ctx.rules(spec);
  if (balance === "off") return "";
  if (balance === "planner") return "the shard has the rule balance=planner, so the planner module may move it back";
  // `vary` rules are about voters, so they do not stand against the move of a witness.
  const costs = ctx.costs(oldMember.role === "voter" ? spec : { ...spec, placement: [] });
  const change = costs.ofMove(oldMember, stayingMembers(facts.members, oldMember), hostId);
  if (signOf(change) <= 0 || signOf(costs.sharedVotes(change)) <= 0) return "";
  return `on ${hostId} it shares a label, machine, zone or region with more members than on ${oldMember.hostId}`;
}

/** Warns of a move that is allowed without force, although balancing would not make it. */
function warnOfHigherCost(ctx: PlanContext, facts: ShardFacts, oldMember: MemberFacts, to: HostRecord): string[] {
  const costs = ctx.costs(facts.shard.spec);
  const change = costs.ofMove(oldMember, stayingMembers(facts.members, oldMember), to.hostId);
  if (signOf(change) <= 0) return [];
  const label = costs.worseLabel(change);
  const harm =
    label === undefined ? "no voter matches the rule for leaders" : `it is spread worse over the label ${label}`;
  const undone = costs.rules.balance === "on" ? ", so balancing may move the replica back" : "";
  return [`warning: the shard is placed worse afterwards: ${harm}${undone}`];
}
