/**
 * Decides whether the split of a shard may begin now, and builds its command. Admin requests and automatic splits use
 * the same checks.
 */
import { KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import { type ErrorCode, OpError } from "../../../shared/errors.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { storageOfApp } from "../../../shared/types/storage.js";
import {
  KEYSPACE_SHARDS_MAX,
  type KeyspaceRecord,
  keyspaceGrowthOf,
  listOpenSplits,
  type MasterCommand,
  type SlotBounds,
  slotRangesOfKeyspace,
} from "../../db/index.js";
import { checkShardAndPlanActions } from "../check/shard-rules.js";
import {
  describeSplitPause,
  describeSplitSize,
  estimateSplitPauseMs,
  SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX,
} from "../costs/split-pause.js";
import type { PlanContext } from "../pass/plan-context.js";
import { splitObstacleText } from "../pass/wait-text.js";
import type { SplitObstacle } from "../pass/waits.js";
import { findSplitPreparingOnHost, whyNoCapacityForSplit } from "./split-capacity.js";

/**
 * A split is aborted if it takes longer than `PAUSE_SLACK_MS` plus `PAUSES_MAX` times its expected pause. After an
 * abort, the next attempt gets twice as much time.
 */
const PAUSE_SLACK_MS = 10_000;
const PAUSES_MAX = 4;

/** A shard that an operator or the planner wants to split. It is not yet checked whether the split may begin. */
export interface SplitCandidate {
  readonly keyspace: KeyspaceRecord;
  readonly shardId: ShardId;
  /** The number of shards that the keyspace is growing to. If this field is absent, the shard is halved. */
  readonly toward?: number;
  readonly reason: string;
}

/** The error with which an admin request for a split is refused. */
export interface SplitRefusal {
  readonly code: ErrorCode;
  readonly text: string;
}

/** A split that may begin now: the command that begins it, and a description of its effects. */
export interface PlannedSplit {
  readonly command: Extract<MasterCommand, { readonly kind: "beginSplit" }>;
  readonly expectedPauseMs: number;
  /** Description of what will happen. */
  readonly lines: readonly string[];
  /** An admin request proceeds despite these obstacles, whereas an automatic split waits until they are gone. */
  readonly cautions: readonly SplitObstacle[];
}

/** A split that an operator has requested, and that has passed the checks. */
export interface AcceptedSplit extends Omit<PlannedSplit, "cautions"> {
  /** The texts of `PlannedSplit.cautions`. They are part of `lines`, too. */
  readonly warnings: readonly string[];
  /**
   * Why the split needs the consent of an operator: it would pause its shard for a long time. Empty if no consent is
   * needed.
   */
  readonly against: string;
}

/**
 * Returns an obstacle that rules out splitting any shard of the keyspace: the keyspace is of a kind that cannot be
 * split.
 */
export function findKeyspaceSplitObstacle(
  ctx: PlanContext,
  { name, isCopy, ranges }: KeyspaceRecord,
): SplitObstacle | undefined {
  if (isCopy === true) return { kind: "isCopy", keyspace: name };
  const leaders = ranges.flatMap(({ shardId }) => ctx.current.leaderOf(shardId) ?? []);
  const other = leaders.find(({ info }) => info.split === undefined && !info.pending && info.fault === "");
  return other && { kind: "noObjects", app: other.info.app };
}

/** Checks whether the shard may be split now. Returns the planned split, or the obstacle that prevents it. */
export function planSplit(ctx: PlanContext, wish: SplitCandidate): PlannedSplit | SplitObstacle {
  const { keyspace, shardId, reason } = wish;
  const { db, wallClockMs: atMs } = ctx.view;
  const shard = db.shards.get(shardId);
  const [, slots] = slotRangesOfKeyspace(keyspace).find(([id]) => id === shardId) ?? [];
  if (shard?.confirmed === undefined || slots === undefined) return { kind: "creating", shardId };
  const obstacle = findKeyspaceSplitObstacle(ctx, keyspace) ?? whyNotNow(ctx, keyspace);
  if (obstacle !== undefined) return obstacle;
  if (slots.firstSlot === slots.lastSlot) return { kind: "oneSlot", shardId };
  const hold = ctx.holdOf(shard);
  if (hold !== undefined) return { kind: "held", shardId, hold };
  if (shard.operationId !== 0) return { kind: "changing", shardId, operationId: shard.operationId };
  const { status, facts } = checkShardAndPlanActions(ctx, shard);
  const leader = facts?.leader?.info;
  if (status.health !== "healthy" || leader?.split?.phase !== "open") {
    return { kind: "unhealthy", shardId, health: status.health, doing: status.doing, waits: status.waits };
  }
  const storage = storageOfApp(shard.spec.app);
  const cautions: SplitObstacle[] = [];
  for (const { hostId } of facts?.members.filter(({ role }) => role !== "witness") ?? []) {
    const lack = whyNoCapacityForSplit(ctx, hostId, leader.load, storage);
    if (lack !== undefined) return { kind: "noRoom", shardId, hostId, evidence: lack };
    const other = findSplitPreparingOnHost(ctx, hostId)?.shardId;
    if (other !== undefined) cautions.push({ kind: "hostSplitting", hostId, shardId: other });
    const resource = ctx.capacity.lackOf(hostId, shardId, "repair")?.resource.name;
    if (resource !== undefined) cautions.push({ kind: "lowRoom", shardId, hostId, resource });
  }
  const pauseMs = estimateSplitPauseMs(leader.load, storage);
  const pauseMaxMs = (PAUSE_SLACK_MS + PAUSES_MAX * pauseMs) * (keyspaceGrowthOf(keyspace).failures > 0 ? 2 : 1);
  const atSlot = cutSlot(slots, wish.toward);
  const { lineage, configChangeIndex: cci } = shard.confirmed;
  const afterSplitId = leader.split.splitId;
  const halves = `${slots.firstSlot}-${atSlot - 1} and ${atSlot}-${slots.lastSlot}`;
  return {
    command: { kind: "beginSplit", shardId, atSlot, lineage, cci, afterSplitId, pauseMaxMs, reason, atMs },
    expectedPauseMs: pauseMs,
    lines: [
      `shard ${shardId} of keyspace ${keyspace.name} will be split into two new shards on its hosts, with slots ${halves}`,
      `it has ${describeSplitSize(leader.load, storage)}, so its calls wait for ${describeSplitPause(pauseMs)}`,
    ],
    cautions,
  };
}

/** Like `planSplit`, but throws the obstacle. */
export function planSplitOrThrow(ctx: PlanContext, wish: SplitCandidate): AcceptedSplit {
  const planned = planSplit(ctx, wish);
  if ("kind" in planned) {
    const { code, text } = toSplitRefusal(planned);
    throw new OpError(code, text);
  }
  const { command, expectedPauseMs, lines, cautions } = planned;
  const warnings = cautions.map((caution) => `warning: ${splitObstacleText(caution)}`);
  const against = describeLongSplitPause(wish.shardId, expectedPauseMs);
  return { command, expectedPauseMs, lines: [...lines, ...warnings], warnings, against };
}

/** Converts an obstacle into the error with which an admin request for a split is refused. */
export function toSplitRefusal(obstacle: SplitObstacle): SplitRefusal {
  return { code: codeOf(obstacle), text: splitObstacleText(obstacle) };
}

function codeOf(obstacle: SplitObstacle): ErrorCode {
  if (obstacle.kind === "changing" || obstacle.kind === "siblingSplit") return "DL_ERR_OPERATION_OPEN";
  const isWarming = obstacle.kind === "restrained" && obstacle.restraints.some(({ kind }) => kind === "warmUp");
  return isWarming ? "DL_ERR_WARMING_UP" : "DL_ERR_REJECTED";
}

/** Returns the obstacle for a pause that is so long that an operator must consent; undefined for a shorter pause. */
export function findLongSplitPauseObstacle(shardId: ShardId, pauseMs: number): SplitObstacle | undefined {
  return pauseMs <= SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX ? undefined : { kind: "longPause", shardId, pauseMs };
}

/** Explains that the pause of a split is so long that an operator must consent. Returns "" for a shorter pause. */
export function describeLongSplitPause(shardId: ShardId, pauseMs: number): string {
  const obstacle = findLongSplitPauseObstacle(shardId, pauseMs);
  return obstacle === undefined ? "" : splitObstacleText(obstacle);
}

/**
 * Decides where a shard's range of hash slots is cut, and returns the first slot of the second child. The range is
 * usually halved. But suppose that the keyspace grows to `toward` shards, and this range must become three shards. The
 * range is then cut after its first third, so that a later split of the rest gives three equal shards.
 */
function cutSlot({ firstSlot, lastSlot }: SlotBounds, toward = 0): number {
  const slots = lastSlot - firstSlot + 1;
  const pieces = Math.max(2, Math.round((slots * toward) / KEYSPACE_SLOT_COUNT));
  return firstSlot + Math.max(1, Math.round((slots * Math.floor(pieces / 2)) / pieces));
}

function whyNotNow(ctx: PlanContext, { name, ranges }: KeyspaceRecord): SplitObstacle | undefined {
  const { db, isBackingUp } = ctx.view;
  if (ranges.length >= KEYSPACE_SHARDS_MAX) return { kind: "shardsMax", max: KEYSPACE_SHARDS_MAX };
  if (!ctx.mayPlan) return { kind: "restrained", restraints: ctx.restraints };
  const open = listOpenSplits(db).find(({ keyspace }) => keyspace === name);
  if (open !== undefined) return { kind: "siblingSplit", shardId: open.shardId, operationId: open.splitId };
  if (isBackingUp === true || db.backups.running !== undefined) return { kind: "backup" };
  // Every shard of the keyspace needs a leader. The shard being split serves no calls until its objects' messages have
  // reached the other shards, and a shard without a leader cannot accept those messages.
  const down = ranges.find(({ shardId }) => ctx.current.leaderOf(shardId) === undefined);
  return down && { kind: "noLeader", keyspace: name, firstSlot: down.firstSlot };
}
