/**
 * Decides whether a member may become the leader of its shard. The answer depends on the purpose of the transfer: an
 * optional transfer needs a perfectly healthy target, while a leader that must step down accepts almost any target. The
 * shard's placement rule for leaders is checked separately, by `isPreferredLeaderHost`.
 *
 * docs/internals/masters.md also shows the table `LEADER_ELIGIBILITY`, and a test compares the two copies.
 */
import type { HostId } from "../../../shared/types/ids.js";
import type { ShardSpec } from "../../db/index.js";
import { matchesHostFilters } from "../costs/placement-rules.js";
import type { PlanContext } from "../pass/plan-context.js";
import { isHostTooOld } from "./host-levels.js";
import type { MemberFacts } from "./member-facts.js";
import type { ShardFacts } from "./shard-facts.js";

/** Why a leadership is transferred. The purpose selects the column of `LEADER_ELIGIBILITY`. */
export type LeaderTransferPurpose =
  /** Balancing wants to follow the shard's placement rule for leaders, or to even out leaders or load. */
  | "balance"
  /** The current leader has to give up the leadership, for example because its host is drained. */
  | "evacuate"
  /** An operator, or the operator's custom planner module, has asked for this member. */
  | "admin"
  /** The current leader's host does not receive the masters' requests over NATS (repair/cut-off-leaders.ts). */
  | "cutOff";

/**
 * Whether a member may become the leader. The values "second" and "last" make the member a second or last choice: they
 * allow the transfer, but only if there is no better member.
 */
export type LeaderEligibility = "yes" | "second" | "last" | "no";

type Row = Readonly<Record<LeaderTransferPurpose, LeaderEligibility>>;

/**
 * Whether a member may become the leader. Each row is a concern: a fact that may make the member unsuitable. Each
 * column is a purpose of the transfer. If several rows forbid a transfer, the first of them is reported to the
 * operator.
 */
// biome-ignore format: the columns are aligned
export const LEADER_ELIGIBILITY = {
  notLive:        { balance: "no",  evacuate: "no",     admin: "no",  cutOff: "no" },
  unconfirmed:    { balance: "no",  evacuate: "no",     admin: "no",  cutOff: "yes" },
  applyTrouble:   { balance: "no",  evacuate: "no",     admin: "no",  cutOff: "no" },
  unready:        { balance: "no",  evacuate: "last",   admin: "yes", cutOff: "last" },
  behind:         { balance: "no",  evacuate: "yes",    admin: "yes", cutOff: "yes" },
  hostEvacuated:  { balance: "no",  evacuate: "no",     admin: "no",  cutOff: "no" },
  hostNotUp:      { balance: "no",  evacuate: "no",     admin: "no",  cutOff: "no" },
  hostMissed:     { balance: "no",  evacuate: "last",   admin: "yes", cutOff: "last" },
  hostRestarted:  { balance: "yes", evacuate: "yes",    admin: "yes", cutOff: "no" },
  diskFull:       { balance: "no",  evacuate: "no",     admin: "no",  cutOff: "no" },
  hostSlow:       { balance: "no",  evacuate: "last",   admin: "no",  cutOff: "last" },
  hostCold:       { balance: "yes", evacuate: "second", admin: "yes", cutOff: "yes" },
  largeSnapshot:  { balance: "yes", evacuate: "second", admin: "yes", cutOff: "yes" },
  hostNotInUse:   { balance: "no",  evacuate: "yes",    admin: "yes", cutOff: "yes" },
  hostCrashed:    { balance: "no",  evacuate: "yes",    admin: "yes", cutOff: "yes" },
  hostNew:        { balance: "no",  evacuate: "yes",    admin: "yes", cutOff: "yes" },
} as const satisfies Record<string, Row>;

/** A fact about a member or its host that may make the member unsuitable as a leader. */
export type LeaderConcern = keyof typeof LEADER_ELIGIBILITY;

const CONCERNS = Object.keys(LEADER_ELIGIBILITY) as readonly LeaderConcern[];
/** A member is a last choice for the leadership if its `leaderCandidatePenalty` is at least this. */
export const LAST_CHOICE_LEADER_PENALTY = 2;

type Candidate = Pick<MemberFacts, "hostId" | "live" | "condition" | "trouble" | "unready" | "progress">;
type CandidateShard = Pick<ShardFacts, "leader">;

/**
 * Returns the first concern (a row of `LEADER_ELIGIBILITY`) that forbids transferring any leadership to this host, or
 * undefined if there is none. Balancing calls this before it checks individual shards.
 */
export function findConcernBarringHostAsLeader(
  ctx: PlanContext,
  hostId: HostId,
  purpose: LeaderTransferPurpose,
): LeaderConcern | undefined {
  return CONCERNS.find(
    (concern) => LEADER_ELIGIBILITY[concern][purpose] === "no" && appliesToHost(ctx, concern, hostId),
  );
}

/** The first concern about the member or its host that forbids the transfer; undefined if the member may lead. */
export function findConcernBarringMemberAsLeader(
  ctx: PlanContext,
  shard: CandidateShard,
  member: Candidate,
  purpose: LeaderTransferPurpose,
): LeaderConcern | undefined {
  return CONCERNS.find(
    (concern) => LEADER_ELIGIBILITY[concern][purpose] === "no" && applies(ctx, concern, shard, member),
  );
}

/**
 * Ranks a member that may lead; lower is better. The result is 0 without any concern, 1 for a second choice, 2 for a
 * last choice, and 3 if the member has concerns of both kinds.
 */
export function leaderCandidatePenalty(
  ctx: PlanContext,
  shard: CandidateShard,
  member: Candidate,
  purpose: LeaderTransferPurpose,
): number {
  const is = (choice: LeaderEligibility): boolean =>
    CONCERNS.some((concern) => LEADER_ELIGIBILITY[concern][purpose] === choice && applies(ctx, concern, shard, member));
  return (is("last") ? LAST_CHOICE_LEADER_PENALTY : 0) + (is("second") ? 1 : 0);
}

/** True if the host is healthy and in service, so that optional moves may give it replicas and leaders. */
export function isHostInService(ctx: PlanContext, hostId: HostId): boolean {
  if (ctx.view.db.hosts.get(hostId)?.admitted !== true || ctx.host(hostId)?.state === "Isolated") return false;
  return !isHostTooOld(ctx.view, hostId) && ctx.steadyDataSet(hostId) !== undefined && !ctx.isAvoided(hostId);
}

/** True if the shard has no rule for leaders, or the host matches it. */
export function isPreferredLeaderHost(ctx: PlanContext, spec: ShardSpec, hostId: HostId): boolean {
  const rule = spec.placement.length === 0 ? undefined : ctx.rules(spec).leader;
  if (rule === undefined) return true;
  const host = ctx.view.db.hosts.get(hostId);
  return host !== undefined && matchesHostFilters(host, rule);
}

/**
 * True if the host should warm up before it gets leaders. A newly started (cold) process is a slow leader, because V8
 * has not optimized its code yet. So a cold host waits, provided that some other host is warm.
 *
 * A host that was restarted cleanly does not wait. Otherwise a rolling restart would move all leaders to the last host
 * that has not been restarted yet.
 */
function isNew(ctx: PlanContext, hostId: HostId): boolean {
  const { returnedMs, crashedMs } = ctx.host(hostId) ?? {};
  if (!ctx.isCold(hostId) || (returnedMs !== undefined && returnedMs !== crashedMs)) return false;
  return ctx.hosts.some((other) => ctx.current.has(other.hostId) && !ctx.isCold(other.hostId));
}

function applies(ctx: PlanContext, concern: LeaderConcern, { leader }: CandidateShard, member: Candidate): boolean {
  // Only a leader's report can show that a member is live. Without such a report, the best evidence is that the
  // member's own host reports it as running.
  const isUnconfirmed = !member.live && leader === undefined && member.condition === "unconfirmed";
  switch (concern) {
    case "notLive":
      return !member.live && !isUnconfirmed;
    case "unconfirmed":
      return isUnconfirmed;
    case "applyTrouble":
      return member.trouble !== undefined;
    case "unready":
      return (member.unready ?? "") !== "";
    case "behind":
      return member.progress !== undefined;
    default:
      return appliesToHost(ctx, concern, member.hostId);
  }
}

function appliesToHost(ctx: PlanContext, concern: LeaderConcern, hostId: HostId): boolean {
  switch (concern) {
    case "hostEvacuated":
      return ctx.evacuationReason(hostId) !== undefined;
    case "hostNotUp":
      return ctx.host(hostId)?.state !== "Up" && ctx.host(hostId)?.state !== "Restarted";
    case "hostMissed":
      return ctx.isMissed(hostId);
    case "hostRestarted":
      return ctx.host(hostId)?.state === "Restarted";
    case "diskFull":
      return ctx.isDiskFull(hostId);
    case "hostSlow":
      return ctx.slow.hosts.has(hostId);
    case "hostCold":
      return ctx.isCold(hostId);
    case "hostNew":
      return isNew(ctx, hostId);
    case "largeSnapshot":
      return ctx.incomingLarge(hostId) > 0;
    case "hostNotInUse":
      return !isHostInService(ctx, hostId);
    case "hostCrashed":
      return ctx.nowMs - (ctx.host(hostId)?.crashedMs ?? Number.NEGATIVE_INFINITY) < ctx.view.config.calmMs;
    case "notLive":
    case "unconfirmed":
    case "applyTrouble":
    case "unready":
    case "behind":
      return false;
  }
}
