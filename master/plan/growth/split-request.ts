/**
 * Decides whether the split of a shard may begin now, and builds its command. Admin requests and automatic splits use
 * the same checks.
 */

import { KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import { type ErrorCode, OpError } from "../../../shared/errors.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import {
  isFeatureEnabled,
  KEYSPACE_SHARDS_MAX,
  type KeyspaceRecord,
  listOpenSplits,
  type MasterCommand,
  type SlotBounds,
  slotRangesOfKeyspace,
} from "../../db/index.js";
import { checkShardAndPlanActions } from "../check/shard-rules.js";
import { capacityShortageText } from "../costs/capacity-tracker.js";
import {
  describeSplitPause,
  describeSplitSize,
  estimateSplitCopyMs,
  estimateSplitPauseMs,
  isSplitPrepared,
  SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX,
  secondsText,
  splitStorageOf,
  splitTimeLimitMs,
} from "../costs/split-pause.js";
import type { PlanContext } from "../pass/plan-context.js";
import { describeWaitReasons } from "../pass/wait-text.js";
import { findSplitOnHost, whyNoCapacityForSplit } from "./split-capacity.js";

/** A shard that an operator or the planner wants to split. It is not yet checked whether the split may begin. */
export interface SplitCandidate {
  readonly keyspace: KeyspaceRecord;
  readonly shardId: ShardId;
  /** The number of shards that the keyspace is growing to. If this field is absent, the shard is halved. */
  readonly toward?: number;
  readonly reason: string;
}

/** Why a split does not begin. An admin request for the split is refused with this error. */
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
  readonly cautions: readonly string[];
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
): SplitRefusal | undefined {
  if (isCopy === true) return refuse(`keyspace ${name} is a copy from a backup: promote it first`);
  const leaders = ranges.flatMap(({ shardId }) => ctx.current.leaderOf(shardId) ?? []);
  const other = leaders.find(({ info }) => info.split === undefined && !info.pending && info.fault === "");
  return other && refuseMachine(ctx, other.hostId, other.info.app);
}

/** A replica of a custom or key-value state machine reports no phase if it cannot be split. */
function refuseMachine({ view }: PlanContext, hostId: HostId, app: string): SplitRefusal {
  if (!isFeatureEnabled(view.db, "commandsOf12"))
    return refuse(
      `app ${app} has no objects, so its shards can be split only when all processes run 0.12`,
      "DL_ERR_VERSION",
    );
  return refuse(`app ${app} cannot be split, because its state machine on host ${hostId} has no method retain`);
}

/**
 * A split refuses a key that belongs to another shard, which shows that calls were routed by another key than they store.
 * But all keys belong to a keyspace's only shard.
 */
export function uncheckedKeyWarnings(ctx: PlanContext, { ranges: [only, second] }: KeyspaceRecord): string[] {
  if (second !== undefined || ctx.current.leaderOf(only?.shardId ?? 0)?.info.split?.machine === undefined) return [];
  return ["warning: after the split, data is found only by calls that are routed by the key under which it is stored"];
}

/** Checks whether the shard may be split now. Returns the planned split, or the obstacle that prevents it. */
export function planSplit(ctx: PlanContext, wish: SplitCandidate): PlannedSplit | SplitRefusal {
  const { keyspace, shardId, reason } = wish;
  const { db, wallClockMs: atMs } = ctx.view;
  const shard = db.shards.get(shardId);
  const [, slots] = slotRangesOfKeyspace(keyspace).find(([id]) => id === shardId) ?? [];
  if (shard?.confirmed === undefined || slots === undefined) return refuse(`shard ${shardId} is still being created`);
  const obstacle = findKeyspaceSplitObstacle(ctx, keyspace) ?? whyNotNow(ctx, keyspace);
  if (obstacle !== undefined) return obstacle;
  if (slots.firstSlot === slots.lastSlot) return refuse(`shard ${shardId} has only one slot`);
  const hold = ctx.holdOf(shard);
  if (hold !== undefined) return refuse(`shard ${shardId} is ${hold.text}`);
  if (shard.operationId !== 0)
    return refuse(`operation ${shard.operationId} is changing shard ${shardId}`, "DL_ERR_OPERATION_OPEN");
  const { status, facts } = checkShardAndPlanActions(ctx, shard);
  const leader = facts?.leader?.info;
  if (status.health !== "healthy" || leader?.split?.phase !== "open") {
    const why = [status.doing, describeWaitReasons(status.waits)].filter((text) => text !== "").join("; ");
    return refuse(`shard ${shardId} is not healthy: ${why || status.health}`);
  }
  const storage = splitStorageOf(shard.spec.app, leader);
  const cautions: string[] = [];
  for (const { hostId, replicaId } of facts?.members.filter(({ role }) => role !== "witness") ?? []) {
    if (
      leader.split.machine !== undefined &&
      ctx.view.reports.replicaOn(hostId, shardId, replicaId)?.split === undefined
    )
      return refuseMachine(ctx, hostId, shard.spec.app);
    const lack = whyNoCapacityForSplit(ctx, hostId, leader.load, storage);
    if (lack !== undefined) return refuse(`shard ${shardId} cannot be split, because host ${hostId} has ${lack}`);
    const other = findSplitOnHost(ctx, hostId)?.shardId;
    if (other !== undefined) cautions.push(`${hostId} is splitting shard ${other}, so both pauses get longer`);
    const resource = ctx.capacity.lackOf(hostId, shardId, "repair")?.resource.name;
    if (resource !== undefined) cautions.push(capacityShortageText(resource, hostId, shardId));
  }
  const pauseMs = estimateSplitPauseMs(db, leader.load, storage);
  const pauseMaxMs = splitTimeLimitMs(keyspace, estimateSplitCopyMs(leader.load, storage));
  const atSlot = cutSlot(slots, wish.toward);
  const { lineage, configChangeIndex: cci } = shard.confirmed;
  const afterSplitId = leader.split.splitId;
  const halves = `${slots.firstSlot}-${atSlot - 1} and ${atSlot}-${slots.lastSlot}`;
  return {
    command: {
      kind: "beginSplit",
      shardId,
      atSlot,
      lineage,
      cci,
      afterSplitId,
      pauseMaxMs,
      reason,
      atMs,
      ...(isSplitPrepared(db, storage) && { isPrepared: true }),
    },
    expectedPauseMs: pauseMs,
    lines: [
      `shard ${shardId} of keyspace ${keyspace.name} will be split into two new shards on its hosts, with slots ${halves}`,
      `it has ${describeSplitSize(leader.load, storage)}, so its calls wait for ${describeSplitPause(pauseMs)}`,
      ...uncheckedKeyWarnings(ctx, keyspace),
    ],
    cautions,
  };
}

/** Like `planSplit`, but throws the obstacle. */
export function planSplitOrThrow(ctx: PlanContext, wish: SplitCandidate): AcceptedSplit {
  const planned = planSplit(ctx, wish);
  if ("code" in planned) throw new OpError(planned.code, planned.text);
  const { command, expectedPauseMs, lines, cautions } = planned;
  const warnings = cautions.map((caution) => `warning: ${caution}`);
  const against = describeLongSplitPause(wish.shardId, expectedPauseMs) ?? "";
  return { command, expectedPauseMs, lines: [...lines, ...warnings], warnings, against };
}

function refuse(text: string, code: ErrorCode = "DL_ERR_REJECTED"): SplitRefusal {
  return { code, text };
}

/** Explains that the pause of a split is so long that an operator must consent. Returns undefined for a shorter pause. */
export function describeLongSplitPause(shardId: ShardId, pauseMs: number): string | undefined {
  if (pauseMs <= SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX) return undefined;
  const what = `a split would pause shard ${shardId} for about ${secondsText(pauseMs)}`;
  return `${what}, which is more than ${secondsText(SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX)}: accept that with --allow-pause`;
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

function whyNotNow(ctx: PlanContext, { name, ranges }: KeyspaceRecord): SplitRefusal | undefined {
  const { db, isBackingUp } = ctx.view;
  if (ranges.length >= KEYSPACE_SHARDS_MAX) return refuse(`a keyspace has at most ${KEYSPACE_SHARDS_MAX} shards`);
  if (!ctx.mayPlan) {
    const code = ctx.restraints.some(({ kind }) => kind === "warmUp") ? "DL_ERR_WARMING_UP" : "DL_ERR_REJECTED";
    return refuse(`the masters are making no changes at the moment: ${describeWaitReasons(ctx.restraints)}`, code);
  }
  const open = listOpenSplits(db).find(({ keyspace }) => keyspace === name);
  if (open !== undefined)
    return refuse(
      `operation ${open.splitId} is splitting shard ${open.shardId} of the same keyspace`,
      "DL_ERR_OPERATION_OPEN",
    );
  if (isBackingUp === true || db.backups.running !== undefined) return refuse("a backup is in progress");
  // Every shard of the keyspace needs a leader. The shard being split serves no calls until its objects' messages have
  // reached the other shards, and a shard without a leader cannot accept those messages.
  const down = ranges.find(({ shardId }) => ctx.current.leaderOf(shardId) === undefined);
  return down && refuse(`the shard of keyspace ${name} that begins at slot ${down.firstSlot} has no leader`);
}
