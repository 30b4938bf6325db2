/** Converts shards into the messages of the admin API, with each shard's state, the reason for it, and its replicas. */

import { roundedShareOfLimits } from "../../shared/codec/limit-shares.js";
import { EMPTY_LIST } from "../../shared/collections/lazy-list.js";
import { sumOf } from "../../shared/collections/sum.js";
import { OpError } from "../../shared/errors.js";
import type { SteppedComputation } from "../../shared/scheduling/sliced.js";
import { catchUpText } from "../../shared/text/size-text.js";
import type { ShownState } from "../../shared/text/state-levels.js";
import type { HostId, ReplicaId, ShardId } from "../../shared/types/ids.js";
import { type Role, roleOf } from "../../shared/types/membership.js";
import { toleratedLosses } from "../../shared/types/quorum.js";
import { applyTroubleText, type ShardLoad, unreadyText } from "../../shared/types/replica-report.js";
import {
  describeTenant,
  findReplacementThatSealed,
  findSplitThatRetiredShard,
  limitsOfShard,
  membersOfShard,
  type ShardRecord,
} from "../db/index.js";
import { CurrentReports } from "../detect/index.js";
import type { Crowding } from "../plan/index.js";
import {
  describeWaitReasons,
  explainShard,
  largeShardWarnings,
  type Plan,
  type PlanView,
  type ShardHealth,
  type ShardStatus,
} from "../plan/index.js";
import type { LeadingMasterState } from "./leader-state.js";

/** The states in proto/shards.proto. */
export type ShardState = Leveled<
  "healthy" | "creating" | "moving" | "degraded" | "unavailable" | "unknown" | "tombstoned"
>;

/** Compiles only if each of the states has a level. */
type Leveled<State extends ShownState> = State;

const STATES: Readonly<Record<Leveled<ShardHealth>, ShardState>> = {
  healthy: "healthy",
  creating: "creating",
  moving: "moving",
  degraded: "degraded",
  noLeader: "unavailable",
  quorumLost: "unavailable",
  unplaceable: "degraded",
  inconsistent: "degraded",
  deleting: "tombstoned",
  deleted: "tombstoned",
};

/** Why the state of a host or shard is unknown while `isCutOffFromBus`. */
export const NO_BUS_REASON = "no report arrives, because the leading master is cut off from NATS";

/** True if the leading master receives no reports, or has made no plan since it reconnected. It checks no shard then. */
export function isCutOffFromBus({ view, plan }: LeadingMasterState): boolean {
  return !view.detector.connected || plan.open === undefined;
}

/** Maps each member role to its value in the `Role` enum of the proto files. */
export const PROTO_ROLE_VALUES: Readonly<Record<Role, number>> = { voter: 1, nonVoting: 2, witness: 3 };

interface ShardFilter {
  readonly unhealthyOnly: boolean;
  readonly hostId: HostId;
  /** An empty string matches every shard name. */
  readonly name: string;
  readonly afterShardId: ShardId;
}

const SHARDS_PER_PAGE = 500;
/**
 * The maximum number of shard ids that are scanned for one page. If none of these ids belongs to a shard that matches
 * the filter, the page is empty although more pages may follow.
 */
const IDS_PER_PAGE = 10_000;

/**
 * Returns one page of shards, sorted by id. Pass the result's `nextShardId` as `afterShardId` to get the next page.
 * `nextShardId` is 0 on the last page.
 */
export function buildShardListReply(leading: LeadingMasterState, filter: ShardFilter) {
  const { view } = leading;
  const { db } = view;
  const { afterShardId, name } = filter;
  const named = name === "" ? undefined : db.names.get(name);
  const first = named ?? afterShardId + 1;
  const last = name === "" ? Math.min(db.nextShardId - 1, afterShardId + IDS_PER_PAGE) : (named ?? 0);
  const shards = [];
  let shardId = first;
  for (; shardId <= last && shards.length < SHARDS_PER_PAGE; shardId++) {
    const shard = db.shards.get(shardId);
    if (shard === undefined || (filter.hostId !== "" && !isOn(shard, filter.hostId))) continue;
    const text = shardStateWithReason(leading, shard);
    if (!filter.unhealthyOnly || text.state !== "healthy") shards.push(toShardMessage(view, shard, text));
  }
  const nextShardId = name === "" && shardId < db.nextShardId ? shardId - 1 : 0;
  return { shards, revision: db.revision, nextShardId };
}

function isOn(shard: ShardRecord, hostId: HostId): boolean {
  for (const [, member] of membersOfShard(shard)) if (member === hostId) return true;
  return false;
}

/** The shard's status in the plan. Uses a binary search, because a plan's shards are sorted by id. */
function plannedOf({ shards }: Plan, shardId: ShardId): ShardStatus | undefined {
  let low = 0;
  let high = shards.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((shards[middle]?.shardId ?? 0) < shardId) low = middle + 1;
    else high = middle;
  }
  const found = shards[low];
  return found?.shardId === shardId ? found : undefined;
}

/** Returns one shard with the complete explanation of its state. Throws DL_ERR_SHARD_NOT_FOUND. */
export function toDetailedShardMessage(view: PlanView, plan: Plan, shardId: ShardId) {
  const shard = view.db.shards.get(shardId);
  if (shard === undefined) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} is not known to the masters`);
  const text = shardStateWithReason({ view, plan }, shard);
  // The planner explains a shard from the last reports, however old they are.
  const reason =
    text.state === "unknown"
      ? `shard ${shardId} of app ${shard.spec.app}: unknown\nwaiting: ${text.reason}`
      : explainShard(view, view.detector.effectiveMs, shardId).join("\n");
  return toShardMessage(view, shard, { ...text, reason });
}

/** The number of shards in each state. Deleted shards do not count. */
export type ShardCountsByState = Readonly<Record<Exclude<ShardState, "tombstoned">, number>>;

/**
 * Counts the shards in each state, from the latest plan, which contains all shards that are not healthy. The counts add
 * up to `countShardsShownInStatus`.
 */
export function* countShardsByState(leading: LeadingMasterState): SteppedComputation<ShardCountsByState> {
  const { view, plan } = leading;
  const counts = { healthy: 0, creating: 0, moving: 0, degraded: 0, unavailable: 0, unknown: 0 };
  let rest = countShardsShownInStatus(view.db, plan);
  const count = (shardId: ShardId): void => {
    const shard = view.db.shards.get(shardId);
    const state = shard === undefined ? "tombstoned" : shardStateWithReason(leading, shard).state;
    if (state === "healthy" || state === "tombstoned") return;
    counts[state] += 1;
    rest -= 1;
  };
  for (const { shardId, health } of plan.shards) {
    yield;
    if (health !== "healthy") count(shardId);
  }
  // Add the shards whose creation began after the plan was made.
  for (const { kind, shardId } of view.db.operations.values()) {
    if (kind === "create" && plannedOf(plan, shardId) === undefined) count(shardId);
  }
  counts[isCutOffFromBus(leading) ? "unknown" : "healthy"] += rest;
  return counts;
}

/** Counts the shards that are neither deleted nor `isHealthyAndRetired`. */
export function countShardsShownInStatus(db: PlanView["db"], plan: Plan | undefined): number {
  const retired = [...db.splits.values()].filter(({ shardId }) => isHealthyAndRetired(db, plan, shardId));
  return db.shards.size - db.tombstones - retired.length;
}

/** A "retired" shard was split, and has handed its objects to two new shards. Summaries omit it while it is healthy. */
export function isHealthyAndRetired(db: PlanView["db"], plan: Plan | undefined, shardId: ShardId): boolean {
  if (findSplitThatRetiredShard(db, shardId) === undefined || db.shards.get(shardId)?.tombstone !== false) return false;
  return ((plan && plannedOf(plan, shardId))?.health ?? "healthy") === "healthy";
}

const NAMED_MAX = 10;

/** Returns the first `NAMED_MAX` lines, followed by a line that says how many were left out. */
function firstOf(lines: readonly string[], more: string): string[] {
  return [
    ...lines.slice(0, NAMED_MAX),
    ...(lines.length > NAMED_MAX ? [`and ${lines.length - NAMED_MAX} ${more}`] : []),
  ];
}

/** Names the replicas that are stalled, slow or stuck. */
export function describeTroubledReplicas({ shards }: Plan): string[] {
  const stalled = shards.filter(({ troubles = EMPTY_LIST }) => troubles.length > 0);
  const lines = stalled.flatMap(({ shardId, troubles = EMPTY_LIST }) =>
    troubles.map((line) => `shard ${shardId}: ${line}`),
  );
  return firstOf(lines, "more; see drumline shard list --unhealthy");
}

/**
 * Collects the problems that a shard's state does not show. A shard may refuse writes, have too many votes in one
 * failure domain, be large, have a new replica that does not catch up, or have a `whileLeader` that throws.
 */
export function collectShardWarnings({ view, plan: { shards } }: LeadingMasterState) {
  const refusing = shards
    .filter(({ refusal }) => refusal)
    .map((s) => `shard ${s.shardId} refuses writes: ${s.refusal}`);
  const lagging = shards.filter(({ lag }) => lag).map(({ shardId, lag }) => `shard ${shardId}: ${lag}`);
  const throwing = shards.flatMap(({ shardId, waits }) =>
    waits.flatMap((wait) => (wait.kind === "leaderWorkFails" ? `shard ${shardId}: ${wait.text}` : [])),
  );
  return {
    shardsRefusingWrites: refusing.length,
    shardsNotSpread: view.crowded?.size ?? 0,
    shardNotes: [
      ...firstOf(refusing, "more shards refuse writes; see drumline shard list"),
      ...firstOf(lagging, "more; see drumline op list"),
      ...firstOf(throwing, "more shards have a whileLeader that throws; see drumline shard list"),
      ...spreadNotes(view),
      ...firstOf(replacementNotes(view), "more replacements are unfinished"),
      ...firstOf(
        largeShardWarnings(view).map(({ line }) => line),
        "more keyspaces have large shards",
      ),
    ],
  };
}

function replacementNotes({ db }: PlanView): string[] {
  return [...db.replacements.values()].flatMap((one) => {
    const { stage, oldShardIds, newShardIds } = one;
    if (stage === "done") return [];
    const [step, shardIds] = stage === "sealing" ? ["seal", oldShardIds] : ["resume", newShardIds];
    const which = `${shardIds.length === 1 ? "shard" : "shards"} ${shardIds.join(" ")}`;
    return `${describeTenant(one)} is being replaced from a backup: the masters ${step} ${which}, which needs a quorum`;
  });
}

const REMEDIES: Readonly<Record<NonNullable<Crowding["obstacle"]> | "held" | "paused", string>> = {
  balanceRule: "a balance rule keeps balancing from fixing this: use drumline shard move",
  hostsDown: "the better hosts are down: start them, or add others",
  noMove: "balancing has no safe move that fixes this: add a host, or use drumline shard move",
  held: "balancing waits until the shard is released",
  paused: "balancing waits until the scheduler is resumed",
};

/** Returns a note for the shards that balancing will spread, and one for each obstacle that keeps it from the others. */
function spreadNotes({ crowded = new Map(), db, wallClockMs }: PlanView): string[] {
  const groups = new Map<keyof typeof REMEDIES | undefined, { shardId: ShardId; label: string; more: number }>();
  for (const [shardId, { label, obstacle }] of crowded) {
    const isHeld = (db.shards.get(shardId)?.holdUntilMs ?? 0) > wallClockMs;
    const cause = obstacle ?? (isHeld ? "held" : db.scheduler.paused ? "paused" : undefined);
    const group = groups.get(cause);
    if (group === undefined) groups.set(cause, { shardId, label, more: 0 });
    else group.more += 1;
  }
  return [...groups].map(([cause, { shardId, label, more }]) => {
    const which = more === 0 ? `shard ${shardId} is` : `shard ${shardId} and ${more} more are`;
    const promise = `balancing fixes this once all hosts have been healthy for a while, and another ${label} has capacity`;
    return `${which} not spread: too many voting members have the same ${label}; ${cause ? REMEDIES[cause] : promise}`;
  });
}

interface StateText {
  readonly state: ShardState;
  readonly reason: string;
  readonly refusal?: string | undefined;
  readonly appFailure?: string;
}

/** Returns the shard's state and the reason for it. */
export function shardStateWithReason(leading: LeadingMasterState, shard: ShardRecord): StateText {
  const { view, plan } = leading;
  const status = plannedOf(plan, shard.shardId);
  const { state, reason } = stateOfMembers(leading, shard, status);
  const children = splitInto(view, shard.shardId);
  const replacement = findReplacementThatSealed(view.db, shard.shardId);
  const label = view.crowded?.get(shard.shardId)?.label;
  const isLost = children.length > 0 && state === "unavailable" && status?.health === "quorumLost";
  const wayOut = isLost ? `it has no data, so if its hosts are lost, run drumline shard delete ${shard.shardId}` : "";
  const parts = [
    children.length > 0 && `retired: split into shards ${children.join(" and ")}`,
    replacement && `sealed: ${describeTenant(replacement)} was restored from a backup, and this is its old data`,
    reason,
    wayOut,
    label && `not spread: too many voting members have the same ${label}`,
  ];
  return {
    state,
    reason: parts.filter(Boolean).join("; "),
    refusal: status?.refusal,
    appFailure: appFailureOf(shard, status),
  };
}

/** Returns a host's error if the app cannot create its state machine for a majority of a new shard's voters. */
function appFailureOf({ confirmed, bootstrap }: ShardRecord, status: ShardStatus | undefined): string {
  if (confirmed !== undefined || status === undefined) return "";
  const errors = status.waits.flatMap((wait) =>
    wait.kind === "refused" && wait.result.code === "DL_ERR_APP_INVALID" ? wait.result.detail : [],
  );
  return errors.length > toleratedLosses(bootstrap.length) ? (errors[0] ?? "") : "";
}

function splitInto({ db }: PlanView, shardId: ShardId): ShardId[] {
  return findSplitThatRetiredShard(db, shardId)?.children.map((child) => child.shardId) ?? [];
}

/**
 * A plan contains only the shards that are not healthy, so a shard without a `status` is healthy. There are two
 * exceptions: the shard is newer than the plan and is still being created, or the plan was made without NATS.
 */
function stateOfMembers(leading: LeadingMasterState, shard: ShardRecord, status: ShardStatus | undefined): StateText {
  if (shard.tombstone) return { state: "tombstoned", reason: reasonOf(status) };
  if (shard.confirmed !== undefined && isCutOffFromBus(leading)) return { state: "unknown", reason: NO_BUS_REASON };
  if (status === undefined) {
    if (shard.confirmed === undefined) return { state: "creating", reason: "not planned yet" };
    return { state: "healthy", reason: "" };
  }
  const state = status.unavailable ? "unavailable" : STATES[status.health];
  const awaited = state === "degraded" || state === "unavailable" ? findAwaitedHost(leading.view, shard) : undefined;
  if (awaited === undefined) return { state, reason: reasonOf(status) };
  return { state: "unknown", reason: `host ${awaited} has not reported since this master began listening` };
}

/**
 * Returns a member's host that has not reported since this master started or reconnected, and that may well be running.
 * The planner cannot rely on that member, but this does not mean that the shard has a problem.
 */
function findAwaitedHost({ detector }: PlanView, shard: ShardRecord): HostId | undefined {
  for (const [, hostId] of membersOfShard(shard)) {
    const host = detector.hosts.get(hostId);
    if (host?.state === "Unknown" && host.apiProbe?.kind !== "unanswered") return hostId;
  }
  return undefined;
}

/**
 * Returns the state of a keyspace's shard, even if the shard has no record. A `shardId` of 0 means that the shard is
 * not created yet. Any other shard without a record counts as deleted.
 */
export function keyspaceShardStateWithReason(leading: LeadingMasterState, shardId: ShardId): StateText {
  const shard = leading.view.db.shards.get(shardId);
  if (shard !== undefined) return shardStateWithReason(leading, shard);
  return shardId === 0 ? { state: "creating", reason: "not created yet" } : { state: "tombstoned", reason: "" };
}

function reasonOf(status: ShardStatus | undefined): string {
  if (status === undefined) return "";
  const { health, doing, waits } = status;
  const named = STATES[health] === health ? "" : HEALTH_TEXT[health];
  return [named, doing, describeWaitReasons(waits)].filter((t) => t !== undefined && t !== "").join("; ");
}

const HEALTH_TEXT: Partial<Record<ShardHealth, string>> = {
  noLeader: "no leader known",
  quorumLost: "quorum lost",
  unplaceable: "no host may take a replica",
  inconsistent: "inconsistent",
};

/** Converts a shard record into its message for the admin API, with the reported state of its replicas. */
export function toShardMessage(view: PlanView, shard: ShardRecord, text: StateText) {
  const { state, reason, refusal = "", appFailure = "" } = text;
  const { shardId, spec, confirmed, operationId } = shard;
  const current = new CurrentReports(view);
  const claim = current.leaderOf(shardId);
  const assigned = limitsOfShard(view.db, shardId);
  const load = reportedShardLoad(view, shardId);
  const replicas = placesOf(shard).map(({ replicaId, hostId, role }) => {
    const info = view.reports.replicaOn(hostId, shardId, replicaId);
    const running = info !== undefined && info.fault === "" && current.has(hostId);
    const isLeader = claim?.hostId === hostId && claim.info.replicaId === replicaId;
    const trouble = info?.trouble === undefined ? "" : applyTroubleText(info.trouble);
    const fault = running ? trouble : faultOf(view, hostId, info?.fault);
    const version = view.reports.of(hostId)?.version ?? "";
    const progress = claim?.info.progress.find((member) => member.replicaId === replicaId);
    const [copy, catchUp] = [progress?.copy, progress && catchUpText(progress, claim?.info.commit ?? 0)];
    const applied = info?.applied ?? 0;
    const replica = { replicaId, hostId, role: PROTO_ROLE_VALUES[role], isLeader, applied, running, fault, version };
    const appliedAgeMs = info === undefined ? 0 : appliedAgeMsOf(view, hostId);
    const unready = running ? unreadyText(info) : "";
    return {
      ...replica,
      ...(unready !== "" && { unready }),
      ...(appliedAgeMs > 0 && { appliedAgeMs }),
      ...(copy && { copy }),
      ...(catchUp && { catchUp }),
    };
  });
  return {
    shardId,
    name: spec.name,
    app: spec.app,
    voters: spec.voters,
    nonVotings: spec.nonVotings,
    witnesses: spec.witnesses,
    placement: spec.placement,
    holdUntilMs: shard.holdUntilMs > view.wallClockMs ? shard.holdUntilMs : 0,
    state,
    reason,
    configChangeIndex: confirmed?.configChangeIndex ?? 0,
    lineage: confirmed?.lineage ?? 0,
    leaderReplicaId: claim?.info.replicaId ?? 0,
    leaderTerm: claim?.info.term ?? 0,
    replicas,
    operationId,
    revision: shard.specRevision,
    splitInto: splitInto(view, shardId),
    writeRefusal: refusal,
    appFailure,
    crowdedLabel: view.crowded?.get(shardId)?.label ?? "",
    load,
    limits: assigned && roundedShareOfLimits(assigned),
  };
}

/**
 * Returns the shard's load as its leader reports it. The read rate, however, is the sum over all replicas whose hosts
 * still report.
 */
export function reportedShardLoad(view: PlanView, shardId: ShardId): ShardLoad | undefined {
  const current = new CurrentReports(view);
  const led = current.leaderOf(shardId)?.info.load;
  const readsPerSecond = sumOf(current.replicasOf(shardId), ({ info }) => info?.load?.readsPerSecond ?? 0);
  if (readsPerSecond === 0) return led;
  return { writesPerSecond: 0, bytesPerSecond: 0, sizeBytes: 0, ...led, readsPerSecond };
}

function faultOf(view: PlanView, hostId: HostId, fault: string | undefined): string {
  const host = view.detector.hosts.get(hostId);
  if (host === undefined) return "its host has never reported";
  if (!new CurrentReports(view).has(hostId))
    return `its host is ${host.state}${host.reason === "" ? "" : `: ${host.reason}`}`;
  return fault === undefined ? "its host does not run it" : fault;
}

interface Place {
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  readonly role: Role;
}

/** Lists the shard's members with their roles. Until a membership is confirmed, these are the initial voters. */
function placesOf(shard: ShardRecord): Place[] {
  const { confirmed } = shard;
  const roleIn = (id: ReplicaId): Role => (confirmed === undefined ? undefined : roleOf(confirmed, id)) ?? "voter";
  const places = [...membersOfShard(shard)].map(([replicaId, hostId]): Place => {
    return { replicaId, hostId, role: roleIn(replicaId) };
  });
  return places.sort((a, b) => a.replicaId - b.replicaId);
}

/** Returns how old the applied indexes of a host's replicas may be, or 0 if they are as recent as reports can be. */
function appliedAgeMsOf({ reports, detector, config }: PlanView, hostId: HostId): number {
  const { reportIntervalMs } = config.timing;
  const omittedMs = reports.of(hostId)?.appliedAgeMs ?? 0;
  const ageMs = Math.round(omittedMs + (detector.hosts.get(hostId)?.ageMs ?? 0));
  return ageMs > 2 * reportIntervalMs ? ageMs : 0;
}
