/**
 * Decides which operation a shard needs, most urgent first: remove obstacles → replace lost voters → remove lost
 * witnesses → add missing voters → replace leaving ones → remove extra ones → witnesses → non-voting members. The
 * result is only a request: plan.ts opens the operations, smallest margin first, within the limits.
 *
 * A replacement never weakens the shard: add as non-voting → join → catch up → promote and remove the old one, in the
 * order that replacement.ts explains. A non-voting member that a canceled operation left behind is reused, so that its
 * data is not copied again. A lost or unsound voter is replaced by another non-voting member if possible (`chooseNonVoterToPromote`).
 */
import type { HostId, ReplicaId } from "../../../shared/types/ids.js";
import type { Role } from "../../../shared/types/membership.js";
import type { OperationKind, OperationStep, ReplicaPlace, StepKind } from "../../db/index.js";
import type { PlanContext } from "../context.js";
import {
  compareRanks,
  crowdingOf,
  type Placement,
  type PlacementRequest,
  placeReplica,
  spreadCost,
  whyUnfit,
} from "../placement/placement.js";
import { hostsHolding, isExpendable, type MemberFacts, type ShardFacts, stayingHosts } from "../shard-facts.js";
import { finding, NO_WAITS, type Wait } from "../waits.js";
import { canTakeItsPlace } from "./bad-target.js";
import { crashedBy } from "./crash-spread.js";
import { retryDelayMs } from "./host-requests.js";
import type { WantedOperation } from "./operation-outcome.js";
import { isLedByDiverged } from "./quarantine.js";
import { guardStep } from "./quorum-guard.js";
import { lostVoting, promotionRaisesQuorum } from "./replacement.js";
import { restartInPlace } from "./stalled.js";

export type Decision =
  | { readonly wantedOperation: WantedOperation }
  /** Something is needed but cannot be done now; empty = nothing is needed. */
  | { readonly waiting: readonly Wait[] };

const NOTHING: Decision = { waiting: NO_WAITS };

export function decide(ctx: PlanContext, facts: ShardFacts): Decision {
  const { voters, nonVotings, shard } = facts;
  const { spec } = shard;
  const stray = nonVotings.find((m) => m.lost || m.leaving || m.replicaId === shard.failure?.replicaId);
  if (stray !== undefined) return removing(facts, stray, `non-voting member ${describe(stray)}`);

  // Lost members come first: a voter that is added beside them could raise the quorum (M9).
  const [first] = lostVoting(facts);
  if (first?.role === "witness") return removing(facts, first, `lost witness ${describe(first)}`);
  if (first !== undefined && voters.length > spec.voters) return removing(facts, first, `lost ${describe(first)}`);
  if (first !== undefined)
    return adding(ctx, facts, { kind: "replace", reason: `lost ${describe(first)}`, oldMember: first });
  if (voters.length < spec.voters) {
    return adding(ctx, facts, { kind: "makeUp", reason: `${voters.length} of ${spec.voters} voters` });
  }
  const leaving = voters.find((m) => m.leaving && isUnwell(m)) ?? voters.find((m) => m.leaving);
  if (leaving !== undefined && voters.length > spec.voters)
    return removing(facts, leaving, `leaving ${describe(leaving)}`);
  if (leaving !== undefined)
    return adding(ctx, facts, { kind: "replace", reason: `leaving ${describe(leaving)}`, oldMember: leaving });
  if (voters.length > spec.voters) {
    const extra = extraVoter(ctx, facts);
    const reason = `${voters.length} voters, wanted ${spec.voters}`;
    return extra === undefined ? NOTHING : removing(facts, extra, reason);
  }
  const witness = witnessNeed(facts);
  if (witness !== undefined) {
    return witness.remove === undefined
      ? adding(ctx, facts, { kind: "addWitness", reason: witness.reason, oldMember: witness.oldMember })
      : removing(facts, witness.remove, witness.reason);
  }
  const { missing, wanted } = facts.nonVoterSlots;
  const surplus = surplusOf(facts).at(-1);
  const what = `${nonVotings.length} non-voting members, wanted ${wanted}`;
  // A member that fits no slot is removed only after one that fits has been added.
  if (surplus !== undefined && (missing.length === 0 || nonVotings.length > wanted)) {
    return removing(facts, surplus, what);
  }
  if (missing.length === 0) return NOTHING;
  const names = [...new Set(missing.map((slot) => slot.name))].join(", ");
  return adding(ctx, facts, { kind: "addNonVoting", reason: `${what}: missing ${names}` });
}

/** A non-voting member that a canceled operation left behind. It is removed even while the shard is held. */
export function removeLeftoverNonVoter(facts: ShardFacts): Decision {
  const ours = surplusOf(facts)
    .filter((m) => facts.shard.dataSets.has(m.replicaId))
    .at(-1);
  if (ours === undefined) return NOTHING;
  return removing(facts, ours, `left behind: ${describe(ours)}`);
}

interface WitnessNeed {
  readonly reason: string;
  /** The witness to remove. If undefined, a witness is added, and `oldMember` is removed afterwards. */
  readonly remove?: MemberFacts;
  readonly oldMember?: MemberFacts;
}

/**
 * Witnesses that were added manually count, but are never removed. A new witness votes before it runs. So a lost one is
 * removed first, which does not make the quorum harder to reach; adding first would. A live one is removed last.
 */
function witnessNeed({ witnesses, shard }: ShardFacts): WitnessNeed | undefined {
  const wanted = shard.spec.witnesses;
  const ours = witnesses.filter((m) => shard.dataSets.has(m.replicaId));
  const failed = ours.find((m) => m.replicaId === shard.failure?.replicaId);
  if (failed !== undefined) return { reason: `lost witness ${describe(failed)}`, remove: failed };
  const leaving = ours.find((m) => m.leaving);
  const extra = leaving ?? ours.at(-1);
  if (witnesses.length > wanted && extra !== undefined) {
    return { reason: `${witnesses.length} witnesses, wanted ${wanted}`, remove: extra };
  }
  if (leaving !== undefined) return { reason: `leaving witness ${describe(leaving)}`, oldMember: leaving };
  if (witnesses.length < wanted) return { reason: `${witnesses.length} of ${wanted} witnesses` };
  return undefined;
}

function isUnwell({ trouble, unsound }: MemberFacts): boolean {
  return trouble !== undefined || unsound !== undefined;
}

const UNSOUND = { failing: "its host keeps failing", behind: "it does not catch up" };

function describe(m: MemberFacts): string {
  const leaves = m.trouble?.kind ?? (m.unsound === undefined ? "its host is draining" : UNSOUND[m.unsound]);
  const why = m.leaving && !m.lost ? leaves : m.condition + (m.fault === "" ? "" : `: ${m.fault}`);
  return `replica ${m.replicaId} on ${m.hostId} (${why})`;
}

/**
 * The best extra voter to remove: not live, then unwell, then not the leader, then the one whose removal
 * improves the spread most, then the one on the host with the most replicas, then the oldest.
 */
function extraVoter(ctx: PlanContext, facts: ShardFacts): MemberFacts | undefined {
  const rank = (m: MemberFacts): readonly number[] => {
    const others = facts.voters.filter((o) => o !== m).map((o) => o.hostId);
    const leads = facts.leader?.info.replicaId === m.replicaId ? 1 : 0;
    return [
      m.live ? 1 : 0,
      isUnwell(m) ? 0 : 1,
      leads,
      -crowdingOf(ctx, m.hostId, others),
      -ctx.replicaCount(m.hostId),
      m.replicaId,
    ];
  };
  return facts.voters.toSorted((a, b) => compareRanks(rank(a), rank(b)))[0];
}

function removing(facts: ShardFacts, oldMember: MemberFacts, reason: string): Decision {
  const refusal = guardStep(facts, { kind: "remove", replicaId: oldMember.replicaId });
  if (refusal !== undefined) return { waiting: [{ ...refusal, blocked: { remove: oldMember.replicaId } }] };
  const steps = [step("remove", placeOf(facts, oldMember))];
  return { wantedOperation: { kind: "remove", reason, build: () => ({ kind: "remove", steps }) } };
}

interface Need {
  readonly kind: OperationKind;
  readonly reason: string;
  readonly oldMember?: MemberFacts | undefined;
}

function adding(ctx: PlanContext, facts: ShardFacts, { kind, reason, oldMember }: Need): Decision {
  const refusal = guardStep(facts, { kind: kind === "addWitness" ? "addWitness" : "addNonVoting" });
  const delayed = (wait: Wait): Decision => ({ waiting: [finding("wanted", reason), wait] });
  if (refusal !== undefined) return delayed({ ...refusal, blocked: "add" });
  if (isLedByDiverged(ctx, facts)) return delayed({ kind: "divergedLeader" });
  const hostIds = crashedBy(ctx, facts);
  if (hostIds.length > 0) return delayed({ kind: "crashesFollow", hostIds });
  const failure = facts.shard.failure;
  if (failure !== undefined) {
    const timers = ctx.memory.shard(facts.shard.shardId);
    if (!timers.hasLasted("retryDelay", retryDelayMs(ctx, failure.count), failure.count)) {
      return delayed({ kind: "retryDelay", operationId: failure.operationId, reason: failure.reason });
    }
  }
  const build: WantedOperation["build"] = () => {
    const taken = hostsHolding(ctx, facts);
    const votes = kind !== "addNonVoting" && kind !== "addWitness";
    const needsQuickReplacement = oldMember !== undefined && (oldMember.lost || oldMember.unsound !== undefined);
    const adopted = votes
      ? (findReusableNonVoter(facts) ??
        (needsQuickReplacement ? chooseNonVoterToPromote(ctx, facts, oldMember) : undefined))
      : undefined;
    const old = oldMember && placeOf(facts, oldMember);
    const removesFirst = oldMember?.lost === true && promotionRaisesQuorum(facts);
    if (adopted !== undefined) return { kind, steps: stepsFor(kind, placeOf(facts, adopted), old, removesFirst) };
    const staying = stayingHosts(facts, oldMember);
    const role: Role = kind === "addNonVoting" ? "nonVoting" : kind === "addWitness" ? "witness" : "voter";
    const request = { role, shardId: facts.shard.shardId, spec: facts.shard.spec, taken, staying, limited: true };
    const waitsForBetterSpread = oldMember?.live === true && !isUnwell(oldMember);
    const placement = placeFirst(ctx, facts, {
      ...request,
      waitsForBetterSpread,
      isUrgent: !waitsForBetterSpread,
      avoid: failure?.hostId ?? "",
    });
    // The only other host has just failed as a target, so that of a voter without data is the better choice.
    const isRepeated = "place" in placement && placement.place.hostId === failure?.hostId;
    if (isRepeated && old !== undefined && canTakeItsPlace(ctx, oldMember) && canRemoveFirst(facts, oldMember))
      return { kind: "remove", steps: [step("remove", old)] };
    if ("place" in placement) return { kind, steps: stepsFor(kind, placement.place, old, removesFirst) };
    if (!placement.temporary && oldMember?.trouble !== undefined && oldMember.trouble.kind !== "damaged") {
      const { action, wait } = restartInPlace(ctx, facts, oldMember);
      return { ...placement, waits: [...placement.waits, wait], instead: action };
    }
    if (placement.temporary || old === undefined || !canRemoveFirst(facts, oldMember)) return placement;
    return { kind: "remove", steps: [step("remove", old)] };
  };
  return { wantedOperation: { kind, reason, build } };
}

/** Fills the first slot for which a host is available, so that one group without hosts does not block the others. */
function placeFirst(ctx: PlanContext, facts: ShardFacts, request: PlacementRequest): Placement {
  const slots = request.role === "nonVoting" ? facts.nonVoterSlots.missing : [];
  let first: Placement | undefined;
  for (const slot of slots) {
    const placement = placeReplica(ctx, { ...request, slot });
    if ("place" in placement) return placement;
    first ??= placement;
  }
  return first ?? placeReplica(ctx, request);
}

/** Non-voting members that fill no slot. */
function surplusOf({ nonVoterSlots, nonVotings }: ShardFacts): readonly MemberFacts[] {
  return nonVotings.filter((m) => nonVoterSlots.surplus.includes(m.replicaId));
}

/**
 * If no other host is left, a voter whose host is alive but whose data is gone may be removed first, so that its host
 * can take the new replica (two members never share a host). This costs nothing, as the voter could never help a quorum
 * again. A voter on a silent host stays, because it may return with its data.
 */
function canRemoveFirst(facts: ShardFacts, oldMember: MemberFacts | undefined): boolean {
  if (oldMember === undefined || !isExpendable(oldMember)) return false;
  return guardStep(facts, { kind: "remove", replicaId: oldMember.replicaId }) === undefined;
}

/** A surplus non-voting member on a live host. Reusing it avoids copying the data again. */
function findReusableNonVoter(facts: ShardFacts): MemberFacts | undefined {
  const works = (m: MemberFacts): boolean =>
    (m.condition === "running" || m.condition === "stopped") && facts.shard.dataSets.has(m.replicaId);
  return surplusOf(facts).find(works);
}

/** All steps of an operation. Replica id 0 in `place` stands for a replica that is yet to be created. */
export function stepsFor(
  kind: OperationKind,
  place: ReplicaPlace,
  oldMember?: ReplicaPlace,
  removesFirst = false,
): OperationStep[] {
  const kinds: StepKind[] = [kind === "addWitness" ? "addWitness" : "addNonVoting", "join", "catchUp"];
  if (kind !== "addNonVoting" && kind !== "addWitness") kinds.push("promote");
  const steps = kinds.map((k) => step(k, place));
  if (oldMember !== undefined) steps.splice(removesFirst ? -1 : steps.length, 0, step("remove", oldMember));
  return steps;
}

function step(kind: StepKind, place: ReplicaPlace): OperationStep {
  return { kind, targets: [place], expectedLineage: 0, expectedCci: 0 };
}

function placeOf(facts: ShardFacts, m: { readonly replicaId: ReplicaId; readonly hostId: HostId }): ReplicaPlace {
  const dataSetId = facts.shard.dataSets.get(m.replicaId) ?? "";
  return { replicaId: m.replicaId, hostId: m.hostId, dataSetId };
}

type Placed = Pick<MemberFacts, "hostId">;

/**
 * Chooses a non-voting member that takes the place of a lost or unsound voter. It has the data already, so the shard is
 * at full strength within seconds. The non-voting member is replaced afterwards.
 *
 * Invariant: the placement rules for voters hold afterwards as before. Members of a group (`replica:…`) are never
 * chosen, because their hosts were selected for another purpose. Nor is a member chosen while a free host would spread
 * the voters better: its successor could take that host, and no voter could move there any more. Of the others, the one
 * is chosen that shares the fewest failure domains with the remaining voters; undefined = none may vote.
 */
export function chooseNonVoterToPromote(
  ctx: PlanContext,
  facts: ShardFacts,
  lost: MemberFacts,
): MemberFacts | undefined {
  const { spec } = facts.shard;
  if (ctx.rules(spec).groups.length > 0) return undefined;
  const request = { spec, role: "voter", staying: stayingHosts(facts, lost) } as const;
  const costOf = ({ hostId }: Placed): readonly number[] => spreadCost(ctx, request, hostId);
  const best = facts.nonVotings
    .filter((m) => isUsable(ctx, facts, m) && fitsRules(ctx, m, request))
    .sort((a, b) => compareRanks(costOf(a), costOf(b)) || b.match - a.match || a.replicaId - b.replicaId)[0];
  if (best === undefined) return undefined;
  const isFree = ({ hostId }: Placed): boolean =>
    ctx.host(hostId)?.state === "Up" &&
    ctx.evacuationReason(hostId) === undefined &&
    !facts.members.some((m) => m.hostId === hostId);
  const cost = costOf(best);
  const hasBetter = ctx.hosts.some(
    (host) => isFree(host) && compareRanks(costOf(host), cost) < 0 && fitsRules(ctx, host, request),
  );
  return hasBetter ? undefined : best;
}

function isUsable(ctx: PlanContext, { shard }: ShardFacts, { hostId, replicaId, live }: MemberFacts): boolean {
  const dataSetId = shard.dataSets.get(replicaId);
  return live && dataSetId !== undefined && ctx.steadyDataSet(hostId) === dataSetId && ctx.host(hostId)?.state === "Up";
}

function fitsRules(ctx: PlanContext, { hostId }: Placed, request: Parameters<typeof whyUnfit>[2]): boolean {
  const host = ctx.view.db.hosts.get(hostId);
  const { region } = request.spec;
  if (host === undefined || (region !== "" && host.region !== region)) return false;
  return whyUnfit(ctx, host, request) === undefined;
}
