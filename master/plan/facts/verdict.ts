/**
 * Assesses a shard: whether its leader and its quorum are confirmed, presumed or lost, whether it accepts writes, and
 * whether its voters are spread over machines and zones (docs/internals/masters.md has the table).
 *
 * "Presumed" distinguishes a gap in the reports from a failure. When a NATS server exits, hosts and masters reconnect
 * at different moments, and for a few seconds reports are missing while every shard still serves. A broken link can
 * block reports for much longer. Two other sources then show what is running: the masters' probes of the hosts' API
 * ports, and the members that still report.
 *
 * Invariant: no action relies on a presumption. So a presumed leader or quorum has only two effects: the shard is not
 * shown as failed, and a replica that is presumed to run is not abandoned, for example by a recovery.
 */
import type { WriteRefusal } from "../../../shared/types/capacity.js";
import type { RunningReplica } from "../../../shared/types/host-answer.js";
import type { HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import type { Membership, Role } from "../../../shared/types/membership.js";
import { isAmong, isQuorum } from "../../../shared/types/quorum.js";
import type { ClusterInfo } from "../../../shared/types/replica-report.js";
import type { ShardRecord } from "../../db/index.js";
import type { LeaderClaim } from "../../detect/index.js";
import type { MemberCondition } from "../pass/member-condition.js";
import type { PlanContext } from "../pass/plan-context.js";

/**
 * Whether a leader or a quorum is shown by current reports, is presumed to exist despite missing reports, or is lost.
 */
export type EvidenceLevel = "confirmed" | "presumed" | "lost";

/**
 * The assessment of a shard: whether it has a leader and a quorum, whether it accepts writes, and whether its voters
 * are well spread over labels such as `zone`.
 */
export interface ShardAssessment {
  /**
   * The leader is "confirmed" if a current report shows it, and the leader's membership is the one that the masters
   * have recorded (`ShardRecord.confirmed`). Only a confirmed leader is asked to make a change.
   */
  readonly leader: EvidenceLevel;
  /** The host of a presumed leader whose own report is missing. */
  readonly awaitedHostId: HostId | undefined;
  /** The quorum is "confirmed" if current reports show enough members as running or restartable. */
  readonly quorum: EvidenceLevel;
  /**
   * Why the shard refuses writes for lack of disk space or memory. Empty if it accepts writes, or has lost its leader.
   */
  readonly refusal: string;
  /**
   * A label, such as `zone`, over which the shard is badly spread: more voters and witnesses than necessary have the same
   * value for this label. Empty if the shard is well spread.
   */
  readonly crowdedLabel: string;
}

interface Member {
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  readonly role: Role;
  readonly condition: MemberCondition;
}
type Placed = Pick<Member, "replicaId" | "hostId">;

/** The parts of `ShardFacts` from which a shard's verdict follows. */
interface Evidence {
  readonly shard: ShardRecord;
  readonly leader: LeaderClaim | undefined;
  readonly members: readonly Member[];
  readonly membership: Membership;
}

/** Assesses a shard's leader and quorum, whether it accepts writes, and whether its voters are well spread. */
export function assessShard(ctx: PlanContext, evidence: Evidence): ShardAssessment {
  const { shard, leader } = evidence;
  const awaitedHostId = leader === undefined ? unheardLeader(ctx, shard) : undefined;
  const isLed = leader !== undefined || awaitedHostId !== undefined;
  // `leader` is set only if the masters have recorded that leader's membership. Fall back to any reported leader,
  // because a leader with an unrecorded membership still serves its clients.
  const leaderHostId = leader?.hostId ?? awaitedHostId ?? ctx.current.leaderOf(shard.shardId)?.hostId;
  return {
    leader: leader !== undefined ? "confirmed" : leaderHostId !== undefined ? "presumed" : "lost",
    awaitedHostId,
    quorum: quorumOf(ctx, evidence, isLed),
    refusal: leaderHostId === undefined ? "" : refusalOf(ctx, evidence, leaderHostId),
    crowdedLabel: ctx.view.crowded?.get(shard.shardId)?.label ?? "",
  };
}

/**
 * Returns why the shard refuses writes, or "" if it accepts them. A shard refuses writes if its leader does, or if so
 * many hosts are full that the voters and witnesses that can still store entries are not a quorum.
 */
function refusalOf(ctx: PlanContext, { shard, members, membership }: Evidence, leaderHostId: HostId): string {
  const rowOn = (hostId: HostId): ClusterInfo | undefined => {
    const replicaId = members.find((member) => member.hostId === hostId)?.replicaId ?? 0;
    return ctx.view.reports.replicaOn(hostId, shard.shardId, replicaId);
  };
  const refusalOn = (hostId: HostId): WriteRefusal | undefined =>
    ctx.current.has(hostId) || hostId === leaderHostId ? rowOn(hostId)?.refusal : undefined;
  if (rowOn(leaderHostId)?.split?.phase === "retired") return "";
  const refusal = refusalOn(leaderHostId);
  if (refusal?.cause === "log") return `the log of its leader's host ${leaderHostId} is full`;
  if (refusal?.cause === "disk") return `the disk of its leader's host ${leaderHostId} is full`;
  if (refusal !== undefined) {
    // If a peer (`peerId`) is the full host, the leader does not know which of the peer's limits was reached. So look
    // for the cause in the peer's own report.
    const cause = refusal.peerId !== "" && refusalOn(refusal.peerId)?.cause === "memory" ? "memory" : refusal.cause;
    return `the ${cause} of host ${refusal.peerId || leaderHostId} is full`;
  }
  const voting = members.filter((member) => member.role !== "nonVoting" && mayVote(member));
  const full = voting.filter(({ hostId }) => refusalOn(hostId)?.takesEntries === false).map(({ hostId }) => hostId);
  if (full[0] === undefined || isQuorum(membership, isAmong(voting.filter((m) => !full.includes(m.hostId))))) return "";
  return `its quorum needs the full ${refusalOn(full[0])?.cause} of host ${full[0]}`;
}

/**
 * True if a current report shows a leader, or if a leader is presumed to run although no current report from its host
 * shows it (`unheardLeader`). This check is cheaper than the full `assessShard`.
 */
export function hasKnownOrPresumedLeader(ctx: PlanContext, shard: ShardRecord): boolean {
  return (ctx.current.leaderOf(shard.shardId) ?? unheardLeader(ctx, shard)) !== undefined;
}

/**
 * When a host sends no reports, the masters probe its API port. Returns the member's state from the answer to that
 * probe. Undefined unless the host has answered, has the member's data, and runs the member.
 */
export function replicaFromApiProbe(ctx: PlanContext, shard: ShardRecord, member: Placed): RunningReplica | undefined {
  const { replicaId, hostId } = member;
  const apiProbe = ctx.host(hostId)?.apiProbe;
  if (apiProbe?.kind !== "answered") return undefined;
  const dataSetId = shard.dataSets.get(replicaId) ?? ctx.view.db.hosts.get(hostId)?.dataSetId;
  const replica = apiProbe.replicas.get(shard.shardId);
  return apiProbe.dataSetId === dataSetId && replica?.replicaId === replicaId ? replica : undefined;
}

/**
 * True if this member's host is silent, but a reporting voter still follows the member as its leader. A voter stops
 * following a dead leader after an election timeout, so this proves that the member runs, even if its host cannot be
 * probed.
 */
export function isSilentLeaderStillFollowed(
  ctx: PlanContext,
  { shardId }: ShardRecord,
  { replicaId, hostId }: Placed,
): boolean {
  if (ctx.host(hostId)?.apiProbe === undefined) return false;
  return ctx.current
    .replicasOf(shardId)
    .some(({ info }) => info?.leaderId === replicaId && info.role === "voter" && info.fault === "");
}

/**
 * Returns the host of the shard's leader, if there is evidence that the leader runs although no current report from
 * that host says so.
 */
function unheardLeader(ctx: PlanContext, shard: ShardRecord): HostId | undefined {
  for (const [replicaId, hostId] of shard.confirmed?.voters ?? []) {
    const member = { replicaId, hostId };
    if (replicaFromApiProbe(ctx, shard, member)?.isLeader === true || isSilentLeaderStillFollowed(ctx, shard, member))
      return hostId;
  }
  return lastLeader(ctx, shard.shardId) ?? newLeader(ctx, shard);
}

/**
 * Returns the host of a newly elected leader whose own last report is too old to show it as the leader. The evidence is
 * that a member with the highest term follows this leader.
 *
 * This function also covers a report from the middle of a leader transfer. The old leader then reports the next term,
 * but no leader yet. The old leader's host is returned as long as another member still reports following it, unless the
 * old leader reports that it is waiting for votes.
 */
function newLeader(ctx: PlanContext, { shardId, confirmed }: ShardRecord): HostId | undefined {
  const rows = ctx.current.replicasOf(shardId).flatMap(({ info }) => (info?.fault === "" && !info.pending ? info : []));
  const term = Math.max(...rows.map((info) => info.term));
  const newest = rows.filter((info) => info.term === term);
  const isHandingOver = ({ replicaId, waiting }: ClusterInfo): boolean =>
    waiting === "" && rows.some((info) => info.term === term - 1 && info.leaderId === replicaId);
  const leaderId = newest.find((info) => info.leaderId !== 0)?.leaderId ?? newest.find(isHandingOver)?.replicaId;
  const leader = rows.find(({ replicaId }) => replicaId === leaderId);
  return leader === undefined || leader.isLeader ? undefined : confirmed?.voters.get(leader.replicaId);
}

/**
 * If the reports from the host of the last known leader are missing, presumes that this leader still leads, and returns
 * its host. Returns undefined if a reporting member contradicts that in one of two ways:
 * - The member has a later term.
 * - The member has the same term, but no longer follows the leader. This is ignored while the leader's host is being
 *   probed, because the member may be the one that is cut off.
 */
function lastLeader(ctx: PlanContext, shardId: ShardId): HostId | undefined {
  const mayRun = (id: HostId): boolean => ctx.current.has(id) || ctx.host(id)?.unheard === true || isAsked(ctx, id);
  const claim = ctx.view.reports.leaderOf(shardId, mayRun);
  if (claim === undefined || ctx.current.has(claim.hostId)) return undefined;
  const { replicaId, term } = claim.info;
  const isGivenUp = ctx.current.replicasOf(shardId).some(({ info }) => {
    if (info === undefined || info.pending || info.fault !== "") return false;
    return info.term > term || (info.term === term && info.leaderId !== replicaId && !isAsked(ctx, claim.hostId));
  });
  return isGivenUp ? undefined : claim.hostId;
}

/**
 * True while the API port of a recently silent host is being probed. A new leading master also probes hosts that have
 * been silent for longer than `downMs`. The result is false for those hosts.
 */
function isAsked(ctx: PlanContext, hostId: HostId): boolean {
  const host = ctx.host(hostId);
  return host?.apiProbe?.kind === "pending" && host.ageMs <= ctx.view.config.timing.downMs;
}

/** True if the member runs or can be restarted: it can vote again without an operator. */
function mayVote(m: Member): boolean {
  return m.condition === "running" || m.condition === "unconfirmed" || m.condition === "stopped";
}

/**
 * Returns whether the shard's quorum is confirmed, presumed or lost. A presumed quorum also counts members whose
 * reports are merely missing, and members whose hosts are being probed or have answered a probe.
 */
function quorumOf(ctx: PlanContext, { leader, shard, members, membership }: Evidence, isLed: boolean): EvidenceLevel {
  const voting = members.filter(({ role }) => role !== "nonVoting");
  if (isQuorum(membership, isAmong(voting.filter(mayVote)))) return "confirmed";
  if (voting.some((member) => member.role === "voter" && isSilentLeaderStillFollowed(ctx, shard, member)))
    return "presumed";
  const counted = voting.filter((member) => {
    if (mayVote(member)) return true;
    // A "down" member counts towards the presumed quorum if its host's answer to a probe shows it as running. The
    // member may only seem down: a leader that is cut off reports its members as unreachable, although they may be
    // running and may have elected another leader.
    if (member.condition === "down") return replicaFromApiProbe(ctx, shard, member) !== undefined;
    if (member.condition !== "silent" && member.condition !== "maintenance") return false;
    if (ctx.host(member.hostId)?.apiProbe?.kind === "pending") return true;
    if (replicaFromApiProbe(ctx, shard, member) !== undefined) return true;
    const progress = leader?.info.progress.find(({ replicaId }) => replicaId === member.replicaId);
    if (progress !== undefined) return progress.silentMs <= ctx.view.config.memberSilentMs;
    // A member whose report is overdue counts only if the shard has a leader. If the leader is missing too, the two
    // facts together are evidence that the member has failed.
    //
    // The exception is a host whose liveness is "unknown". In that case this master's own connection was interrupted,
    // which explains the overdue report, so the member counts even without a leader.
    const host = ctx.host(member.hostId);
    return host?.unheard === true && (isLed || host.liveness === "unknown");
  });
  return isQuorum(membership, isAmong(counted)) ? "presumed" : "lost";
}
