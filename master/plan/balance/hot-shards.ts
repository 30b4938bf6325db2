/**
 * Relieves busy hosts of hot shards, which are shards with a high estimated CPU use (cpu-loads.ts). The leadership of a
 * hot shard moves to a less busy host. If the shard has no voter there, balance-replicas.ts moves a follower to such a
 * host first. Nothing moves if the hosts' CPU use is even or not reported. If a transfer would make the numbers of
 * leaders too uneven, the leadership of a shard with few requests moves the other way.
 *
 * These rules make sure that the moves come to an end:
 * - Shards move only if the difference in CPU use has lasted for `calmMs`, and not again for `calmMs` after that.
 * - A shard moves only if its load is clearly smaller than the difference. So the hosts are closer together afterwards,
 *   and moving it back would not help.
 * - Evening out the numbers of leaders does not bring the load back (`CpuLoads.wouldUndoRelief`).
 */

import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { ShardRecord } from "../../db/index.js";
import { isPreferredLeaderHost } from "../facts/eligibility.js";
import { balanceToleranceOf } from "./balance-counts.js";
import { isLeaderChosen } from "./chosen-leaders.js";
import { HOT_SHARD_CPU_PERCENT, shardRequestRate } from "./cpu-loads.js";
import type { ShardLeadership } from "./leader-counts.js";
import type { LeaderRound } from "./leader-round.js";

/**
 * When the leadership of a hot (CPU-intensive) shard moves, another leadership may move the other way in exchange, to
 * keep the numbers of leaders even. That other shard must have at most this fraction of the hot shard's requests.
 *
 * Requests are compared instead of CPU use. Of two equally busy shards, the shard on a slow machine always uses more
 * CPU than the shard on a fast machine. If CPU use were compared, the two machines would swap these shards forever.
 */
const EXCHANGE_SHARE_MAX = 0.25;

/** A hot (CPU-intensive) shard that cannot be led on a less busy host, because it has no voter there. */
export interface BlockedHotShard {
  readonly shard: ShardRecord;
  /**
   * The hosts that should lead the shard instead, because they are much less busy than the leader's host. The least
   * busy host comes first.
   */
  readonly coolerHosts: readonly HostId[];
}

/**
 * Transfers the leaderships of hot (CPU-intensive) shards to less busy hosts. If none can be transferred, returns the
 * hottest shard that is stuck (see `BlockedHotShard`).
 */
export function* planHotShardLeaderTransfers(round: LeaderRound): SteppedComputation<BlockedHotShard | undefined> {
  const { ctx, cpu, total } = round;
  if (ctx.memory.isCooling(["hotLeaderMoved"], ctx.view.config.calmMs)) return undefined;
  const hot: ShardLeadership[] = [];
  for (const hostId of total.counts.keys()) {
    yield;
    hot.push(...total.shardsOf(hostId).filter((led) => cpu.percentOf(led) >= HOT_SHARD_CPU_PERCENT));
  }
  let stuck: BlockedHotShard | undefined;
  for (const led of hot.sort((a, b) => cpu.percentOf(b) - cpu.percentOf(a))) {
    yield;
    const { shard, leader } = led;
    if (ctx.heldBack(shard) !== undefined || isLeaderChosen(ctx, leader)) continue;
    if (ctx.memory.isCooling(["hotShardMoved", shard.shardId, leader.info.replicaId])) continue;
    const keepsRule = (hostId: HostId): boolean =>
      isPreferredLeaderHost(ctx, shard.spec, hostId) || !isPreferredLeaderHost(ctx, shard.spec, leader.hostId);
    const coolerHosts = cpu.coolerHosts(led).filter((id) => keepsRule(id) && !ctx.isReservedAgainst(id, shard.spec));
    const targets = coolerHosts.filter((hostId) => led.targets.includes(hostId));
    if (targets.length === 0 && coolerHosts.length > 0) stuck ??= { shard, coolerHosts };
    for (const to of targets) if (round.canTransfer(led, to) && transferHotShard(round, led, to)) break;
  }
  if (round.actions.length === 0) return stuck;
  ctx.memory.startCooldown(["hotLeaderMoved"]);
  return undefined;
}

/**
 * Transfers the hot shard's leadership to `to`, and returns whether it did. If the numbers of leaders would become too
 * uneven, the leadership of a shard with few requests must move the other way.
 *
 * The exchange matters for a host that is busy with something other than its shards. Such a host stays busy however
 * many leaders it gives away, so without the exchange it would lose all of them.
 */
function transferHotShard(round: LeaderRound, led: ShardLeadership, to: HostId): boolean {
  const { ctx, total } = round;
  const from = led.leader.hostId;
  const needsExchange = total.count(to) + 1 - (total.count(from) - 1) > balanceToleranceOf(ctx, total.mean);
  const isQuiet = (other: ShardLeadership): boolean =>
    shardRequestRate(other) <= EXCHANGE_SHARE_MAX * shardRequestRate(led);
  const quiet = needsExchange ? round.chooseShard(total, to, from, isQuiet) : undefined;
  if ((needsExchange && quiet === undefined) || !round.transfer(led, to, `it is hot, and ${from} is busier`))
    return false;
  ctx.memory.startCooldown(["hotShardMoved", led.shard.shardId, round.transfers.at(-1)?.replicaId ?? 0]);
  ctx.memory.startCooldown(["hostRelieved", from, ctx.host(from)?.returnedMs]);
  if (quiet !== undefined) round.transfer(quiet, from, `in exchange for shard ${led.shard.shardId}`);
  return true;
}
