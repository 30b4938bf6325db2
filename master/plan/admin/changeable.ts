/**
 * Checks that an admin request may change a shard now. Admin requests use the same facts as repairs and balancing, but
 * do not queue behind that work: if the masters are busy with the shard, the request is refused with the reason.
 */
import { OpError } from "../../../shared/errors.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { deriveShardFacts, type ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import { describeWaitReasons } from "../pass/wait-text.js";

/** The facts about a shard whose leader reports the confirmed membership. */
export interface ShardFactsWithLeader extends ShardFacts {
  readonly leader: NonNullable<ShardFacts["leader"]>;
}

/**
 * Returns the shard's facts if an admin request may change the shard now. Otherwise throws DL_ERR_SHARD_NOT_FOUND,
 * DL_ERR_WARMING_UP, DL_ERR_OPERATION_OPEN, DL_ERR_SHARD_NOT_READY or DL_ERR_REJECTED. The code is DL_ERR_REJECTED if
 * the masters are paused or the shard is on hold.
 */
export function requireChangeableShard(ctx: PlanContext, shardId: ShardId): ShardFactsWithLeader {
  const { db, detector } = ctx.view;
  const shard = db.shards.get(shardId);
  if (shard === undefined || shard.tombstone) {
    throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} is not known to the masters, or deleted`);
  }
  if (!ctx.mayPlan) {
    const code = detector.mode === "warming" ? "DL_ERR_WARMING_UP" : "DL_ERR_REJECTED";
    throw new OpError(code, `the masters are making no changes at the moment: ${describeWaitReasons(ctx.restraints)}`);
  }
  const held = ctx.holdOf(shard);
  if (held !== undefined)
    throw new OpError("DL_ERR_REJECTED", `shard ${shardId} is ${held.text}; drumline shard release ends that`);
  const operation = db.operations.get(shard.operationId);
  if (operation !== undefined) {
    const what = `operation ${operation.operationId} (${operation.kind}) of shard ${shardId} is open`;
    throw new OpError(
      "DL_ERR_OPERATION_OPEN",
      `${what}; drumline op wait ${operation.operationId} waits for it to finish`,
    );
  }
  const facts = shard.confirmed === undefined ? undefined : deriveShardFacts(ctx, shard, shard.confirmed);
  if (facts !== undefined && facts.inconsistent !== "") throw new OpError("DL_ERR_REJECTED", facts.inconsistent);
  if (facts?.leader === undefined) {
    throw new OpError("DL_ERR_SHARD_NOT_READY", `shard ${shardId} has no leader at its confirmed membership`);
  }
  return { ...facts, leader: facts.leader };
}
