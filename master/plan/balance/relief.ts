/**
 * Moves replicas away from hosts whose disk or heap use is above the "relief" threshold (costs/resources.ts),
 * before these hosts start to refuse writes. These moves are called "relief".
 *
 * Unlike balancing, relief does not wait until all hosts have been healthy for a while. Dead hosts do not delay relief,
 * and neither do repairs that find no host.
 *
 * Relief follows these rules:
 * - It moves only replicas that free the scarce resource, and only as many as are needed.
 * - A move never worsens the shard's spread over failure domains.
 * - A shard moves only if all of its members are live, because its quorum would otherwise depend on the new member.
 */

import { sumOf } from "../../../shared/collections/sum.js";
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { currentAndPlannedHostsOf, type HostRecord, stepTargetOf } from "../../db/index.js";
import { HOST_RESOURCES, type HostResource } from "../costs/resources.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import { describeWaitReason, MOVE_LIMIT, REPAIRS_FIRST } from "../pass/wait-text.js";
import {
  collectRecentMovesByShard,
  hostsInService,
  mayMoveMemberTo,
  planReplicaMove,
  type ShardMoveHistory,
  shardFactsIfMovable,
} from "./moves.js";

/** Only this many hosts are tried as targets, starting with those that have the most free space. */
const TARGETS_MAX = 64;
/** Number of different obstacles that are kept for a host. */
const OBSTACLES_MAX = 3;
const NO_PLACE = "no other host can take them without running out of capacity or worsening their spread";

/** The replica moves that free space on nearly full hosts. */
export interface FullHostReliefPlan {
  readonly actions: PlannedAction[];
  /** The nearly full hosts whose relief is blocked, each with the reasons why no replica can move away. */
  readonly unrelieved: Map<HostId, string>;
}

/**
 * Plans the moves away from nearly full hosts. `areRepairsQueued` is true if repairs are waiting only for a limit on
 * concurrent transfers. Those repairs have priority.
 */
export function* planMovesOffFullHosts(
  ctx: PlanContext,
  areRepairsQueued: boolean,
): SteppedComputation<FullHostReliefPlan> {
  const relief: FullHostReliefPlan = { actions: [], unrelieved: new Map() };
  for (const { hostId } of ctx.hosts) {
    for (const resource of HOST_RESOURCES) {
      if (!ctx.capacity.isAbove(hostId, resource, "relief")) continue;
      if (ctx.steadyDataSet(hostId) === undefined || isPassing(ctx, hostId, resource)) continue;
      const why = whyNotNow(ctx, areRepairsQueued) ?? (yield* unload(ctx, hostId, resource, relief.actions));
      if (why.length > 0) relief.unrelieved.set(hostId, why.join("; "));
    }
  }
  return relief;
}

/**
 * True if the host's shortage may be temporary, so that no replica should move yet. Incoming transfers, splits and
 * snapshots need extra space while they run, and release it afterwards. Always false for a host that already reports a
 * full disk or heap, because that host cannot wait for the space to be released.
 */
function isPassing(ctx: PlanContext, hostId: HostId, resource: HostResource): boolean {
  if (ctx.fullHosts.has(hostId)) return false;
  if (ctx.capacity.comingBytes(hostId, resource) > 0) return true;
  return !ctx.memory.host(hostId).hasLasted(`${resource.name}Short`, ctx.view.config.timing.suspectMs);
}

function whyNotNow({ mayPlan, restraints, view }: PlanContext, areRepairsQueued: boolean): string[] | undefined {
  if (!mayPlan || view.detector.mode !== "normal") return restraints.map(describeWaitReason);
  if (view.wallClockMs >= view.balanceUntilMs) return ["moves wait for the setting balanceWindow"];
  return areRepairsQueued ? [REPAIRS_FIRST] : undefined;
}

/** Moves replicas away from the host, the largest first. If no replica is leaving, returns the obstacles. */
function* unload(
  ctx: PlanContext,
  from: HostId,
  resource: HostResource,
  actions: PlannedAction[],
): SteppedComputation<string[]> {
  const { capacity } = ctx;
  const targets = hostsInService(ctx).filter(({ hostId }) => !capacity.isAbove(hostId, resource, "balance"));
  if (targets.length === 0) return [NO_PLACE];
  targets.sort((a, b) => capacity.freeBytes(b.hostId, resource) - capacity.freeBytes(a.hostId, resource) || 0);
  const unloading = {
    ctx,
    from,
    resource,
    targets,
    recent: collectRecentMovesByShard(ctx),
  };
  const held = [...ctx.view.reports.shardsOn(from)]
    .map((shardId) => ({
      shardId,
      bytes: capacity.freedBytes(from, resource, shardId),
      leaves: leaves(ctx, from, shardId),
    }))
    .sort((a, b) => b.bytes - a.bytes || a.shardId - b.shardId);
  let freedBytes = sumOf(held, (one) => (one.leaves ? one.bytes : 0));
  const obstacles = new Set<string>();
  for (const { shardId, bytes } of held.filter((one) => one.bytes > 0 && !one.leaves)) {
    yield;
    if (!capacity.isAbove(from, resource, "relief", freedBytes)) break;
    const move = moveAway(unloading, shardId);
    // Keep each obstacle only once, because many shards have the same obstacle.
    if (typeof move === "string") obstacles.add(move);
    else {
      actions.push(move);
      freedBytes += bytes;
    }
  }
  return freedBytes > 0 ? [] : [...obstacles].slice(0, OBSTACLES_MAX);
}

/**
 * True if the host's replica of the shard is being moved away, or is no longer a member. Hosts keep reporting such a
 * replica until its data is removed, which happens some time after the move.
 */
function leaves({ view: { db } }: PlanContext, hostId: HostId, shardId: ShardId): boolean {
  const shard = db.shards.get(shardId);
  if (shard === undefined) return false;
  const operation = db.operations.get(shard.operationId);
  const isRemoved = operation !== undefined && stepTargetOf(operation, "remove")?.hostId === hostId;
  return isRemoved || shard.tombstone || !currentAndPlannedHostsOf(shard, operation).has(hostId);
}

interface Unloading {
  readonly ctx: PlanContext;
  readonly from: HostId;
  readonly resource: HostResource;
  readonly targets: readonly HostRecord[];
  readonly recent: ReadonlyMap<ShardId, ShardMoveHistory>;
}

/** Starts the move of the shard's replica to one of the targets, or returns the obstacle. */
function moveAway({ ctx, from, resource, targets, recent }: Unloading, shardId: ShardId): PlannedAction | string {
  const shard = ctx.view.db.shards.get(shardId);
  if (shard === undefined) return "a shard is not known to the masters";
  const by = ctx.heldBack(shard);
  if (by !== undefined)
    return `a shard stays, because ${by.kind === "balanceRule" ? `its rule is balance=${by.balance}` : `it is ${by.text}`}`;
  if (recent.get(shardId)?.isCooling === true) return "a shard was moved a short time ago";
  const facts = shardFactsIfMovable(ctx, shard);
  const oldMember = facts?.members.find(({ hostId, role }) => hostId === from && role !== "witness");
  if (facts === undefined || oldMember === undefined) return "a shard is under-replicated, or has only a witness there";
  const allowed = targets.filter(({ hostId }) => !ctx.isReservedAgainst(hostId, shard.spec)).slice(0, TARGETS_MAX);
  if (allowed.length === 0) return NO_PLACE;
  const free = allowed.filter(({ hostId }) => ctx.mayMove(from, hostId));
  if (free.length === 0) return MOVE_LIMIT;
  const host = free.find((to) => mayMoveMemberTo(ctx, facts, oldMember, to));
  if (host === undefined) return NO_PLACE;
  return planReplicaMove(ctx, facts, { oldMember, host, why: `its ${resource.name} is nearly full` });
}
