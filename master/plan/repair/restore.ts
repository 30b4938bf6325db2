/**
 * Restores a shard after all its members have lost their data. One host creates a replica from an exported snapshot,
 * and that replica is the only member of the next lineage. Normal repair then adds the other members.
 *
 * Invariants:
 * - The chosen host and replica id are committed to shard 0 before the first request. So a new leading master continues
 *   the same restore, and cannot restore the shard a second time.
 * - No request is sent while a member with data may exist.
 * - A paused scheduler or a large outage does not stop a restore, just as it does not stop a recovery (`recover`).
 *
 * A restore has no operation kind of its own. It is recorded as an operation of the kind `makeUp` whose only step is
 * `goOnAlone`, because masters of every version can store such an operation. The operation's `reason` begins with the
 * directory of the export (`STABLE_ERROR_PHRASES.restoreFrom`, `restoreSourceOf`).
 */
import {
  isAbandonedRestoreFailure,
  restoreSourceOf,
  STABLE_ERROR_PHRASES,
} from "../../../shared/codec/stored-phrases.js";
import { OpError } from "../../../shared/errors.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { type MasterCommand, NEW_REPLICA_PLACEHOLDER_ID, type Operation } from "../../db/index.js";
import { deriveShardFacts, hostsWithReplicaOf, type ShardFacts } from "../facts/shard-facts.js";
import { PlanContext } from "../pass/plan-context.js";
import type { PlanView } from "../pass/types.js";
import { describeWaitReasons } from "../pass/wait-text.js";
import { findReservationObstacle, placeReplica } from "../placement/placement.js";
import { whyTargetHostLost } from "./host-requests.js";
import type { OperationPassResult } from "./operation-outcome.js";
import { planCurrentStepRequest } from "./operation-steps.js";
import { RunningOperation } from "./running-operation.js";
import { assessQuorumLoss } from "./survivors.js";

/** Matches an export directory that can be stored in the reason of an operation: an absolute path of limited length. */
export const EXPORT_DIRECTORY_PATTERN = /^\/[^\p{Cc}\p{Cs}]{1,299}$/u;

/** A validated restore from an export: the chosen host, and the commands that start the restore. */
export interface RestorePlan {
  readonly hostId: HostId;
  /** The commands to propose. They cancel the shard's open operation, if there is one, and open the restore. */
  readonly commands: readonly MasterCommand[];
  /** The silent hosts of former members. The restore declares these hosts lost. */
  readonly silentHosts: readonly HostId[];
  readonly warnings: readonly string[];
}

/** An operator's request to restore a shard from an export. */
export interface RestoreInput {
  readonly shardId: ShardId;
  /** Directory of the export, as hosts see it. Must match `EXPORT_DIRECTORY_PATTERN`. */
  readonly from: string;
  /** The reason for the restore and who requested it, for the operation's history. */
  readonly why: string;
  /** The host that must restore the shard. Set this field if only that host has the export. */
  readonly hostId?: HostId | undefined;
}

/**
 * Validates a restore from an export, and builds its commands. It throws:
 * - DL_ERR_REJECTED if a member with data exists,
 * - DL_ERR_UNSAFE if a member on a silent host still runs,
 * - DL_ERR_SHARD_NOT_READY if the state of the members is not known yet,
 * - DL_ERR_SHARD_NOT_FOUND, DL_ERR_OPERATION_OPEN or DL_ERR_NOT_PLACEABLE.
 */
export function planRestore(view: PlanView, { shardId, from, why, hostId }: RestoreInput): RestorePlan {
  const ctx = new PlanContext(view);
  const shard = view.db.shards.get(shardId);
  if (shard === undefined || shard.tombstone || shard.confirmed === undefined) {
    throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} is not known to the masters, deleted, or new`);
  }
  const before = view.db.operations.get(shard.operationId);
  if (before !== undefined && isRestore(before)) {
    throw new OpError("DL_ERR_OPERATION_OPEN", `operation ${before.operationId} is already restoring shard ${shardId}`);
  }
  const loss = assessQuorumLoss(ctx, shard);
  if (!("code" in loss)) {
    const [{ replicaId, hostId } = { replicaId: 0, hostId: "" }] = loss.survivors;
    const what = `replica ${replicaId} on ${hostId} still has data of shard ${shardId}`;
    throw new OpError("DL_ERR_REJECTED", `${what}: drumline recover continues with it`);
  }
  if (loss.allLost === undefined) throw new OpError(loss.code, loss.text);
  const facts = deriveShardFacts(ctx, shard, shard.confirmed);
  const taken = hostsWithReplicaOf(ctx, facts);
  const request = { role: "voter", shardId, spec: shard.spec, taken, staying: [], avoid: "", limited: false } as const;
  const withinLimits = placeReplica(ctx, request);
  const placement = "place" in withinLimits ? withinLimits : placeReplica(ctx, { ...request, mark: "none" });
  if (!("place" in placement))
    throw new OpError("DL_ERR_NOT_PLACEABLE", `shard ${shardId}: ${describeWaitReasons(placement.waits)}`);
  const dataSetId =
    hostId && !taken.has(hostId) && ctx.current.has(hostId) ? view.db.hosts.get(hostId)?.dataSetId : undefined;
  if (hostId && dataSetId === undefined) {
    throw new OpError("DL_ERR_NOT_PLACEABLE", `shard ${shardId}: host ${hostId} is silent, or has a former member`);
  }
  const named = view.db.hosts.get(hostId ?? "");
  if (named !== undefined && findReservationObstacle(ctx, named, shard.spec) !== undefined)
    throw new OpError("DL_ERR_NOT_PLACEABLE", `shard ${shardId}: host ${hostId} is reserved: restore on another host`);
  const place = hostId && dataSetId ? { hostId, dataSetId } : placement.place;
  const steps = [{ kind: "goOnAlone", targets: [{ ...place, replicaId: NEW_REPLICA_PLACEHOLDER_ID }] }] as const;
  const { lineage, configChangeIndex: cci } = shard.confirmed;
  const open: MasterCommand = {
    ...{ kind: "openOperation", operation: "makeUp", shardId, lineage, cci, atMs: view.wallClockMs },
    reason: STABLE_ERROR_PHRASES.restoreFrom(from) + why,
    steps: steps.map((step) => ({ ...step, expectedLineage: lineage, expectedCci: cci })),
  };
  const ended = before === undefined ? [] : [endOf(before, view.wallClockMs)];
  const silentHosts = loss.allLost.filter((m) => m.silent && view.db.hosts.has(m.hostId)).map((m) => m.hostId);
  return {
    hostId: place.hostId,
    commands: [...ended, open],
    silentHosts,
    warnings: ctx.capacity.warnings(place.hostId, shardId),
  };
}

function endOf({ operationId, step: fromStep }: Operation, atMs: number): MasterCommand {
  return { kind: "finishOperation", operationId, fromStep, state: "canceled", note: "the shard is restored", atMs };
}

/**
 * True if the operation restores a shard from an export. A restore has no operation kind of its own; see the top of
 * this file.
 */
export function isRestore({ kind, steps }: Operation): boolean {
  return kind === "makeUp" && steps[0]?.kind === "goOnAlone";
}

/** Decides what an open restore operation does next: it sends its request, waits, or ends. */
export function continueRestore(ctx: PlanContext, facts: ShardFacts, operation: Operation): OperationPassResult {
  const step = operation.steps[0];
  const target = step?.targets[0];
  const from = restoreSourceOf(operation.reason);
  if (step === undefined || target === undefined || from === "") {
    return new RunningOperation(ctx, facts, operation, "").finish("failed", "no export is named");
  }
  const { replicaId, hostId } = target;
  const doing = `operation ${operation.operationId}: replica ${replicaId} on ${hostId} is restored from ${from}`;
  const running = new RunningOperation(ctx, facts, operation, doing);
  const { lineage, voters } = facts.membership;
  if (lineage > step.expectedLineage) {
    const isOurs = voters.has(replicaId);
    const note = isOurs ? `replica ${replicaId} leads, lineage ${lineage}` : "the shard was recovered in another way";
    return running.finish(isOurs ? "done" : "canceled", note);
  }
  if (!ctx.view.detector.mayRestart || ctx.view.observeOnly !== "") return running.wait(...ctx.restraints);
  const info = ctx.view.reports.replicaOn(hostId, facts.shard.shardId, replicaId);
  const lost = whyTargetHostLost(ctx, target) ?? (info?.fault ? `the new replica failed: ${info.fault}` : undefined);
  if (lost !== undefined) return running.finish("failed", `${STABLE_ERROR_PHRASES.copyGivenUp}${lost}; restore again`);
  if (!ctx.current.has(hostId)) return running.waitForSilentHost(hostId);
  if (info !== undefined) return running.waitForFirstElection();
  const loss = assessQuorumLoss(ctx, facts.shard);
  if (!("code" in loss) || (loss.over && loss.allLost === undefined)) {
    return running.finish("canceled", "a member with data is back");
  }
  if (loss.allLost === undefined) return running.wait({ kind: "lossUnproven", text: loss.text });
  // An earlier, abandoned restore may have created its replica after all, in the next lineage, and that replica's host
  // may return. The old and the new replica must never share a lineage, so skip one lineage number per failed restore.
  const { failure } = facts.shard;
  const skipped = failure !== undefined && isAbandonedRestoreFailure(failure.reason) ? failure.count : 0;
  return planCurrentStepRequest(running, hostId, replicaId, {
    ...{ kind: "restore", replicaId, from, lineage: step.expectedLineage + 1 + skipped },
  });
}
