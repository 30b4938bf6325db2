/** Begins the splits that keyspaces need to reach their wanted number of shards. A keyspace has one split at a time. */
import { backoffMs } from "../../../shared/retries/backoff.js";
import { pluralize } from "../../../shared/text/count.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { type KeyspaceRecord, keyspaceGrowthOf, listOpenSplits, slotRangesOfKeyspace } from "../../db/index.js";
import { estimateSplitPauseMs, secondsText, splitStorageOf } from "../costs/split-pause.js";
import { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction, PlanView } from "../pass/types.js";
import type { TextWait } from "../pass/waits.js";
import { buildMasterCommandAction } from "../repair/host-requests.js";
import { chooseAutoSplit, createGrowthWait } from "./auto-shards.js";
import {
  type AcceptedSplit,
  describeLongSplitPause,
  findKeyspaceSplitObstacle,
  type PlannedSplit,
  planSplit,
  planSplitOrThrow,
  type SplitCandidate,
  type SplitRefusal,
  uncheckedKeyWarnings,
} from "./split-request.js";

/** The backoff after an aborted split, as a multiple of `retryMs`. It doubles with each further abort. */
const BACKOFF_RETRIES = 4;
/** A new shard serves for this long before it is frozen again, so that no call waits through two splits. */
const CHILD_REST_MS = 2_000;
/** If a keyspace's first candidates cannot be split now, a pass tries further shards, up to this many in total. */
const WISHES_MAX = 8;

interface Share {
  readonly shardId: ShardId;
  readonly slots: number;
  pieces: number;
}

/** The commands that begin splits in this pass, and the reasons why other wanted splits wait. */
export interface KeyspaceGrowthPlan {
  readonly actions: readonly PlannedAction[];
  readonly waits: readonly TextWait[];
}

/** Plans the next split of each keyspace that needs more shards. At most one split begins per planning pass. */
export function planKeyspaceGrowth(ctx: PlanContext): KeyspaceGrowthPlan {
  const actions: PlannedAction[] = [];
  const waits: TextWait[] = [];
  const splitting = new Set(listOpenSplits(ctx.view.db).map(({ keyspace }) => keyspace));
  for (const keyspace of ctx.view.db.keyspaces.values()) {
    const next = splitting.has(keyspace.name) ? undefined : nextSplit(ctx, keyspace);
    if (next === undefined) continue;
    if ("kind" in next) waits.push(next);
    // Only one split begins per pass, so that the next pass knows which hosts are busy with it.
    else if (actions.length === 0)
      actions.push(buildMasterCommandAction(next.command.shardId, next.command, next.command.reason));
  }
  return { actions, waits };
}

/** Describes the keyspace's split in progress, or why its next split waits. Returns "" if no split is wanted. */
export function explainKeyspaceGrowth(view: PlanView, keyspace: KeyspaceRecord): string {
  const open = listOpenSplits(view.db).find((split) => split.keyspace === keyspace.name);
  if (open?.stage === "aborted") return `operation ${open.splitId} was aborted, and shard ${open.shardId} is thawed`;
  if (open !== undefined) return `operation ${open.splitId} is splitting shard ${open.shardId}`;
  if (keyspace.growth === undefined) return "";
  const next = nextSplit(new PlanContext(view), keyspace);
  if (next === undefined) return "";
  return "kind" in next ? `${next.text}` : `shard ${next.command.shardId} is split next: ${next.command.reason}`;
}

/** Plans an operator's request to split one shard in half. Throws an OpError if the split cannot begin. */
export function planRequestedSplit(view: PlanView, wish: SplitCandidate): AcceptedSplit {
  return planSplitOrThrow(new PlanContext(view), wish);
}

/** The predicted effect of growing a keyspace to more shards. */
export interface KeyspaceGrowthForecast {
  readonly obstacle: SplitRefusal | undefined;
  readonly lines: readonly string[];
  /**
   * Why the split needs the consent of an operator: it would pause its shard for a long time. Empty if no consent is
   * needed.
   */
  readonly against: string;
}

/** Describes the splits that growing the keyspace to `wanted` shards would cause, and the longest pause among them. */
export function forecastKeyspaceGrowth(
  view: PlanView,
  keyspace: KeyspaceRecord,
  wanted: number | "auto",
): KeyspaceGrowthForecast {
  const ctx = new PlanContext(view);
  const { name, ranges, spec } = keyspace;
  const obstacle = findKeyspaceSplitObstacle(ctx, keyspace);
  if (wanted === "auto") {
    const next = chooseAutoSplit(ctx, keyspace);
    const now =
      next === undefined ? [] : ["kind" in next ? `${next.text}` : `shard ${next.shardId} is split: ${next.reason}`];
    return {
      obstacle,
      lines: [
        `the masters choose the number of shards of keyspace ${name}`,
        ...now,
        ...uncheckedKeyWarnings(ctx, keyspace),
      ],
      against: "",
    };
  }
  const [longest] = sharesOf(keyspace, wanted)
    .map(({ shardId }) => {
      const leader = ctx.current.leaderOf(shardId)?.info;
      return { shardId, pauseMs: estimateSplitPauseMs(ctx.view.db, leader?.load, splitStorageOf(spec.app, leader)) };
    })
    .sort((a, b) => b.pauseMs - a.pauseMs);
  if (longest === undefined)
    return { obstacle, lines: [`keyspace ${name} stays at ${pluralize(wanted, "shard")}`], against: "" };
  const lines = [
    `keyspace ${name} grows from ${ranges.length} to ${pluralize(wanted, "shard")}, by one split at a time`,
    `calls of a shard wait while it is split, those of shard ${longest.shardId} longest: about ${secondsText(longest.pauseMs)}`,
    ...uncheckedKeyWarnings(ctx, keyspace),
  ];
  return { obstacle, lines, against: describeLongSplitPause(longest.shardId, longest.pauseMs) ?? "" };
}

function nextSplit(ctx: PlanContext, keyspace: KeyspaceRecord): PlannedSplit | TextWait | undefined {
  const { wanted, allowsPause, failures, failedAtMs } = keyspaceGrowthOf(keyspace);
  const wishes = wanted === "auto" ? autoWishes(ctx, keyspace) : countWishes(keyspace, wanted);
  if ("kind" in wishes) return wishes;
  const [first] = wishes;
  if (first === undefined) return undefined;
  const { retryMs, retryMaxMs } = ctx.view.config;
  const sinceMs = ctx.view.wallClockMs - failedAtMs;
  const waitMs = failures === 0 ? 0 : backoffMs(BACKOFF_RETRIES * retryMs, retryMaxMs, failures - 1);
  if (sinceMs >= 0 && sinceMs < waitMs) {
    const last = failures === 1 ? "the last split was" : `the last ${failures} splits were`;
    const cause = ctx.view.db.history.findLast(
      ({ kind, shardId }) => kind === "split" && keyspace.ranges.some((range) => range.shardId === shardId),
    );
    const obstacle = `${last} aborted${cause ? ` (${cause.note})` : ""}, and the next one waits for ${secondsText(waitMs)} after that`;
    return createGrowthWait(keyspace, first.reason, obstacle);
  }
  let why: string | undefined;
  for (const wish of wishes.slice(0, WISHES_MAX)) {
    const planned = planSplit(ctx, wish);
    if ("code" in planned) {
      why ??= planned.text;
      continue;
    }
    const obstacle =
      planned.cautions[0] ??
      (allowsPause ? undefined : describeLongSplitPause(wish.shardId, planned.expectedPauseMs)) ??
      (planned.command.isPrepared ? undefined : whyTooYoung(ctx, wish.shardId));
    if (obstacle === undefined) return planned;
    why ??= obstacle;
  }
  return why === undefined ? undefined : createGrowthWait(keyspace, first.reason, why);
}

function whyTooYoung({ view: { db, wallClockMs } }: PlanContext, shardId: ShardId): string | undefined {
  const birth = [...db.splits.values()].find(({ children }) => children.some((child) => child.shardId === shardId));
  const ageMs = wallClockMs - (birth?.changedAtMs ?? Number.NEGATIVE_INFINITY);
  return ageMs >= 0 && ageMs < CHILD_REST_MS ? `shard ${shardId} first answers the calls of its own split` : undefined;
}

function autoWishes(ctx: PlanContext, keyspace: KeyspaceRecord): SplitCandidate[] | TextWait {
  const next = chooseAutoSplit(ctx, keyspace);
  if (next === undefined || "kind" in next) return next ?? [];
  return [{ keyspace, ...next }];
}

function countWishes(keyspace: KeyspaceRecord, wanted: number): SplitCandidate[] {
  const reason = `it has ${keyspace.ranges.length} of ${pluralize(wanted, "shard")}`;
  return sharesOf(keyspace, wanted).map(({ shardId }) => ({ keyspace, shardId, toward: wanted, reason }));
}

/**
 * Each shard of a keyspace owns a range of hash slots, and thus a part of the keys. Returns the shards that must be
 * split to get `wanted` slot ranges that are as equal as possible. The shards with the most slots come first.
 */
function sharesOf(keyspace: KeyspaceRecord, wanted: number): Share[] {
  if (wanted <= keyspace.ranges.length) return [];
  const shares = slotRangesOfKeyspace(keyspace).map(([shardId, { firstSlot, lastSlot }]): Share => {
    return { shardId, slots: lastSlot - firstSlot + 1, pieces: 1 };
  });
  for (let count = shares.length; count < wanted; count++) {
    shares.reduce((best, next) => (next.slots * best.pieces > best.slots * next.pieces ? next : best)).pieces += 1;
  }
  return shares.filter(({ pieces }) => pieces > 1).sort((a, b) => b.slots - a.slots);
}
