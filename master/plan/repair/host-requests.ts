/**
 * Builds the planner's requests to hosts, and the commands that advance and finish operations. Each request carries a
 * fencing token (`fence`) with this master's term, and with the incarnation and data set from the host's last report.
 * So a request never takes effect after a restart of the host, on another disk, or after a request from a newer master
 * (simulator invariant M5).
 */

import { backoffMs } from "../../../shared/retries/backoff.js";
import type { HostAction, HostRequest } from "../../../shared/types/host-request.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { membersOf } from "../../../shared/types/membership.js";
import type { RegistryHost } from "../../../shared/types/registry.js";
import type { MasterCommand, Operation, ReplicaLocation } from "../../db/index.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";

/** Describes a request to a host. `buildHostRequestAction` adds the fencing token to it. */
export interface HostRequestSpec {
  readonly hostId: HostId;
  readonly shardId: ShardId;
  /** 0 if the request is not part of an operation, as for a restart, a cleanup or a leadership transfer. */
  readonly operationId: number;
  readonly requestId: string;
  readonly action: HostAction;
  readonly reason: string;
}

/**
 * Builds a request to a host. Undefined if the host has not reported, or has reached its request limit in this pass.
 */
export function buildHostRequestAction(ctx: PlanContext, wanted: HostRequestSpec): PlannedAction | undefined {
  const report = ctx.view.reports.of(wanted.hostId);
  if (report === undefined || !ctx.takeRequest(wanted.hostId)) return undefined;
  const peers = peersOf(ctx, wanted);
  const request: HostRequest = {
    requestId: wanted.requestId,
    operationId: wanted.operationId,
    shardId: wanted.shardId,
    fence: {
      deploymentId: ctx.view.db.deploymentId,
      masterLineage: ctx.view.masterLineage,
      masterTerm: ctx.view.masterTerm,
      hostId: wanted.hostId,
      incarnation: report.incarnation.counter,
      dataSetId: report.dataSetId,
      ttlMs: ctx.view.config.requestTtlMs,
    },
    action: wanted.action,
    ...(peers.length > 0 && { peers }),
  };
  return { kind: "request", shardId: wanted.shardId, hostId: wanted.hostId, request, reason: wanted.reason };
}

/**
 * Returns the other hosts that the replica which a request starts must be able to reach (simulator invariant M24). The
 * registry is not enough for that, because a new host may not have received it yet.
 */
function peersOf(ctx: PlanContext, wanted: HostRequestSpec): RegistryHost[] {
  const hostIds = new Set(memberHostsOf(ctx, wanted));
  hostIds.delete(wanted.hostId);
  return [...hostIds].flatMap((hostId) => {
    const host = ctx.view.db.hosts.get(hostId);
    if (host === undefined || host.removed) return [];
    return { hostId, raftAddress: host.raftAddress, apiAddress: "", incarnation: host.incarnation.counter };
  });
}

/** Returns the hosts of the shard's members if the request starts a new replica, and otherwise none. */
function memberHostsOf(ctx: PlanContext, { shardId, action }: HostRequestSpec): HostId[] {
  if (action.kind === "create") return [...action.initial.values()];
  if (action.kind === "createChildren")
    return action.children.flatMap(({ membership }) => [...membersOf(membership)].map(([, hostId]) => hostId));
  if (action.kind !== "join" && action.kind !== "joinWitness") return [];
  const confirmed = ctx.view.db.shards.get(shardId)?.confirmed;
  return confirmed === undefined ? [] : [...membersOf(confirmed)].map(([, hostId]) => hostId);
}

/**
 * Returns the request id for the current attempt of the operation's step. Resent requests within one attempt have the
 * same id, so a host that receives several of them executes the request once.
 */
export function stepRequestId(operation: Operation, replicaId: number): string {
  return `${operation.operationId}.${operation.step}.${operation.attempt}.${replicaId}`;
}

/** Returns the delay between the given attempt and the next attempt. */
export function stepRetryDelayMs(ctx: PlanContext, attempt: number): number {
  const { retryMs, retryMaxMs } = ctx.view.config;
  return backoffMs(retryMs, retryMaxMs, attempt - 1);
}

/** True if the current attempt of a step has had no effect for so long that the next attempt is due. */
export function hasStepAttemptExpired(ctx: PlanContext, { shardId, operationId, step, attempt }: Operation): boolean {
  return ctx.memory
    .shard(shardId)
    .hasLasted("attempt", stepRetryDelayMs(ctx, attempt), `${operationId}.${step}.${attempt}`);
}

/** Returns why the operation abandons the host of its new replica, or undefined if the host works or may come back. */
export function whyTargetHostLost(ctx: PlanContext, { hostId, dataSetId }: ReplicaLocation): string | undefined {
  const [record, host] = [ctx.view.db.hosts.get(hostId), ctx.host(hostId)];
  if (record === undefined || record.removed) return "the new host is removed";
  if (record.dataSetId !== dataSetId) return "the new host lost its data set";
  if (host?.state === "Refused") return "the new host cannot use its directory";
  // A member counts as down only if its leader cannot reach it either. But the new host had no replica of this shard,
  // so no leader can confirm that. Here it is therefore enough that the host has stopped reporting.
  const isSilent = host === undefined || (!host.fresh && host.ageMs > ctx.view.config.timing.downMs);
  return isSilent ? "the new host is silent" : undefined;
}

/** Builds the action that proposes `command` to shard 0. `shardId` is the shard that the command concerns. */
export function buildMasterCommandAction(shardId: ShardId, command: MasterCommand, reason: string): PlannedAction {
  return { kind: "commit", shardId, command, reason };
}

/** Builds the action that records in shard 0 that the operation continues at the step `to.step`. */
export function buildAdvanceOperationAction(
  ctx: PlanContext,
  operation: Operation,
  to: { readonly step: number; readonly lineage: number; readonly cci: number; readonly note: string },
): PlannedAction {
  const command: MasterCommand = {
    kind: "advanceOperation",
    operationId: operation.operationId,
    fromStep: operation.step,
    fromAttempt: operation.attempt,
    toStep: to.step,
    lineage: to.lineage,
    cci: to.cci,
    note: to.note,
    atMs: ctx.view.wallClockMs,
  };
  return buildMasterCommandAction(operation.shardId, command, to.note);
}

/** Builds the action that records in shard 0 that the operation has ended. */
export function buildFinishOperationAction(
  ctx: PlanContext,
  operation: Operation,
  state: "done" | "canceled" | "failed",
  note: string,
): PlannedAction {
  const { operationId, step: fromStep } = operation;
  const command: MasterCommand = {
    kind: "finishOperation",
    operationId,
    fromStep,
    state,
    note,
    atMs: ctx.view.wallClockMs,
  };
  return buildMasterCommandAction(operation.shardId, command, note);
}
