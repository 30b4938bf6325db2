/**
 * Derives the facts about one shard: its confirmed membership, its leader, its quorum, and the facts about each member
 * (member-facts.ts). All decisions about a shard are based on these facts.
 */

import { isFencedFault } from "../../../shared/codec/stored-phrases.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import { countVotes, isAmong, quorumSize } from "../../../shared/types/quorum.js";
import { compareMembershipVersions, type Operation, type ShardRecord } from "../../db/index.js";
import type { LeaderClaim } from "../../detect/index.js";
import type { PlanContext } from "../pass/plan-context.js";
import { deriveMemberFacts, type MemberFacts } from "./member-facts.js";
import { matchNonVoterSlots, type NonVoterSlotMatchResult } from "./non-voter-slots.js";
import { assessShard, type ShardAssessment } from "./verdict.js";

/** What the planner has derived about one shard in this pass, from its record and the hosts' reports. */
export interface ShardFacts {
  readonly shard: ShardRecord;
  readonly operation: Operation | undefined;
  readonly membership: Membership;
  /**
   * The leader, if its report is current and shows the confirmed membership. Membership changes require such a leader.
   */
  readonly leader: LeaderClaim | undefined;
  /**
   * Set if the leader reports a membership that is newer than the confirmed membership. The confirmed membership is the
   * one that shard 0 has recorded. Shard 0 must record the newer membership before any other step.
   */
  readonly toConfirm: Membership | undefined;
  readonly inconsistent: string;
  readonly members: readonly MemberFacts[];
  readonly voters: readonly MemberFacts[];
  readonly nonVotings: readonly MemberFacts[];
  /**
   * All witnesses, including manually added ones. A manually added witness counts like any other witness, but the
   * masters never remove it.
   */
  readonly witnesses: readonly MemberFacts[];
  /** Missing and surplus non-voting members. */
  readonly nonVoterSlots: NonVoterSlotMatchResult;
  /** The number of votes that form a quorum. */
  readonly quorum: number;
  /** The number of votes of the members that support a quorum, minus the quorum. */
  readonly margin: number;
  readonly verdict: ShardAssessment;
}

/**
 * Derives the facts about a shard. `membership` is the confirmed membership, or a newer one that a member has applied.
 */
export function deriveShardFacts(ctx: PlanContext, shard: ShardRecord, membership: Membership): ShardFacts {
  const claim = ctx.current.leaderOf(shard.shardId);
  const order = claim === undefined ? 0 : compareMembershipVersions(claim.info, membership);
  const leader = claim !== undefined && order === 0 ? claim : undefined;
  const toConfirm = claim !== undefined && order > 0 ? claim.membership : undefined;
  const operation = ctx.view.db.operations.get(shard.operationId);
  const scope = { ctx, shard, leader, operation };
  const members: MemberFacts[] = [];
  const groups = [
    ["voter", membership.voters],
    ["witness", membership.witnesses],
    ["nonVoting", membership.nonVotings],
  ] as const;
  for (const [role, group] of groups) {
    for (const [replicaId, hostId] of group) members.push(deriveMemberFacts(scope, replicaId, hostId, role));
  }
  members.sort((a, b) => a.replicaId - b.replicaId);
  const quorum = quorumSize(membership);
  return {
    shard,
    operation,
    membership,
    leader,
    toConfirm,
    inconsistent: inconsistency(leader, membership, members),
    members,
    voters: members.filter((m) => m.role === "voter"),
    nonVotings: members.filter((m) => m.role === "nonVoting"),
    witnesses: members.filter((m) => m.role === "witness"),
    nonVoterSlots: matchNonVoterSlots(ctx, shard, membership),
    quorum,
    margin: countVotes(membership, isAmong(members.filter((m) => m.supportsQuorum))) - quorum,
    verdict: assessShard(ctx, { shard, leader, members, membership }),
  };
}

/**
 * Describes a contradiction in the reports, or returns "" if there is none. The planner only shows such a contradiction
 * to the operator, because any action could be the wrong one.
 */
function inconsistency(leader: LeaderClaim | undefined, m: Membership, members: readonly MemberFacts[]): string {
  if (leader?.membership !== undefined && !sameMembers(leader.membership, m)) {
    return `the leader on ${leader.hostId} reports other members than confirmed at the same index`;
  }
  const faults = new Map<string, number>();
  for (const { condition, fault } of members) {
    if (condition !== "faulty" || !isFencedFault(fault)) continue;
    const count = (faults.get(fault) ?? 0) + 1;
    if (count > 1) {
      const cause = `two replicas failed in the same way (${fault}): an entry no replica can apply`;
      return `${cause}; correct the app, then start the hosts again`;
    }
    faults.set(fault, count);
  }
  return "";
}

function sameMembers(a: Membership, b: Membership): boolean {
  const same = (x: ReadonlyMap<number, string>, y: ReadonlyMap<number, string>): boolean =>
    x.size === y.size && [...x].every(([id, target]) => y.get(id) === target);
  if (a.joint?.outgoing !== b.joint?.outgoing || a.joint?.incoming !== b.joint?.incoming) return false;
  return same(a.voters, b.voters) && same(a.nonVotings, b.nonVotings) && same(a.witnesses, b.witnesses);
}

/** A shard's record, together with the hosts of its members. */
export interface ShardWithMembers {
  readonly shard: ShardRecord;
  readonly members: readonly Pick<MemberFacts, "hostId">[];
}

/** Returns all hosts that run, store or should have a replica of the shard. None of them can take a second replica. */
export function hostsWithReplicaOf(ctx: PlanContext, { shard, members }: ShardWithMembers): Set<HostId> {
  const hosts = new Set<HostId>(members.map((m) => m.hostId));
  for (const seen of ctx.view.reports.replicasOf(shard.shardId)) hosts.add(seen.hostId);
  return hosts;
}
