/**
 * Chooses the host for a new replica. Hosts that cannot take the replica are filtered out. The others are ranked by the
 * cost of the placement (placement-costs.ts), their free capacity, and their number of replicas (including planned
 * replicas). Ties are broken randomly, by the plan's seed. Every rejected host gets a reason, so
 * that the status "unplaceable" can be explained.
 */

import { pluralize } from "../../../shared/text/count.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { Role } from "../../../shared/types/membership.js";
import { majorityOf } from "../../../shared/types/quorum.js";
import {
  currentAndPlannedHostsOf,
  type HostRecord,
  NEW_REPLICA_PLACEHOLDER_ID,
  type ReplicaLocation,
  type ShardSpec,
} from "../../db/index.js";
import { HOST_STATE_TRAITS, type HostState } from "../../detect/index.js";
import { compareLexicographically, type PlacedMember, safetyOf } from "../costs/placement-costs.js";
import {
  formatHostFilters,
  hostLabelValue,
  isReservedForOthers,
  matchesHostFilters,
} from "../costs/placement-rules.js";
import type { CapacityThresholdName, HostResourceName } from "../costs/resources.js";
import { isPreferredLeaderHost } from "../facts/eligibility.js";
import { isHostTooOld } from "../facts/host-levels.js";
import type { NonVoterSlot } from "../facts/non-voter-slots.js";
import type { PlanContext } from "../pass/plan-context.js";
import { describeWaitReasons } from "../pass/wait-text.js";
import { type HostPlacementObstacle, lazy, type WaitReason } from "../pass/waits.js";

export interface PlacementRequest {
  readonly shardId: ShardId;
  readonly spec: ShardSpec;
  readonly role: Role;
  /** Hosts that already have a replica of the shard, whether it runs or not, or that store a replica's data. */
  readonly taken: ReadonlySet<HostId>;
  /** The voters and witnesses that stay in the shard. The new replica should share no failure domain with them. */
  readonly staying: readonly PlacedMember[];
  /** A host that is chosen only if there is no other; "" for none. */
  readonly avoid: HostId;
  /** If true, hosts that are at their limit of incoming repairs are rejected. */
  readonly limited: boolean;
  /**
   * The slot that a new non-voting member is to fill. A slot describes one non-voting member that the shard should
   * have, with the conditions for its host (non-voter-slots.ts). If undefined, any host will do.
   */
  readonly slot?: NonVoterSlot | undefined;
  /** If true, hosts that are silent or have only just returned are accepted too, provided they are expected back. */
  readonly acceptsAbsent?: boolean;
  /**
   * If true, the placement waits for a busy host that would spread the shard over more failure domains, however long
   * that takes. It is set while the member to replace is still live and healthy, as in a drain.
   */
  readonly waitsForBetterSpread?: boolean;
  /** True if the shard is short of healthy members. A host that has only just stopped failing is then accepted too. */
  readonly isUrgent?: boolean;
  /** The capacity threshold up to which the replica may fill its host. Default: "repair". */
  readonly mark?: CapacityThresholdName | "none";
}

/** Why no host was chosen for a new replica. */
export interface PlacementFailure {
  readonly waits: readonly WaitReason[];
  /** True if the obstacle is temporary, so that the same hosts may accept the replica later. */
  readonly temporary: boolean;
  /** The hosts that the replica waits for, because they are at their limit of incoming transfers. */
  readonly busyHosts?: readonly HostId[];
  /** The resources (disk, heap) whose shortage ruled out at least one host that was otherwise suitable. */
  readonly lacks?: readonly HostResourceName[];
}

/** The result of choosing a host for a new replica: its location, or why no host can take it. */
export type PlacementResult = { readonly place: ReplicaLocation } | PlacementFailure;

/** If there are more than `MANY_HOSTS` hosts, a random sample of `ASKED_FIRST` hosts is checked first. */
const MANY_HOSTS = 256;
const ASKED_FIRST = 32;
/** Share of a host's limit of incoming repairs that large shards may use. */
const LARGE_PART = 1 / 2;

/** Chooses one host for one new replica. */
export function placeReplica(ctx: PlanContext, request: PlacementRequest): PlacementResult {
  // A sample could miss the few hosts that a rule for leaders prefers.
  const maySample = ctx.hosts.length > MANY_HOSTS && !needsPreferredHost(ctx, request);
  const near = maySample ? bestOfSome(ctx, request) : undefined;
  if (near !== undefined) return placeOn(near);
  const rejected: { readonly obstacle: HostPlacementObstacle; hosts: number }[] = [];
  const candidates: HostRecord[] = [];
  /** Hosts that will accept the replica soon. */
  const soon: HostRecord[] = [];
  const busyHosts: HostId[] = [];
  for (const host of ctx.hosts) {
    const obstacle = whyHostCannotTakeReplica(ctx, host, request);
    if (obstacle === undefined) {
      candidates.push(host);
      continue;
    }
    if (endsSoon(obstacle)) soon.push(host);
    if (obstacle.kind === "busy") busyHosts.push(host.hostId);
    const same = rejected.find((one) => one.obstacle.kind === obstacle.kind && one.obstacle.name === obstacle.name);
    if (same === undefined) rejected.push({ obstacle, hosts: 1 });
    else same.hosts += 1;
  }
  const best = choose(ctx, request, candidates);
  if (best !== undefined) {
    const awaited = soon.find((host) => isWorthWaiting(ctx, request, host, best.host));
    if (awaited === undefined) return placeOn(best.host);
    const busy = busyHosts.filter((hostId) => hostId === awaited.hostId);
    const text = lazy`waiting for ${awaited.hostId}: the others would spread the members worse`;
    return { waits: [{ kind: "betterHost", text }], temporary: true, busyHosts: busy };
  }
  const obstacles = rejected.map(({ obstacle }) => obstacle);
  return {
    waits: [{ kind: "noHost", rejected }],
    temporary: obstacles.some(isPassing),
    busyHosts,
    lacks: (["disk", "heap"] as const).filter((name) => obstacles.some((obstacle) => isLackOfCapacity(obstacle, name))),
  };
}

/**
 * True if the placement should wait for the `busy` host, which gives a better spread, instead of taking the `free`
 * host. Balancing would take minutes to correct a worse spread, and until then one failure could stop the
 * shard. So a drain, where the old member still serves (`waitsForBetterSpread`), always waits. A repair waits as long
 * as the busy host keeps finishing transfers.
 */
function isWorthWaiting(ctx: PlanContext, request: PlacementRequest, busy: HostRecord, free: HostRecord): boolean {
  const costOn = ctx.costs(request.spec).ofAdding(request.role, request.staying);
  // A shard that is short of a member does not wait for the sake of the rule `leader=`.
  const costOf = ({ hostId }: HostRecord) => (request.waitsForBetterSpread ? costOn(hostId) : safetyOf(costOn(hostId)));
  if (aversionTo(ctx, request, busy) > 0 || compareLexicographically(costOf(busy), costOf(free)) >= 0) return false;
  return request.waitsForBetterSpread === true || !ctx.areSnapshotTransfersStalled(busy.hostId);
}

/**
 * Returns how strongly the host is avoided:
 * - 3: this shard's last operation has just failed on the host (`avoid`).
 * - 2: adding a replica of any shard to the host has recently failed.
 * - 1: the host has recently failed, or has recently had an unhealthy replica.
 * - 0: the host is not avoided.
 */
function aversionTo(ctx: PlanContext, { avoid }: PlacementRequest, { hostId }: HostRecord): number {
  return hostId === avoid ? 3 : ctx.additions.badTargets.has(hostId) ? 2 : Number(ctx.isAvoided(hostId));
}

/**
 * Chooses the best of a few random hosts. That is nearly as good as the least loaded of all hosts, and much cheaper
 * after a host failure, when many replicas need a host at the same time. Returns undefined if the best of them is not
 * ideal (see `Choice`), in which case the caller checks all hosts.
 */
function bestOfSome(ctx: PlanContext, request: PlacementRequest): HostRecord | undefined {
  const some: HostRecord[] = [];
  for (let i = 0; i < ASKED_FIRST; i++) {
    const host = ctx.hosts[ctx.pick(request.shardId, ctx.hosts.length, request.taken.size * ASKED_FIRST + i)];
    if (host !== undefined && whyHostCannotTakeReplica(ctx, host, request) === undefined) some.push(host);
  }
  const best = choose(ctx, request, some);
  return best?.isIdeal === true ? best.host : undefined;
}

/** True if the new member is a voter, and no voter that stays is on a host that the rule `leader=` prefers. */
function needsPreferredHost(ctx: PlanContext, { spec, role, staying }: PlacementRequest): boolean {
  if (role !== "voter" || ctx.rules(spec).leader === undefined) return false;
  return !staying.some((m) => m.role === "voter" && isPreferredLeaderHost(ctx, spec, m.hostId));
}

function placeOn({ hostId, dataSetId }: HostRecord): PlacementResult {
  return { place: { replicaId: NEW_REPLICA_PLACEHOLDER_ID, hostId, dataSetId } };
}

export function isLackOfCapacity(obstacle: HostPlacementObstacle | undefined, resource: HostResourceName): boolean {
  return obstacle?.kind === "noRoom" && obstacle.name === resource;
}

/** True if the host is suitable, and only has to finish transfers or remove old data before it can take the replica. */
function endsSoon({ kind }: HostPlacementObstacle): boolean {
  return kind === "busy" || kind === "filling" || kind === "clearing";
}

/** True for obstacles that soon disappear by themselves. */
function isPassing(obstacle: HostPlacementObstacle): boolean {
  return obstacle.kind === "state" ? HOST_STATE_TRAITS[obstacle.name].isTransient : endsSoon(obstacle);
}

/** Returns why the host cannot take a replica of this shard, or undefined if it can. */
export function whyHostCannotTakeReplica(
  ctx: PlanContext,
  host: HostRecord,
  request: PlacementRequest,
): HostPlacementObstacle | undefined {
  if (host.removed) return { kind: "state", name: "Removed" };
  const isTaken = request.taken.has(host.hostId);
  // If the present hosts break a rule, that rule is why another host is needed. So name it first.
  if (isTaken && !isClearing(ctx, host.hostId, request))
    return findUnmetFilters(ctx, host, request) ?? { kind: "taken" };
  if (!host.admitted) return { kind: "notAdmitted" };
  if (host.draining) return { kind: "draining" };
  if (isHostTooOld(ctx.view, host.hostId)) return { kind: "tooOld" };
  const state = ctx.host(host.hostId)?.state ?? "Unknown";
  // For an urgent repair, a host that was failing but is stable now is better than no host. A newly started master
  // would choose such a host anyway, because it does not know the host's history.
  const isLastResort = state === "Failing" && request.isUrgent === true && isSteadyNow(ctx, host.hostId);
  if (state !== "Up" && !isLastResort && !(request.acceptsAbsent === true && isExpectedBack(ctx, host, state)))
    return { kind: "state", name: state };
  // A host that has never reported to this master has no reported data set to compare, so it passes this check.
  if ((ctx.host(host.hostId)?.dataSetId ?? host.dataSetId) !== host.dataSetId) return { kind: "otherDataSet" };
  if (request.role !== "witness" && !host.apps.includes(request.spec.app))
    return { kind: "noApp", name: request.spec.app };
  if (request.spec.region !== "" && host.region !== request.spec.region)
    return { kind: "otherRegion", name: request.spec.region };
  const unfit = findBrokenPlacementRule(ctx, host, request);
  if (unfit !== undefined) return unfit;
  const { role, shardId, mark = "repair" } = request;
  const lack = role === "witness" || mark === "none" ? undefined : ctx.capacity.lackOf(host.hostId, shardId, mark);
  if (lack !== undefined) return lack.isTemporary ? { kind: "filling" } : { kind: "noRoom", name: lack.resource.name };
  // The temporary obstacles are checked last, because a permanent obstacle is the more useful explanation.
  if (isTaken) return { kind: "clearing" };
  return request.limited && isAtIncomingRepairLimit(ctx, host.hostId, request) ? { kind: "busy" } : undefined;
}

function isSteadyNow(ctx: PlanContext, hostId: HostId): boolean {
  const host = ctx.host(hostId);
  return host?.liveness === "up" && host.fails !== true;
}

/**
 * True if the silent host may still return. False if an operator has declared it lost, or if another host reports from
 * its address.
 */
function isExpectedBack(
  ctx: PlanContext,
  { hostId, raftAddress, acknowledgedAtMs }: HostRecord,
  state: HostState,
): boolean {
  if (!HOST_STATE_TRAITS[state].mayReturn || acknowledgedAtMs > 0) return false;
  return !ctx.hosts.some(
    (other) => other.raftAddress === raftAddress && other.hostId !== hostId && ctx.current.has(other.hostId),
  );
}

/**
 * True if the host is at its limit of incoming repairs.
 *
 * Large shards have a lower limit, because more concurrent large transfers would only do harm. They share the host's
 * bandwidth, so they would not finish sooner. They would also all finish together, and restoring that many snapshots at
 * the same time would stall the host's clients.
 */
export function isAtIncomingRepairLimit(
  ctx: PlanContext,
  hostId: HostId,
  { shardId, role }: Pick<PlacementRequest, "shardId" | "role">,
): boolean {
  const { repairsPerHostMax } = ctx.view.db.limits;
  if (ctx.incoming(hostId) >= repairsPerHostMax) return true;
  return ctx.incomingLarge(hostId) >= repairsPerHostMax * LARGE_PART && role !== "witness" && ctx.isLarge(shardId);
}

/** True if the host is alive and its data of the shard belongs to no member. housekeeping.ts will remove that data. */
function isClearing(ctx: PlanContext, hostId: HostId, { shardId, staying }: PlacementRequest): boolean {
  const shard = ctx.view.db.shards.get(shardId);
  if (shard === undefined || staying.some((m) => m.hostId === hostId) || !ctx.current.has(hostId)) return false;
  return !currentAndPlannedHostsOf(shard, ctx.view.db.operations.get(shard.operationId)).has(hostId);
}

/**
 * Returns why the host's reservation keeps the shard away, or undefined if it does not. The host's report counts as well
 * as its record, because the record follows a pass later.
 */
export function findReservationObstacle(
  ctx: PlanContext,
  host: HostRecord,
  spec: ShardSpec,
): HostPlacementObstacle | undefined {
  const reserved = ctx.view.reports.of(host.hostId)?.reserved;
  if (reserved === undefined && host.reserved === undefined) return undefined;
  const isBarred = [{ reserved }, host].some((facts) => isReservedForOthers(facts, ctx.rules(spec)));
  return isBarred ? { kind: "reserved" } : undefined;
}

/** Returns the labels that the shard's rules require of this replica's host, if the host lacks them. */
function findUnmetFilters(
  ctx: PlanContext,
  host: HostRecord,
  { spec, role, slot }: Pick<PlacementRequest, "spec" | "role" | "slot">,
): HostPlacementObstacle | undefined {
  if (slot !== undefined && !matchesHostFilters(host, slot.filters))
    return { kind: "filters", name: formatHostFilters(slot.filters) };
  if (role !== "voter" || spec.placement.length === 0) return undefined;
  const { voters } = ctx.rules(spec);
  return matchesHostFilters(host, voters) ? undefined : { kind: "filters", name: formatHostFilters(voters) };
}

/**
 * Returns the reservation or the mandatory placement rule that the replica would break on this host, or undefined if it
 * breaks none.
 */
export function findBrokenPlacementRule(
  ctx: PlanContext,
  host: HostRecord,
  request: Pick<PlacementRequest, "spec" | "role" | "slot" | "staying">,
): HostPlacementObstacle | undefined {
  const { spec, role, slot, staying } = request;
  const reservation = findReservationObstacle(ctx, host, spec);
  if (reservation !== undefined) return reservation;
  if (slot?.hostId !== undefined && slot.hostId !== host.hostId) return { kind: "notCovered" };
  const unmet = findUnmetFilters(ctx, host, request);
  if (unmet !== undefined || role !== "voter" || spec.placement.length === 0) return unmet;
  for (const { key, strict } of ctx.rules(spec).vary) {
    if (!strict) continue;
    const value = hostLabelValue(host, key);
    if (value === undefined) return { kind: "noLabel", name: key };
    const isAlike = (member: PlacedMember): boolean => {
      const other = member.role === "voter" ? ctx.view.db.hosts.get(member.hostId) : undefined;
      return other !== undefined && hostLabelValue(other, key) === value;
    };
    if (staying.some(isAlike)) return { kind: "sameLabel", name: key };
  }
  return undefined;
}

interface Choice {
  readonly host: HostRecord;
  /** The host is not avoided, has enough free capacity, and shares no failure domain with the members that stay. */
  readonly isIdeal: boolean;
}

function choose(ctx: PlanContext, request: PlacementRequest, candidates: readonly HostRecord[]): Choice | undefined {
  let best: HostRecord[] = [];
  let bestRank: readonly number[] = [];
  const costOn = ctx.costs(request.spec).ofAdding(request.role, request.staying);
  for (const host of candidates) {
    const cost = costOn(host.hostId);
    const rank = [Number(!ctx.current.has(host.hostId)), aversionTo(ctx, request, host), ...safetyOf(cost)];
    // Most hosts lose on safety already, so that their capacity need not be looked up.
    if (best.length > 0 && compareLexicographically(rank, bestRank) > 0) continue;
    rank.push(
      Number(request.role !== "nonVoting" && isReservedForNonVoters(ctx, host, request.spec)),
      // Avoids a host that has just joined, until it is known that its peers reach it.
      Number(ctx.host(host.hostId)?.reached === false),
      countHostsOnSameMachine(ctx, host, request.taken),
      Number(ctx.capacity.isLow(host.hostId, request.shardId)),
      // The rule `leader=` is not worth a full disk.
      cost.at(-1) ?? 0,
      Number(ctx.capacity.lackOf(host.hostId, request.shardId, "balance") !== undefined),
      ctx.replicaCount(host.hostId),
    );
    const order = best.length === 0 ? -1 : compareLexicographically(rank, bestRank);
    if (order < 0) {
      best = [host];
      bestRank = rank;
    } else if (order === 0) best.push(host);
  }
  const host = best[best.length === 0 ? 0 : ctx.pick(request.shardId, best.length)];
  return host === undefined ? undefined : { host, isIdeal: bestRank.slice(0, -3).every((cost) => cost === 0) };
}

/**
 * True if only the rules for non-voting members name the label for which the host is reserved. Such a host has few
 * replicas, so it would attract a voter, and could then no longer take the non-voting member that it is meant for.
 */
function isReservedForNonVoters(ctx: PlanContext, host: HostRecord, spec: ShardSpec): boolean {
  return host.reserved !== undefined && isReservedForOthers(host, { ...ctx.rules(spec), groups: [], cover: [] });
}

/** Counts how many of `hostIds` run on the same machine as the given host. */
export function countHostsOnSameMachine(ctx: PlanContext, { labels }: HostRecord, hostIds: Iterable<HostId>): number {
  const machine = labels["machine"];
  let count = 0;
  if (machine === undefined || machine === "") return count;
  for (const hostId of hostIds) if (ctx.view.db.hosts.get(hostId)?.labels["machine"] === machine) count += 1;
  return count;
}

/** The hosts for the initial voters of a new shard, or the reason why there are not enough hosts. */
export type NewShardPlacement = { readonly places: readonly ReplicaLocation[] } | { readonly reason: string };

/**
 * Chooses the hosts for all initial voters of a new shard, or returns why there are not enough. A quorum of the voters
 * is placed on hosts that are up. With `acceptsAbsent`, the remaining voters go to silent hosts if no other host is
 * available, so that a deployment of three hosts can create shards while one is dead. Such a shard starts degraded like
 * the existing shards, and is repaired in the same way.
 */
export function chooseInitialVoterHosts(ctx: PlanContext, spec: ShardSpec, acceptsAbsent = true): NewShardPlacement {
  const places: ReplicaLocation[] = [];
  for (let i = 0; i < spec.voters; i++) {
    const staying = places.map(({ hostId }) => ({ hostId, role: "voter" as const }));
    const shardId = ctx.view.db.nextShardId;
    const request = {
      shardId,
      spec,
      role: "voter" as const,
      taken: new Set(places.map(({ hostId }) => hostId)),
      staying,
      avoid: "",
      limited: false,
    };
    let placement = placeReplica(ctx, request);
    if (!("place" in placement) && acceptsAbsent && ctx.mayPlan && i >= majorityOf(spec.voters))
      placement = placeReplica(ctx, { ...request, acceptsAbsent });
    if (!("place" in placement))
      return { reason: `${i} of ${pluralize(spec.voters, "voter")} placed; ${describeWaitReasons(placement.waits)}` };
    places.push(placement.place);
    ctx.notePlaced(placement.place.hostId);
  }
  return { places };
}
