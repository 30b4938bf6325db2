/** Decides whether the split of a shard may begin now, and builds its command. Operators and the planner ask alike. */
import { SLOTS } from "../../../shared/codec/slots.js";
import { type ErrorCode, OpError } from "../../../shared/errors.js";
import { FEATURES, versionOfLevel } from "../../../shared/types/features.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { storageOf } from "../../../shared/types/storage.js";
import {
  type Command,
  growthOf,
  KEYSPACE_SHARDS_MAX,
  type KeyspaceRecord,
  openSplits,
  type SlotBounds,
  slotsOf,
  supports,
} from "../../db/index.js";
import type { PlanContext } from "../context.js";
import { passShard } from "../shard-rules.js";
import { expectedPauseMs, PAUSE_MS_MAX, weightText } from "./pause.js";
import { splitOn, whyNoRoom } from "./room.js";

/** A split is aborted after this time and so many expected pauses. After an abort the next one gets twice as long. */
const PAUSE_SLACK_MS = 10_000;
const PAUSES_MAX = 4;

export interface SplitWish {
  readonly keyspace: KeyspaceRecord;
  readonly shardId: ShardId;
  /** The number of shards to which the split is a step. Without it the shard is halved. */
  readonly toward?: number;
  readonly reason: string;
}

export interface Obstacle {
  readonly code: ErrorCode;
  readonly text: string;
}

export interface OrderedSplit {
  readonly command: Extract<Command, { readonly kind: "beginSplit" }>;
  readonly expectedPauseMs: number;
  /** Description of what will happen. */
  readonly lines: readonly string[];
  /** The lines with which an order goes on, and for which a split of the masters waits. */
  readonly warnings: readonly string[];
  /** Why the split needs the consent of an operator. Empty if no consent is needed. */
  readonly against: string;
}

/** Why no shard of this keyspace can ever be split as things are. */
export function keyspaceObstacle(ctx: PlanContext, { name, isCopy, ranges }: KeyspaceRecord): Obstacle | undefined {
  if (!supports(ctx.view.db, "beginSplit")) {
    const level = FEATURES.beginSplit;
    const what = `install version ${versionOfLevel(level)} or later on all hosts and masters`;
    return { code: "DL_ERR_VERSION", text: `a split needs feature level ${level}: ${what}` };
  }
  if (isCopy === true) return rejected(`keyspace ${name} is a copy from a backup: promote it first`);
  const leaders = ranges.flatMap(({ shardId }) => ctx.current.leaderOf(shardId) ?? []);
  const other = leaders.find(({ info }) => info.split === undefined && !info.pending && info.fault === "");
  return other && rejected(`app ${other.info.app} has no objects, and only shards of objects can be split`);
}

export function planSplit(ctx: PlanContext, wish: SplitWish): OrderedSplit | Obstacle {
  const { keyspace, shardId, reason } = wish;
  const { db, wallClockMs: atMs } = ctx.view;
  const shard = db.shards.get(shardId);
  const [, slots] = slotsOf(keyspace).find(([id]) => id === shardId) ?? [];
  if (shard?.confirmed === undefined || slots === undefined) return rejected(`shard ${shardId} is still being created`);
  const obstacle = keyspaceObstacle(ctx, keyspace) ?? whyNotNow(ctx, keyspace);
  if (obstacle !== undefined) return obstacle;
  if (slots.firstSlot === slots.lastSlot) return rejected(`shard ${shardId} has only one slot`);
  if (ctx.holdOf(shard) !== "") return rejected(`shard ${shardId} is ${ctx.holdOf(shard)}`);
  if (shard.operationId !== 0) {
    return { code: "DL_ERR_OPERATION_OPEN", text: `operation ${shard.operationId} is changing shard ${shardId}` };
  }
  const { status, facts } = passShard(ctx, shard);
  const leader = facts?.leader?.info;
  if (status.health !== "healthy" || leader?.split?.phase !== "open") {
    const why = [status.doing, status.waiting].filter((text) => text !== "").join("; ");
    return rejected(`shard ${shardId} is not healthy: ${why || status.health}`);
  }
  const storage = storageOf(shard.spec.app);
  const warnings: string[] = [];
  for (const { hostId } of facts?.members.filter(({ role }) => role !== "witness") ?? []) {
    const lack = whyNoRoom(ctx, hostId, leader.load, storage);
    if (lack !== undefined) return rejected(`shard ${shardId} cannot be split, because host ${hostId} has ${lack}`);
    const other = splitOn(ctx, hostId)?.shardId;
    if (other !== undefined) warnings.push(`warning: ${hostId} is splitting shard ${other}, so both pauses get longer`);
    warnings.push(...ctx.room.warnings(hostId, shardId));
  }
  const pauseMs = expectedPauseMs(leader.load, storage);
  const pauseMaxMs = (PAUSE_SLACK_MS + PAUSES_MAX * pauseMs) * (growthOf(keyspace).failures > 0 ? 2 : 1);
  const atSlot = cutSlot(slots, wish.toward);
  const { lineage, configChangeIndex: cci } = shard.confirmed;
  const afterSplitId = leader.split.splitId;
  const halves = `${slots.firstSlot}-${atSlot - 1} and ${atSlot}-${slots.lastSlot}`;
  return {
    command: { kind: "beginSplit", shardId, atSlot, lineage, cci, afterSplitId, pauseMaxMs, reason, atMs },
    expectedPauseMs: pauseMs,
    lines: [
      `shard ${shardId} of keyspace ${keyspace.name} is split into two new shards on its hosts, with slots ${halves}`,
      `it has ${weightText(leader.load, storage)}, so its calls wait for about ${secondsText(pauseMs)}`,
      ...warnings,
    ],
    warnings,
    against: pauseObjection(shardId, pauseMs),
  };
}

/** Like `planSplit`, but throws the obstacle. */
export function orderSplit(ctx: PlanContext, wish: SplitWish): OrderedSplit {
  const planned = planSplit(ctx, wish);
  if ("code" in planned) throw new OpError(planned.code, planned.text);
  return planned;
}

export function pauseObjection(shardId: ShardId, pauseMs: number): string {
  if (pauseMs <= PAUSE_MS_MAX) return "";
  const what = `a split would pause shard ${shardId} for about ${secondsText(pauseMs)}`;
  return `${what}, which is more than ${secondsText(PAUSE_MS_MAX)}: accept that with --allow-pause`;
}

export function secondsText(ms: number): string {
  return `${Math.ceil(ms / 100) / 10} s`;
}

/** The first slot of the second child. A range that is to become three shards is cut after a third, so all are equal. */
function cutSlot({ firstSlot, lastSlot }: SlotBounds, toward = 0): number {
  const slots = lastSlot - firstSlot + 1;
  const pieces = Math.max(2, Math.round((slots * toward) / SLOTS));
  return firstSlot + Math.max(1, Math.round((slots * Math.floor(pieces / 2)) / pieces));
}

function whyNotNow(ctx: PlanContext, { name, ranges }: KeyspaceRecord): Obstacle | undefined {
  const { db, detector, isBackingUp } = ctx.view;
  if (ranges.length >= KEYSPACE_SHARDS_MAX) return rejected(`a keyspace has at most ${KEYSPACE_SHARDS_MAX} shards`);
  if (!ctx.mayPlan) {
    const code = detector.mode === "warming" ? "DL_ERR_WARMING_UP" : "DL_ERR_REJECTED";
    return { code, text: `the masters are making no changes at the moment: ${ctx.restraints.join("; ")}` };
  }
  const open = openSplits(db).find(({ keyspace }) => keyspace === name);
  if (open !== undefined) {
    const text = `operation ${open.splitId} is splitting shard ${open.shardId} of the same keyspace`;
    return { code: "DL_ERR_OPERATION_OPEN", text };
  }
  if (isBackingUp === true || db.backups.running !== undefined) return rejected("a backup is in progress");
  // The parent stays frozen until its messages to the other shards are delivered.
  const down = ranges.find(({ shardId }) => ctx.current.leaderOf(shardId) === undefined);
  return down && rejected(`the shard of keyspace ${name} that begins at slot ${down.firstSlot} has no leader`);
}

function rejected(text: string): Obstacle {
  return { code: "DL_ERR_REJECTED", text };
}
