/**
 * Tells a gap in the reports from a failure, for the status of a shard. When a NATS server ends, hosts and masters
 * reconnect at different moments, and for a few seconds reports are missing while every shard serves.
 *
 * Invariant: this only keeps a shard from being shown as failed. No action relies on a host that is not heard.
 */
import type { HostId, ShardId } from "../../shared/types/ids.js";
import type { PlanContext } from "./context.js";
import { mayVote, type ShardFacts } from "./shard-status.js";

/** The host of the shard's leader, if it is unheard and no member that reports has given that leader up. */
export function unheardLeader(ctx: PlanContext, shardId: ShardId): HostId | undefined {
  const { image } = ctx.view;
  const claim = image.leaderOf(shardId, (hostId) => ctx.fresh(hostId) || ctx.host(hostId)?.unheard === true);
  if (claim === undefined || ctx.fresh(claim.hostId)) return undefined;
  const { replicaId, term } = claim.info;
  const isGivenUp = image.replicasOf(shardId).some(({ hostId, info }) => {
    if (info === undefined || info.pending || info.fault !== "" || !ctx.fresh(hostId)) return false;
    return info.term > term || (info.term === term && info.leaderId !== replicaId);
  });
  return isGivenUp ? undefined : claim.hostId;
}

/** True if the members that may still vote are no quorum, counting those whose reports are merely missing. */
export function isQuorumKnownLost(ctx: PlanContext, facts: ShardFacts): boolean {
  const { leader, shard, voters, witnesses, quorum } = facts;
  const voting = [...voters, ...witnesses];
  if (voting.filter(mayVote).length >= quorum) return false;
  const isLed = leader !== undefined || unheardLeader(ctx, shard.shardId) !== undefined;
  const counted = voting.filter((member) => {
    if (mayVote(member)) return true;
    if (member.condition !== "silent" && member.condition !== "maintenance") return false;
    const progress = leader?.info.progress.find(({ replicaId }) => replicaId === member.replicaId);
    if (progress !== undefined) return progress.silentMs <= ctx.view.config.memberSilentMs;
    // An overdue report and a missing leader together are evidence. An interruption of this master's link is none.
    const host = ctx.host(member.hostId);
    return host?.unheard === true && (isLed || host.liveness === "unknown");
  });
  return counted.length < quorum;
}
