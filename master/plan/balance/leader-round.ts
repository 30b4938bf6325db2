/**
 * One round of balancing leaderships: the shards with their leaders' hosts, the number of leaders of each host as it
 * will be after the round, and the transfers so far.
 */
import type { ShardLoad } from "../../../shared/types/control.js";
import type { HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import type { ShardRecord } from "../../db/index.js";
import type { PlanContext } from "../context.js";
import { leaderObstacle } from "../eligibility.js";
import { buildRetriedRequest } from "../housekeeping.js";
import { fits, type HostFilter } from "../placement/placement-rules.js";
import { isLeaderStalled } from "../repair/stalled.js";
import { type ShardFacts, shardFacts } from "../shard-facts.js";
import type { PlannedAction } from "../types.js";

export interface Led {
  readonly shard: ShardRecord;
  readonly hostId: HostId;
  readonly replicaId: ReplicaId;
  /** Undefined if the host does not report it. */
  readonly load: ShardLoad | undefined;
}

export interface Round {
  readonly ctx: PlanContext;
  readonly counts: Map<HostId, number>;
  readonly actions: PlannedAction[];
  readonly done: Set<ShardId>;
}

export function isWanted(ctx: PlanContext, filters: readonly HostFilter[], hostId: HostId): boolean {
  const host = ctx.view.db.hosts.get(hostId);
  return host !== undefined && fits(host, filters);
}

/** True unless the shard's rule for leaders matches its host, but not the other one. */
export function mayLead(ctx: PlanContext, { shard, hostId }: Pick<Led, "shard" | "hostId">, to: HostId): boolean {
  const rule = shard.spec.placement.length === 0 ? undefined : ctx.rules(shard.spec).leader;
  return rule === undefined || isWanted(ctx, rule, to) || !isWanted(ctx, rule, hostId);
}

export type Counts = ReadonlyMap<HostId, number>;

/** Two hosts are uneven if they differ by more leaderships than this: 1 or 2, or 5 % of the mean. */
export function toleranceOf(
  { ctx, counts }: { readonly ctx: PlanContext; readonly counts: Counts },
  least = ctx.leastTolerance,
): number {
  let sum = 0;
  for (const count of counts.values()) sum += count;
  return Math.max(least, Math.ceil((sum / counts.size) * 0.05));
}

export function countOf({ counts }: Round, hostId: HostId): number {
  return counts.get(hostId) ?? Number.MAX_SAFE_INTEGER;
}

/**
 * Facts of a shard whose leader can transfer the leadership, and that has no open operation.
 * A member that was away may get a snapshot without an operation, and a new term would discard what it has received.
 */
export function transferable(ctx: PlanContext, shard: ShardRecord): ShardFacts | undefined {
  if (shard.confirmed === undefined || shard.operationId !== 0 || ctx.heldBack(shard) !== undefined) return undefined;
  const facts = shardFacts(ctx, shard, shard.confirmed);
  if (facts.leader === undefined || isLeaderStalled(facts)) return undefined;
  return facts.leader.info.progress.some(({ copy }) => copy !== undefined) ? undefined : facts;
}

/** Like `transferable`, but not for a shard whose leader was chosen recently. */
export function factsIfLeaderMovable(ctx: PlanContext, shard: ShardRecord): ShardFacts | undefined {
  return ctx.memory.isCooling(["leaderChosen", shard.shardId]) ? undefined : transferable(ctx, shard);
}

export type Candidate = ShardFacts["voters"][number];

export function candidates({ ctx, counts }: Round, facts: ShardFacts): Candidate[] {
  const others = facts.voters.filter((m) => m.hostId !== facts.leader?.hostId && counts.has(m.hostId));
  return others.filter((m) => leaderObstacle(ctx, facts, m, "balance") === undefined);
}

/** Transfers the leadership, and keeps balancing from moving it again soon. */
export function give(round: Round, facts: ShardFacts, to: Candidate, why: string): boolean {
  const isRequested = requestTransfer(round, facts, to, why);
  if (isRequested) round.ctx.noteLeaderChosen(facts.shard.shardId, to.replicaId);
  return isRequested;
}

export function requestTransfer(round: Round, facts: ShardFacts, to: Candidate, why: string): boolean {
  const { ctx, counts, actions, done } = round;
  const from = facts.leader?.hostId ?? "";
  if (!ctx.takeTransfer(from, to.hostId)) return false;
  const { shard } = facts;
  const text = `moving the leader to replica ${to.replicaId} on ${to.hostId}: ${why}`;
  const request = { ctx, shard, hostId: from, replicaId: to.replicaId, text, key: "balance" };
  const action = buildRetriedRequest(request, { kind: "transferLeader", replicaId: to.replicaId });
  if (action === undefined) return false;
  actions.push(action);
  done.add(shard.shardId);
  counts.set(from, (counts.get(from) ?? 1) - 1);
  counts.set(to.hostId, (counts.get(to.hostId) ?? 0) + 1);
  return true;
}
