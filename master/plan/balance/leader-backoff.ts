/**
 * Checks the results of the leadership transfers that balancing has requested. A transfer has failed if its target does
 * not lead after `retryMs`, or stops leading within `coolMs` although the masters did not ask for that. The target's
 * host then gets no leaders for a backoff time that grows with each failure. Without the backoff, a host that refuses
 * leaderships, or gives them back, would interrupt shards forever.
 *
 * A restart of the host, or the end of its maintenance, clears its backoff.
 */

import type { HostId } from "../../../shared/types/ids.js";
import type { BalancingLeaderTransfer, LeaderBalanceMemory, LeaderTransferBackoff } from "../pass/memory.js";
import type { PlanContext } from "../pass/plan-context.js";
import { isLeaderChosen } from "./chosen-leaders.js";

const BACKOFF_FACTOR = 4;

/** True if the transfer was requested less than `retryMs` ago, and its target is not reported as the leader yet. */
export function isLeaderTransferInFlight(
  ctx: PlanContext,
  { shardId, replicaId, atMs }: BalancingLeaderTransfer,
): boolean {
  return ctx.nowMs - atMs < ctx.view.config.retryMs && ctx.current.leaderOf(shardId)?.info.replicaId !== replicaId;
}

/**
 * Returns the backoffs that are running or have ended less than `coolMs` ago. Ended backoffs are remembered so that a
 * host that fails again within that time waits longer.
 */
function currentBackoffs(ctx: PlanContext): Map<HostId, LeaderTransferBackoff> {
  const isRemembered = ([hostId, { sinceMs, untilMs }]: readonly [HostId, LeaderTransferBackoff]): boolean =>
    ctx.nowMs < untilMs + ctx.view.config.coolMs && !hasReturnedSince(ctx, hostId, sinceMs);
  return new Map([...ctx.memory.leaderBalance.backoffs].filter(isRemembered));
}

/**
 * Starts a backoff for each `eligible` host that was the target of a failed transfer. Call this function only while no
 * transfer is in flight.
 */
export function updateLeaderTransferBackoffs(
  ctx: PlanContext,
  eligible: ReadonlySet<HostId>,
): Pick<LeaderBalanceMemory, "watched" | "backoffs"> {
  const { db, config } = ctx.view;
  const backoffs = currentBackoffs(ctx);
  const watched: BalancingLeaderTransfer[] = [];
  for (const transfer of ctx.memory.leaderBalance.watched) {
    const { shardId, hostId, replicaId, atMs } = transfer;
    const [shard, leader] = [db.shards.get(shardId), ctx.current.leaderOf(shardId)];
    if (ctx.nowMs - atMs >= config.coolMs || !eligible.has(hostId) || hasReturnedSince(ctx, hostId, atMs)) continue;
    // Stop watching the transfer if its shard is changing. Operations and operators also move leaders, so a different
    // leader would not mean that the transfer has failed.
    if (shard?.confirmed?.voters.has(replicaId) !== true || shard.tombstone || ctx.isChanging(shardId)) continue;
    if (leader === undefined || leader.info.replicaId === replicaId) watched.push(transfer);
    else if (!isLeaderChosen(ctx, leader)) recordFailure(ctx, backoffs, transfer);
  }
  return { watched, backoffs };
}

function recordFailure(
  ctx: PlanContext,
  backoffs: Map<HostId, LeaderTransferBackoff>,
  transfer: BalancingLeaderTransfer,
): void {
  const { retryMs, timing } = ctx.view.config;
  const { shardId, hostId, atMs } = transfer;
  const last = backoffs.get(hostId);
  const lastMs = last === undefined ? 0 : last.untilMs - last.sinceMs;
  // Several transfers to a host may fail together, and must count as one failure. So a transfer lengthens the backoff
  // only if it was requested after the last backoff began.
  const isNew = last === undefined || atMs > last.sinceMs;
  const forMs = isNew ? Math.min(Math.max(retryMs, BACKOFF_FACTOR * lastMs), timing.failCoolMaxMs) : lastMs;
  if (isNew) backoffs.set(hostId, { sinceMs: ctx.nowMs, untilMs: ctx.nowMs + forMs });
  // The fault may lie with the shard instead of the host. So block this shard's transfer to the host for 1.5 times the
  // host's backoff. When the backoff ends, the next transfer to the host then uses another shard if it can.
  ctx.memory.startCooldown(["transferFailed", shardId, hostId, ctx.host(hostId)?.returnedMs], 1.5 * forMs);
}

function hasReturnedSince(ctx: PlanContext, hostId: HostId, sinceMs: number): boolean {
  return (ctx.host(hostId)?.returnedMs ?? Number.NEGATIVE_INFINITY) > sinceMs;
}
