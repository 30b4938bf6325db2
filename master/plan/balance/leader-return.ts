/**
 * Spreads leaders immediately when the cause of an imbalance is known and harmless: a host has returned from an orderly
 * restart or a maintenance, or shards have just been created. Only leaders run the commands of objects, so a host without
 * leaders is idle. balance-leaders.ts handles every other imbalance, after the cluster has been calm for minutes.
 *
 * Invariants: a host that has recently crashed or keeps failing gets nothing here. Each replica is offered the leadership
 * once per return of any host, so a host that gives its leaders away again is not fed in a loop.
 */
import type { Sliced } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import { openSplits, retirementOf, type ShardRecord } from "../../db/index.js";
import type { PlanContext } from "../context.js";
import { hostObstacle, leaderObstacle } from "../eligibility.js";
import type { LeaderOffer } from "../memory.js";
import type { PlannedAction } from "../types.js";
import { countOf, mayLead, type Round, requestTransfer, toleranceOf, transferable } from "./leader-round.js";
import { inUse } from "./moves.js";

/** A host has this long after its return to catch up and get its share. */
const RETURN_MS = 300_000;
const NEW_SHARD_MS = 60_000;
/** The pause after a round with transfers, and after one without. The time per replica bounds the CPU use of searching. */
const PAUSE = { active: { ms: 200, msPerReplica: 0.02 }, idle: { ms: 1_000, msPerReplica: 0.1 } };

/** A host that may get leaders. */
interface Receiver {
  readonly hostId: HostId;
  /** Undefined if the host has not returned recently. It then takes only new shards. */
  readonly returnedMs: number | undefined;
  /**
   * The latest return of any host. In a rolling restart, a host passes some of its new leaders on to the hosts that return
   * after it, and may need the same leaders back later.
   */
  readonly lastReturnMs: number;
  readonly tolerance: number;
  /** The shards that it could lead, by the host that leads them now. They are listed when first needed. */
  options?: Map<HostId, ShardRecord[]>;
}

/** `isRepairing`: the hosts that receive replicas are busy, so new shards do not add to their work. */
export function* returnLeaders(ctx: PlanContext, isRepairing: boolean): Sliced<readonly PlannedAction[]> {
  const { detector, wallClockMs, balanceUntilMs, config, memory } = ctx.view;
  const inFlight = memory.leaderOffers.filter(
    (offer) => ctx.nowMs - offer.atMs < config.retryMs && !isComplete(ctx, offer),
  );
  ctx.memory.leaderOffers.push(...inFlight);
  if (!ctx.mayPlan || detector.failingAlike !== undefined || wallClockMs >= balanceUntilMs) return [];
  if (ctx.memory.isCooling(["leaderReturn"])) return [];
  const round = beginRound(ctx, inFlight);
  const receivers = listReceivers(round, !isRepairing && hasNewShards(ctx));
  let searched = 0;
  while (ctx.mayTransfer()) {
    yield;
    const neediest = receivers.sort((a, b) => countOf(round, b.hostId) - countOf(round, a.hostId)).at(-1);
    if (neediest === undefined) break;
    if (neediest.options === undefined) searched += ctx.replicaCount(neediest.hostId);
    neediest.options ??= yield* listOptions(round, neediest);
    if (!(yield* takeOne(round, neediest))) receivers.pop();
  }
  const pause = round.actions.length + inFlight.length > 0 ? PAUSE.active : PAUSE.idle;
  ctx.memory.startCooldown(["leaderReturn"], Math.max(pause.ms, pause.msPerReplica * searched));
  return round.actions;
}

function leads(ctx: PlanContext, offer: LeaderOffer, end: "from" | "to"): boolean {
  return ctx.view.reports.replicaOn(offer[end].hostId, offer.shardId, offer[end].replicaId)?.isLeader === true;
}

function isComplete(ctx: PlanContext, offer: LeaderOffer): boolean {
  return leads(ctx, offer, "to") && !leads(ctx, offer, "from");
}

/** The two hosts of a transfer report it at different times, so each count is corrected until its host has done so. */
function beginRound(ctx: PlanContext, inFlight: readonly LeaderOffer[]): Round {
  const hosts = inUse(ctx).filter(({ hostId }) => !ctx.slow.hosts.has(hostId) && !ctx.isDiskFull(hostId));
  const counts = new Map(hosts.map(({ hostId }) => [hostId, ctx.leaderCount(hostId)]));
  const add = (hostId: HostId, by: number): void => {
    const count = counts.get(hostId);
    if (count !== undefined) counts.set(hostId, count + by);
  };
  for (const offer of inFlight) {
    if (!leads(ctx, offer, "to")) add(offer.to.hostId, 1);
    if (!leads(ctx, offer, "from")) continue;
    add(offer.from.hostId, -1);
    ctx.takeTransfer(offer.from.hostId, offer.to.hostId);
  }
  return { ctx, counts, actions: [], done: new Set(inFlight.map(({ shardId }) => shardId)) };
}

function isNew({ view }: PlanContext, { createdAtMs }: ShardRecord): boolean {
  return Math.abs(view.wallClockMs - createdAtMs) < NEW_SHARD_MS;
}

/** The counts mean little until the newest shard has elected its leader. A split chooses the leaders of its children. */
function hasNewShards(ctx: PlanContext): boolean {
  const { db } = ctx.view;
  const newest = db.shards.get(db.nextShardId - 1);
  return newest?.confirmed !== undefined && isNew(ctx, newest) && openSplits(db).length === 0;
}

function listReceivers(round: Round, includesNewShards: boolean): Receiver[] {
  const { ctx, counts } = round;
  const isRecent = (atMs: number | undefined): boolean => atMs !== undefined && ctx.nowMs - atMs < RETURN_MS;
  const most = Math.max(...counts.values());
  // With few shards, the usual tolerance of two leaders would leave a restarted host without any.
  const [usual, strict] = [toleranceOf(round), toleranceOf(round, 1)];
  const returns = [...counts.keys()].flatMap((hostId) => ctx.host(hostId)?.returnedMs ?? []);
  const lastReturnMs = Math.max(...returns);
  const receivers: Receiver[] = [];
  for (const [hostId, count] of counts) {
    const host = ctx.host(hostId);
    if (host === undefined || hostObstacle(ctx, hostId, "return") !== undefined) continue;
    const returnedMs = isRecent(host.returnedMs) ? host.returnedMs : undefined;
    const tolerance = returnedMs === undefined ? usual : strict;
    if ((returnedMs !== undefined || includesNewShards) && most - count > tolerance)
      receivers.push({ hostId, returnedMs, lastReturnMs, tolerance });
  }
  return receivers;
}

function* listOptions({ ctx, counts }: Round, { hostId, returnedMs }: Receiver): Sliced<Map<HostId, ShardRecord[]>> {
  const { db, reports } = ctx.view;
  const options = new Map<HostId, ShardRecord[]>();
  for (const { shardId, isLeader, pending } of reports.replicasOn(hostId)) {
    yield;
    const shard = isLeader || pending ? undefined : db.shards.get(shardId);
    if (shard === undefined || shard.tombstone || (returnedMs === undefined && !isNew(ctx, shard))) continue;
    const from = ctx.current.leaderOf(shardId)?.hostId;
    if (from === undefined || !counts.has(from) || retirementOf(db, shardId) !== undefined) continue;
    const shards = options.get(from) ?? [];
    shards.push(shard);
    options.set(from, shards);
  }
  return options;
}

/** Takes one leadership from the host that has the most. Returns false if there is none to take. */
function* takeOne(round: Round, receiver: Receiver): Sliced<boolean> {
  const donors = [...(receiver.options ?? [])].sort(([a], [b]) => countOf(round, b) - countOf(round, a));
  for (const [from, shards] of donors) {
    // A donor at its transfer limit is waited for. Leaders from a less loaded host would have to move a second time.
    if (countOf(round, from) - countOf(round, receiver.hostId) <= receiver.tolerance || !round.ctx.mayTransfer(from))
      return false;
    for (let shard = shards.pop(); shard !== undefined; shard = shards.pop()) {
      yield;
      if (offerLeadership(round, shard, receiver)) return true;
    }
  }
  return false;
}

function offerLeadership(round: Round, shard: ShardRecord, { hostId, returnedMs, lastReturnMs }: Receiver): boolean {
  const { ctx } = round;
  const { shardId } = shard;
  const offered = ["leaderOffered", shardId, hostId, lastReturnMs] as const;
  if (round.done.has(shardId) || ctx.isChanging(shardId) || ctx.memory.isCooling(offered)) return false;
  const facts = transferable(ctx, shard);
  const to = facts?.voters.find((member) => member.hostId === hostId);
  if (facts?.leader === undefined || to === undefined || leaderObstacle(ctx, facts, to, "return") !== undefined)
    return false;
  const from = { hostId: facts.leader.hostId, replicaId: facts.leader.info.replicaId };
  // A leader that an operator or load balancing has chosen stays, unless its host has restarted since.
  const sinceReturnMs = ctx.nowMs - (ctx.host(from.hostId)?.returnedMs ?? Number.NEGATIVE_INFINITY);
  if (
    ctx.view.requestedLeaders?.has(shardId) ||
    ctx.memory.isCooling(["chosenToLead", shardId, from.replicaId], sinceReturnMs)
  )
    return false;
  const why =
    returnedMs === undefined
      ? "the shard is new, and that host has fewer leaders"
      : "that host returned recently, and has fewer leaders";
  if (!mayLead(ctx, { shard, hostId: from.hostId }, hostId) || !requestTransfer(round, facts, to, why)) return false;
  ctx.memory.startCooldown(offered, RETURN_MS);
  ctx.memory.leaderOffers.push({ shardId, from, to: { hostId, replicaId: to.replicaId }, atMs: ctx.nowMs });
  return true;
}
