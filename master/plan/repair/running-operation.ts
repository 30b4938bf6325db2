/** An open operation during one planning pass. Its methods return what the pass does with it. */
import type { HostId } from "../../../shared/types/ids.js";
import type { Operation } from "../../db/index.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { WaitReason } from "../pass/waits.js";
import { buildAdvanceOperationAction, buildFinishOperationAction } from "./host-requests.js";
import { type OperationPassResult, operationResultWithAction, operationResultWithWaits } from "./operation-outcome.js";

/** `Facts` includes undefined for the operations that may run before their shard has a confirmed membership. */
export class RunningOperation<Facts extends ShardFacts | undefined = ShardFacts> {
  readonly ctx: PlanContext;
  readonly facts: Facts;
  readonly operation: Operation;
  /** Describes the current step for operators. */
  readonly doing: string;

  constructor(ctx: PlanContext, facts: Facts, operation: Operation, doing: string) {
    this.ctx = ctx;
    this.facts = facts;
    this.operation = operation;
    this.doing = doing;
  }

  /** Ends the operation. */
  finish(state: "done" | "canceled" | "failed", note: string): OperationPassResult {
    return operationResultWithAction(buildFinishOperationAction(this.ctx, this.operation, state, note), this.doing);
  }

  /** Continues at `step`, which expects the current membership. For the current step, this begins another attempt. */
  advance(step: number, note: string): OperationPassResult {
    const { lineage = 0, configChangeIndex: cci = 0 } = this.facts?.membership ?? {};
    const action = buildAdvanceOperationAction(this.ctx, this.operation, { step, lineage, cci, note });
    return operationResultWithAction(action, this.doing);
  }

  /** Does nothing in this pass, and says why. */
  wait(...reasons: readonly WaitReason[]): OperationPassResult {
    return operationResultWithWaits(this.doing, ...reasons);
  }

  /** Waits for a report from the host of the new replica. */
  waitForSilentHost(hostId: HostId): OperationPassResult {
    return this.wait({ kind: "targetSilent", text: `host ${hostId} is silent` });
  }

  /** Waits until a recovered or restored replica leads. */
  waitForFirstElection(): OperationPassResult {
    return this.wait({ kind: "firstElection", text: "waiting for the replica to become the leader" });
  }
}
