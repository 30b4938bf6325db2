/**
 * Improves a healthy deployment: moves voters to hosts that fit the placement rules or the spread better, replicas from
 * nearly full disks to emptier ones, replicas from hosts with many to hosts with few, and leaderships.
 *
 * It must terminate. So it works only while all hosts have been healthy for a while and no repair is needed, moves each
 * shard at most once per `coolMs`, and moves only what improves the balance by more than the tolerance, counting open
 * moves as done.
 */

import { HEAP_SHARES } from "../../../shared/types/heap.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { Command, HostRecord, ShardRecord, ShardSpec } from "../../db/index.js";
import { compareInTable, retirementOf, targetOf } from "../../db/index.js";
import type { HostState } from "../../detect/index.js";
import type { PlanContext } from "../context.js";
import { isTooOld } from "../host-levels.js";
import { diskPart, isNearlyFull, isRoomy } from "../placement/disk-room.js";
import { hasHeapFor } from "../placement/heap-room.js";
import { compareRanks, placeReplica, spreadCost, whyNot } from "../placement/placement.js";
import { fits } from "../placement/placement-rules.js";
import { commit } from "../repair/host-requests.js";
import { guardStep } from "../repair/quorum-guard.js";
import { stepsFor } from "../repair/repair.js";
import { hostsHolding, type MemberFacts, type ShardFacts, shardFacts } from "../shard-status.js";
import type { PlannedAction, Reason } from "../types.js";
import { balanceLeaders, keepUneven } from "./balance-leaders.js";
import type { StuckShard } from "./hot-shards.js";

const SHARDS_PER_SLICE = 32;
/** Maximum number of shards per pass that are checked for better places. */
const PATROL_MAX = 4_000;
/** Limits of a search for a move: hosts on each side (source and target), and shards per host. */
const SIDES_MAX = 8;
const TRIES_MAX = 64;

export interface Balance {
  readonly actions: readonly PlannedAction[];
  readonly notDone: readonly Reason[];
}

const NOTHING: Balance = { actions: [], notDone: [] };

/** `busy`: repairs are needed or in progress. */
export function* balance(ctx: PlanContext, busy: boolean): Generator<void, Balance, undefined> {
  const hosts = inUse(ctx);
  if (hosts.length < 2 || !ctx.mayPlan) return NOTHING;
  const why = whyNotCalm(ctx, busy);
  if (why !== undefined) {
    const uneven = spreadOf(hosts.map((h) => ctx.weightOf(h.hostId)));
    return uneven > toleranceOf(ctx, hosts) ? { actions: [], notDone: [{ shardId: 0, text: why }] } : NOTHING;
  }
  // Reports change slowly, and checking all shards in every pass would cost too much.
  if (ctx.cooling("balance", Math.max(1_000, 2 * ctx.view.config.timing.reportIntervalMs))) {
    keepUneven(ctx);
    return NOTHING;
  }
  ctx.noteCool("balance");
  const recent = movedLately(ctx);
  const actions: PlannedAction[] = [];
  yield* improve(ctx, recent, actions);
  yield* makeRoom({ ctx, hosts, recent, actions });
  yield* even({ ctx, hosts, recent, actions });
  const quick = hosts.map((h) => h.hostId).filter((hostId) => !ctx.slow.hosts.has(hostId) && !ctx.isFull(hostId));
  if (quick.length < 2) return { actions, notDone: [] };
  const { actions: transfers, stuck } = yield* balanceLeaders(ctx, quick);
  if (stuck !== undefined && actions.length === 0) actions.push(...makeWay({ ctx, hosts, recent, actions }, stuck));
  return { actions: [...actions, ...transfers], notDone: [] };
}

/** Hosts that may hold replicas. */
function inUse(ctx: PlanContext): HostRecord[] {
  const hosts: HostRecord[] = [];
  for (const host of ctx.view.db.hosts.values()) {
    const state = ctx.host(host.hostId)?.state;
    if (!host.admitted || state === "Isolated" || state === "Failing" || isTooOld(ctx.view, host.hostId)) continue;
    if (ctx.steadyDataSet(host.hostId) !== undefined && !ctx.isSick(host.hostId)) hosts.push(host);
  }
  return hosts;
}

/** In these states the replicas of a host take part, or an operator keeps it out of use on purpose. */
const CALM: ReadonlySet<HostState> = new Set(["Up", "Maintenance", "Failing"]);

/** Nothing is balanced while a host is missing, as its return would undo the moves. Hosts without members do not matter. */
function whyNotCalm(ctx: PlanContext, busy: boolean): string | undefined {
  if (busy) return "balancing waits: repairs come first";
  if (ctx.view.wallClockMs >= ctx.view.balanceUntilMs) return "balancing waits for its window";
  if (ctx.view.detector.mode !== "normal") return "balancing waits: hosts are missing";
  for (const host of ctx.view.db.hosts.values()) {
    if (host.removed || (ctx.view.db.placedCounts.get(host.hostId) ?? 0) === 0) continue;
    const state = ctx.host(host.hostId)?.state ?? "Unknown";
    if (!CALM.has(state)) return `balancing waits: host ${host.hostId} is ${state}`;
  }
  const { calmMs } = ctx.view.config;
  return ctx.held("calm", calmMs)
    ? undefined
    : `balancing waits until all hosts have been healthy for ${calmMs / 1_000} s`;
}

interface Moved {
  /** Hosts that the shard left recently. It does not return to them. */
  readonly from: ReadonlySet<HostId>;
  readonly hot: boolean;
}

/** Recent moves by shard. Taken from the history of operations, so that a new leader knows them, too. */
function movedLately(ctx: PlanContext): ReadonlyMap<ShardId, Moved> {
  const moved = new Map<ShardId, { from: Set<HostId>; hot: boolean }>();
  for (const operation of ctx.view.db.history) {
    if (operation.kind !== "move") continue;
    const entry = moved.get(operation.shardId) ?? { from: new Set(), hot: false };
    const old = targetOf(operation, "remove");
    if (old !== undefined) entry.from.add(old.hostId);
    entry.hot ||= ctx.view.wallClockMs - operation.updatedAtMs < ctx.view.config.coolMs;
    moved.set(operation.shardId, entry);
  }
  return moved;
}

/** Facts of a shard that is healthy and has no open operation; otherwise undefined. */
function settled(ctx: PlanContext, shard: ShardRecord): ShardFacts | undefined {
  if (shard.confirmed === undefined || shard.tombstone || shard.operationId !== 0 || shard.failure !== undefined) {
    return undefined;
  }
  if (ctx.heldBack(shard) !== "") return undefined;
  const facts = shardFacts(ctx, shard, shard.confirmed);
  const { leader, members, voters, inconsistent, toConfirm } = facts;
  const quiet = leader !== undefined && inconsistent === "" && toConfirm === undefined;
  const whole =
    voters.length === shard.spec.voters && members.every((m) => m.live && !m.leaving && m.trouble === undefined);
  return quiet && whole && guardStep(facts, { kind: "addNonVoting" }) === undefined ? facts : undefined;
}

/** Moves voters to hosts that fit the placement rules or the spread better. */
function* improve(
  ctx: PlanContext,
  recent: ReadonlyMap<ShardId, Moved>,
  actions: PlannedAction[],
): Generator<void, void, undefined> {
  for (const [i, shardId] of (yield* patrol(ctx)).entries()) {
    if (i % SHARDS_PER_SLICE === 0) yield;
    const shard = recent.get(shardId)?.hot === true ? undefined : ctx.view.db.shards.get(shardId);
    if (shard === undefined || !isCrowded(ctx, shard)) continue;
    const facts = settled(ctx, shard);
    const action = facts === undefined ? undefined : betterPlace(ctx, facts);
    if (action !== undefined) actions.push(action);
  }
}

/** The shards to check in this pass, in table order. It visits only their ids. */
function* patrol({ view, seed }: PlanContext): Generator<void, readonly ShardId[], undefined> {
  const { shards, nextShardId } = view.db;
  const parts = Math.max(1, Math.ceil(shards.size / PATROL_MAX));
  const found: ShardId[] = [];
  let looked = 0;
  for (let shardId = seed % parts; shardId < nextShardId; shardId += parts) {
    looked += 1;
    if (looked % PATROL_MAX === 0) yield;
    if (shards.has(shardId)) found.push(shardId);
  }
  return found.sort(compareInTable);
}

/** A cheap first check: a voter shares a failure domain with another one, or may break a placement rule. */
function isCrowded(ctx: PlanContext, { spec, confirmed }: ShardRecord): boolean {
  if (confirmed === undefined) return false;
  const hostIds = [...confirmed.voters.values(), ...confirmed.witnesses.values()];
  return hostIds.some((hostId) => {
    const staying = hostIds.filter((other) => other !== hostId);
    return spreadCost(ctx, { spec, role: "voter", staying }, hostId).some((cost) => cost > 0);
  });
}

function betterPlace(ctx: PlanContext, facts: ShardFacts): PlannedAction | undefined {
  const { shard, voters, witnesses } = facts;
  const { spec, shardId } = shard;
  const taken = hostsHolding(ctx, facts);
  for (const victim of voters) {
    const staying = [...voters, ...witnesses].filter((m) => m !== victim).map((m) => m.hostId);
    const about = { spec, role: "voter" as const, staying };
    const cost = spreadCost(ctx, about, victim.hostId);
    if (cost.every((c) => c === 0)) continue;
    const placement = placeReplica(ctx, { ...about, shardId, taken, avoid: "", limited: true });
    if (!("place" in placement)) continue;
    const to = placement.place.hostId;
    if (ctx.isSick(to) || compareRanks(spreadCost(ctx, about, to), cost) >= 0 || !ctx.mayMove(victim.hostId, to))
      continue;
    return move(ctx, facts, { victim, to, reason: `better spread or fit with the placement rules on ${to}` });
  }
  return undefined;
}

interface Move {
  readonly victim: MemberFacts;
  readonly to: HostId;
  readonly reason: string;
}

function move(ctx: PlanContext, facts: ShardFacts, { victim, to, reason }: Move): PlannedAction | undefined {
  const host = ctx.view.db.hosts.get(to);
  if (host === undefined) return undefined;
  const { shardId, dataSets } = facts.shard;
  const { replicaId, hostId } = victim;
  const place = { replicaId: 0, hostId: to, dataSetId: host.dataSetId };
  // A non-voting member is not promoted.
  const kind = victim.role === "voter" ? "move" : "addNonVoting";
  const steps = stepsFor(kind, place, { replicaId, hostId, dataSetId: dataSets.get(replicaId) ?? "" });
  const { lineage, configChangeIndex: cci } = facts.membership;
  const base = { operation: "move" as const, shardId, reason: `replica ${replicaId} on ${hostId}: ${reason}`, steps };
  const command: Command = { kind: "openOperation", ...base, lineage, cci, atMs: ctx.view.wallClockMs };
  ctx.noteNewMove(hostId, to);
  ctx.noteHeap(shardId, to);
  return commit(shardId, command, base.reason);
}

/** Two hosts are uneven if they differ by more replicas than this: 1 or 2, or 5 % of the mean. */
function toleranceOf(ctx: PlanContext, hosts: readonly HostRecord[]): number {
  const sum = hosts.reduce((total, { hostId }) => total + ctx.weightOf(hostId), 0);
  return Math.max(ctx.leastTolerance, Math.ceil((sum / hosts.length) * 0.05));
}

function spreadOf(counts: readonly number[]): number {
  return Math.max(...counts) - Math.min(...counts);
}

interface Evening {
  readonly ctx: PlanContext;
  readonly hosts: readonly HostRecord[];
  readonly recent: ReadonlyMap<ShardId, Moved>;
  readonly actions: PlannedAction[];
}

/**
 * Moves replicas away from nearly full disks. Reports show the freed space with a delay, so a host that lost replicas
 * is not checked again for `coolMs`.
 */
function* makeRoom({ ctx, hosts, recent, actions }: Evening): Generator<void, void, undefined> {
  const full = hosts.filter(({ hostId }) => isNearlyFull(ctx, hostId) && !ctx.cooling(`disk.${hostId}`, coolMs(ctx)));
  const opened = new Set<ShardId>(actions.map((a) => a.shardId));
  for (const from of full) {
    while (isNearlyFull(ctx, from.hostId)) {
      yield;
      const roomy = hosts.filter(({ hostId }) => isRoomy(ctx, hostId) && ctx.mayMove(from.hostId, hostId));
      roomy.sort((a, b) => diskPart(ctx, a.hostId) - diskPart(ctx, b.hostId) || order(a, b));
      const step = { ctx, tolerance: 0, opened, recent, reason: "its disk is nearly full" };
      const action = firstOf(roomy, (to) => moveOne(step, from, to));
      if (action === undefined) break;
      ctx.noteCool(`disk.${from.hostId}`);
      opened.add(action.shardId);
      actions.push(action);
    }
  }
}

function coolMs(ctx: PlanContext): number {
  return ctx.view.config.coolMs;
}

function firstOf<T, R>(items: readonly T[], find: (item: T) => R | undefined): R | undefined {
  for (const item of items) {
    const found = find(item);
    if (found !== undefined) return found;
  }
  return undefined;
}

/**
 * Moves one replica at a time from the host with the most to the host with the fewest, until they are even or a limit
 * is reached.
 */
function* even({ ctx, hosts, recent, actions }: Evening): Generator<void, void, undefined> {
  const tolerance = toleranceOf(ctx, hosts);
  const opened = new Set<ShardId>(actions.map((a) => a.shardId));
  const { movesMax } = ctx.view.config;
  for (let n = 0; n < movesMax; n++) {
    yield;
    const byLoad = [...hosts].sort((a, b) => ctx.weightOf(b.hostId) - ctx.weightOf(a.hostId) || order(a, b));
    const action = evenOnce({ ctx, tolerance, opened, recent, reason: "fewer replicas there" }, byLoad);
    if (action === undefined) return;
    opened.add(action.shardId);
    actions.push(action);
  }
}

function order(a: HostRecord, b: HostRecord): number {
  return a.hostId < b.hostId ? -1 : 1;
}

const WAY = "hot.way";

/**
 * Moves a follower of a hot shard to a less busy host, which can lead the shard afterwards. The numbers of replicas
 * stay even.
 */
function makeWay({ ctx, hosts, recent }: Evening, { shard, better }: StuckShard): PlannedAction[] {
  const moved = recent.get(shard.shardId);
  // A move changes the load only after it is done and the new host leads the shard, so the next move waits.
  const facts = moved?.hot === true || ctx.cooling(WAY, coolMs(ctx)) ? undefined : settled(ctx, shard);
  if (facts === undefined) return [];
  const tolerance = toleranceOf(ctx, hosts);
  const followers = facts.voters.filter((m) => m.replicaId !== facts.leader?.info.replicaId);
  followers.sort((a, b) => ctx.weightOf(b.hostId) - ctx.weightOf(a.hostId));
  for (const hostId of better) {
    const to = ctx.view.db.hosts.get(hostId);
    if (to === undefined || moved?.from.has(hostId) === true || !isRoomy(ctx, hostId)) continue;
    for (const victim of followers) {
      const apart = ctx.weightOf(hostId) + 1 - (ctx.weightOf(victim.hostId) - 1);
      if (apart > tolerance || !ctx.mayMove(victim.hostId, hostId) || !mayGo(ctx, facts, victim, to)) continue;
      const action = move(ctx, facts, { victim, to: hostId, reason: `the shard is hot, and ${hostId} is less busy` });
      ctx.noteCool(WAY);
      return action === undefined ? [] : [action];
    }
  }
  return [];
}

interface Step {
  readonly ctx: PlanContext;
  readonly tolerance: number;
  readonly opened: ReadonlySet<ShardId>;
  readonly recent: ReadonlyMap<ShardId, Moved>;
  readonly reason: string;
}

function evenOnce(step: Step, byLoad: readonly HostRecord[]): PlannedAction | undefined {
  const { ctx, tolerance } = step;
  // A replica that left a full disk must not return because the host has few replicas now.
  const fewest = byLoad.filter(({ hostId }) => isRoomy(ctx, hostId)).reverse();
  for (const from of byLoad.slice(0, SIDES_MAX)) {
    for (const to of fewest.slice(0, SIDES_MAX)) {
      const apart = ctx.weightOf(from.hostId) - ctx.weightOf(to.hostId);
      if (apart <= tolerance) break;
      if (!ctx.mayMove(from.hostId, to.hostId)) continue;
      const action = moveOne(step, from, to);
      if (action !== undefined) return action;
    }
  }
  return undefined;
}

/** Finds a member that can move between the two hosts without a worse spread of its shard. Prefers followers. */
function moveOne({ ctx, opened, recent, reason }: Step, from: HostRecord, to: HostRecord): PlannedAction | undefined {
  const replicas = [...ctx.view.image.replicasOn(from.hostId)];
  const start = replicas.length === 0 ? 0 : ctx.seed % replicas.length;
  let led: { readonly facts: ShardFacts; readonly victim: MemberFacts } | undefined;
  let tries = 0;
  for (let i = 0; i < replicas.length && tries < TRIES_MAX; i++) {
    const info = replicas[(start + i) % replicas.length];
    const shard = info === undefined || info.role === "witness" ? undefined : ctx.view.db.shards.get(info.shardId);
    if (shard === undefined || opened.has(shard.shardId) || retirementOf(ctx.view.db, shard.shardId)) continue;
    const moved = recent.get(shard.shardId);
    if (moved?.hot === true || moved?.from.has(to.hostId) === true) continue;
    tries += 1;
    const facts = settled(ctx, shard);
    const victim = facts?.members.find((m) => m.hostId === from.hostId && m.role !== "witness");
    if (facts === undefined || victim === undefined || !mayGo(ctx, facts, victim, to)) continue;
    if (facts.leader?.info.replicaId !== victim.replicaId) return move(ctx, facts, { victim, to: to.hostId, reason });
    led ??= { facts, victim };
  }
  return led === undefined ? undefined : move(ctx, led.facts, { victim: led.victim, to: to.hostId, reason });
}

function mayGo(ctx: PlanContext, facts: ShardFacts, victim: MemberFacts, to: HostRecord): boolean {
  const { spec, shardId } = facts.shard;
  const staying = [...facts.voters, ...facts.witnesses].filter((m) => m !== victim).map((m) => m.hostId);
  const about = { spec, role: victim.role, staying };
  const taken = hostsHolding(ctx, facts);
  if (victim.role === "nonVoting" && !fillsSameSlots(ctx, spec, victim.hostId, to)) return false;
  if (whyNot(ctx, to, { ...about, shardId, taken, avoid: "", limited: true }) !== undefined) return false;
  if (!hasHeapFor(ctx, to.hostId, shardId, HEAP_SHARES.nearlyFull)) return false;
  return compareRanks(spreadCost(ctx, about, to.hostId), spreadCost(ctx, about, victim.hostId)) <= 0;
}

/**
 * True if the non-voting member belongs to the same groups on the new host. A member that covers its host never moves.
 */
function fillsSameSlots(ctx: PlanContext, spec: ShardSpec, hostId: HostId, to: HostRecord): boolean {
  const { groups, cover } = ctx.rules(spec);
  const from = ctx.view.db.hosts.get(hostId);
  if (from === undefined || cover.length > 0) return false;
  return groups.every(({ filters }) => !fits(from, filters) || fits(to, filters));
}
