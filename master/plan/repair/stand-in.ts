/**
 * Chooses a non-voting member that takes the place of a lost voter. It has the data already, so the shard is at full
 * strength within seconds. The non-voting member is replaced afterwards.
 *
 * Invariant: the placement rules for voters hold afterwards as before. Members of a group (`replica:…`) are never
 * chosen, because their hosts were selected for another purpose. Nor is a member chosen while a free host would spread
 * the voters better: its successor could take that host, and no voter could move there any more.
 */
import type { PlanContext } from "../context.js";
import { compareRanks, spreadCost, whyUnfit } from "../placement/placement.js";
import type { MemberFacts, ShardFacts } from "../shard-status.js";

type Placed = Pick<MemberFacts, "hostId">;

/** The member that shares the fewest failure domains with the remaining voters; undefined = none may vote. */
export function standIn(ctx: PlanContext, facts: ShardFacts, lost: MemberFacts): MemberFacts | undefined {
  const { spec } = facts.shard;
  if (ctx.rules(spec).groups.length > 0) return undefined;
  const staying = [...facts.voters, ...facts.witnesses].filter((m) => m !== lost && !m.lost).map((m) => m.hostId);
  const request = { spec, role: "voter", staying } as const;
  const costOf = ({ hostId }: Placed): readonly number[] => spreadCost(ctx, request, hostId);
  const best = facts.nonVotings
    .filter((m) => isUsable(ctx, facts, m) && fitsRules(ctx, m, request))
    .sort((a, b) => compareRanks(costOf(a), costOf(b)) || b.match - a.match || a.replicaId - b.replicaId)[0];
  if (best === undefined) return undefined;
  const isFree = ({ hostId }: Placed): boolean =>
    ctx.host(hostId)?.state === "Up" &&
    ctx.whySheds(hostId) === undefined &&
    !facts.members.some((m) => m.hostId === hostId);
  const cost = costOf(best);
  const hasBetter = ctx.hosts.some(
    (host) => isFree(host) && compareRanks(costOf(host), cost) < 0 && fitsRules(ctx, host, request),
  );
  return hasBetter ? undefined : best;
}

function isUsable(ctx: PlanContext, { shard }: ShardFacts, { hostId, replicaId, live }: MemberFacts): boolean {
  const dataSetId = shard.dataSets.get(replicaId);
  return live && dataSetId !== undefined && ctx.steadyDataSet(hostId) === dataSetId && ctx.host(hostId)?.state === "Up";
}

function fitsRules(ctx: PlanContext, { hostId }: Placed, request: Parameters<typeof whyUnfit>[2]): boolean {
  const host = ctx.view.db.hosts.get(hostId);
  const { region } = request.spec;
  if (host === undefined || (region !== "" && host.region !== region)) return false;
  return whyUnfit(ctx, host, request) === undefined;
}
