/**
 * The policy of `--shards auto`: which shard of a keyspace should be split now, and why.
 *
 * Shards are never merged, so the policy must converge, and must not react to temporary conditions:
 * - The policy uses the number of hosts and the shard sizes, never the load. The load may come from a single key, and a
 *   split cannot divide a key.
 * - The bytes of tasks, messages and stored answers (`workBytes`) make a split's pause longer, but are no reason for a
 *   split.
 * - A host counts only when it has been up for `calmMs`.
 * - A shard that is large because of a few objects is not split. Without this rule, the shard would be halved again and
 *   again, down to one slot.
 *
 * The policy keeps no memory, so a new leading master makes the same decisions.
 */

import { pluralize } from "../../../shared/text/count.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { ShardLoad } from "../../../shared/types/replica-report.js";
import type { SplitReport } from "../../../shared/types/split.js";
import {
  type HostRecord,
  type KeyspaceRecord,
  keyspaceGrowthOf,
  type ShardSpec,
  slotRangesOfKeyspace,
} from "../../db/index.js";
import { HOST_STATE_TRAITS } from "../../detect/index.js";
import { matchesHostFilters } from "../costs/placement-rules.js";
import {
  describeSplitPause,
  describeSplitSize,
  effectiveSplitBytes,
  estimateSplitPauseMs,
  SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX,
  type SplitStorage,
  splitStorageOf,
} from "../costs/split-pause.js";
import { PlanContext } from "../pass/plan-context.js";
import type { PlanView } from "../pass/types.js";
import { describeWaitReason, REPAIRS_FIRST, WINDOW_CLOSED } from "../pass/wait-text.js";
import { lazy, type Sentence, type TextWait } from "../pass/waits.js";
import { findBrokenPlacementRule } from "../placement/placement.js";

/**
 * The weight (a size in bytes, see `effectiveSplitBytes` in split-pause.ts) at which a shard is split automatically.
 *
 * The split must happen before the shard really reaches `LARGE_BYTES` (64 MiB), where operators get a warning. A
 * reported size may be too low by a quarter, so this threshold is about three quarters of `LARGE_BYTES`.
 */
export const AUTO_SPLIT_BYTES = 50_000_000;
/**
 * Operators are warned about shards of at least this weight (a size in bytes, see `effectiveSplitBytes` in split-pause.ts).
 * `--shards auto` splits shards before they reach this weight. At nearly twice this weight, a split pauses the shard
 * for so long that the split needs the operator's consent.
 */
const LARGE_BYTES = 64 * 1024 * 1024;
const SHARDS_MAX = 1_024;

/** The next split that `--shards auto` wants for a keyspace, or why that split has to wait. */
export type AutoSplitDecision =
  /** `toward` is the number of shards that the keyspace is growing to. If `toward` is absent, the shard is halved. */
  | { readonly shardId: ShardId; readonly toward?: number; readonly reason: string }
  /** A split is due, but has to wait. */
  | TextWait;

interface Part {
  readonly shardId: ShardId;
  readonly slots: number;
  /** The shard's load; undefined while no leader reports it. */
  readonly load: ShardLoad | undefined;
  /** Undefined if the shard cannot be split. */
  readonly split: SplitReport | undefined;
  readonly storage: SplitStorage;
  readonly weight: number;
}

/** Why a shard is not split. Only the obstacles that other rules ask for have a kind. */
interface SplitObstacle {
  readonly kind?: "fewObjects" | "oversized" | "unsized";
  readonly text: Sentence;
}

interface Wish {
  readonly part: Part;
  readonly toward?: number;
  readonly reason: string;
  /** Why this shard is not split; undefined if it may be. */
  readonly obstacle: SplitObstacle | undefined;
}

/** The number of shards with which a keyspace begins: one for each host that can lead a shard. */
export function initialShardCount(view: PlanView, spec: ShardSpec): number {
  const hosts = hostsFor(new PlanContext(view), spec);
  return Math.min(SHARDS_MAX, Math.max(1, hosts.length));
}

/**
 * Returns the shard that should be split next, or why a due split has to wait. Undefined if the keyspace has all the
 * shards that it needs. Must only be called while none of the keyspace's shards is being split.
 */
export function chooseAutoSplit(ctx: PlanContext, keyspace: KeyspaceRecord): AutoSplitDecision | undefined {
  if (keyspace.isCopy === true || keyspace.ranges.some(({ shardId }) => shardId === 0)) return undefined;
  const parts = partsOf(ctx, keyspace);
  const wishes = [...forSize(ctx, parts), ...forHosts(ctx, keyspace, parts)];
  const wish = wishes.find(({ obstacle }) => obstacle === undefined) ?? wishes[0];
  if (wish === undefined) return undefined;
  const isAtShardLimit = parts.length >= SHARDS_MAX;
  const obstacle = isAtShardLimit
    ? `a keyspace has at most ${SHARDS_MAX} shards`
    : (wish.obstacle?.text ?? whyNotNow(ctx));
  const { part, toward, reason } = wish;
  return obstacle === undefined
    ? { shardId: part.shardId, ...(toward !== undefined && { toward }), reason }
    : createGrowthWait(keyspace, reason, obstacle);
}

/** Returns the wait of a keyspace that needs a split for `reason`. */
export function createGrowthWait({ name }: KeyspaceRecord, reason: string, obstacle: Sentence): TextWait {
  return { kind: "growth", text: `keyspace ${name} is not split although ${reason}: ${obstacle}` };
}

/**
 * Counts the oversized shards. `--shards auto` would split these shards for their size, but the pause would be so long
 * that an operator must consent, so they are not split automatically.
 */
export function countOversizedShards(view: PlanView): number {
  const ctx = new PlanContext(view);
  return [...view.db.keyspaces.values()]
    .filter((one) => keyspaceGrowthOf(one).wanted === "auto" && one.isCopy !== true && one.ranges.length < SHARDS_MAX)
    .flatMap((keyspace) =>
      forSize(ctx, partsOf(ctx, keyspace)).filter(({ obstacle }) => obstacle?.kind === "oversized"),
    ).length;
}

/**
 * For each keyspace whose large shards should be split soon, returns a warning line and the number of those shards. The
 * result also covers keyspaces that do not use `--shards auto`.
 */
export function largeShardWarnings(view: PlanView): { readonly count: number; readonly line: string }[] {
  const ctx = new PlanContext(view);
  return [...view.db.keyspaces.values()].flatMap((keyspace) => {
    const { name, isCopy, ranges } = keyspace;
    if (isCopy === true || ranges.length >= SHARDS_MAX) return [];
    const large = forSize(ctx, partsOf(ctx, keyspace)).filter(
      ({ part, obstacle }) =>
        part.weight >= LARGE_BYTES &&
        part.slots > 1 &&
        part.split !== undefined &&
        obstacle?.kind !== "unsized" &&
        obstacle?.kind !== "fewObjects",
    );
    const [largest] = large;
    if (largest === undefined) return [];
    const { shardId, load, storage } = largest.part;
    const pauseMs = estimateSplitPauseMs(view.db, load, storage);
    const others = large.length === 1 ? "" : ` (${large.length} shards are large)`;
    const command = `drumline shard split ${shardId}${pauseMs > SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX ? " --allow-pause" : ""}`;
    const pause = `a split pauses it for ${describeSplitPause(pauseMs)}`;
    return { count: large.length, line: `keyspace ${name}: ${largest.reason}${others}; ${pause}: ${command}` };
  });
}

function partsOf(ctx: PlanContext, keyspace: KeyspaceRecord): Part[] {
  return slotRangesOfKeyspace(keyspace).map(([shardId, { firstSlot, lastSlot }]) => {
    const leader = ctx.current.leaderOf(shardId)?.info;
    const [load, storage] = [leader?.load, splitStorageOf(keyspace.spec.app, leader)];
    const weight = effectiveSplitBytes(load, storage);
    return { shardId, slots: lastSlot - firstSlot + 1, load, split: leader?.split, storage, weight };
  });
}

/** The shards that are too large, the largest first. */
function forSize(ctx: PlanContext, parts: readonly Part[]): Wish[] {
  const large = parts.filter(({ weight }) => weight >= AUTO_SPLIT_BYTES);
  if (large.length === 0) return [];
  large.sort((a, b) => b.weight - a.weight);
  const byDensity = [...parts].sort((a, b) => densityOf(a) - densityOf(b));
  return large.map((part) => {
    const reason = `shard ${part.shardId} has grown to ${describeSplitSize(part.load, part.storage)}`;
    return { part, reason, obstacle: whyNotForSize(part, byDensity) ?? whyNotThis(ctx, part) };
  });
}

function densityOf({ weight, slots }: Part): number {
  return weight / slots;
}

/**
 * Returns an obstacle if the shard is large only because of a few large objects, which a split would not divide.
 *
 * Keys are spread evenly over the slots (the hash buckets that shards own). So the other shards show how large this
 * shard would be with ordinary objects alone: their median size per slot, times this shard's number of slots. If that
 * estimate is below half of `AUTO_SPLIT_BYTES`, the rest of the size is attributed to a few large objects.
 */
function whyNotForSize(part: Part, byDensity: readonly Part[]): SplitObstacle | undefined {
  if (part.split?.machine === "diskOfUnknownSize")
    return {
      kind: "unsized",
      text: "its state machine has no method getSizeBytes, and files need not shrink in a split",
    };
  const others = byDensity.filter((other) => other !== part);
  const usual = others[(others.length - 1) >> 1];
  if (usual === undefined || densityOf(usual) * part.slots >= AUTO_SPLIT_BYTES / 2) return undefined;
  const unknown = others.find(({ load }) => load === undefined);
  if (unknown !== undefined) return sizeUnknown(unknown);
  const text = "the other shards are far smaller, so it holds a few large objects, which a split does not divide";
  return { kind: "fewObjects", text };
}

function sizeUnknown({ shardId }: Part): SplitObstacle {
  return { text: lazy`the size of shard ${shardId} is not known yet` };
}

/** If there are more hosts than shards, returns the shards with the most slots as candidates for a split. */
function forHosts(ctx: PlanContext, keyspace: KeyspaceRecord, parts: readonly Part[]): Wish[] {
  const hosts = hostsFor(ctx, keyspace.spec);
  if (hosts.length <= parts.length) return [];
  const { calmMs } = ctx.view.config;
  const lasting = hosts.filter(({ hostId }) => {
    const host = ctx.host(hostId);
    return host?.state === "Up" && ctx.nowMs - host.sinceMs >= calmMs;
  });
  const early =
    lasting.length > parts.length ? undefined : { text: `a host counts when it has been up for ${calmMs / 1_000} s` };
  const closed = ctx.view.wallClockMs < ctx.view.balanceUntilMs ? undefined : { text: WINDOW_CLOSED };
  const reason = `there are ${hosts.length} hosts for ${pluralize(parts.length, "shard")}`;
  // Ranges that are as equal as possible can still differ by one slot. So a range that is one slot narrower counts as
  // the widest too.
  const widest = Math.max(...parts.map(({ slots }) => slots)) - 1;
  return parts
    .filter(({ slots }) => slots >= widest)
    .map((part) => ({
      part,
      reason,
      toward: hosts.length,
      obstacle: whyNotThis(ctx, part) ?? early ?? closed,
    }));
}

/** Hosts that report, are in use, and may lead a shard with this spec. */
function hostsFor(ctx: PlanContext, spec: ShardSpec): HostRecord[] {
  const { leader = [] } = ctx.rules(spec);
  const able = ctx.hosts.filter((host) => {
    if (!host.admitted || ctx.steadyDataSet(host.hostId) === undefined || !host.apps.includes(spec.app)) return false;
    return findBrokenPlacementRule(ctx, host, { spec, role: "voter", staying: [] }) === undefined;
  });
  const preferred = able.filter((host) => matchesHostFilters(host, leader));
  return preferred.length > 0 ? preferred : able;
}

function whyNotThis(ctx: PlanContext, part: Part): SplitObstacle | undefined {
  const { shardId, slots, load } = part;
  if (slots < 2) return { text: lazy`shard ${shardId} has only one slot` };
  const shard = ctx.view.db.shards.get(shardId);
  const hold = shard && ctx.holdOf(shard);
  if (hold !== undefined) return { text: lazy`shard ${shardId} is ${hold.text}` };
  return load === undefined ? sizeUnknown(part) : whyTooLong(ctx, part);
}

function whyTooLong({ view }: PlanContext, { shardId, load, storage }: Part): SplitObstacle | undefined {
  const pauseMs = estimateSplitPauseMs(view.db, load, storage);
  if (pauseMs <= SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX) return undefined;
  // There is no request that an operator could repeat with `--allow-pause`, so the text names the whole command.
  const command = lazy`drumline shard split ${shardId} --allow-pause`;
  const text = lazy`shard ${shardId} would pause for about ${Math.ceil(pauseMs / 1_000)} s; to accept that, run ${command}`;
  return { kind: "oversized", text };
}

function whyNotNow(ctx: PlanContext): string | undefined {
  const { db, detector } = ctx.view;
  if (db.scheduler.paused) return "the scheduler is paused";
  if (!ctx.mayPlan || detector.mode !== "normal") {
    const [restraint] = ctx.restraints;
    return restraint === undefined ? "hosts are missing" : describeWaitReason(restraint);
  }
  for (const { hostId, removed } of ctx.hosts) {
    const state = ctx.host(hostId)?.state ?? "Unknown";
    if (!removed && (db.placedCounts.get(hostId) ?? 0) > 0 && !HOST_STATE_TRAITS[state].allowsBalancing)
      return `host ${hostId} is ${state}`;
  }
  return ctx.repairsOpen > 0 ? REPAIRS_FIRST : undefined;
}
