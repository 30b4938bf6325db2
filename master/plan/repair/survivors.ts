/**
 * After a loss of quorum, determines which members of a shard survive, which of them has the most complete log, and
 * what is lost. The API shows the result to an operator before anything is done, and shard-recovery.ts acts on the
 * result. So the API and the recovery must use the same rules.
 *
 * The survivor whose last entry has the highest (term, index) holds every committed entry that any survivor holds, as
 * in a Raft election. The applied index is not a criterion: a follower may have acknowledged a write without knowing
 * that it was committed.
 *
 * The replicas that an earlier recovery has left behind count as survivors too, because the survivor of that recovery
 * may be lost before it has a second copy. Their terms are below those of every later lineage, so they come last.
 *
 * Invariant: a member does not count as lost before its silent host has been probed, or while the member is known to
 * run, unless the operator explicitly abandons the member's host. Such a member may have writes that no survivor has,
 * and may acknowledge further writes.
 */
import type { ErrorCode } from "../../../shared/errors.js";
import type { DataSetId, HostId, Index, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import { type Membership, membersOf, type Role } from "../../../shared/types/membership.js";
import { isAmong, isQuorum } from "../../../shared/types/quorum.js";
import type { LogEnd } from "../../../shared/types/replica-report.js";
import { compareMembershipVersions, type ShardRecord, stepTargetOf } from "../../db/index.js";
import { CurrentReports } from "../../detect/index.js";
import type { MemberFacts } from "../facts/member-facts.js";
import { deriveShardFacts, type ShardFacts } from "../facts/shard-facts.js";
import { isSilentLeaderStillFollowed, replicaFromApiProbe } from "../facts/verdict.js";
import { PlanContext } from "../pass/plan-context.js";
import type { PlanView } from "../pass/types.js";
import { findSupersededReplicas } from "./housekeeping.js";

/** A member whose data is available. */
export interface SurvivingMember {
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  readonly dataSetId: DataSetId;
  readonly role: Role;
  readonly logEnd: LogEnd;
  readonly applied: Index;
  readonly commit: Index;
  /** True for a replica of an old lineage, which lacks all writes since the recovery or restore that left it behind. */
  readonly isSuperseded: boolean;
}

/** A member that a recovery counts as lost, with the reason in `why`. */
export interface LostMember {
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  readonly role: Role;
  readonly why: string;
  /** True if the member's host is silent. The replica may still run without being visible to the masters. */
  readonly silent: boolean;
  /** The member is known to run with its data. */
  readonly runs: boolean;
}

/**
 * The state of a shard that has lost its quorum: which members survive, which are lost, and whether writes may be lost.
 */
export interface QuorumLossAssessment {
  readonly shardId: ShardId;
  readonly name: string;
  /** The newest membership that a surviving member has applied. */
  readonly membership: Membership;
  /** The members that have data. The member with the most complete log comes first. The list is never empty. */
  readonly survivors: readonly SurvivingMember[];
  readonly lost: readonly LostMember[];
  /** True if a write may have been acknowledged without any survivor having it. */
  readonly mayLose: boolean;
  /** Number of entries that are known to be committed and that no survivor holds. */
  readonly knownLost: number;
}

/**
 * Why no recovery can start. If `over` is true, a recovery is unnecessary or impossible. If `over` is false, the
 * shard's state is not known yet.
 */
export interface RecoveryRefusal {
  readonly code: ErrorCode;
  readonly text: string;
  readonly over: boolean;
  /** Lists the members if none of them has data any more. Only a backup can then bring the shard back (restore.ts). */
  readonly allLost?: readonly LostMember[];
}

const NOBODY: ReadonlySet<HostId> = new Set();

/** Returns the silent hosts of the shard's members. They must be probed before the shard is declared lost. */
export function findSilentHostsOfLeaderlessShard({ db, detector, reports }: PlanView, shardId: ShardId): HostId[] {
  if (new CurrentReports({ detector, reports }).leaderOf(shardId) !== undefined) return [];
  const memberships = [
    db.shards.get(shardId)?.confirmed,
    ...reports.replicasOf(shardId).map((r) => r.info?.membership),
  ];
  const hostIds = memberships.flatMap((m) => (m === undefined ? [] : [...membersOf(m)].map(([, hostId]) => hostId)));
  return [...new Set(hostIds)].filter((hostId) => detector.hosts.get(hostId)?.fresh !== true);
}

/**
 * Determines the survivors and the lost members of a shard without a quorum, or returns why no recovery can start.
 * `givenUp` contains the hosts that the operator abandons even if they still run.
 */
export function assessQuorumLossById(
  view: PlanView,
  shardId: ShardId,
  givenUp = NOBODY,
): QuorumLossAssessment | RecoveryRefusal {
  const shard = view.db.shards.get(shardId);
  if (shard === undefined || shard.tombstone) {
    return { code: "DL_ERR_SHARD_NOT_FOUND", text: `shard ${shardId} is not known, or deleted`, over: true };
  }
  return assessRecovery(new PlanContext(view), shard, givenUp);
}

/** Like `assessQuorumLoss`, but also considers the replicas of old lineages. */
export function assessRecovery(
  ctx: PlanContext,
  shard: ShardRecord,
  givenUp = NOBODY,
): QuorumLossAssessment | RecoveryRefusal {
  const operation = ctx.view.db.operations.get(shard.operationId);
  // An operator who restores the shard has preferred the backup to these replicas.
  const isRestoring = operation?.kind === "makeUp" && stepTargetOf(operation, "goOnAlone") !== undefined;
  const superseded = isRestoring ? [] : findSupersededReplicas(ctx, shard);
  const survivors = superseded.flatMap(({ hostId, replicaId, info }) => {
    if (info === undefined || ctx.isQuarantined(shard.shardId, replicaId)) return [];
    return survivorOf(ctx, shard, { hostId, replicaId, role: info.role }, true) ?? [];
  });
  return assessQuorumLoss(ctx, shard, givenUp, survivors);
}

/** Judges the members of the shard. `superseded` lists further survivors that are not members. */
export function assessQuorumLoss(
  ctx: PlanContext,
  shard: ShardRecord,
  givenUp = NOBODY,
  superseded: readonly SurvivingMember[] = [],
): QuorumLossAssessment | RecoveryRefusal {
  const { shardId, spec } = shard;
  const membership = newestMembership(ctx, shard);
  const no = (text: string, over = false): RecoveryRefusal => {
    return { code: over ? "DL_ERR_REJECTED" : "DL_ERR_SHARD_NOT_READY", text: `shard ${shardId}: ${text}`, over };
  };
  if (membership === undefined) return no("it never had a leader: delete it and create it again", true);
  const facts = deriveShardFacts(ctx, shard, membership);
  if (facts.leader !== undefined || facts.toConfirm !== undefined) return no("it has a leader", true);
  const statuses = facts.members.map((member) => withProbeResult(ctx, shard, statusOf(ctx, facts, member)));
  const voting = statuses.filter((s) => s.member.role !== "nonVoting");
  if (isQuorum(membership, isAmong(voting.filter((s) => s.state === "here").map((s) => s.member)))) {
    return no(`${facts.quorum} of ${voting.length} voting members are available, which is a quorum`, true);
  }
  const lost = statuses.flatMap((s) => s.lost ?? []);
  const running = lost.filter((m) => m.runs && !givenUp.has(m.hostId));
  if (running.length > 0) {
    const texts = running.map((m) => `replica ${m.replicaId} on ${m.hostId} is not lost: ${m.why}`);
    const todo = "restore the connection to NATS, or switch the host off";
    return { code: "DL_ERR_UNSAFE", text: `shard ${shardId}: ${texts.join("; ")}; ${todo}`, over: true };
  }
  const unsure = statuses.filter((s) => s.state === "unsure").map((s) => s.why);
  if (unsure.length > 0) return no(unsure.join("; "));
  const survivors = [...statuses.flatMap((s) => s.survivor ?? []), ...superseded];
  survivors.sort((a, b) => compareSurvivors(facts, a, b));
  const [best] = survivors;
  if (best === undefined) {
    return { ...no("no member with data is left: drumline restore brings it back from a backup", true), allLost: lost };
  }
  const holdsData = isAmong(survivors.filter((s) => s.role === "voter"));
  const known = Math.max(0, ...facts.members.map((m) => commitOf(ctx, shardId, m)));
  return {
    shardId,
    name: spec.name,
    membership,
    survivors,
    lost,
    mayLose: isQuorum(membership, (id) => !holdsData(id)),
    knownLost: Math.max(0, known - best.logEnd.index),
  };
}

/**
 * Orders survivors by the most complete log first, then members that stay before those that may be leaving, then voters
 * before non-voting members, then by lower id.
 */
function compareSurvivors(facts: ShardFacts, a: SurvivingMember, b: SurvivingMember): number {
  return (
    b.logEnd.term - a.logEnd.term ||
    b.logEnd.index - a.logEnd.index ||
    removalRiskOf(facts, a) - removalRiskOf(facts, b) ||
    Number(b.role === "voter") - Number(a.role === "voter") ||
    a.replicaId - b.replicaId
  );
}

/**
 * Rates how likely a survivor was about to leave the shard, and would have to be moved again after the recovery. Either
 * member of a joint pair may be the one that leaves.
 */
function removalRiskOf({ operation, membership: { joint } }: ShardFacts, { replicaId }: SurvivingMember): number {
  if (operation !== undefined && stepTargetOf(operation, "remove")?.replicaId === replicaId) return 2;
  return replicaId === joint?.outgoing || replicaId === joint?.incoming ? 1 : 0;
}

/**
 * True if the log of `a` is more up to date than the log of `b`, as in a Raft election. `a` then has entries that `b`
 * does not have.
 */
export function hasMoreCompleteLog({ logEnd: a }: SurvivingMember, { logEnd: b }: SurvivingMember): boolean {
  return a.term > b.term || (a.term === b.term && a.index > b.index);
}

/**
 * Returns the newest among the confirmed membership and the memberships that members report. If a member has applied a
 * membership, that membership was committed, even if the leader failed before the masters learned of the change.
 */
function newestMembership(ctx: PlanContext, shard: ShardRecord): Membership | undefined {
  let newest = shard.confirmed;
  for (const { info } of ctx.current.replicasOf(shard.shardId)) {
    if (info?.membership === undefined || info.fault !== "") continue;
    if (newest !== undefined && compareMembershipVersions(info.membership, newest) > 0) newest = info.membership;
  }
  return newest;
}

/** Returns the commit index in the member's last report, even if its host is silent now. */
function commitOf(ctx: PlanContext, shardId: ShardId, { hostId, replicaId }: MemberFacts): Index {
  return ctx.view.reports.replicaOn(hostId, shardId, replicaId)?.commit ?? 0;
}

interface MemberStatus {
  readonly member: MemberFacts;
  readonly state: "here" | "lost" | "unsure";
  readonly why: string;
  readonly survivor?: SurvivingMember | undefined;
  readonly lost?: LostMember;
}

function statusOf(ctx: PlanContext, facts: ShardFacts, member: MemberFacts): MemberStatus {
  const { replicaId, hostId, role, condition } = member;
  const name = `replica ${replicaId} on ${hostId}`;
  const unsure = (why: string): MemberStatus => ({ member, state: "unsure", why: `${name} ${why}` });
  const lost = (why: string, silent = false): MemberStatus => {
    return { member, state: "lost", why, lost: { replicaId, hostId, role, why, silent, runs: false } };
  };
  switch (condition) {
    case "running":
    case "unconfirmed":
      return { member, state: "here", why: "", survivor: survivorOf(ctx, facts.shard, member, false) };
    case "stopped":
      return unsure("has its data and is about to be started");
    case "maintenance":
      return unsure("is in maintenance: end it, or remove the host");
    case "diverged":
      return unsure("is stopped, because its state differed: drumline shard scrub --release lets it run again");
    case "absent":
      return member.lost ? lost("its data is gone") : unsure("is unavailable at the moment");
    case "faulty":
      return lost(`it cannot run: ${member.fault}`);
    case "wiped":
      return lost("the host came back with an empty directory");
    case "refused":
      return lost("the host's directory is an old copy");
    case "removed":
      return lost("the host was removed");
    case "silent":
    case "down":
      return statusOfSilent(ctx, hostId, { lost, unsure });
  }
}

/**
 * Checks whether a member that seems lost still runs, and returns its updated status. There are two sources of
 * evidence:
 * - The API probe: the masters call the API port of the member's silent host, both directly and through other hosts.
 * - The other members, which may still follow this member as their leader.
 */
function withProbeResult(ctx: PlanContext, shard: ShardRecord, status: MemberStatus): MemberStatus {
  const { member, lost } = status;
  const apiProbe = ctx.host(member.hostId)?.apiProbe;
  if (lost === undefined || apiProbe === undefined) return status;
  const found = (text: string, runs: boolean): MemberStatus => {
    return { ...status, lost: { ...lost, why: `${lost.why}, ${text}`, runs } };
  };
  if (replicaFromApiProbe(ctx, shard, member) !== undefined) return found("but it answers, and runs the replica", true);
  if (isSilentLeaderStillFollowed(ctx, shard, member))
    return found("but the replica leads a member that reports", true);
  if (apiProbe.kind === "answered") return found("and answers that it does not run the replica with its data", false);
  if (apiProbe.kind === "unanswered")
    return found(`and does not answer (${apiProbe.why})${contactText(ctx, member)}`, false);
  return { member, state: "unsure", why: `the host of replica ${member.replicaId}, ${member.hostId}, is being asked` };
}

/**
 * Returns a warning if another host reports a connection to the member's host, and otherwise "". It is called when the
 * member's host has not answered the masters' probe.
 *
 * The masters also send their probe through other hosts, but a host may be reachable on its Raft port alone. So a
 * connection may be the only sign that the member still runs.
 */
function contactText(ctx: PlanContext, { hostId }: MemberFacts): string {
  for (const { hostId: peer, contacts } of ctx.current.all()) {
    const isReached = contacts?.some((contact) => contact.hostId === hostId && contact.connected);
    if (isReached === true) return `; IT MAY STILL RUN: host ${peer} has a connection to it`;
  }
  return "";
}

/** Returns undefined for a replica without data: a witness, or a new member that has not received anything yet. */
function survivorOf(
  ctx: PlanContext,
  { shardId }: ShardRecord,
  { replicaId, hostId, role }: Pick<MemberFacts, "replicaId" | "hostId" | "role">,
  isSuperseded: boolean,
): SurvivingMember | undefined {
  const info = ctx.view.reports.replicaOn(hostId, shardId, replicaId);
  const dataSetId = ctx.view.reports.of(hostId)?.dataSetId;
  if (role === "witness" || info?.logEnd === undefined || dataSetId === undefined) return undefined;
  const { logEnd, applied, commit } = info;
  return { replicaId, hostId, dataSetId, role, logEnd, applied, commit, isSuperseded };
}

/**
 * Classifies a member on a silent host. Normally a silent host counts as down only if its peers, for example a shard
 * leader, confirm that they cannot reach it either. This shard has no leader, so the operator's request for the
 * recovery takes the place of that confirmation.
 */
function statusOfSilent(
  ctx: PlanContext,
  hostId: HostId,
  say: { lost: (why: string, silent: boolean) => MemberStatus; unsure: (why: string) => MemberStatus },
): MemberStatus {
  const host = ctx.host(hostId);
  if (host === undefined) return say.lost("no such host is registered", true);
  const seconds = Math.round(host.ageMs / 1_000);
  if (host.liveness === "down" || host.liveness === "disconnected") {
    return say.lost(`the host is silent for ${seconds} s`, true);
  }
  if (host.fresh) return say.unsure("is not reported yet");
  return say.unsure(`is silent for ${seconds} s only: it may come back`);
}
