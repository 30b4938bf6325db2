/**
 * Finds members that do not get their leader's entries in time, although their hosts report. This lets `status` name
 * those members early. progress.ts decides when such a member counts as stalled or too slow. The member can then be
 * replaced, or the attempt to add it can be abandoned.
 */

import { pluralize } from "../../../shared/text/count.js";
import { exactDurationText } from "../../../shared/text/duration.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";

/**
 * `status` keeps naming an unreachable host for this long after the last evidence, because each new connection briefly
 * hides the problem.
 */
const NAMED_MS_MAX = 120_000;

/**
 * Returns a note for operators if the operation's new member has its snapshot, but is not catching up with the log.
 * Otherwise returns an empty string.
 */
export function describeNewMemberLag(ctx: PlanContext, { operation, leader, members }: ShardFacts): string {
  const step = operation?.steps[operation.step];
  const member = step?.kind === "catchUp" ? members.find((m) => m.replicaId === step.targets[0]?.replicaId) : undefined;
  if (leader === undefined || member?.condition !== "running" || member.match === 0) return "";
  if (member.progress === undefined || member.restoring) return "";
  const gap = leader.info.commit - member.match;
  const forMs = ctx.view.config.timing.disconnectedMs;
  if (ctx.nowMs - member.progress.gainedMs < forMs) return "";
  const what = `the new replica ${member.replicaId} on ${member.hostId} cannot catch up`;
  const evidence = `it is ${pluralize(gap, "entry", "entries")} behind, and has not gained for ${exactDurationText(forMs)}`;
  return `${what}: ${evidence}; check the network and the load of that host, or write less`;
}

/**
 * Remembers the broken links between hosts. The link between a leader's host and a voter's host is broken if the leader
 * does not hear the voter, or cannot replicate entries to the voter.
 */
export function recordBrokenLinks(ctx: PlanContext, { leader, voters }: ShardFacts): void {
  const { memberSilentMs } = ctx.view.config;
  for (const { replicaId, hostId, condition, live, trouble, progress: tracked } of voters) {
    if (live || trouble !== undefined || (condition !== "running" && condition !== "unconfirmed")) continue;
    const progress = leader?.info.progress.find((member) => member.replicaId === replicaId);
    const host = ctx.host(hostId);
    if (leader === undefined || progress === undefined || host?.state !== "Up" || ctx.isDiskFull(hostId)) continue;
    // Count the member's silence only once its host has been up for a while. A silence that began before the host was
    // up says nothing about its network.
    const isSilent = progress.silentMs > memberSilentMs && ctx.nowMs - host.sinceMs > 2 * memberSilentMs;
    const isStalled = tracked !== undefined && ctx.nowMs - tracked.movedMs >= 2 * memberSilentMs;
    if (isSilent || isStalled) ctx.memory.noteBrokenLink(hostId, leader.hostId);
  }
}

/**
 * Returns the hosts to name in `status`. Each host maps to the peers to which it has recently had a broken link.
 *
 * A broken link does not show which of its two hosts is at fault. It may be the leader's host as well as the member's,
 * because even a host that receives nothing may be a leader. So the host with the most broken links is named first, and
 * its peers are not named again for the same links. For example, if A has broken links to B and C, only A is named.
 */
export function hostsWithBrokenLinks(ctx: PlanContext): ReadonlyMap<HostId, readonly HostId[]> {
  const peers = new Map<HostId, Set<HostId>>();
  for (const { memberHostId: member, leaderHostId: leader, atMs } of ctx.view.memory.brokenLinks.values()) {
    // Ignore a broken link that was recorded before one of the two hosts last changed its state (such as Up or Down).
    const isOutdated = [member, leader].some((hostId) => (ctx.host(hostId)?.sinceMs ?? 0) > atMs);
    if (isOutdated || ctx.nowMs - atMs >= NAMED_MS_MAX) continue;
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
