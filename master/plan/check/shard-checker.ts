/**
 * Runs the rules for the shards of one planning pass, and collects the results.
 *
 * After a host failure or a drain, thousands of shards do nothing but wait for a repair limit, a timeout or a free
 * host. Planning passes skip such a shard, and keep its status and its timers. The shard is checked again when one of
 * its inputs changes, when the repair limits may allow its queued operation to open, and otherwise in rotation. So the
 * cost of a pass depends mainly on the operations that can advance.
 *
 * Invariant: no action is planned from the result of an earlier pass.
 */
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { type Membership, memberAddressOf } from "../../../shared/types/membership.js";
import { isQuorum } from "../../../shared/types/quorum.js";
import { membersOfShard, type ShardRecord } from "../../db/index.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlanView, RepairQueueEntry, ShardStatus, WaitingShard } from "../pass/types.js";
import type { WaitReason } from "../pass/waits.js";
import { TombstoneCollector } from "../upkeep/tombstone-collector.js";
import { shardNeedsNoAction } from "./matches-spec.js";
import { checkShardAndPlanActions, type ShardCheckResult } from "./shard-rules.js";

/**
 * If at most this many shards are waiting, every pass checks all of them. That is cheap, and their timeouts then fire
 * without delay.
 */
const ALWAYS_CHECKED_MAX = 64;
/**
 * The maximum number of routine rechecks per pass. A waiting shard is due for such a recheck a fixed time after its
 * last check, even if nothing has changed. If more shards are due, they take turns.
 *
 * Without this limit, all waiting shards would become due during a slow pass, and rechecking them would make the next
 * pass slow too.
 */
const RECHECKS_MAX = 128;
/**
 * Each of these kinds of `WaitReason` means that a shard has hit a per-pass limit. Every pass resets these limits. Such
 * a shard is not skipped, because the next pass may already have capacity for it.
 */
const PASS_LIMITS: ReadonlySet<WaitReason["kind"]> = new Set(["restartLimit", "transferLimit", "requestLimit"]);

/** Checks the shards of one planning pass, and collects their statuses and the actions that they need. */
export class ShardChecker {
  readonly tombstones: TombstoneCollector;
  /** The checked shards that need an action. */
  readonly passes: ShardCheckResult[] = [];
  readonly statuses = new Map<ShardId, ShardStatus>();
  readonly waiting = new Map<ShardId, WaitingShard>();
  /** The number of existing shards that are not healthy. */
  unhealthy = 0;
  /**
   * The number of existing shards without a known leader. A shard counts only if it has had a leader before, and its
   * leader's report is worth waiting for (`isAwaited`).
   */
  leaderless = 0;
  readonly #ctx: PlanContext;
  readonly #unsettled: ShardId[] = [];
  readonly #skipped = new Set<ShardId>();

  constructor(ctx: PlanContext) {
    this.#ctx = ctx;
    this.tombstones = new TombstoneCollector(ctx);
  }

  *checkAll(): SteppedComputation<void> {
    const { view, nowMs, mayPlan } = this.#ctx;
    for (const shard of recordsToCheck(view)) {
      yield;
      this.#check(shard);
    }
    if (view.shardsToCheck === undefined || view.waiting === undefined || view.waiting.size === 0) return;
    const checked = new Set(view.shardsToCheck);
    const unchanged = [...view.waiting].filter(([shardId]) => !checked.has(shardId));
    unchanged.sort(([, a], [, b]) => a.checkedMs - b.checkedMs);
    for (const [at, [shardId, last]] of unchanged.entries()) {
      yield;
      const shard = view.db.shards.get(shardId);
      if (shard === undefined) continue;
      const isDue = at < RECHECKS_MAX && nowMs - last.checkedMs >= view.config.timing.reportIntervalMs;
      if (isDue || !mayPlan) this.#check(shard);
      else this.#skip(shardId, last);
    }
  }

  /** Checks a shard that `checkAll` has skipped. */
  checkSkipped(shardId: ShardId): ShardCheckResult | undefined {
    if (this.statuses.get(shardId)?.health !== "healthy") this.unhealthy -= 1;
    for (const byShard of [this.#skipped, this.waiting, this.statuses]) byShard.delete(shardId);
    const shard = this.#ctx.view.db.shards.get(shardId);
    return shard && this.#check(shard);
  }

  /** Lets later passes skip the shard, unless it needs an action besides waiting. `place` is its repair queue entry. */
  noteWaiting(pass: ShardCheckResult, place?: RepairQueueEntry): void {
    const { shardId, operationId } = pass.shard;
    const status = this.statuses.get(shardId);
    if (status === undefined || !this.#ctx.mayPlan || pass.facts?.leader === undefined) return;
    if (operationId !== 0 || hasActions(pass) || status.waits.some(({ kind }) => PASS_LIMITS.has(kind))) return;
    this.waiting.set(shardId, { status, place, checkedMs: this.#ctx.nowMs });
  }

  /**
   * Ends the pass. Keeps what the planner remembers about the skipped shards, such as their timers. Returns the shards
   * that the next pass must check (`open`), and those that it may skip (`waiting`).
   */
  finish(): { readonly open: readonly ShardId[]; readonly waiting: ReadonlyMap<ShardId, WaitingShard> } {
    for (const shardId of this.#skipped) this.#ctx.memory.keepShard(shardId);
    const { waiting } = this;
    if (waiting.size <= ALWAYS_CHECKED_MAX) return { open: [...this.#unsettled, ...this.#skipped], waiting: new Map() };
    return { open: this.#unsettled.filter((shardId) => !waiting.has(shardId)), waiting };
  }

  #skip(shardId: ShardId, last: WaitingShard): void {
    this.#skipped.add(shardId);
    this.waiting.set(shardId, last);
    this.statuses.set(shardId, last.status);
    if (last.status.health !== "healthy") this.unhealthy += 1;
  }

  #check(shard: ShardRecord): ShardCheckResult | undefined {
    const ctx = this.#ctx;
    const { shardId, tombstone } = shard;
    if (shardNeedsNoAction(ctx, shard)) return undefined;
    this.tombstones.see(shard);
    const pass = checkShardAndPlanActions(ctx, shard);
    if (!tombstone && pass.status.health !== "healthy") this.unhealthy += 1;
    // `leaderless` is used to estimate how many reports are still missing. A shard that never had a leader is not
    // counted, because it has no leader even if all reports have arrived.
    const hadLeader = !tombstone && shard.confirmed !== undefined;
    if (hadLeader && ctx.current.leaderOf(shardId) === undefined && isAwaited(ctx, shard)) this.leaderless += 1;
    if (!isSettled(ctx, pass)) this.#unsettled.push(shardId);
    if (isIdle(pass) && pass.confirm === undefined) return pass;
    this.statuses.set(shardId, pass.status);
    if (isWanting(pass)) this.passes.push(pass);
    else this.noteWaiting(pass);
    return pass;
  }
}

/**
 * True if it is worth waiting for a report from the shard's leader. A new leading master waits for such reports during
 * its warm-up. Waiting is pointless in two cases:
 * - The shard has no quorum without its silent hosts, and those hosts are all on one machine. The shard cannot have a
 *   leader while that machine is away, and a single missing machine must not prolong the warm-up.
 * - Every member's host has been removed, or declared lost by an operator.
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
  if (isQuorum(membership, (id) => !silent.includes(memberAddressOf(membership, id) ?? ""))) return false;
  return new Set(silent.map((hostId) => db.hosts.get(hostId)?.labels["machine"] || hostId)).size === 1;
}

function* recordsToCheck({ shardsToCheck, db }: PlanView): Generator<ShardRecord> {
  if (shardsToCheck === undefined) yield* db.shards.values();
  for (const shardId of shardsToCheck ?? []) {
    const shard = db.shards.get(shardId);
    if (shard !== undefined) yield shard;
  }
}

function isIdle({ status }: ShardCheckResult): boolean {
  const { health, doing, waits } = status;
  return (health === "healthy" || health === "deleted") && doing === "" && waits.length === 0;
}

/**
 * True if the shard need not be checked in the next pass: it needs no action, waits for nothing, and would not be
 * affected by a new host. A deleted shard is checked until its record is removed.
 */
function isSettled(ctx: PlanContext, pass: ShardCheckResult): boolean {
  if (!isIdle(pass) || pass.shard.tombstone || isWanting(pass)) return false;
  return ctx.rules(pass.shard.spec).cover.length === 0;
}

function isWanting(pass: ShardCheckResult): boolean {
  return pass.wantedOperation !== undefined || hasActions(pass);
}

function hasActions({ confirm, creates, restarts, continues, leaderMoves, zombies }: ShardCheckResult): boolean {
  return (
    confirm !== undefined ||
    creates.length + restarts.length + continues.length + leaderMoves.length + zombies.length > 0
  );
}
