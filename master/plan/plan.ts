/**
 * plan(view, nowMs, seed) decides what the master should do now, and explains what it does not do. It is a pure
 * function. It is level-triggered: it looks at the current state and not at past events, so a lost action is simply
 * planned again.
 *
 * Order of actions: registry and confirmed membership → create → restart in place → continue open operations → open new
 * operations, smallest margin first → move leaders off hosts that are taken out of use → stop and remove zombies
 * (replicas that are not members) → relieve hosts that are short of room → follow the operator's planner module →
 * balance. Without a connection to the bus it plans nothing; DetectorView describes the other restrictions.
 */

import { atOnce, type Sliced } from "../../shared/sliced.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import { type Membership, quorumSize } from "../../shared/types/membership.js";
import {
  type Command,
  type ConfirmEntry,
  isReplicaId,
  membersOfShard,
  openSplits,
  type ShardRecord,
} from "../db/index.js";
import { balance } from "./balance/balance.js";
import { leaveSlowHosts } from "./balance/leader-transfers.js";
import { relieve } from "./balance/relief.js";
import { PlanContext } from "./context.js";
import { TombstoneCollector } from "./deleted-shards.js";
import { registrations } from "./host-registration.js";
import { missingShards } from "./keyspaces.js";
import { NO_MEMORY } from "./memory.js";
import { orderedLeaders } from "./orders/leader-move.js";
import { followPlanner } from "./orders/planner-moves.js";
import { type Backlog, backlogWaits } from "./repair/backlog.js";
import { commit } from "./repair/host-requests.js";
import { isQuiet } from "./settled.js";
import { passShard, type ShardPass } from "./shard-rules.js";
import { growKeyspaces } from "./split/growth.js";
import type { NotDone, Plan, PlannedAction, PlanView, ShardStatus } from "./types.js";
import { finding, NO_WAITS, type ReliefObstacle, type Wait } from "./waits.js";

const CONFIRM_BATCH = 64;

export function plan(view: PlanView, nowMs: number, seed: number): Plan {
  return atOnce(planSliced(view, nowMs, seed));
}

/** The part of a plan that records what hosts report about themselves. It looks at no shard. */
export function planHosts(view: PlanView): PlannedAction[] {
  return registrations(new PlanContext(view, view.detector.effectiveMs, 0)).filter(isWatching);
}

interface Wanting {
  readonly pass: ShardPass;
  readonly sinceMs: number;
}

/** Like `plan`, in steps between which the leader loop may return to the event loop. */
export function* planSliced(view: PlanView, nowMs: number, seed: number): Sliced<Plan> {
  const { detector, db } = view;
  const living = db.shards.size - db.tombstones;
  if (!detector.connected) {
    const notDone = detector.reasons.map(ofPlanner);
    const counts = { healthyShards: 0, ailingShards: 0, unavailableShards: 0 };
    const nothing = { actions: [], shards: [], ...counts, open: undefined, memory: NO_MEMORY };
    return { ...nothing, notDone, coverage: { led: 0, shards: living } };
  }
  const ctx = new PlanContext(view, nowMs, seed);
  const notDone: NotDone[] = ctx.restraints.map(ofPlanner);
  const tombstones = new TombstoneCollector(ctx);
  const { passes, statuses, open, ailing, leaderless } = yield* passAll(ctx, tombstones);
  // The following functions look at all hosts, so they are steps of their own.
  yield;
  const news = [...registrations(ctx), ...replicaIds(view)];
  yield;
  const wanting = wantedInOrder(ctx, passes);
  const opened: PlannedAction[] = [];
  const backlog: Backlog = { inAll: 0, perHost: 0 };
  // Reported replica ids above the counter are committed first. Otherwise an id could be assigned twice.
  if (replicaIds(view).length === 0) {
    for (const { pass } of wanting) {
      opened.push(...openWanted(ctx, pass, statuses, backlog));
      yield;
    }
    notDone.push(...backlogWaits(view, backlog, ctx.repairsOpen, repairsMaxOf(view)).map(ofPlanner));
    for (const more of [yield* missingShards(ctx), growKeyspaces(ctx)]) {
      opened.push(...more.actions);
      notDone.push(...more.waits.map(ofPlanner));
    }
  }
  const ordered = orderedLeaders(ctx);
  notDone.push(...ordered.notDone);
  const leaving = ctx.mayPlan ? yield* leaveSlowHosts(ctx) : [];
  yield;
  const { actions: relieving, unrelieved } = yield* relieve(ctx, backlog.inAll + backlog.perHost > 0);
  notDone.push(...hostNotes(ctx, unrelieved).map(ofPlanner));
  if (view.planner?.problem) notDone.push(ofPlanner({ kind: "moduleFailed", problem: view.planner.problem }));
  const followed = replicaIds(view).length > 0 ? [] : yield* followPlanner(ctx, statuses);
  const balanced = yield* balance(ctx, wanting.length > 0 || ctx.repairsOpen > 0 || isSplitting(view, opened));
  notDone.push(...balanced.waits.map(ofPlanner));
  const actions: PlannedAction[] = [
    ...news,
    ...confirms(ctx, passes),
    ...passes.flatMap((p) => p.creates),
    ...passes.flatMap((p) => p.restarts),
    ...byMargin(passes).flatMap((p) => p.continues),
    ...opened,
    ...ordered.actions,
    ...passes.flatMap((p) => p.leaderMoves),
    ...leaving,
    ...passes.flatMap((p) => p.zombies),
    ...tombstones.actions(),
    ...relieving,
    ...followed,
    ...balanced.actions,
  ];
  const allowed = view.observeOnly === "" ? actions : actions.filter(isWatching);
  const shards = yield* inOrder(statuses, db.nextShardId);
  let unavailable = 0;
  for (const { shardId, unavailable: isDown, waits } of shards) {
    yield;
    if (isDown) unavailable += 1;
    if (waits.length > 0) notDone.push({ shardId, waits });
  }
  const counts = { healthyShards: living - ailing, ailingShards: ailing, unavailableShards: unavailable };
  const coverage = { led: living - leaderless, shards: living };
  return { actions: allowed, notDone, shards, ...counts, open, coverage, memory: ctx.memory.finish(), unrelieved };
}

function ofPlanner(wait: Wait): NotDone {
  return { shardId: 0, waits: [wait] };
}

function hostNotes({ slow, view }: PlanContext, unrelieved: ReadonlyMap<HostId, readonly ReliefObstacle[]>): Wait[] {
  const isolated = [...view.detector.hosts.values()].filter(({ state }) => state === "Isolated");
  return [
    ...[...slow.hosts].map(([hostId, why]) => finding("slowHost", `moving leaders off slow host ${hostId}: ${why}`)),
    ...isolated.map(({ hostId, reason }) => finding("isolatedHost", `host ${hostId} gets no replicas: ${reason}`)),
    ...(slow.tooMany === "" ? [] : [finding("slowHost", slow.tooMany)]),
    ...[...unrelieved].map(([hostId, obstacles]): Wait => ({ kind: "relief", hostId, obstacles })),
  ];
}

/** A move would delay the next split, and copy objects that are about to be divided. */
function isSplitting({ db }: PlanView, opened: readonly PlannedAction[]): boolean {
  const begins = opened.some((action) => action.kind === "commit" && action.command.kind === "beginSplit");
  return begins || openSplits(db).some(({ splitId }) => db.operations.has(splitId));
}

interface Passed {
  /** Only shards that need an action. */
  readonly passes: readonly ShardPass[];
  readonly statuses: Map<ShardId, ShardStatus>;
  readonly open: readonly ShardId[];
  /** `ailing`: existing shards that are not healthy. `leaderless`: existing shards without a known leader. */
  readonly ailing: number;
  readonly leaderless: number;
}

function* passAll(ctx: PlanContext, tombstones: TombstoneCollector): Sliced<Passed> {
  const passes: ShardPass[] = [];
  const statuses = new Map<ShardId, ShardStatus>();
  const open: ShardId[] = [];
  let ailing = 0;
  let leaderless = 0;
  for (const shard of lookedAt(ctx.view)) {
    yield;
    const { shardId, tombstone } = shard;
    if (isQuiet(ctx, shard)) continue;
    tombstones.see(shard);
    const pass = passShard(ctx, shard);
    if (!tombstone && pass.status.health !== "healthy") ailing += 1;
    // A shard that never had a leader does not mean that reports are missing.
    const hadLeader = !tombstone && shard.confirmed !== undefined;
    if (hadLeader && ctx.current.leaderOf(shardId) === undefined && isAwaited(ctx, shard)) leaderless += 1;
    if (!isSettled(ctx, pass)) open.push(shardId);
    if (isIdle(pass) && pass.confirm === undefined) continue;
    if (isWanting(pass)) passes.push(pass);
    statuses.set(shardId, pass.status);
  }
  return { passes, statuses, open, ailing, leaderless };
}

/**
 * False if no report of a leader can be missing: the shard's quorum needs one machine that is silent, or an operator has
 * declared the hosts of all members lost.
 */
function isAwaited({ view }: PlanContext, shard: ShardRecord): boolean {
  if (shard.confirmed !== undefined && needsSilentMachine(view, shard.confirmed)) return false;
  return [...membersOfShard(shard)].some(([, hostId]) => {
    const host = view.db.hosts.get(hostId);
    return host === undefined || (!host.removed && host.acknowledgedAtMs === 0);
  });
}

function needsSilentMachine({ db, detector, config }: PlanView, membership: Membership): boolean {
  const voting = [...membership.voters.values(), ...membership.witnesses.values()];
  const silent = voting.filter((hostId) => (detector.hosts.get(hostId)?.ageMs ?? 0) > config.timing.suspectMs);
  if (voting.length - silent.length >= quorumSize(membership)) return false;
  return new Set(silent.map((hostId) => db.hosts.get(hostId)?.labels["machine"] || hostId)).size === 1;
}

const SORTED_AT_ONCE_MAX = 4_096;

/** Sorts by id. While a new leader waits for reports, nearly all shards have a status: too many for one sort. */
function* inOrder(statuses: ReadonlyMap<ShardId, ShardStatus>, nextShardId: ShardId): Sliced<ShardStatus[]> {
  if (statuses.size < SORTED_AT_ONCE_MAX) return [...statuses.values()].sort((a, b) => a.shardId - b.shardId);
  const ordered: ShardStatus[] = [];
  for (let shardId = 0; shardId < nextShardId; shardId++) {
    yield;
    const status = statuses.get(shardId);
    if (status !== undefined) ordered.push(status);
  }
  return ordered;
}

function* lookedAt({ look, db }: PlanView): Generator<ShardRecord> {
  if (look === undefined) yield* db.shards.values();
  for (const shardId of look ?? []) {
    const shard = db.shards.get(shardId);
    if (shard !== undefined) yield shard;
  }
}

function isIdle({ status }: ShardPass): boolean {
  const { health, doing, waits } = status;
  return (health === "healthy" || health === "deleted") && doing === "" && waits.length === 0;
}

/**
 * Nothing is done or waited for, and a new host would not change that. Deleted shards stay open until they are
 * forgotten.
 */
function isSettled(ctx: PlanContext, pass: ShardPass): boolean {
  if (!isIdle(pass) || pass.shard.tombstone || isWanting(pass)) return false;
  return ctx.rules(pass.shard.spec).cover.length === 0;
}

/** True if the pass produced an action. */
function isWanting({
  confirm,
  wantedOperation,
  creates,
  restarts,
  continues,
  leaderMoves,
  zombies: stray,
}: ShardPass): boolean {
  if (confirm !== undefined || wantedOperation !== undefined) return true;
  return creates.length + restarts.length + continues.length + leaderMoves.length + stray.length > 0;
}

/** True for commands that only record observed facts. Masters that may only observe still propose them. */
function isWatching(action: PlannedAction): boolean {
  if (action.kind !== "commit") return false;
  const { kind } = action.command;
  return kind === "registerHost" || kind === "confirmMembership" || kind === "observeReplicaIds";
}

function replicaIds(view: PlanView): PlannedAction[] {
  const highest = view.image.highestReplicaId;
  if (highest < view.db.nextReplicaId || !isReplicaId(highest)) return [];
  return [commit(0, { kind: "observeReplicaIds", highest }, `replica id ${highest} was reported`)];
}

function confirms(ctx: PlanContext, passes: readonly ShardPass[]): PlannedAction[] {
  const entries = passes.map((p) => p.confirm).filter((e): e is ConfirmEntry => e !== undefined);
  const actions: PlannedAction[] = [];
  for (let at = 0; at < entries.length; at += CONFIRM_BATCH) {
    const batch = entries.slice(at, at + CONFIRM_BATCH);
    const command: Command = { kind: "confirmMembership", entries: batch, atMs: ctx.view.wallClockMs };
    actions.push(commit(batch[0]?.shardId ?? 0, command, "leaders report a newer membership"));
  }
  return actions;
}

function byMargin(passes: readonly ShardPass[]): ShardPass[] {
  return [...passes].sort((a, b) => a.status.margin - b.status.margin || a.shard.shardId - b.shard.shardId);
}

/** Smallest margin first, then the longest waiting time. */
function wantedInOrder(ctx: PlanContext, passes: readonly ShardPass[]): Wanting[] {
  const wanting = passes
    .filter((pass) => pass.wantedOperation !== undefined)
    .map((pass) => ({ pass, sinceMs: ctx.memory.shard(pass.shard.shardId).run("queued") }));
  return wanting.sort(
    (a, b) =>
      a.pass.status.margin - b.pass.status.margin ||
      a.sinceMs - b.sinceMs ||
      a.pass.shard.shardId - b.pass.shard.shardId,
  );
}

function repairsMaxOf({ db, detector }: PlanView): number {
  return Math.max(1, Math.floor(db.limits.repairsMax * detector.repairFraction));
}

function openWanted(
  ctx: PlanContext,
  pass: ShardPass,
  statuses: Map<ShardId, ShardStatus>,
  backlog: Backlog,
): PlannedAction[] {
  const { wantedOperation, shard, facts, status } = pass;
  if (wantedOperation === undefined || facts === undefined) return [];
  const max = repairsMaxOf(ctx.view);
  const settle = (change: Partial<ShardStatus>): void => {
    statuses.set(shard.shardId, { ...status, ...change, waits: [...(change.waits ?? NO_WAITS), ...status.waits] });
  };
  if (ctx.repairsOpen >= max) {
    backlog.inAll += 1;
    settle({ waits: [finding("wanted", wantedOperation.reason), { kind: "repairLimit", max }] });
    return [];
  }
  const built = wantedOperation.build();
  if (!("steps" in built)) {
    if (built.busy === true) backlog.perHost += 1;
    settle({
      health: built.temporary ? status.health : "unplaceable",
      waits: [finding("wanted", wantedOperation.reason), ...built.waits],
      ...(!built.temporary && { lacks: built.lacks ?? [] }),
    });
    return built.instead === undefined ? [] : [built.instead];
  }
  ctx.repairsOpen += 1;
  ctx.noteSteps({ shardId: shard.shardId, ...built });
  const joins = built.steps.find((s) => s.kind === "join")?.targets[0];
  if (joins !== undefined) {
    ctx.noteIncoming(joins.hostId);
    ctx.noteCopy({ shardId: shard.shardId, kind: built.kind }, joins.hostId);
  }
  settle({ doing: `opening ${built.kind}: ${wantedOperation.reason}` });
  const { lineage, configChangeIndex: cci } = facts.membership;
  const { shardId } = shard;
  const base = { operation: built.kind, shardId, reason: wantedOperation.reason, steps: built.steps };
  const command: Command = { kind: "openOperation", ...base, lineage, cci, atMs: ctx.view.wallClockMs };
  return [commit(shardId, command, wantedOperation.reason)];
}
