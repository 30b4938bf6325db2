/**
 * Decides which operation a shard needs, by running a list of checks. The result is only a request: plan.ts opens the
 * operations within the limits, first for the shards that are closest to losing their quorum.
 *
 * A replacement never weakens the shard. The new replica is added as a non-voting member, starts, and catches up. Then
 * it is promoted and the old member is removed, in the order that replacement.ts explains. A non-voting member that a
 * canceled operation left behind is reused, so that its data is not copied again. If possible, a lost or unreliable
 * voter is replaced by promoting an existing non-voting member (`chooseNonVoterToPromote`).
 */

import { pluralize } from "../../../shared/text/count.js";
import type { HostId, ReplicaId } from "../../../shared/types/ids.js";
import type { Role } from "../../../shared/types/membership.js";
import type { OperationKind, OperationStep, OperationStepKind, ReplicaLocation } from "../../db/index.js";
import { compareLexicographically, safetyOf, stayingMembers } from "../costs/placement-costs.js";
import {
  type EvictionReason,
  isMemberUnhealthy,
  isMemberVoteUnreliable,
  type MemberFacts,
  mayRemoveBeforeReplacement,
} from "../facts/member-facts.js";
import { hostsWithReplicaOf, type ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import { createNonBlockingNote, lazy, NO_WAITS, type WaitReason } from "../pass/waits.js";
import {
  findBrokenPlacementRule,
  type PlacementFailure,
  type PlacementRequest,
  type PlacementResult,
  placeReplica,
} from "../placement/placement.js";
import { canReuseOldMemberHost } from "./bad-target.js";
import { hostsCrashedByShard } from "./crash-spread.js";
import { stepRetryDelayMs } from "./host-requests.js";
import { chooseMemberToLeavePair, witnessAdditionStep } from "./joint.js";
import type { BuiltOperation, UnplacedOperation, WantedOperation } from "./operation-outcome.js";
import { hasDivergedLeader } from "./quarantine.js";
import { checkQuorumForStep } from "./quorum-guard.js";
import { lostVotingMembers, promotionRaisesQuorum } from "./replacement.js";
import { planStalledMemberRestart } from "./stalled.js";

/** What the repair checks have decided for a shard: the operation that it needs, or why none is opened now. */
export type RepairDecision =
  | { readonly wantedOperation: WantedOperation }
  /** Why a needed operation cannot be opened now. The list is empty if the shard needs no operation. */
  | { readonly waiting: readonly WaitReason[] };

const NOTHING: RepairDecision = { waiting: NO_WAITS };

/**
 * Checks a shard for one kind of problem. Returns undefined if the shard does not have that problem. The next check
 * then runs.
 */
type Check = (ctx: PlanContext, facts: ShardFacts) => RepairDecision | undefined;

/** The most urgent problem comes first. A shard has one operation at a time, so only the first finding counts. */
const CHECKS: readonly Check[] = [
  endJointConfiguration,
  removeStrayNonVoter,
  replaceLostMember,
  addMissingVoter,
  replaceEvictedVoter,
  removeExtraVoter,
  fixWitnesses,
  fixNonVoters,
];

export function decideRepair(ctx: PlanContext, facts: ShardFacts): RepairDecision {
  for (const check of CHECKS) {
    const decision = check(ctx, facts);
    if (decision !== undefined) return decision;
  }
  return NOTHING;
}

/** Ends a joint configuration that a canceled operation left behind. No other change of the votes is possible before. */
function endJointConfiguration(_ctx: PlanContext, facts: ShardFacts): RepairDecision | undefined {
  const leaving = chooseMemberToLeavePair(facts);
  return leaving && removing(facts, leaving, `ending the joint configuration: ${describe(leaving)}`);
}

/**
 * Removes a non-voting member that is lost, must leave, or has just failed. This check comes early, because the member
 * may occupy the only host that could take a new voter, and removing it risks nothing.
 */
function removeStrayNonVoter(_ctx: PlanContext, facts: ShardFacts): RepairDecision | undefined {
  const failedId = facts.shard.failure?.replicaId;
  const stray = facts.nonVotings.find((m) => m.lost || m.eviction !== undefined || m.replicaId === failedId);
  return stray && removing(facts, stray, `non-voting member ${describe(stray)}`);
}

/**
 * Replaces a lost voter, or removes a lost witness. This check comes before `addMissingVoter`, because adding a voter
 * while a lost voter is still a member could raise the quorum (simulator invariant M9). For example, a fourth voter
 * raises the quorum from 2 to 3.
 */
function replaceLostMember(ctx: PlanContext, facts: ShardFacts): RepairDecision | undefined {
  const [lost] = lostVotingMembers(facts);
  if (lost === undefined) return undefined;
  if (lost.role === "witness") return removing(facts, lost, `lost witness ${describe(lost)}`);
  return replaceOrRemove(ctx, facts, lost, `lost ${describe(lost)}`);
}

function addMissingVoter(ctx: PlanContext, facts: ShardFacts): RepairDecision | undefined {
  const [actual, wanted] = [facts.voters.length, facts.shard.spec.voters];
  return actual < wanted
    ? adding(ctx, facts, { kind: "makeUp", reason: `${actual} of ${pluralize(wanted, "voter")}` })
    : undefined;
}

/**
 * Replaces a voter that must leave. An unhealthy voter is replaced before a voter on a draining host, because a voter
 * on a draining host still works well.
 */
function replaceEvictedVoter(ctx: PlanContext, facts: ShardFacts): RepairDecision | undefined {
  const evicted =
    facts.voters.find((m) => m.eviction !== undefined && isMemberUnhealthy(m)) ??
    facts.voters.find((m) => m.eviction !== undefined);
  return evicted && replaceOrRemove(ctx, facts, evicted, `leaving ${describe(evicted)}`);
}

/** Replaces the voter, or only removes it if the shard has more voters than its spec asks for. */
function replaceOrRemove(ctx: PlanContext, facts: ShardFacts, oldMember: MemberFacts, reason: string): RepairDecision {
  if (facts.voters.length > facts.shard.spec.voters) return removing(facts, oldMember, reason);
  return adding(ctx, facts, { kind: "replace", reason, oldMember });
}

function removeExtraVoter(ctx: PlanContext, facts: ShardFacts): RepairDecision | undefined {
  const [actual, wanted] = [facts.voters.length, facts.shard.spec.voters];
  if (actual <= wanted) return undefined;
  const extra = extraVoter(ctx, facts);
  return extra === undefined ? NOTHING : removing(facts, extra, `${pluralize(actual, "voter")}, wanted ${wanted}`);
}

/**
 * Adds and removes witnesses to match the spec. Manually added witnesses are counted, but are never removed.
 *
 * A new witness counts towards the quorum size before it runs. So a lost witness is removed before its replacement is
 * added, because adding first would make the quorum harder to reach. A live witness is removed after its replacement is
 * added (joint.ts).
 */
function fixWitnesses(ctx: PlanContext, facts: ShardFacts): RepairDecision | undefined {
  const { witnesses, shard } = facts;
  const [actual, wanted] = [witnesses.length, shard.spec.witnesses];
  const ours = witnesses.filter((m) => shard.dataSets.has(m.replicaId));
  const failed = ours.find((m) => m.replicaId === shard.failure?.replicaId);
  if (failed !== undefined) return removing(facts, failed, `lost witness ${describe(failed)}`);
  const evicted = ours.find((m) => m.eviction !== undefined);
  const extra = evicted ?? (actual > wanted ? costliestMember(ctx, facts, ours) : undefined);
  if (actual > wanted && extra !== undefined)
    return removing(facts, extra, `${pluralize(actual, "witness", "witnesses")}, wanted ${wanted}`);
  if (evicted === undefined && actual >= wanted) return undefined;
  // A surplus non-voting member may occupy the only host that could take the witness, so `fixNonVoters` comes first.
  if (facts.nonVotings.length > facts.nonVoterSlots.wanted && surplusOf(facts).length > 0) return undefined;
  const reason =
    evicted === undefined
      ? `${actual} of ${pluralize(wanted, "witness", "witnesses")}`
      : `leaving witness ${describe(evicted)}`;
  return adding(ctx, facts, { kind: "addWitness", reason, oldMember: evicted });
}

/** Returns the member whose removal leaves the best layout. In a tie, that is the newest member. */
function costliestMember(ctx: PlanContext, facts: ShardFacts, among: readonly MemberFacts[]): MemberFacts | undefined {
  const costOf = (m: MemberFacts) =>
    ctx.costs(facts.shard.spec).ofAdding(m.role, stayingMembers(facts.members, m))(m.hostId);
  return among.toSorted((a, b) => compareLexicographically(costOf(a), costOf(b))).at(-1);
}

function fixNonVoters(ctx: PlanContext, facts: ShardFacts): RepairDecision | undefined {
  const { missing, wanted } = facts.nonVoterSlots;
  const actual = facts.nonVotings.length;
  const surplus = surplusOf(facts).at(-1);
  const what = `${pluralize(actual, "non-voting member")}, wanted ${wanted}`;
  // First add a member that the placement rules ask for, and only then remove a member that they do not ask for.
  // The removal comes first only if the shard already has more non-voting members than it should have.
  if (surplus !== undefined && (missing.length === 0 || actual > wanted)) return removing(facts, surplus, what);
  if (missing.length === 0) return undefined;
  const names = [...new Set(missing.map((slot) => slot.name))].join(", ");
  return adding(ctx, facts, { kind: "addNonVoting", reason: `${what}: missing ${names}` });
}

/**
 * Removes what a canceled operation left behind: one member of a joint configuration, or a non-voting member. This is
 * done even while the shard is on hold.
 */
export function decideLeftoverRemoval(ctx: PlanContext, facts: ShardFacts): RepairDecision {
  const ending = endJointConfiguration(ctx, facts);
  if (ending !== undefined) return ending;
  const ours = surplusOf(facts)
    .filter((m) => facts.shard.dataSets.has(m.replicaId))
    .at(-1);
  if (ours === undefined) return NOTHING;
  return removing(facts, ours, `left behind: ${describe(ours)}`);
}

function describe(m: MemberFacts): string {
  const condition = m.fault === "" ? m.condition : `${m.condition}: ${m.fault}`;
  const why = m.eviction === undefined || m.lost ? condition : (m.trouble?.kind ?? evictionText(m.eviction));
  return `replica ${m.replicaId} on ${m.hostId} (${why})`;
}

/**
 * Describes why a member must leave. This function is not used for the reason "applyOverdue": the member's `trouble`
 * describes that case.
 */
function evictionText(eviction: EvictionReason): string {
  if (eviction === "hostFailing") return "its host keeps failing";
  if (eviction === "hostReserved") return "its host is reserved for other shards";
  return eviction === "lagging" ? "it does not catch up" : "its host is draining";
}

/**
 * Chooses the surplus voter to remove. Each of these criteria breaks the ties of the one before. Prefer the voter:
 * 1. that is not live;
 * 2. that is unhealthy;
 * 3. whose removal leaves the best layout (placement-costs.ts);
 * 4. that is not the leader;
 * 5. whose host has the most replicas;
 * 6. that is the oldest.
 */
function extraVoter(ctx: PlanContext, facts: ShardFacts): MemberFacts | undefined {
  const rank = (m: MemberFacts): readonly number[] => {
    const cost = ctx.costs(facts.shard.spec).ofAdding("voter", stayingMembers(facts.members, m))(m.hostId);
    const leads = facts.leader?.info.replicaId === m.replicaId ? 1 : 0;
    return [
      m.live ? 1 : 0,
      isMemberUnhealthy(m) ? 0 : 1,
      ...cost.map((part) => -part),
      leads,
      -ctx.replicaCount(m.hostId),
      m.replicaId,
    ];
  };
  return facts.voters.toSorted((a, b) => compareLexicographically(rank(a), rank(b)))[0];
}

function removing(facts: ShardFacts, oldMember: MemberFacts, reason: string): RepairDecision {
  const refusal = checkQuorumForStep(facts, { kind: "remove", replicaId: oldMember.replicaId });
  if (refusal !== undefined)
    return { waiting: [{ ...refusal, text: lazy`not removing replica ${oldMember.replicaId}: ${refusal.text}` }] };
  return { wantedOperation: { kind: "remove", reason, build: () => buildRemoval(facts, oldMember) } };
}

interface Need {
  readonly kind: OperationKind;
  readonly reason: string;
  readonly oldMember?: MemberFacts | undefined;
}

function adding(ctx: PlanContext, facts: ShardFacts, need: Need): RepairDecision {
  const { kind, reason } = need;
  const wait = checkCanAdd(ctx, facts, need);
  if (wait !== undefined) return { waiting: [createNonBlockingNote(reason), wait] };
  const build = (): BuiltOperation | UnplacedOperation =>
    reuseNonVoter(ctx, facts, need) ?? addOnNewHost(ctx, facts, need);
  return { wantedOperation: { kind, reason, build } };
}

/** Returns why no member may be added now. */
function checkCanAdd(ctx: PlanContext, facts: ShardFacts, { kind, oldMember }: Need): WaitReason | undefined {
  const addition = kind === "addWitness" ? witnessAdditionStep(facts, oldMember) : ({ kind: "addNonVoting" } as const);
  const refusal = checkQuorumForStep(facts, addition);
  if (refusal !== undefined) return { ...refusal, text: lazy`not adding a replica: ${refusal.text}` };
  // The new member would get its state from this leader.
  if (hasDivergedLeader(ctx, facts))
    return { kind: "divergedLeader", text: "the leader's state differs from the other replicas" };
  // A shard that crashes its hosts would crash the new host as well.
  const hostIds = hostsCrashedByShard(ctx, facts);
  if (hostIds.length > 0) return { kind: "crashesFollow", hostIds };
  const { failure, shardId } = facts.shard;
  if (failure === undefined) return undefined;
  if (ctx.memory.shard(shardId).hasLasted("retryDelay", stepRetryDelayMs(ctx, failure.count), failure.count))
    return undefined;
  return {
    kind: "retryDelay",
    text: lazy`trying again later, operation ${failure.operationId} failed: ${failure.reason}`,
  };
}

/**
 * Builds an operation that promotes an existing non-voting member, which has the data already. Undefined if none fits.
 */
function reuseNonVoter(ctx: PlanContext, facts: ShardFacts, need: Need): BuiltOperation | undefined {
  if (roleOf(need) !== "voter") return undefined;
  const { oldMember } = need;
  // Promoting a surplus non-voting member costs nothing. But a non-voting member that the spec asks for must be
  // replaced after its promotion. That extra work is worth it only in an emergency, when the old voter is lost or
  // unreliable, or if every free host would spread the shard worse.
  const needsQuickReplacement = oldMember !== undefined && (oldMember.lost || isMemberVoteUnreliable(oldMember));
  const reused =
    findReusableNonVoter(facts) ?? (oldMember && chooseNonVoterToPromote(ctx, facts, oldMember, needsQuickReplacement));
  return reused && buildAddition(facts, need, placeOf(facts, reused));
}

function addOnNewHost(ctx: PlanContext, facts: ShardFacts, need: Need): BuiltOperation | UnplacedOperation {
  const { oldMember } = need;
  const placement = chooseHost(ctx, facts, need);
  if (!("place" in placement)) return fallBackWithoutHost(ctx, facts, oldMember, placement);
  // If the last operation has just failed on the only free host, and the old voter has lost its data, prefer the old
  // voter's host. Remove the old voter first, so that its host becomes free.
  const hasJustFailed = placement.place.hostId === facts.shard.failure?.hostId;
  if (hasJustFailed && oldMember && canReuseOldMemberHost(ctx, oldMember) && canRemoveFirst(facts, oldMember))
    return buildRemoval(facts, oldMember);
  return buildAddition(facts, need, placement.place);
}

function chooseHost(ctx: PlanContext, facts: ShardFacts, need: Need): PlacementResult {
  const { shardId, spec, failure } = facts.shard;
  const { oldMember } = need;
  // While the old member still serves, as in a drain, a good spread matters more than speed.
  const waitsForBetterSpread = oldMember?.live === true && !isMemberUnhealthy(oldMember);
  return placeFirst(ctx, facts, {
    role: roleOf(need),
    shardId,
    spec,
    taken: hostsWithReplicaOf(ctx, facts),
    staying: stayingMembers(facts.members, oldMember),
    limited: true,
    waitsForBetterSpread,
    isUrgent: !waitsForBetterSpread,
    avoid: failure?.hostId ?? "",
  });
}

/**
 * Handles a replacement for which no host is available. Unless a host will become free soon, the only remedy is the old
 * member's own host: restart the member there, or remove it first so that its host can take the new replica.
 */
function fallBackWithoutHost(
  ctx: PlanContext,
  facts: ShardFacts,
  oldMember: MemberFacts | undefined,
  unplaced: PlacementFailure,
): BuiltOperation | UnplacedOperation {
  if (unplaced.temporary || oldMember === undefined) return unplaced;
  // A restart may fix a stalled replica, but not damaged data.
  if (oldMember.trouble !== undefined && oldMember.trouble.kind !== "damaged") {
    const { action, text } = planStalledMemberRestart(ctx, facts, oldMember);
    return { ...unplaced, waits: [...unplaced.waits, { kind: "stalledRestart", text }], instead: action };
  }
  return canRemoveFirst(facts, oldMember) ? buildRemoval(facts, oldMember) : unplaced;
}

function roleOf({ kind }: Need): Role {
  if (kind === "addNonVoting") return "nonVoting";
  return kind === "addWitness" ? "witness" : "voter";
}

function buildAddition(facts: ShardFacts, { kind, oldMember }: Need, place: ReplicaLocation): BuiltOperation {
  const removesFirst = oldMember?.lost === true && promotionRaisesQuorum(facts);
  return { kind, steps: buildReplicaAdditionSteps(kind, place, oldMember && placeOf(facts, oldMember), removesFirst) };
}

function buildRemoval(facts: ShardFacts, member: MemberFacts): BuiltOperation {
  return { kind: "remove", steps: [step("remove", placeOf(facts, member))] };
}

/**
 * Chooses a host for the new replica. A shard can lack several non-voting members that need different hosts, because
 * each `replica:` placement rule asks for a group of members on certain hosts. This function places the first missing
 * member for which it finds a host, so that one group without suitable hosts does not block the other groups.
 */
function placeFirst(ctx: PlanContext, facts: ShardFacts, request: PlacementRequest): PlacementResult {
  const slots = request.role === "nonVoting" ? facts.nonVoterSlots.missing : [];
  let first: PlacementResult | undefined;
  for (const slot of slots) {
    const placement = placeReplica(ctx, { ...request, slot });
    if ("place" in placement) return placement;
    first ??= placement;
  }
  return first ?? placeReplica(ctx, request);
}

/** Returns the non-voting members that neither the spec nor the placement rules ask for. */
function surplusOf({ nonVoterSlots, nonVotings }: ShardFacts): readonly MemberFacts[] {
  return nonVotings.filter((m) => nonVoterSlots.surplus.includes(m.replicaId));
}

/**
 * True if the old voter may be removed before its replacement is added. Two members never share a host, so if no other
 * host is left, only this early removal lets the voter's own host take the new replica. It is allowed in two cases:
 * - The voter's host is alive but the voter's data is gone. Such a voter can never help to form a quorum again.
 * - The voter must leave because its data is damaged.
 *
 * A voter on a silent host stays, because it may return with its data.
 */
function canRemoveFirst(facts: ShardFacts, oldMember: MemberFacts): boolean {
  if (!mayRemoveBeforeReplacement(oldMember)) return false;
  return checkQuorumForStep(facts, { kind: "remove", replicaId: oldMember.replicaId }) === undefined;
}

/** Finds a surplus non-voting member on a live host. Promoting it avoids copying the data again. */
function findReusableNonVoter(facts: ShardFacts): MemberFacts | undefined {
  const works = (m: MemberFacts): boolean =>
    (m.condition === "running" || m.condition === "stopped") && facts.shard.dataSets.has(m.replicaId);
  return surplusOf(facts).find(works);
}

/**
 * Builds the steps of an operation that adds the replica at `place`, and removes `oldMember` if it is given. A replica
 * id of 0 in `place` stands for a replica that is yet to be created.
 */
export function buildReplicaAdditionSteps(
  kind: OperationKind,
  place: ReplicaLocation,
  oldMember?: ReplicaLocation,
  removesFirst = false,
): OperationStep[] {
  const kinds: OperationStepKind[] = [kind === "addWitness" ? "addWitness" : "addNonVoting", "join", "catchUp"];
  if (kind !== "addNonVoting" && kind !== "addWitness") kinds.push("promote");
  const steps = kinds.map((k) => step(k, place));
  if (oldMember !== undefined) steps.splice(removesFirst ? -1 : steps.length, 0, step("remove", oldMember));
  return steps;
}

function step(kind: OperationStepKind, place: ReplicaLocation): OperationStep {
  return { kind, targets: [place], expectedLineage: 0, expectedCci: 0 };
}

function placeOf(facts: ShardFacts, m: { readonly replicaId: ReplicaId; readonly hostId: HostId }): ReplicaLocation {
  const dataSetId = facts.shard.dataSets.get(m.replicaId) ?? "";
  return { replicaId: m.replicaId, hostId: m.hostId, dataSetId };
}

type Placed = Pick<MemberFacts, "hostId">;

/**
 * Chooses a non-voting member to promote in place of a voter, or returns undefined if none is
 * suitable. The member has the data already, so the shard has all its voters again within seconds. A new non-voting
 * member is added afterwards.
 *
 * Invariant: the promotion does not break the placement rules for voters.
 *
 * - No member is chosen if a placement rule `replica:…` asks for non-voting members on certain hosts. Those hosts were
 *   selected for those members, and not for voters.
 * - No member is chosen while a free host would spread the voters better. Without this rule, the non-voting member that
 *   is added after the promotion could take that free host, and no voter could move there any more.
 * - Unless the replacement `isUrgent`, a member is chosen only if there are free hosts, and all of them are worse.
 * - Among the remaining candidates, the member that shares the fewest failure domains with the other voters is chosen.
 */
export function chooseNonVoterToPromote(
  ctx: PlanContext,
  facts: ShardFacts,
  oldMember: MemberFacts,
  isUrgent: boolean,
): MemberFacts | undefined {
  const { spec } = facts.shard;
  if (facts.nonVotings.length === 0 || ctx.rules(spec).groups.length > 0) return undefined;
  const request = { spec, role: "voter", staying: stayingMembers(facts.members, oldMember) } as const;
  const costOn = ctx.costs(spec).ofAdding("voter", request.staying);
  const costOf = ({ hostId }: Placed): readonly number[] => costOn(hostId);
  const best = facts.nonVotings
    .filter((m) => isUsable(ctx, facts, m) && fitsRules(ctx, m, request))
    .sort(
      (a, b) => compareLexicographically(costOf(a), costOf(b)) || b.match - a.match || a.replicaId - b.replicaId,
    )[0];
  if (best === undefined) return undefined;
  const isFree = ({ hostId }: Placed): boolean =>
    ctx.host(hostId)?.state === "Up" &&
    ctx.evacuationReason(hostId) === undefined &&
    !facts.members.some((m) => m.hostId === hostId);
  const cost = safetyOf(costOf(best));
  const orders = ctx.hosts
    .filter((host) => isFree(host) && fitsRules(ctx, host, request))
    .map((host) => compareLexicographically(cost, costOf(host)));
  if (isUrgent) return orders.every((order) => order <= 0) ? best : undefined;
  return orders.length > 0 && orders.every((order) => order < 0) ? best : undefined;
}

function isUsable(ctx: PlanContext, { shard }: ShardFacts, { hostId, replicaId, live }: MemberFacts): boolean {
  const dataSetId = shard.dataSets.get(replicaId);
  return live && dataSetId !== undefined && ctx.steadyDataSet(hostId) === dataSetId && ctx.host(hostId)?.state === "Up";
}

function fitsRules(
  ctx: PlanContext,
  { hostId }: Placed,
  request: Parameters<typeof findBrokenPlacementRule>[2],
): boolean {
  const host = ctx.view.db.hosts.get(hostId);
  const { region } = request.spec;
  if (host === undefined || (region !== "" && host.region !== region)) return false;
  return findBrokenPlacementRule(ctx, host, request) === undefined;
}
