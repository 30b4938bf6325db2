/**
 * Operator commands for operations, shards and the scheduler: cancel, hold, delete, change, move, scrub, pause. Each
 * command is recorded with its reason and author.
 */

import { OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { limitsText } from "../../shared/text/limits-text.js";
import { riskLines } from "../../shared/text/refusal.js";
import type { HostId, ReplicaId, ShardId } from "../../shared/types/ids.js";
import { applyLimitChanges } from "../../shared/types/shard-limits.js";
import { limitChangesFromWire, type Received } from "../../shared/wire/index.js";
import {
  describeKeyspaceShardLimits,
  membersOfShard,
  type ShardRecord,
  type ShardSpec,
  slotsByShard,
  withLimits,
} from "../db/index.js";
import {
  checkOperationCancelable,
  forecastSpecChange,
  prepareReplicaMove,
  unmatchedRuleWarnings,
  validateLeaderTransfer,
  voteChangeWarnings,
} from "../plan/index.js";
import type { LeadingMasterState } from "../views/leader-state.js";
import { toDetailedShardMessage } from "../views/shard-views.js";
import { type AuditFields, formatAuditReason } from "./audit.js";
import { checkNewShardName, checkShardSpec, evenVoteCountWarnings } from "./create-shards.js";
import type { AdminContext } from "./host-admin.js";
import { checkNotInKeyspace } from "./keyspaces.js";

const HOLD_MAX_MS = 30 * 24 * 3_600_000;

/**
 * Cancels an open operation. Rejects with DL_ERR_REJECTED if the cancellation would leave the shard in an intermediate
 * state. It is not an error if the operation has already ended.
 */
export async function cancelOperation({ env, master, view }: AdminContext, request: Received.CancelOperationRequest) {
  const { operationId, holdMs } = request;
  const ended = view.db.history.find((o) => o.operationId === operationId);
  if (ended !== undefined) return { canceled: false, reason: `it has already ended: ${ended.state}: ${ended.note}` };
  checkHold("hold_ms", holdMs);
  checkOperationCancelable(view.db, operationId);
  const atMs = env.wallClockMs();
  const holdUntilMs = holdMs === 0 ? 0 : Math.round(atMs + holdMs);
  const reason = formatAuditReason(request);
  await master.store.commit({ kind: "cancelOperation", operationId, holdUntilMs, reason, atMs });
  master.loop.poke();
  return { canceled: true, reason: "" };
}

function checkHold(name: string, ms: number): void {
  if (ms > HOLD_MAX_MS) throw invalidArgument(`${name} is ${ms}, expected 0 to ${HOLD_MAX_MS}`);
}

/** Suspends the masters' automatic changes to a shard for `durationMs`. A duration of 0 ends the hold. */
export async function holdShard({ env, master }: AdminContext, request: Received.HoldShardRequest) {
  const { shardId, durationMs } = request;
  checkHold("duration_ms", durationMs);
  const atMs = env.wallClockMs();
  const untilMs = durationMs === 0 ? 0 : Math.round(atMs + durationMs);
  await master.store.commit({ kind: "holdShard", shardId, untilMs, reason: formatAuditReason(request), atMs });
  master.loop.poke();
  return { holdUntilMs: untilMs };
}

/** Pauses or resumes the scheduler. */
export async function pauseOrResumeScheduler(
  { env, master }: AdminContext,
  request: AuditFields & { readonly paused: boolean },
): Promise<{ paused: boolean }> {
  const { paused } = request;
  const reason = formatAuditReason(request);
  await master.store.commit({ kind: "setScheduler", paused, reason, atMs: env.wallClockMs() });
  master.loop.poke();
  return { paused };
}

export async function deleteShard({ env, master, view }: AdminContext, request: Received.DeleteShardRequest) {
  const { shardId, dryRun } = request;
  const shard = view.db.shards.get(shardId);
  if (shard === undefined) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} is not known to the masters`);
  if (shard.tombstone) return { deleted: false, plan: [] };
  const isUnavailable = master.loop.lastPlan?.shards.some((status) => status.shardId === shardId && status.unavailable);
  checkNotInKeyspace(view.db, shardId, isUnavailable === true);
  const members = [...membersOfShard(shard)];
  const reported = view.reports.replicasOf(shardId).map(({ replicaId, hostId }) => [replicaId, hostId] as const);
  const plan = [...new Set([...members, ...reported].map(stopText))];
  if (dryRun) return { deleted: false, plan };
  // Events show only the current names of shards, so this one keeps the name for later readers.
  const reason = `${shard.spec.name === "" ? "" : `was named "${shard.spec.name}": `}${formatAuditReason(request)}`;
  await master.store.commit({ kind: "tombstoneShard", shardId, reason, atMs: env.wallClockMs() });
  master.loop.poke();
  return { deleted: true, plan };
}

function stopText([replicaId, hostId]: readonly [ReplicaId, HostId]): string {
  return `replica ${replicaId} on ${hostId} stops; its data is removed after a hold`;
}

const FIELDS: ReadonlySet<string> = new Set(["name", "voters", "nonVotings", "witnesses", "placement"]);

/**
 * Changes the name, member counts, placement rules or limits of a shard. Rejects with DL_ERR_INVALID_ARGUMENT, with
 * DL_ERR_UNSAFE if there are not enough hosts (unless forced), and with DL_ERR_CHANGED_MEANWHILE if the shard is not at
 * the given revision.
 */
export async function updateShard(
  context: AdminContext,
  { plan }: LeadingMasterState,
  request: Received.UpdateShardRequest,
) {
  const { env, master, view } = context;
  const { shardId } = request;
  const shard = view.db.shards.get(shardId);
  if (shard === undefined || shard.tombstone) {
    throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} is not known to the masters, or deleted`);
  }
  if (request.dryRun && request.revision !== 0 && request.revision !== shard.specRevision) {
    const what = `shard ${shardId} is at revision ${shard.specRevision}, expected ${request.revision}`;
    throw new OpError("DL_ERR_CHANGED_MEANWHILE", what);
  }
  const limits = limitChangesFromWire(request.limits);
  const keyspace = limits && slotsByShard(view.db.keyspaces).get(shardId)?.keyspace;
  if (keyspace !== undefined) throw invalidArgument(describeKeyspaceShardLimits(shardId, keyspace));
  const isOnlyLimits = limits !== undefined && request.fields.length === 0;
  const changed = isOnlyLimits ? shard.spec : changedSpec(shard, request);
  const spec = withLimits(changed, applyLimitChanges(shard.spec.limits, limits ?? {}));
  checkShardSpec(spec);
  if (spec.name !== shard.spec.name) checkNewShardName(spec.name);
  // Limits need no host. So they can be set on a shard that lacks a member, for which the forecast would object.
  const forecast = isOnlyLimits ? { lines: [], against: "" } : forecastSpecChange(view, shard, spec);
  const { against } = forecast;
  const lines = [
    ...(limits === undefined ? [] : [`shard ${spec.name || shardId} gets ${limitsText(limits)}`]),
    ...forecast.lines,
  ];
  const resizing = voteChangeWarnings(shard.spec, spec);
  const advice = [
    ...resizing,
    ...(resizing.length > 0 ? evenVoteCountWarnings(spec) : []),
    ...(request.fields.includes("placement") ? unmatchedRuleWarnings(spec.placement, view.db.hosts.values()) : []),
  ];
  if (against !== "" && !request.force && !request.dryRun) throw new OpError("DL_ERR_UNSAFE", against);
  const explanation = [...lines, ...riskLines(against, request.force)];
  if (!request.dryRun) {
    const atMs = env.wallClockMs();
    const reason = `${lines.join("; ")}: ${formatAuditReason(request)}`;
    // The command carries a revision even if the caller gave none. Without a revision, the command could revert a
    // change that was committed after `view` was taken.
    const revision = request.revision === 0 ? shard.specRevision : request.revision;
    await master.store.commit({ kind: "changeSpec", shardId, spec, revision, reason, atMs });
    master.loop.poke();
  }
  return {
    shard: toDetailedShardMessage(master.loop.view() ?? view, plan, shardId),
    plan: [...explanation, ...advice],
    against,
  };
}

function changedSpec({ spec }: ShardRecord, request: Received.UpdateShardRequest): ShardSpec {
  const { fields } = request;
  for (const field of fields) {
    if (!FIELDS.has(field))
      throw invalidArgument(`field ${JSON.stringify(field)}, expected some of ${[...FIELDS].join(", ")}`);
  }
  if (fields.length === 0) throw invalidArgument(`no fields are named, expected some of ${[...FIELDS].join(", ")}`);
  const has = (field: string): boolean => fields.includes(field);
  return {
    ...spec,
    name: has("name") ? request.name : spec.name,
    voters: has("voters") ? request.voters : spec.voters,
    nonVotings: has("nonVotings") ? request.nonVotings : spec.nonVotings,
    witnesses: has("witnesses") ? request.witnesses : spec.witnesses,
    placement: has("placement") ? request.placement : spec.placement,
  };
}

/**
 * Starts an operation that moves a replica to another host. Rejects with the errors of `prepareReplicaMove`, and with
 * DL_ERR_UNSAFE if the move makes the placement worse and is not forced.
 */
export async function moveReplica({ master, view }: AdminContext, request: Received.MoveReplicaRequest) {
  const { shardId, fromHostId: from, toHostId: to, dryRun, force } = request;
  const accepted = prepareReplicaMove(view, { shardId, from, to, why: formatAuditReason(request) });
  const { replicaId, command, lines, against } = accepted;
  if (against !== "" && !force && !dryRun) throw new OpError("DL_ERR_UNSAFE", against);
  const plan = [...lines, ...riskLines(against, force)];
  if (dryRun || command === undefined) return { operationId: accepted.operationId, replicaId, plan };
  const operationId = await master.store.commit(command);
  master.loop.poke();
  return { operationId, replicaId, plan };
}

/**
 * Requests a leadership transfer to the given host. Resolves when the request is accepted, without waiting for the
 * transfer. Rejects with the errors of `validateLeaderTransfer`.
 */
export async function moveLeader({ env, master, view }: AdminContext, request: Received.MoveLeaderRequest) {
  const { shardId, hostId, dryRun } = request;
  const why = formatAuditReason(request);
  const { replicaId, leads, lines } = validateLeaderTransfer(view, shardId, hostId);
  if (!leads && !dryRun) {
    const text = `moving the leader to replica ${replicaId} on ${hostId}: ${why}`;
    const event = { kind: "appendEvent", severity: "info", event: "shard.leader" } as const;
    await master.store.commit({ ...event, subject: `shard:${shardId}`, text, atMs: env.wallClockMs() });
  }
  // Record the request even if the leader is already on the chosen host, so that balancing keeps the leader there.
  if (!dryRun) master.loop.requestLeader(shardId, replicaId);
  return { replicaId, leads, plan: lines };
}

/** Starts a scrub unless `progressOnly` is set, and returns the progress of the scrub. */
export function handleScrubRequest({ master }: AdminContext, request: Received.ScrubRequest) {
  if (!request.progressOnly) master.scrubber.begin(request.shardIds, formatAuditReason(request));
  return master.scrubber.progress;
}

/**
 * Releases the replicas that a scrub has quarantined because their states had diverged. The released replicas run again
 * if they are still members. Rejects with DL_ERR_REJECTED if no replica of the shard is quarantined.
 */
export async function releaseQuarantine(
  { env, master, view }: AdminContext,
  request: AuditFields & { readonly shardId: ShardId },
): Promise<{ replicaIds: number[] }> {
  const { shardId } = request;
  const replicaIds = [...(view.db.quarantines.get(shardId)?.replicaIds ?? [])];
  const atMs = Math.floor(env.wallClockMs());
  await master.store.commit({ kind: "releaseQuarantine", shardId, reason: formatAuditReason(request), atMs });
  master.loop.poke();
  return { replicaIds };
}
