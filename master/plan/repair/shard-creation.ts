/**
 * Starts a new shard, by sending a create request to the host of every initial member until all members run. The
 * initial membership is fixed, because shard 0 stores it before the first request. If a host cannot start its replica,
 * a later membership change replaces that replica.
 *
 * A create request is valid only on the data set that was recorded for the replica, and is never sent for a replica
 * that has run before: an initial member that has lost its data must not vote again under its old id.
 */

import { pluralize } from "../../../shared/text/count.js";
import type { HostAction } from "../../../shared/types/host-request.js";
import { toleratedLosses } from "../../../shared/types/quorum.js";
import type { Operation, ReplicaLocation, ShardRecord } from "../../db/index.js";
import type { LeaderClaim } from "../../detect/index.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import { lazy, type WaitReason } from "../pass/waits.js";
import { buildHostRequestAction, hasStepAttemptExpired, stepRequestId } from "./host-requests.js";
import type { OperationPassResult } from "./operation-outcome.js";
import { RunningOperation } from "./running-operation.js";

type Readiness =
  { readonly ready: "running" } | { readonly ready: "askable" | "waiting" | "unable"; readonly why: string };

export function continueShardCreation(ctx: PlanContext, shard: ShardRecord, operation: Operation): OperationPassResult {
  const leader = ctx.current.leaderOf(shard.shardId);
  const doing = `operation ${operation.operationId} create: starting ${pluralize(shard.bootstrap.length, "initial member")}`;
  const running = new RunningOperation(ctx, undefined, operation, doing);
  const all = shard.bootstrap.map((place) => ({ place, ...readiness(ctx, shard, place, leader) }));
  const missing = all.filter((m) => m.ready !== "running");
  // These replicas run, but cannot reach the others to elect a leader.
  const apart = all
    .filter((m) => m.ready === "running" && ctx.whyIsolated(m.place.hostId) !== "")
    .map(({ place }) => ({ place, why: ctx.whyIsolated(place.hostId) }));
  const members = [...missing, ...apart].map(
    ({ place, why }) => lazy`replica ${place.replicaId} on ${place.hostId}: ${why}`,
  );
  const list = members.reduce((before, member, at) => (at === 0 ? member : lazy`${before}; ${member}`), "");
  const waits: WaitReason[] = members.length === 0 ? [] : [{ kind: "initialMembers", text: list }];
  if (shard.confirmed !== undefined && leader !== undefined && missing.every((m) => m.ready === "unable")) {
    const note = missing.length === 0 ? "all initial members run" : `started; to be replaced: ${list}`;
    return running.finish("done", note);
  }
  const askable = missing.filter((m) => m.ready === "askable");
  if (askable.length === 0) {
    if (!isHopeless(shard, members.length)) return running.wait(...waits);
    const text = lazy`cannot start yet (${list}); if these hosts are lost, delete the shard and create it again`;
    return running.wait({ kind: "initialMembers", text });
  }
  if (hasStepAttemptExpired(ctx, operation)) {
    const note = `not all are running yet (${list}), trying again`;
    return running.advance(operation.step, note);
  }
  const actions: PlannedAction[] = [];
  for (const { place } of askable) {
    const request = buildHostRequestAction(ctx, {
      hostId: place.hostId,
      shardId: shard.shardId,
      operationId: operation.operationId,
      requestId: stepRequestId(operation, place.replicaId),
      action: createAction(shard, place),
      reason: doing,
    });
    if (request !== undefined) actions.push(request);
  }
  const refusals = askable.map((m) => ctx.view.refusals.get(stepRequestId(operation, m.place.replicaId)));
  const saidNo = refusals.filter((r) => r !== undefined).map((result): WaitReason => ({ kind: "refused", result }));
  return { actions, doing, waiting: [...saidNo, ...waits] };
}

function createAction(shard: ShardRecord, place: ReplicaLocation): HostAction {
  const initial = new Map(shard.bootstrap.map((p) => [p.replicaId, p.hostId]));
  const { app, settings } = shard.spec;
  return { kind: "create", replicaId: place.replicaId, app, settings, initial };
}

function readiness(
  ctx: PlanContext,
  shard: ShardRecord,
  place: ReplicaLocation,
  leader: LeaderClaim | undefined,
): Readiness {
  const record = ctx.view.db.hosts.get(place.hostId);
  const host = ctx.host(place.hostId);
  const m = shard.confirmed;
  if (m !== undefined && !m.voters.has(place.replicaId)) return { ready: "running" };
  if (record === undefined || record.removed) return { ready: "unable", why: "the host was removed" };
  if (record.dataSetId !== place.dataSetId) return { ready: "unable", why: "the host lost its data set" };
  if (host?.liveness === "down") return { ready: "unable", why: "the host is Down" };
  if (host?.state === "Refused") return { ready: "unable", why: "the host cannot use its directory" };
  if (!ctx.current.has(place.hostId)) return { ready: "waiting", why: `the host is ${host?.state ?? "Unknown"}` };
  const info = ctx.view.reports.replicaOn(place.hostId, shard.shardId, place.replicaId);
  if (info !== undefined) {
    return info.fault === "" ? { ready: "running" } : { ready: "unable", why: info.fault };
  }
  const stored = ctx.view.reports.dataOn(place.hostId, shard.shardId);
  if (stored === undefined) return { ready: "waiting", why: "the host has not listed its data yet" };
  if (stored.includes(place.replicaId)) return { ready: "waiting", why: "restarting where its data is" };
  const match = leader?.info.progress.find((p) => p.replicaId === place.replicaId)?.match ?? 0;
  const timers = ctx.memory.member(shard.shardId, place.replicaId);
  if (match > 0 && timers.hasLasted("absentAtCreation", ctx.view.config.timing.suspectMs)) {
    return { ready: "unable", why: "it ran before and its data is gone" };
  }
  if (match > 0) return { ready: "waiting", why: "its leader is already in contact with it" };
  return { ready: "askable", why: "not started yet" };
}

/**
 * True if the initial members that are able to start are too few for a quorum. Such a shard is never repaired
 * automatically.
 */
function isHopeless(shard: ShardRecord, missing: number): boolean {
  return shard.confirmed === undefined && missing > toleratedLosses(shard.bootstrap.length);
}
