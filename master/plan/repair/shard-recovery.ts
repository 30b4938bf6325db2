/**
 * Executes the recovery that an operator confirmed after a loss of quorum. The recovery asks the survivor's host to let
 * the survivor continue alone, and keeps asking until the survivor leads in the next lineage. After that, normal repair
 * adds the missing members.
 *
 * Invariants: no request is sent while a quorum exists, while another survivor has a more complete log, or while a lost
 * member is known to run. A paused scheduler, a hold or a large outage does not stop a recovery, because recovery is
 * meant for those situations. The recovery is completed only by reports from hosts, so a new leading master can
 * continue the recovery.
 */
import type { Operation, ReplicaLocation } from "../../db/index.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { OperationPassResult } from "./operation-outcome.js";
import { planCurrentStepRequest } from "./operation-steps.js";
import { RunningOperation } from "./running-operation.js";
import { assessRecovery, hasMoreCompleteLog, type QuorumLossAssessment } from "./survivors.js";

/**
 * Plans the next step of an open recovery, in which one survivor becomes the only member of a shard without a quorum.
 */
export function continueShardRecovery(ctx: PlanContext, facts: ShardFacts, operation: Operation): OperationPassResult {
  const step = operation.steps[0];
  const survivor = step?.targets[0];
  if (step === undefined || survivor === undefined)
    return new RunningOperation(ctx, facts, operation, "").finish("failed", "no survivor");
  const { replicaId, hostId } = survivor;
  const doing = `operation ${operation.operationId} recover: replica ${replicaId} on ${hostId} continues alone`;
  const running = new RunningOperation(ctx, facts, operation, doing);
  const { lineage, voters } = facts.membership;
  if (lineage > step.expectedLineage) {
    const isOurs = voters.has(replicaId);
    const note = isOurs ? `replica ${replicaId} leads, lineage ${lineage}` : "another survivor was chosen by hand";
    return running.finish(isOurs ? "done" : "canceled", note);
  }
  if (!ctx.view.detector.mayRestart || ctx.view.observeOnly !== "") return running.wait(...ctx.restraints);
  const info = ctx.current.has(hostId) ? ctx.view.reports.replicaOn(hostId, facts.shard.shardId, replicaId) : undefined;
  if (info?.fault === "" && info.lineage > step.expectedLineage) return running.waitForFirstElection();
  const loss = assessRecovery(ctx, facts.shard, ctx.view.givenUp?.get(facts.shard.shardId));
  if ("code" in loss) {
    return loss.over ? running.finish("canceled", loss.text) : running.wait({ kind: "lossUnproven", text: loss.text });
  }
  return requestRecovery(running, survivor, loss);
}

function requestRecovery(
  running: RunningOperation,
  survivor: ReplicaLocation,
  loss: QuorumLossAssessment,
): OperationPassResult {
  const { replicaId, hostId } = survivor;
  const chosen = loss.survivors.find((s) => s.replicaId === replicaId);
  const [best] = loss.survivors;
  if (chosen === undefined || best === undefined) {
    return running.finish("failed", `replica ${replicaId} is lost too: choose again`);
  }
  if (hasMoreCompleteLog(best, chosen)) {
    const note = `replica ${best.replicaId} on ${best.hostId} holds more now: choose again`;
    return running.finish("failed", note);
  }
  return planCurrentStepRequest(running, hostId, replicaId, {
    kind: "goOnAlone",
    replicaId,
    lineage: highestPossibleLineage(running, loss.membership.lineage),
    logEnd: chosen.logEnd,
  });
}

/**
 * An earlier recovery or restore that has failed may have begun a lineage after all, on a host that may return. Two
 * histories must never share a lineage, or neither would supersede the other. So each such attempt uses up a number.
 */
function highestPossibleLineage({ ctx, operation }: RunningOperation, confirmed: number): number {
  const attempts = ctx.view.db.history.filter(
    ({ shardId, steps: [step] }) =>
      shardId === operation.shardId && step?.kind === "goOnAlone" && step.expectedLineage === confirmed,
  );
  return confirmed + attempts.length;
}
