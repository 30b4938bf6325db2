/**
 * Tells a gap in the reports from a failure, for the status of a shard. When a NATS server ends, hosts and masters
 * reconnect at different moments, and for a few seconds reports are missing while every shard serves. A cut link can
 * keep reports away for long. Then the hosts that masters ask, and the members that report, show what still runs.
 *
 * Invariant: this only keeps a shard from being shown as failed, and a replica from being given up. No action relies on
 * a host that is not heard.
 */
import type { ClusterInfo } from "../../shared/types/control.js";
import type { RunningReplica } from "../../shared/types/host-answer.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import type { ShardRecord } from "../db/index.js";
import type { PlanContext } from "./context.js";
import { type MemberFacts, mayVote, type ShardFacts } from "./shard-status.js";

type Member = Pick<MemberFacts, "replicaId" | "hostId">;

/** The member as its silent host has described it, if the host has the member's data and runs it. */
export function answeredReplica(ctx: PlanContext, shard: ShardRecord, member: Member): RunningReplica | undefined {
  const { replicaId, hostId } = member;
  const inquiry = ctx.host(hostId)?.inquiry;
  if (inquiry?.kind !== "answered") return undefined;
  const dataSetId = shard.dataSets.get(replicaId) ?? ctx.view.db.hosts.get(hostId)?.dataSetId;
  const replica = inquiry.replicas.get(shard.shardId);
  return inquiry.dataSetId === dataSetId && replica?.replicaId === replicaId ? replica : undefined;
}

/**
 * True if the host of this member is silent, and a voter that reports follows it as its leader. A voter gives a leader
 * up after an election timeout, so this also shows a host that cannot be asked.
 */
export function isFollowed(ctx: PlanContext, { shardId }: ShardRecord, { replicaId, hostId }: Member): boolean {
  if (ctx.host(hostId)?.inquiry === undefined) return false;
  return ctx.view.image.replicasOf(shardId).some(({ hostId: follower, info }) => {
    return info?.leaderId === replicaId && info.role === "voter" && info.fault === "" && ctx.fresh(follower);
  });
}

/** The host of the shard's leader, if the leader is known to run although no current report of that host says so. */
export function unheardLeader(ctx: PlanContext, shardId: ShardId): HostId | undefined {
  const shard = ctx.view.db.shards.get(shardId);
  if (shard === undefined) return undefined;
  for (const [replicaId, hostId] of shard.confirmed?.voters ?? []) {
    const member = { replicaId, hostId };
    if (answeredReplica(ctx, shard, member)?.isLeader === true || isFollowed(ctx, shard, member)) return hostId;
  }
  return lastLeader(ctx, shardId) ?? newLeader(ctx, shard);
}

/**
 * The host of a leader that was elected after that host's last report, if the member with the highest term follows it.
 *
 * A report can also fall into the election of a handover: the old leader has the next term and knows no leader yet.
 * It counts as the leader while another member's report still names it, unless it says that it waits for votes.
 */
function newLeader(ctx: PlanContext, { shardId, confirmed }: ShardRecord): HostId | undefined {
  const rows = ctx.view.image
    .replicasOf(shardId)
    .flatMap(({ hostId, info }) => (info?.fault === "" && !info.pending && ctx.fresh(hostId) ? info : []));
  const term = Math.max(...rows.map((info) => info.term));
  const newest = rows.filter((info) => info.term === term);
  const isHandingOver = ({ replicaId, waiting }: ClusterInfo): boolean =>
    waiting === "" && rows.some((info) => info.term === term - 1 && info.leaderId === replicaId);
  const leaderId = newest.find((info) => info.leaderId !== 0)?.leaderId ?? newest.find(isHandingOver)?.replicaId;
  const leader = rows.find(({ replicaId }) => replicaId === leaderId);
  return leader === undefined || leader.isLeader ? undefined : confirmed?.voters.get(leader.replicaId);
}

/**
 * The host of the last reported leader, if it is unheard and no member that reports has given that leader up. While the
 * host is being asked, only a later term speaks against it: a member that misses its leader may itself be cut off.
 */
function lastLeader(ctx: PlanContext, shardId: ShardId): HostId | undefined {
  const { image } = ctx.view;
  const claim = image.leaderOf(shardId, (id) => ctx.fresh(id) || ctx.host(id)?.unheard === true || isAsked(ctx, id));
  if (claim === undefined || ctx.fresh(claim.hostId)) return undefined;
  const { replicaId, term } = claim.info;
  const isGivenUp = image.replicasOf(shardId).some(({ hostId, info }) => {
    if (info === undefined || info.pending || info.fault !== "" || !ctx.fresh(hostId)) return false;
    return info.term > term || (info.term === term && info.leaderId !== replicaId && !isAsked(ctx, claim.hostId));
  });
  return isGivenUp ? undefined : claim.hostId;
}

/** A master that begins to lead also asks the hosts that have long been silent. They do not count. */
function isAsked(ctx: PlanContext, hostId: HostId): boolean {
  const host = ctx.host(hostId);
  return host?.inquiry?.kind === "pending" && host.ageMs <= ctx.view.config.timing.downMs;
}

/**
 * True if the members that may still vote are not a quorum, counting those whose reports are merely missing, and those
 * whose hosts are being asked or have answered.
 */
export function isQuorumKnownLost(ctx: PlanContext, facts: ShardFacts): boolean {
  const { leader, shard, voters, witnesses, quorum } = facts;
  const voting = [...voters, ...witnesses];
  if (voting.filter(mayVote).length >= quorum) return false;
  if (voters.some((member) => isFollowed(ctx, shard, member))) return false;
  const isLed = leader !== undefined || unheardLeader(ctx, shard.shardId) !== undefined;
  const counted = voting.filter((member) => {
    if (mayVote(member)) return true;
    // A leader that is cut off misses its members, which may have elected another one.
    if (member.condition === "down") return answeredReplica(ctx, shard, member) !== undefined;
    if (member.condition !== "silent" && member.condition !== "maintenance") return false;
    if (ctx.host(member.hostId)?.inquiry?.kind === "pending") return true;
    if (answeredReplica(ctx, shard, member) !== undefined) return true;
    const progress = leader?.info.progress.find(({ replicaId }) => replicaId === member.replicaId);
    if (progress !== undefined) return progress.silentMs <= ctx.view.config.memberSilentMs;
    // An overdue report and a missing leader together are evidence. An interruption of this master's link is none.
    const host = ctx.host(member.hostId);
    return host?.unheard === true && (isLed || host.liveness === "unknown");
  });
  return counted.length < quorum;
}
