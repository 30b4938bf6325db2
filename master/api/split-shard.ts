/** The admin call that splits one shard. The planner carries out the split (master/plan/split). */
import { OpError } from "../../shared/errors.js";
import { riskLines } from "../../shared/text/refusal.js";
import type { Received } from "../../shared/wire/index.js";
import { findSplitThatRetiredShard, slotsByShard } from "../db/index.js";
import { planRequestedSplit } from "../plan/index.js";
import { formatAuditReason } from "./audit.js";
import type { AdminContext } from "./host-admin.js";

/**
 * Starts the split of a shard. Rejects with DL_ERR_SHARD_NOT_FOUND, DL_ERR_REJECTED, DL_ERR_OPERATION_OPEN,
 * DL_ERR_VERSION below feature level 4, and with DL_ERR_UNSAFE if the split would pause the shard for long, unless
 * `allowPause` is set.
 */
export async function splitShard({ master, view }: AdminContext, request: Received.SplitShardRequest) {
  const { shardId, dryRun, allowPause } = request;
  const { db } = view;
  if (db.shards.get(shardId)?.tombstone !== false) {
    throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} is not known to the masters, or deleted`);
  }
  const known = db.splits.get(shardId);
  if (known !== undefined && (known.stage === "preparing" || findSplitThatRetiredShard(db, shardId) !== undefined)) {
    const into = `split into shards ${known.children.map((child) => child.shardId).join(" and ")}`;
    const plan = [
      `shard ${shardId} ${known.stage === "done" ? "was" : "is being"} ${into} by operation ${known.splitId}`,
    ];
    return { operationId: dryRun ? 0 : known.splitId, expectedPauseMs: 0, plan };
  }
  const keyspace = db.keyspaces.get(slotsByShard(db.keyspaces).get(shardId)?.keyspace ?? "");
  if (keyspace === undefined) {
    throw new OpError("DL_ERR_REJECTED", `shard ${shardId} belongs to no keyspace, so it has no slots to split`);
  }
  const { command, expectedPauseMs, lines, against } = planRequestedSplit(view, {
    keyspace,
    shardId,
    reason: formatAuditReason(request),
  });
  const isRefused = against !== "" && !allowPause;
  if (isRefused && !dryRun) throw new OpError("DL_ERR_UNSAFE", against);
  const plan = [...lines, ...riskLines(isRefused ? against : "", false)];
  if (dryRun) return { operationId: 0, expectedPauseMs, plan };
  const operationId = await master.store.commit(command);
  master.loop.poke();
  return { operationId, expectedPauseMs, plan };
}
