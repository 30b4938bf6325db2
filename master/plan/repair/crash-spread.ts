/**
 * Finds shards that seem to crash their hosts, for example through a command that exhausts the heap. A new replica
 * would crash one more host, and harm all shards there, so such a shard gets no new replica.
 *
 * Invariant: if only one host crashes, the host is blamed, even if it crashed while receiving the shard. The shard is
 * blamed only when a second host crashes.
 */
import type { HostId } from "../../../shared/types/ids.js";
import { stepTargetOf } from "../../db/index.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { ReplicaAddition } from "../pass/replica-additions.js";

/** Returns the hosts that the shard seems to have crashed. The result is empty if the shard is not blamed. */
export function hostsCrashedByShard(ctx: PlanContext, { shard, voters }: ShardFacts): readonly HostId[] {
  const ageMs = ctx.view.wallClockMs - shard.createdAtMs;
  const crashes = (hostId: HostId): boolean => {
    const host = ctx.host(hostId);
    if (host?.isUnsteady !== true || host.lastCrashMs === undefined) return false;
    // Count only crashes since the shard was created: a shard that was restored after the crashes cannot have caused
    // them. A negative age is due to a wrong clock, and then every crash counts.
    return ageMs < 0 || ctx.nowMs - host.lastCrashMs <= ageMs;
  };
  const hosts = voters.map(({ hostId }) => hostId);
  if (hosts.length > 1 && hosts.every(crashes)) return hosts;
  // If no voter is on a crashing or dead host any more, the problem is gone, or the shard was not its cause.
  if (!hosts.some((hostId) => crashes(hostId) || ctx.host(hostId)?.fresh !== true)) return [];
  const crashed = new Set<HostId>();
  for (const copy of ctx.additions.of(shard.shardId).filter((one) => isFollowed(ctx, one))) {
    const from = stepTargetOf(copy.operation, "remove")?.hostId ?? "";
    if (ctx.nowMs - (ctx.host(from)?.crashingSinceMs ?? ctx.nowMs) > copy.ageMs) crashed.add(from);
    crashed.add(copy.to);
  }
  return crashed.size > 1 ? [...crashed] : [];
}

/**
 * True if the crashes seem to have followed the shard to the target host of this transfer. That is the case if the
 * target:
 * - entered a crash loop during or soon after the transfer, or
 * - died before its replica had caught up. A death after the catch-up says nothing about the shard, because preemptible
 *   cloud machines die one after another anyway.
 *
 * A transfer that never began cannot have caused a crash.
 */
function isFollowed(ctx: PlanContext, { operation, to, ageMs, endedMs }: ReplicaAddition): boolean {
  const host = ctx.host(to);
  const { downMs, reportIntervalMs } = ctx.view.config.timing;
  if (host === undefined || operation.step < operation.steps.findIndex(({ kind }) => kind === "join")) return false;
  const failedMs = [ctx.nowMs - (host.crashingSinceMs ?? Number.NEGATIVE_INFINITY)];
  const hasCaughtUp =
    operation.state === "done" || operation.step > operation.steps.findIndex(({ kind }) => kind === "catchUp");
  if (host.state === "Down" && !hasCaughtUp) failedMs.push(host.ageMs);
  // `sinceMs`, `ageMs` and `endedMs` are the times since the failure, the start of the transfer and its end. A failure
  // is dated by the host's last report before it, so it can appear up to one report interval too early. So a failure
  // also counts if it appears to precede the start of the transfer by at most that interval.
  return failedMs.some((sinceMs) => sinceMs <= ageMs + reportIntervalMs && sinceMs >= endedMs - downMs);
}
