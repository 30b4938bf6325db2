/**
 * The timeouts of the steps that wait for a new member. They apply even if no other host could take the replica. If
 * another host is available, the stricter limits in bad-target.ts apply too. Steps that send a request are limited by
 * their number of attempts instead of by a timeout.
 */
import type { Operation } from "../../db/index.js";
import type { MemberFacts } from "../facts/member-facts.js";
import type { PlanContext } from "../pass/plan-context.js";

/** The final state of an operation, with a note that says why it ended. */
export interface OperationEnd {
  readonly state: "done" | "canceled" | "failed";
  readonly note: string;
}

/**
 * If the operation's current step has timed out, returns how the operation ends. `newMember` is the member that the
 * operation adds.
 */
export function checkStepTimeout(
  ctx: PlanContext,
  operation: Operation,
  newMember: MemberFacts,
): OperationEnd | undefined {
  const { catchUpStallMs, progressMs } = ctx.view.config;
  const { operationId, shardId, kind, steps, step } = operation;
  const { progress, replicaId, role } = newMember;
  const stepKind = steps[step]?.kind;
  if (stepKind === "catchUp" && role !== "voter") {
    if (progress === undefined || ctx.nowMs - progress.movedMs < catchUpStallMs) return undefined;
    return { state: "failed", note: `no progress beyond index ${progress.match}` };
  }
  // A restore may be reported only after the step `catchUp`. It has its own timeout (facts/progress.ts).
  if ((stepKind !== "promote" && stepKind !== "remove") || progress?.isRestoring === true) return undefined;
  // A member that had caught up may lag again or be cut off, while its host continues to report.
  if (progress !== undefined && ctx.nowMs - progress.notLiveSinceMs >= catchUpStallMs)
    return { state: "canceled", note: `the new replica ${replicaId} is down or has not caught up` };
  // The timeout above starts again whenever the member is live for a moment, so it may never fire for a member that
  // comes and goes. A move is optional, so it is also given up if the promotion takes too long in total.
  const isPromoting = kind === "move" && stepKind === "promote" && role !== "voter";
  if (isPromoting && ctx.memory.shard(shardId).hasLasted("promoting", 2 * progressMs, operationId))
    return { state: "failed", note: "the new replica does not stay live long enough to be promoted" };
  return undefined;
}
