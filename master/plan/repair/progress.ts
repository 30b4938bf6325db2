/**
 * Measures a member that catches up by the furthest point that it has reached, so that a copy which begins again is no
 * progress.
 *
 * Invariants: a new leader sends from the beginning, so it starts the measurement again. Loading is progress for as long
 * as a slow disk would need. A copy that waits for its sender, or is slow because of it, does not count against its
 * target.
 */
import type { HostId, ReplicaId } from "../../../shared/types/ids.js";
import { followsClosely } from "../../../shared/types/report-rows.js";
import type { ShardRecord } from "../../db/index.js";
import type { LeaderClaim } from "../../detect/index.js";
import type { PlanContext } from "../context.js";

/** A copy is far slower than others at this factor. */
const FAR = 10;
/** Each failure of the shard multiplies the tolerance, so that a cause which moves along ends the search. */
const GROWTH = 4;
/** Stands for the speed of other hosts until a copy has shown it, and for that of a slow disk. */
const ASSUMED_BYTES_PER_SECOND = 1_000_000;

export interface Follower {
  readonly shard: ShardRecord;
  readonly leader: LeaderClaim;
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  /** It has its data, and does not serve yet. */
  readonly isLoading: boolean;
  /** Part of the keys in the planner's memory. */
  readonly key: string;
  /** The step of its operation. */
  readonly step: number;
}

export type Setback =
  | { readonly kind: "stands"; readonly forMs: number }
  | { readonly kind: "slow"; readonly bytesPerSecond: number; readonly othersPerSecond: number };

/** Undefined while the member gets on well enough. Must be called in every pass. */
export function setbackOf(ctx: PlanContext, follower: Follower): Setback | undefined {
  const { shard, leader, replicaId, hostId, isLoading, step } = follower;
  const { commit, term, load, progress } = leader.info;
  const member = progress.find((one) => one.replicaId === replicaId);
  // The position of such a member is reported only now and then.
  const isClose = member !== undefined && followsClosely(leader.info, member);
  if (isClose && member.silentMs <= ctx.view.config.memberSilentMs && !isLoading) return undefined;
  const { match = 0, copy } = member ?? {};
  const key = `${follower.key}.${term}`;
  const sentBytes = -ctx.lowest(`sent.${key}`, -(copy?.sentBytes ?? 0));
  const gap = ctx.lowest(`gap.${key}`, match === 0 ? Number.MAX_SAFE_INTEGER : commit - match);
  if (sentBytes === 0 && isQueued(ctx, follower)) return undefined;
  const sizeBytes = copy?.totalBytes || (load?.sizeBytes ?? 0);
  const loadMs = isLoading ? (1_000 * sizeBytes) / ASSUMED_BYTES_PER_SECOND : 0;
  const limitMs = ctx.view.config.progressMs;
  const forMs = ctx.nowMs - ctx.since(`point.${key}.${step}.${sentBytes}.${gap}`);
  // The time of a copy runs from its first bytes, which may be log entries.
  const doneBytes = copy !== undefined ? sentBytes : sentBytes === 0 ? (sizeBytes * match) / Math.max(1, commit) : 0;
  const elapsedMs = doneBytes === 0 ? 0 : ctx.nowMs - ctx.since(`began.${key}`);
  // Bytes count as sent when they enter the buffers of the line. If the sender's own line is thin, every target seems to stand.
  const patience = sentBytes > 0 ? 2 ** (shard.failure?.count ?? 0) : 1;
  if (forMs >= patience * limitMs + loadMs) return { kind: "stands", forMs };
  if (isLoading || elapsedMs < limitMs) return undefined;
  const bytesPerSecond = (1_000 * doneBytes) / elapsedMs;
  const othersPerSecond = speedElsewhere(ctx, hostId);
  const far = FAR * GROWTH ** (shard.failure?.count ?? 0);
  const isSlow = far * Math.max(bytesPerSecond, speedTo(ctx, hostId)) < othersPerSecond;
  // A copy that is nearly done ends sooner than a new one.
  const leftMs = (1_000 * (sizeBytes - doneBytes)) / bytesPerSecond;
  const isWorthIt = leftMs > limitMs + (1_000 * FAR * sizeBytes) / othersPerSecond;
  if (!isSlow || !isWorthIt || isSenderSlow(ctx, follower, othersPerSecond / far)) return undefined;
  return { kind: "slow", bytesPerSecond, othersPerSecond };
}

/** A host sends and receives only a few snapshots at a time. The copies that hold the places are measured themselves. */
function isQueued(ctx: PlanContext, { shard, leader, hostId }: Follower): boolean {
  const others = ctx.copies.streams.filter(({ shardId }) => shardId !== shard.shardId);
  if (others.some(({ from, to }) => from === leader.hostId && to !== hostId)) return true;
  return others.some(({ to }) => to === hostId) && FAR * speedTo(ctx, hostId) >= speedElsewhere(ctx, hostId);
}

/** True if the sender is known to be slow, or is as slow to two other hosts. */
function isSenderSlow(ctx: PlanContext, { leader, hostId }: Follower, belowBytesPerSecond: number): boolean {
  if (ctx.slow.hosts.has(leader.hostId)) return true;
  const others = ctx.copies.streams.filter(({ from, to }) => from === leader.hostId && to !== hostId);
  const isSlow = others.every(({ bytesPerSecond }) => bytesPerSecond < belowBytesPerSecond);
  return isSlow && new Set(others.map(({ to }) => to)).size > 1;
}

/** The speed at which the host is known to receive: that of its running copies together, or of a finished one. */
function speedTo(ctx: PlanContext, hostId: HostId): number {
  const running = ctx.copies.streams.reduce(
    (sum, { to, bytesPerSecond }) => sum + (to === hostId ? bytesPerSecond : 0),
    0,
  );
  return Math.max(
    running,
    ...ctx.copies.samples.flatMap(({ to, bytesPerSecond }) => (to === hostId ? bytesPerSecond : [])),
  );
}

/** The best speed of copies to other hosts. Short ones prove only that a host is at least that fast. */
function speedElsewhere(ctx: PlanContext, hostId: HostId): number {
  const samples = ctx.copies.samples.filter(({ to }) => to !== hostId);
  const speeds = [...samples, ...ctx.copies.streams.filter(({ to }) => to !== hostId)].map((one) => one.bytesPerSecond);
  if (!samples.some(({ tookMs }) => tookMs >= ctx.view.config.progressMs)) speeds.push(ASSUMED_BYTES_PER_SECOND);
  return Math.min(Math.max(...speeds), ctx.view.db.snapshotRate || Number.POSITIVE_INFINITY);
}
