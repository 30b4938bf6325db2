/**
 * Applies all rules to one shard: confirm the membership → create, continue or open an operation → restarts → zombies;
 * and derives its status. Nothing here looks at another shard, so no shard can block another one.
 */

import type { ReplicaId } from "../../shared/types/ids.js";
import { type Membership, membersOf } from "../../shared/types/membership.js";
import { type ConfirmEntry, isRestoring, type Operation, type ShardRecord } from "../db/index.js";
import { leaderMoves } from "./balance/leader-transfers.js";
import type { PlanContext } from "./context.js";
import { type Housekeeping, NO_HOUSEKEEPING, restarts, zombies } from "./housekeeping.js";
import { filterText, fits, labelOf } from "./placement/placement-rules.js";
import { lagText, noteUnreached } from "./repair/lagging.js";
import { nothing, type Outcome, type WantedOperation } from "./repair/operation-outcome.js";
import { continueOperation } from "./repair/operation-steps.js";
import { quarantineStops } from "./repair/quarantine.js";
import { decide, leftOver } from "./repair/repair.js";
import { continueRestore, isRestore } from "./repair/restore.js";
import { continueCreate } from "./repair/shard-creation.js";
import { continueRecover } from "./repair/shard-recovery.js";
import { graceText, isLeaderStill, troubleLines } from "./repair/stalled.js";
import { type ShardFacts, shardFacts } from "./shard-status.js";
import { continueSplit } from "./split/split-steps.js";
import type { PlannedAction, ShardHealth, ShardStatus } from "./types.js";
import { hasLeader, type ShardVerdict } from "./verdict.js";

export interface ShardPass {
  readonly shard: ShardRecord;
  readonly facts: ShardFacts | undefined;
  readonly status: ShardStatus;
  readonly confirm: ConfirmEntry | undefined;
  readonly creates: readonly PlannedAction[];
  readonly restarts: readonly PlannedAction[];
  readonly continues: readonly PlannedAction[];
  readonly zombies: readonly PlannedAction[];
  /** Moves leaders off hosts that are taken out of use, and stops replicas that must not serve. */
  readonly leaderMoves: readonly PlannedAction[];
  readonly wantedOperation: WantedOperation | undefined;
}

// Performance, as every shard comes through here: in Node 20, adding a key to a spread object takes microseconds.
// Adding it before the spread, or replacing an existing key, costs next to nothing.
interface Step extends Outcome {
  readonly wantedOperation: WantedOperation | undefined;
}

const IDLE: Step = { ...nothing, wantedOperation: undefined };
const CONFIRM_FIRST: Step = { ...IDLE, waiting: "the masters are recording a change of the members" };
const AWAITS_RESTORE: Step = { ...IDLE, waiting: "its data comes from drumline restore: if that has ended, repeat it" };

const NOTHING: Omit<ShardPass, "shard" | "status"> = {
  facts: undefined,
  confirm: undefined,
  creates: [],
  restarts: [],
  continues: [],
  zombies: [],
  leaderMoves: [],
  wantedOperation: undefined,
};

export function passShard(ctx: PlanContext, shard: ShardRecord): ShardPass {
  const pass = passMembers(ctx, shard);
  const split = shard.tombstone ? undefined : continueSplit(ctx, shard, pass.facts);
  if (split === undefined) return pass;
  const both = (a: string, b: string): string => [a, b].filter((t) => t !== "").join("; ");
  const doing = both(split.doing, pass.status.doing);
  const status = { ...pass.status, doing, waiting: both(split.waiting, pass.status.waiting) };
  return { ...pass, status, continues: [...split.actions, ...pass.continues] };
}

function passMembers(ctx: PlanContext, shard: ShardRecord): ShardPass {
  const { detector } = ctx.view;
  const restarting = detector.mayRestart ? restarts(ctx, shard) : NO_HOUSEKEEPING;
  const clearing = ctx.mayPlan ? zombies(ctx, shard) : NO_HOUSEKEEPING;
  if (shard.tombstone) return passTombstone(ctx, shard, clearing);
  if (isUnreported(ctx, shard)) return passUnreported(ctx, shard, restarting);
  const facts = shard.confirmed === undefined ? undefined : shardFacts(ctx, shard, shard.confirmed);
  const confirm = toConfirm(ctx, shard, facts);
  const step: Step = confirm === undefined ? stepOf(ctx, shard, facts) : CONFIRM_FIRST;
  const handing = ctx.mayPlan && facts !== undefined ? leaderMoves(ctx, facts) : NO_HOUSEKEEPING;
  const stopping = ctx.mayPlan && facts !== undefined ? quarantineStops(ctx, facts) : NO_HOUSEKEEPING;
  const isCreate = ctx.view.db.operations.get(shard.operationId)?.kind === "create";
  const rest = [restarting, clearing, handing, stopping];
  const doing = [step.doing, ...rest.flatMap((r) => r.doing)].filter((t) => t !== "");
  const stalls = troubleLines(facts);
  const waits = [...stalls, graceText(ctx, facts), step.waiting, ...rest.flatMap((r) => r.waiting)];
  const [refusal, lag] = [facts?.verdict.refusal ?? "", facts === undefined ? "" : lagText(ctx, facts)];
  waits.push(refusal && `it refuses writes: ${refusal}`, lag, troubles(facts), unkept(ctx, facts));
  if (facts !== undefined) noteUnreached(ctx, facts);
  const health = healthOf(isRecordingMove(facts) ? shardFacts(ctx, shard, facts.toConfirm) : facts, step);
  const status: ShardStatus = {
    shardId: shard.shardId,
    health,
    unavailable: facts !== undefined && isUnavailable(health, facts),
    margin: facts?.margin ?? 0,
    doing: doing.join("; "),
    waiting: waits.filter((t) => t !== "").join("; "),
    troubles: stalls,
    refusal,
    lag,
  };
  return {
    shard,
    facts,
    status,
    confirm,
    creates: isCreate ? step.actions : [],
    restarts: restarting.actions,
    continues: isCreate ? [] : step.actions,
    zombies: clearing.actions,
    leaderMoves: [...handing.actions, ...stopping.actions],
    wantedOperation: step.wantedOperation,
  };
}

/**
 * True if the master still waits for reports after taking over the leadership, and has none from the host of some
 * member. After a cold start this holds for all shards. Computing their full status would delay the processing of
 * reports.
 */
function isUnreported({ view }: PlanContext, { confirmed }: ShardRecord): boolean {
  const { mode, mayRestart } = view.detector;
  if ((mayRestart && mode !== "warming") || confirmed === undefined) return false;
  for (const [, hostId] of membersOf(confirmed)) if (view.image.report(hostId) === undefined) return true;
  return false;
}

/** The only action is to restart stopped replicas whose data is on their host. */
function passUnreported(ctx: PlanContext, shard: ShardRecord, { actions, doing, waiting }: Housekeeping): ShardPass {
  const isLed = hasLeader(ctx, shard);
  const status: ShardStatus = {
    shardId: shard.shardId,
    health: isLed ? "degraded" : "noLeader",
    unavailable: !isLed,
    margin: 0,
    doing: doing.join("; "),
    waiting: [...ctx.restraints, ...waiting].join("; "),
  };
  return { shard, status, ...NOTHING, restarts: actions };
}

function passTombstone(ctx: PlanContext, shard: ShardRecord, clearing: Housekeeping): ShardPass {
  const left = ctx.view.image.replicasOf(shard.shardId).length > 0;
  const health: ShardHealth = left ? "deleting" : "deleted";
  const doing = clearing.doing.join("; ");
  const status = {
    shardId: shard.shardId,
    health,
    unavailable: false,
    margin: 0,
    doing,
    waiting: clearing.waiting.join("; "),
  };
  return { shard, status, ...NOTHING, zombies: clearing.actions };
}

/** The confirmed membership advances only if a current report of a leader has it, and never goes back (M6). */
function toConfirm(ctx: PlanContext, shard: ShardRecord, facts: ShardFacts | undefined): ConfirmEntry | undefined {
  if (!ctx.view.detector.mayRestart) return undefined;
  const membership = facts === undefined ? ctx.current.leaderOf(shard.shardId)?.membership : facts.toConfirm;
  return membership === undefined ? undefined : { shardId: shard.shardId, membership };
}

function stepOf(ctx: PlanContext, shard: ShardRecord, facts: ShardFacts | undefined): Step {
  const operation = ctx.view.db.operations.get(shard.operationId);
  if (operation?.kind === "split") return IDLE;
  if (operation?.kind === "recover" && facts !== undefined) {
    return { wantedOperation: undefined, ...continueRecover(ctx, facts, operation) };
  }
  if (operation !== undefined && facts !== undefined && isRestore(operation)) {
    return { wantedOperation: undefined, ...continueRestore(ctx, facts, operation) };
  }
  const still = ctx.mayPlan ? ctx.holdOf(shard) : ctx.restraints.join("; ");
  if (!ctx.mayPlan || (still !== "" && operation !== undefined && !goesOnWhileHeld(operation, facts))) {
    const doing = operation === undefined ? "" : `operation ${operation.operationId} ${operation.kind} is paused`;
    return { actions: [], doing, waiting: still, wantedOperation: undefined };
  }
  if (operation?.kind === "create") return { wantedOperation: undefined, ...continueCreate(ctx, shard, operation) };
  if (facts === undefined && isRestoring(shard)) return AWAITS_RESTORE;
  if (facts === undefined) return { ...IDLE, waiting: "no leader has reported its membership yet" };
  if (facts.inconsistent !== "") return { ...IDLE, waiting: facts.inconsistent };
  if (isLeaderStill(facts)) return { ...IDLE, waiting: "nothing is changed while the leader applies no entries" };
  if (operation !== undefined) return { wantedOperation: undefined, ...continueOperation(ctx, facts, operation) };
  if (facts.leader === undefined) return { ...IDLE, waiting: noLeaderText(facts.verdict) };
  const decision = decide(ctx, facts);
  if (still !== "") {
    const clearing = leftOver(facts);
    if ("wantedOperation" in clearing) return { ...IDLE, wantedOperation: clearing.wantedOperation };
    const wanted = "wantedOperation" in decision ? decision.wantedOperation.reason : decision.waiting;
    return { ...IDLE, waiting: [wanted, still].filter((t) => t !== "").join("; ") };
  }
  if ("wantedOperation" in decision) return { ...IDLE, wantedOperation: decision.wantedOperation };
  return { ...IDLE, waiting: decision.waiting };
}

/**
 * While a shard is held, only its creation continues, and the removal of a non-voting member that a canceled operation
 * left.
 */
function goesOnWhileHeld({ kind, steps }: Operation, facts: ShardFacts | undefined): boolean {
  const target = steps[0]?.targets[0];
  if (kind !== "remove" || target === undefined) return kind === "create";
  return facts?.membership.voters.has(target.replicaId) === false;
}

/** The leader has made a step of a move. Its own membership shows that the shard is as strong as before. */
function isRecordingMove(facts: ShardFacts | undefined): facts is ShardFacts & { readonly toConfirm: Membership } {
  return facts?.toConfirm !== undefined && facts.operation?.kind === "move";
}

function noLeaderText({ quorum, awaitedHostId }: ShardVerdict): string {
  if (quorum === "lost") return "fewer live or restartable voters than a quorum; only an operator may recover it";
  if (awaitedHostId === undefined) return "no leader at the confirmed membership";
  return `waiting for a report from its leader on ${awaitedHostId}`;
}

/** An inconsistent shard is available if it has a leader. */
function isUnavailable(health: ShardHealth, facts: ShardFacts): boolean {
  return health === "quorumLost" || facts.verdict.leader === "lost" || isLeaderStill(facts);
}

function healthOf(facts: ShardFacts | undefined, step: Step): ShardHealth {
  if (facts === undefined) return "creating";
  if (facts.inconsistent !== "") return "inconsistent";
  if (facts.verdict.quorum === "lost") return "quorumLost";
  if (facts.leader === undefined) return facts.verdict.leader === "presumed" ? "degraded" : "noLeader";
  if (facts.members.some((m) => m.trouble !== undefined)) return "degraded";
  const { spec } = facts.shard;
  const witnessed = facts.witnesses.length >= spec.witnesses;
  const { wanted, missing } = facts.readers;
  const read = facts.nonVotings.length === wanted && missing.length === 0;
  const exact = facts.voters.length === spec.voters && read && witnessed;
  // A move changes where replicas are, not how many are live.
  const live = facts.voters.filter((m) => m.live).length;
  if (facts.operation?.kind === "move" && live >= spec.voters && missing.length === 0 && witnessed) return "healthy";
  const idle = step.wantedOperation === undefined && step.actions.length === 0 && step.doing === "";
  return exact && idle && facts.members.every((m) => m.live && !m.leaving) ? "healthy" : "degraded";
}

/**
 * Placement rules that are not kept at the moment. If the planner can do nothing about them, the status is the only
 * place that shows it.
 */
function unkept(ctx: PlanContext, facts: ShardFacts | undefined): string {
  if (facts === undefined || facts.shard.spec.placement.length === 0) return "";
  const { voters, vary, leader } = ctx.rules(facts.shard.spec);
  const texts: string[] = [];
  const seen = new Map<string, ReplicaId>();
  for (const { replicaId, hostId } of facts.voters) {
    const host = ctx.view.db.hosts.get(hostId);
    if (host === undefined) continue;
    if (!fits(host, voters)) texts.push(`voter ${replicaId} is on a host without ${filterText(voters)}`);
    for (const { key } of vary) {
      const value = labelOf(host, key);
      const where = value === undefined ? `hosts without ${key}` : `${key}=${value}`;
      const other = seen.get(where);
      if (other === undefined) seen.set(where, replicaId);
      else texts.push(`voters ${other} and ${replicaId} are both on ${where}`);
    }
  }
  const leads = ctx.view.db.hosts.get(facts.leader?.hostId ?? "");
  if (leader !== undefined && leads !== undefined && !fits(leads, leader)) {
    texts.push(`leader ${facts.leader?.info.replicaId} is on a host without ${filterText(leader)}`);
  }
  return texts.map((text) => `rule violated: ${text}`).join("; ");
}

const UNHEARD = "is running, but no leader can reach it";

/** Members that have a problem and are not being replaced. Only the status shows them. */
function troubles(facts: ShardFacts | undefined): string {
  if (facts === undefined) return "";
  const texts: string[] = [];
  for (const m of facts.members) {
    if (m.live || m.trouble !== undefined || (m.lost && m.role !== "witness")) continue;
    // Until a change of the members is recorded, no leader confirms any of them.
    if (m.condition === "unconfirmed" && facts.toConfirm !== undefined) continue;
    // Neither does a leader whose reports are missing.
    if (m.condition === "unconfirmed" && m.waiting === "" && facts.verdict.awaitedHostId !== undefined) continue;
    const text =
      m.condition === "running" ? `lags at index ${m.match}` : m.condition === "unconfirmed" ? UNHEARD : m.condition;
    const why = m.waiting === "" ? "" : ` (${m.waiting})`;
    texts.push(`replica ${m.replicaId} on ${m.hostId}: ${m.role === "witness" ? "witness " : ""}${text}${why}`);
  }
  return texts.join("; ");
}
