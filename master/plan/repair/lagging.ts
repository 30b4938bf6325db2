/**
 * Finds members whose hosts report, but which do not get their leader's entries in time, so that `status` can name them
 * early. progress.ts decides when such a member is given up.
 */
import { durationText } from "../../../shared/text/duration.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { PlanContext } from "../context.js";
import type { ShardFacts } from "../shard-status.js";

/** An unreached host is named for this long afterwards, because its members come and go with each new connection. */
const NAMED_MS_MAX = 120_000;
const GAP = "unreached";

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

/** Remembers the pairs of hosts between which a leader does not hear a voter, or cannot bring it forward. */
export function noteUnreached(ctx: PlanContext, { shard, leader, voters }: ShardFacts): void {
  const { memberSilentMs } = ctx.view.config;
  for (const { replicaId, hostId, condition, live, match, trouble } of voters) {
    if (live || trouble !== undefined || (condition !== "running" && condition !== "unconfirmed")) continue;
    const progress = leader?.info.progress.find((member) => member.replicaId === replicaId);
    const host = ctx.host(hostId);
    if (leader === undefined || progress === undefined || host?.state !== "Up" || ctx.isFull(hostId)) continue;
    // A silence that began before the host was up says nothing about its network.
    const isSilent = progress.silentMs > memberSilentMs && ctx.nowMs - host.sinceMs > 2 * memberSilentMs;
    const key = `still.${shard.shardId}.${replicaId}.${match}.${progress.copy?.sentBytes}`;
    if (isSilent || ctx.held(key, 2 * memberSilentMs)) ctx.noteCool(gapKey(ctx, hostId, leader.hostId));
  }
}

/**
 * The hosts to name, each with the peers that it has lately had a gap with. Either end of a gap may be at fault, as a
 * host that receives nothing may lead. So the host with the most peers is named first, and explains their gaps.
 */
export function unreachedHosts(ctx: PlanContext): ReadonlyMap<HostId, readonly HostId[]> {
  const peers = new Map<HostId, Set<HostId>>();
  for (const key of ctx.coolingKeys(GAP, NAMED_MS_MAX)) {
    const [, member = "", leader = ""] = key.split(" ");
    if (key !== gapKey(ctx, member, leader)) continue;
    peers.set(member, new Set(peers.get(member)).add(leader));
    peers.set(leader, new Set(peers.get(leader)).add(member));
  }
  const named = new Map<HostId, readonly HostId[]>();
  for (const [hostId, others] of [...peers].sort(([, a], [, b]) => b.size - a.size)) {
    const unexplained = [...others].filter((other) => !named.has(other));
    if (unexplained.length > 0) named.set(hostId, unexplained);
  }
  return named;
}

/** A host that changes its state is judged anew. */
function gapKey(ctx: PlanContext, member: HostId, leader: HostId): string {
  return `${GAP} ${member} ${leader} ${ctx.host(member)?.sinceMs} ${ctx.host(leader)?.sinceMs}`;
}
