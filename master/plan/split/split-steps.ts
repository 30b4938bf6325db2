/**
 * Continues the split of a parent shard into two children (docs/internals/splitting.md). The parent is frozen, which
 * means that it serves no calls, while the children are created, or only while prepared children are completed.
 * The split is "published" when shard 0 gives the parent's hash slots, and thus its keys, to the children. The children
 * then thaw (begin to serve), and the parent retires.
 *
 * Each step follows from shard 0 and from what replicas report, so a new leading master continues where its
 * predecessor stopped.
 *
 * Invariants: a parent is told to thaw only after shard 0 has recorded that the split is aborted. Children are told to
 * thaw, and a parent to retire, only after shard 0 has recorded the publication. A frozen shard serves nothing, so a
 * split must not wait: it continues while a new leading master warms up, during an outage, while the shard is on hold,
 * and while the scheduler is paused.
 */
import type { HostAction } from "../../../shared/types/host-request.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { ClusterInfo } from "../../../shared/types/replica-report.js";
import type { NewChild, SplitPhase } from "../../../shared/types/split.js";
import {
  findSplitThatRetiredShard,
  isSplitOpen,
  type MasterStateView,
  type Operation,
  type ShardRecord,
  type SplitChild,
  type SplitRecord,
  slotsByShard,
} from "../../db/index.js";
import type { LeaderClaim } from "../../detect/index.js";
import { matchesHostFilters } from "../costs/placement-rules.js";
import { estimateSplitPauseMs, splitStorageOf, splitTimeLimitMs } from "../costs/split-pause.js";
import type { MemberFacts } from "../facts/member-facts.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import { describeWaitReasons } from "../pass/wait-text.js";
import type { WaitReason } from "../pass/waits.js";
import {
  buildAdvanceOperationAction,
  buildFinishOperationAction,
  buildMasterCommandAction,
} from "../repair/host-requests.js";
import { buildHousekeepingRequestAction } from "../repair/housekeeping.js";
import {
  type OperationPassResult,
  operationResultWithAction,
  operationResultWithWaits,
} from "../repair/operation-outcome.js";
import { OPERATION_STEP_NOTES } from "../repair/operation-steps.js";
import { RunningOperation } from "../repair/running-operation.js";
import { planRecordingOfUnknownSplit, wereSplitChildrenNeverThawed } from "./unknown-split.js";

/**
 * How long a split waits for the parent to deliver its outgoing messages, as a fraction of the time limit of its
 * pause.
 */
const SEAL_SHARE = 1 / 3;
/** How long a split waits for the children's non-voting members to exist, as a fraction of `pauseMaxMs`. */
const NON_VOTING_SHARE = 1 / 10;
/** If the leader has not heard from a member for this long, a split does not wait for that member. */
const SILENT_MS = 3_000;

interface Running {
  readonly ctx: PlanContext;
  readonly shard: ShardRecord;
  readonly split: SplitRecord;
  readonly operation: Operation;
  readonly doing: string;
}

/**
 * True if a split of the shard is in progress. Also true if the shard's leader reports a split phase that shard 0 does
 * not expect. Shard 0 expects "retired" after a completed split, and "open" in all other cases. If the result is false,
 * `continueSplit` has nothing to do.
 */
export function isInSplit({ view }: PlanContext, shardId: ShardId, leader: LeaderClaim | undefined): boolean {
  const split = view.db.splits.get(shardId);
  if (split !== undefined && isSplitOpen(split)) return true;
  const phase = leader?.info.split?.phase;
  return phase !== undefined && phase !== (split?.stage === "done" ? "retired" : "open");
}

/** Plans the next step of the shard's split. Returns undefined if the shard is not involved in a split. */
export function continueSplit(
  ctx: PlanContext,
  shard: ShardRecord,
  facts: ShardFacts | undefined,
): OperationPassResult | undefined {
  const { db } = ctx.view;
  const leader = ctx.current.leaderOf(shard.shardId);
  if (!isInSplit(ctx, shard.shardId, leader)) return undefined;
  const split = db.splits.get(shard.shardId);
  if (split === undefined || !isSplitOpen(split)) return reconcileSplit(ctx, shard, leader);
  if (split.stage === "aborted") return undo(ctx, shard, split);
  const operation = db.operations.get(split.splitId);
  const into = split.children.map(({ shardId }) => shardId).join(" and ");
  const step = OPERATION_STEP_NOTES[operation?.steps[operation.step]?.kind ?? "handOver"];
  const doing = `operation ${split.splitId} split into shards ${into}: ${step}`;
  if (split.stage === "preparing" && operation !== undefined) {
    return prepare({ ctx, shard, split, operation, doing }, facts);
  }
  const outcome = finishSplit(ctx, shard, split, doing);
  if (
    operation === undefined ||
    outcome.waiting.length === 0 ||
    !ctx.memory.shard(split.shardId).hasLasted("splitEnding", split.pauseMaxMs, split.splitId)
  ) {
    return outcome;
  }
  // The split is taking too long to finish. End its operation, because an open operation keeps the parent from being
  // repaired. The remaining requests are still repeated without an operation.
  const ended = buildFinishOperationAction(
    ctx,
    operation,
    "done",
    `shards ${into} have the slots; the masters are still ${describeWaitReasons(outcome.waiting)}`,
  );
  return { ...outcome, actions: [...outcome.actions, ended] };
}

function prepare(running: Running, facts: ShardFacts | undefined): OperationPassResult {
  const { ctx, shard, split, operation, doing } = running;
  const { shardId, splitId } = split;
  // A retired parent or a serving child proves that the split was published: the children have taken over the keys.
  // Masters that were recovered, from a surviving master or a backup, may have lost that record. Record it again
  // instead of aborting, because the children may have applied commands since.
  const wasPublished =
    hasReported(ctx, shardId, splitId, "retired") ||
    split.children.some((child) => hasReported(ctx, child.shardId, splitId, "open"));
  if (wasPublished) return publish(running);
  const isSealed = hasReported(ctx, shardId, splitId, "sealed");
  const freezesFirst = operation.step === 0 && operation.steps[0]?.kind === "freeze";
  const outcome = freezesFirst && !isSealed ? freeze(running) : createChildren(running);
  const limitMs = exceededLimitMs(running, isSealed);
  const why =
    whyAbort(running, facts, outcome) ??
    (limitMs !== undefined && outcome.waiting.length > 0
      ? `timed out after ${limitMs} ms ${describeWaitReasons(outcome.waiting)} (check the load and the logs of its hosts)`
      : undefined);
  if (why === undefined) return outcome;
  return new RunningOperation(ctx, facts, operation, doing).finish(
    "failed",
    `${why}; shard ${shard.shardId} keeps its data`,
  );
}

/**
 * Returns the time limit that the split has exceeded, if any. `pauseMaxMs` leaves time to copy the shard. A prepared split does
 * that before its pause, which therefore has a limit of its own.
 */
function exceededLimitMs({ ctx, shard, split, operation }: Running, isSealed: boolean): number | undefined {
  const { db } = ctx.view;
  const isFreezing = operation.steps[operation.step]?.kind === "freeze";
  const isPreparedPause = isFreezing && operation.step > 0;
  const leader = ctx.current.leaderOf(shard.shardId)?.info;
  const pauseMs = estimateSplitPauseMs(db, leader?.load, splitStorageOf(shard.spec.app, leader));
  const wholeMs = isPreparedPause ? splitTimeLimitMs(db.keyspaces.get(split.keyspace), pauseMs) : split.pauseMaxMs;
  const limitMs = isFreezing && !isSealed ? Math.ceil(wholeMs * SEAL_SHARE) : wholeMs;
  const timer = isPreparedPause ? "splitFreezing" : "splitPreparing";
  return ctx.memory.shard(shard.shardId).hasLasted(timer, limitMs, split.splitId) ? limitMs : undefined;
}

function whyAbort(
  { ctx, split }: Running,
  facts: ShardFacts | undefined,
  { actions }: OperationPassResult,
): string | undefined {
  const unfit = facts?.members.find(({ lost }) => lost);
  if (unfit !== undefined)
    return `replica ${unfit.replicaId} on ${unfit.hostId} is ${unfit.condition}, and its repair comes first`;
  const isSilent = ({ replicaId, hostId }: MemberFacts): boolean =>
    facts?.leader?.info.progress.some((p) => p.replicaId === replicaId && p.silentMs >= SILENT_MS) === true &&
    [...missingReplicas(ctx, split), ...incompleteReplicas(ctx, split)].some(
      ({ place, votes }) => votes && place.hostId === hostId,
    );
  const silent = facts?.members.find(isSilent);
  if (silent !== undefined) return `replica ${silent.replicaId} on ${silent.hostId} does not answer`;
  const refusal = actions.map((action) => refusalOf(ctx, action)).find((found) => found !== undefined);
  return refusal?.code === "DL_ERR_INVALID_OPERATION" ? refusal.detail : undefined;
}

/** The same request also makes the leader's host complete prepared children. */
function freeze(running: Running): OperationPassResult {
  const { ctx, shard, split, doing } = running;
  const { shardId, splitId } = split;
  const request = splitRequest(ctx, shard, { kind: "freeze", splitId });
  const text = hasReported(ctx, shardId, splitId, "sealed")
    ? "waiting for its last changes to reach the new shards"
    : hasReported(ctx, shardId, splitId, "draining")
      ? "waiting for its messages to reach the other shards"
      : "waiting for the shard to freeze";
  return asking(ctx, [request, advanceTo(running, "freeze")], doing, { kind: "splitPrepare", text });
}

function advanceTo({ ctx, operation }: Running, kind: "freeze" | "createChildren"): PlannedAction | undefined {
  if (operation.step > 0 || operation.steps[1]?.kind !== kind) return undefined;
  return buildAdvanceOperationAction(ctx, operation, { step: 1, lineage: 0, cci: 0, note: OPERATION_STEP_NOTES[kind] });
}

/**
 * Asks the hosts to create the children's replicas, and publishes the split when they are ready, which hands the
 * parent's keys to the children. It waits for every voting member, and not only for a quorum. A member that was missing
 * at the publication would have to be replaced. Until its replacement, the child could not survive a failure that its
 * parent would survive.
 */
function createChildren(running: Running): OperationPassResult {
  const { ctx, split, doing } = running;
  const missing = missingReplicas(ctx, split);
  const hostIds = new Set(missing.map(({ place }) => place.hostId));
  const requests = [...hostIds].flatMap((hostId) => createRequests(running, hostId));
  const needed = missing.find(({ votes }) => votes);
  const leaderless = split.children.find(({ shardId }) => ctx.current.leaderOf(shardId) === undefined);
  if (needed === undefined && leaderless === undefined) {
    const nonVotingMs = split.pauseMaxMs * NON_VOTING_SHARE;
    const timers = ctx.memory.shard(split.shardId);
    if (missing.length === 0 || timers.hasLasted("splitAwaitsReaders", nonVotingMs, split.splitId))
      return incompleteReplicas(ctx, split).some(({ votes }) => votes) ? freeze(running) : publish(running);
  }
  const first = needed ?? (leaderless === undefined ? missing[0] : undefined);
  const text =
    first === undefined
      ? `waiting for shard ${leaderless?.shardId} to elect a leader`
      : `waiting for replica ${first.place.replicaId} of shard ${first.shardId} on ${first.place.hostId}`;
  return asking(ctx, [...requests, advanceTo(running, "createChildren")], doing, { kind: "splitPrepare", text });
}

/**
 * Returns the children's replicas that no host has reported as running yet. A replica that has been reported counts as
 * present even if its host becomes silent afterwards.
 */
function missingReplicas(ctx: PlanContext, split: SplitRecord) {
  return replicasWhere(ctx, split, (info) => info === undefined || info.fault !== "" || info.pending);
}

/** Returns the children's replicas with data that have not reported that they have the parent's final state. */
function incompleteReplicas(ctx: PlanContext, split: SplitRecord) {
  const unborn = replicasWhere(ctx, split, (info) => info?.split?.phase !== "born");
  return unborn.filter(({ place }) => !split.children.some((child) => child.membership.witnesses.has(place.replicaId)));
}

function replicasWhere(
  { view }: PlanContext,
  { children }: SplitRecord,
  test: (info: ClusterInfo | undefined) => boolean,
) {
  return children.flatMap(({ shardId, membership, places }) => {
    const found = places.filter(({ hostId, replicaId }) => test(view.reports.replicaOn(hostId, shardId, replicaId)));
    return found.map((place) => ({ shardId, place, votes: !membership.nonVotings.has(place.replicaId) }));
  });
}

/**
 * Builds the requests that create the children's replicas on one host. A single request creates both replicas from the
 * parent's data. A witness has no data, so a witness's host gets one `joinWitness` request per child instead.
 *
 * Each replica id is assigned to one data set, and must never start on another. So a replica is left out if its host
 * now has another data set.
 */
function createRequests(running: Running, hostId: HostId): (PlannedAction | undefined)[] {
  const { ctx, shard, split, doing: text } = running;
  const { settings } = shard.spec;
  const dataSetId = ctx.current.of(hostId)?.dataSetId;
  const leaders = firstLeaders(running);
  const children = split.children.flatMap(({ places, ...child }, at) => {
    const place = places.find((one) => one.hostId === hostId && one.dataSetId === dataSetId);
    return place === undefined ? [] : [{ ...child, replicaId: place.replicaId, leadsFirst: leaders[at] === hostId }];
  });
  const ask = (child: NewChild, action: HostAction) =>
    buildHousekeepingRequestAction(
      { ctx, shard: child, hostId, replicaId: child.replicaId, text, key: "child" },
      action,
    );
  const [first] = children;
  if (first === undefined) return [];
  if (first.membership.witnesses.has(first.replicaId)) {
    return children.map((child) => ask(child, { kind: "joinWitness", replicaId: child.replicaId, settings }));
  }
  const from = { parentShardId: shard.shardId, splitId: split.splitId };
  return [ask(first, { kind: "createChildren", replicaId: first.replicaId, ...from, settings, children })];
}

/**
 * Chooses the hosts of the two children's initial leaders. The host of the parent's leader leads the first child. Among
 * the other voters' hosts, the host with the fewest leaders leads the second child.
 */
function firstLeaders({ ctx, shard }: Running): (HostId | undefined)[] {
  const voters = [...(shard.confirmed?.voters.values() ?? [])].filter(ctx.current.has);
  const own = ctx.current.leaderOf(shard.shardId)?.hostId ?? voters[0];
  const { leader = [] } = ctx.rules(shard.spec);
  const others = voters.filter((hostId) => {
    const record = ctx.view.db.hosts.get(hostId);
    return (
      hostId !== own &&
      record !== undefined &&
      matchesHostFilters(record, leader) &&
      ctx.evacuationReason(hostId) === undefined
    );
  });
  return [own, others.sort((a, b) => ctx.leaderCount(a) - ctx.leaderCount(b))[0] ?? own];
}

function publish({ ctx, split: { shardId, splitId }, doing }: Running): OperationPassResult {
  const command = { kind: "publishSplit", shardId, splitId, atMs: ctx.view.wallClockMs } as const;
  return operationResultWithAction(
    buildMasterCommandAction(shardId, command, "both new shards have their members and a leader"),
    doing,
  );
}

/**
 * Finishes a split after shard 0 has given the parent's keys to the children. It retires the parent, and waits until
 * both children have thawed, which means that they serve calls. The requests to thaw are sent by `reconcileSplit`, when
 * the planner checks each child.
 */
function finishSplit(ctx: PlanContext, shard: ShardRecord, split: SplitRecord, doing: string): OperationPassResult {
  if (!hasReported(ctx, shard.shardId, split.splitId, "retired")) {
    const text = "waiting for the old shard to retire";
    return asking(ctx, [retireRequest(ctx, shard, split)], doing, { kind: "splitEnd", text });
  }
  const isThere = ({ shardId }: SplitChild): boolean => ctx.view.db.shards.get(shardId)?.tombstone === false;
  const frozen = split.children.find((child) => isThere(child) && !hasThawed(ctx, child.shardId, split.splitId));
  return frozen === undefined
    ? end(ctx, split, doing)
    : operationResultWithWaits(doing, { kind: "splitEnd", text: `waiting for shard ${frozen.shardId} to thaw` });
}

/**
 * Thaws the parent after an aborted split, so that it serves calls again. The thaw is needed even if the shard was
 * never seen frozen, because the thaw makes the shard refuse a freeze request that is still in flight.
 */
function undo(ctx: PlanContext, shard: ShardRecord, split: SplitRecord): OperationPassResult {
  const { splitId } = split;
  const doing = `operation ${splitId} split was aborted: thawing the shard`;
  if (hasThawed(ctx, shard.shardId, splitId)) return end(ctx, split, doing);
  return asking(ctx, [splitRequest(ctx, shard, { kind: "thaw", splitId })], doing, {
    kind: "splitEnd",
    text: "waiting for the shard to thaw",
  });
}

function end(ctx: PlanContext, { shardId, splitId }: SplitRecord, doing: string): OperationPassResult {
  const command = { kind: "endSplit", shardId, splitId, atMs: ctx.view.wallClockMs } as const;
  return operationResultWithAction(
    buildMasterCommandAction(shardId, command, "no shard of the split is frozen"),
    doing,
  );
}

/**
 * Handles a shard whose reported split phase differs from what shard 0 says. There are three cases:
 * - The shard is a child whose split was just published, and it has yet to thaw (begin to serve).
 * - The shard was recovered from a lost quorum, and thereby lost a thaw or retire command.
 * - The masters were recovered, from a surviving master or a backup, and thereby lost the record of the shard's split.
 */
function reconcileSplit(ctx: PlanContext, shard: ShardRecord, leader: LeaderClaim | undefined): OperationPassResult {
  const { db } = ctx.view;
  const { shardId } = shard;
  const report = leader?.info.split ?? { splitId: 0, phase: "open" };
  const { splitId, phase } = report;
  const retirement = findSplitThatRetiredShard(db, shardId);
  if (retirement !== undefined) return asking(ctx, [retireRequest(ctx, shard, retirement)], "retiring the shard");
  if (phase === "retired") return planRecordingOfUnknownSplit(ctx, shard, report);
  const isChild = phase === "born" || phase === "incomplete";
  const mayThaw = isChild
    ? phase === "born" && isPublishedChild(db, shardId)
    : (db.splits.get(shardId)?.splitId ?? 0) >= splitId || wereSplitChildrenNeverThawed(ctx, shard, splitId);
  if (mayThaw) return asking(ctx, [splitRequest(ctx, shard, { kind: "thaw", splitId })], "thawing the shard");
  const advice = isChild ? "delete it once its parent runs again" : "its children may have taken commands";
  return operationResultWithWaits("", {
    kind: "unknownSplit",
    text: `it is frozen by split ${splitId}, which the masters do not know: ${advice}`,
  });
}

function isPublishedChild(db: MasterStateView, shardId: ShardId): boolean {
  const isParent = (split: SplitRecord): boolean =>
    split.children.some((child) => child.shardId === shardId) &&
    findSplitThatRetiredShard(db, split.shardId) !== undefined;
  return slotsByShard(db.keyspaces).has(shardId) || [...db.splits.values()].some(isParent);
}

function retireRequest(ctx: PlanContext, shard: ShardRecord, { splitId, children }: SplitRecord) {
  const halves = children.map(({ shardId, firstSlot }) => ({ shardId, firstSlot }));
  return splitRequest(ctx, shard, { kind: "retire", splitId, children: halves });
}

type SplitAction<Action = Extract<HostAction, { readonly kind: "freeze" | "thaw" | "retire" }>> = Action extends unknown
  ? Omit<Action, "replicaId">
  : never;

/** Builds a request to the leader's host; undefined while there is no leader. */
function splitRequest(ctx: PlanContext, shard: ShardRecord, given: SplitAction): PlannedAction | undefined {
  const leader = ctx.current.leaderOf(shard.shardId);
  if (leader === undefined) return undefined;
  const { hostId, info } = leader;
  const text = `${given.kind} for split ${given.splitId}`;
  const key = `${given.kind}.${given.splitId}.${info.term}`;
  return buildHousekeepingRequestAction(
    { ctx, shard, hostId, replicaId: info.replicaId, text, key },
    { ...given, replicaId: info.replicaId },
  );
}

function asking(
  ctx: PlanContext,
  wanted: readonly (PlannedAction | undefined)[],
  doing: string,
  ...waits: readonly WaitReason[]
): OperationPassResult {
  const actions = wanted.filter((action) => action !== undefined);
  const refusal = actions.map((action) => refusalOf(ctx, action)).find((found) => found !== undefined);
  return { actions, doing, waiting: refusal === undefined ? waits : [...waits, { kind: "refused", result: refusal }] };
}

function refusalOf({ view }: PlanContext, action: PlannedAction | undefined) {
  return action?.kind === "request" ? view.refusals.get(action.request.requestId) : undefined;
}

/**
 * True if any replica of the shard has reported this phase of the split. A replica reports only what it has applied, so
 * even an old report proves that the phase was committed.
 */
function hasReported({ view }: PlanContext, shardId: ShardId, splitId: number, phase: SplitPhase): boolean {
  return view.reports
    .replicasOf(shardId)
    .some(({ info }) => info?.split?.splitId === splitId && info.split.phase === phase);
}

function hasThawed(ctx: PlanContext, shardId: ShardId, splitId: number): boolean {
  const isPast = ctx.view.reports.replicasOf(shardId).some(({ info }) => (info?.split?.splitId ?? 0) > splitId);
  return isPast || hasReported(ctx, shardId, splitId, "open");
}
