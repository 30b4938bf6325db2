/**
 * Finds members whose hosts report, but which do not get their leader's entries in time. Nothing is done about them:
 * another replica would meet the same network and the same writes. So `status` names them.
 */
import { durationText } from "../../../shared/codec/duration.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { PlanContext } from "../context.js";
import type { ShardFacts } from "../shard-status.js";

/** An unreached host is named for this long afterwards, because its members come and go with each new connection. */
const NAMED_MS_MAX = 120_000;

/** Says that the new member has its snapshot, but does not gain on the log; empty = it does, or there is none. */
export function lagText(ctx: PlanContext, { operation, leader, members }: ShardFacts): string {
  const step = operation?.steps[operation.step];
  const member = step?.kind === "catchUp" ? members.find((m) => m.replicaId === step.targets[0]?.replicaId) : undefined;
  if (leader === undefined || member?.condition !== "running" || member.match === 0) return "";
  if (member.live || member.restoring) return "";
  const [key, gap] = [`gap.${operation?.operationId}`, leader.info.commit - member.match];
  const forMs = ctx.view.config.timing.disconnectedMs;
  if (!ctx.held(`${key}.${ctx.lowest(key, gap)}`, forMs)) return "";
  const what = `the new replica ${member.replicaId} on ${member.hostId} cannot catch up`;
  const evidence = `it is ${gap} entries behind, and has not gained for ${durationText(forMs)}`;
  return `${what}: ${evidence}; check the network and the load of that host, or write less`;
}

/** Remembers the hosts that are up, and whose voters their leader does not hear, or cannot bring forward. */
export function noteUnreached(ctx: PlanContext, { shard, leader, voters }: ShardFacts): void {
  const { memberSilentMs } = ctx.view.config;
  for (const { replicaId, hostId, condition, live, match, trouble } of voters) {
    if (live || trouble !== undefined || (condition !== "running" && condition !== "unconfirmed")) continue;
    const progress = leader?.info.progress.find((member) => member.replicaId === replicaId);
    const host = ctx.host(hostId);
    if (progress === undefined || host?.state !== "Up" || ctx.isFull(hostId)) continue;
    // A silence that began before the host was up says nothing about its network.
    const isSilent = progress.silentMs > memberSilentMs && ctx.nowMs - host.sinceMs > 2 * memberSilentMs;
    const key = `still.${shard.shardId}.${replicaId}.${match}.${progress.copy?.sentBytes}`;
    if (isSilent || ctx.held(key, 2 * memberSilentMs)) ctx.noteCool(unreachedKey(ctx, hostId));
  }
}

export function isUnreached(ctx: PlanContext, hostId: HostId): boolean {
  return ctx.cooling(unreachedKey(ctx, hostId), NAMED_MS_MAX);
}

/** A host that changes its state is judged anew. */
function unreachedKey(ctx: PlanContext, hostId: HostId): string {
  return `unreached.${hostId}.${ctx.host(hostId)?.sinceMs}`;
}
